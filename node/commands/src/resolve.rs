//! The table of all commands, and resolution of a request to its command.

use alloc::boxed::Box;
use alloc::vec::Vec;

use shoal_resp::Args;

use crate::command::Command;
use crate::entries::{COMMAND_COUNT, ROWS};
use crate::error::CommandError;
use crate::lookup::NameIndex;

/// Maximum number of bytes of client input that an unknown-command error quotes. The limit applies
/// separately to the command name and to the list of arguments.
const ECHO_LEN_MAX: usize = 128;

/// All commands, each with a handler of type `H`. [`TABLE`](crate::TABLE) has no handlers.
///
/// ```
/// use shoal_commands::{Args, TABLE};
///
/// let args = Args::from_slices(&[b"MSET", b"a", b"1", b"b", b"2"]);
/// let command = TABLE.resolve(args).unwrap();
/// assert!(command.may_write());
/// assert!(command.keys(args).map(|found| found.key).eq([b"a", b"b"]));
/// ```
#[derive(Debug)]
pub struct Table<H: 'static = ()> {
    commands: [Command<H>; COMMAND_COUNT],
    names: NameIndex<H>,
}

impl<H: Copy> Table<H> {
    /// Creates a table with one handler per command, in table order.
    ///
    /// `itself` must be the static that is being initialized. A container command such as `CONFIG`
    /// holds references to its subcommands, which are stored in the same table:
    ///
    /// ```
    /// use shoal_commands::{COMMAND_COUNT, Table};
    ///
    /// static TABLE: Table<&str> = Table::new(["unimplemented"; COMMAND_COUNT], &TABLE);
    /// assert_eq!(TABLE.lookup(b"get").map(|command| command.handler), Some("unimplemented"));
    /// ```
    #[must_use]
    pub const fn new(handlers: [H; COMMAND_COUNT], itself: &'static Self) -> Self {
        let commands = ROWS.commands(handlers, &itself.commands);
        let names = NameIndex::new(&commands, &itself.commands);
        Self { commands, names }
    }
}

impl<H> Table<H> {
    #[cfg(test)]
    pub(crate) const fn names(&self) -> &NameIndex<H> {
        &self.names
    }

    /// Returns all commands and subcommands, in the order of [`number_of`](Self::number_of).
    /// Subcommands directly follow their container command.
    #[must_use]
    pub const fn all(&'static self) -> &'static [Command<H>; COMMAND_COUNT] {
        &self.commands
    }

    /// Returns the top-level commands, in the order of `COMMAND`.
    pub fn commands(&'static self) -> impl Iterator<Item = &'static Command<H>> {
        let mut next = 0;
        core::iter::from_fn(move || {
            let command = self.commands.get(next)?;
            next += 1 + command.subcommands.len();
            Some(command)
        })
    }

    /// Returns the command with the given name, ignoring ASCII case.
    ///
    /// ```
    /// use shoal_commands::TABLE;
    ///
    /// assert_eq!(TABLE.lookup(b"HGetAll").map(|command| command.name), Some("hgetall"));
    /// assert!(TABLE.lookup(b"hgetal").is_none());
    /// ```
    #[inline]
    #[must_use]
    pub fn lookup(&'static self, name: &[u8]) -> Option<&'static Command<H>> {
        self.names.get(name)
    }

    /// Returns the command number, which is the index of a command or subcommand in this table. The
    /// number is less than [`COMMAND_COUNT`]. Numbers are not stable between builds and must not be
    /// persisted.
    ///
    /// The commands of extensions are not in the table, and have the number [`COMMAND_COUNT`].
    #[inline]
    #[must_use]
    pub fn number_of(&'static self, command: &Command<H>) -> usize {
        let address = core::ptr::from_ref(command).addr();
        let number = address.wrapping_sub(self.commands.as_ptr().addr()) / size_of::<Command<H>>();
        if number < COMMAND_COUNT {
            number
        } else {
            command.number()
        }
    }

    /// Returns the command or subcommand that a request names, after checking its arity.
    ///
    /// # Errors
    /// Returns a [`CommandError`], boxed to keep the `Result` small.
    #[inline]
    pub fn resolve(
        &'static self,
        args: Args<'_>,
    ) -> Result<&'static Command<H>, Box<CommandError>> {
        self.resolve_with(args, |name| self.lookup(name))
    }

    /// Like [`resolve`](Self::resolve), but maps the command name to a command with `lookup`. A
    /// server uses this to support `rename-command`.
    ///
    /// # Errors
    /// See [`resolve`](Self::resolve).
    #[inline]
    pub fn resolve_with(
        &'static self,
        args: Args<'_>,
        lookup: impl FnOnce(&[u8]) -> Option<&'static Command<H>>,
    ) -> Result<&'static Command<H>, Box<CommandError>> {
        let name = args.first().unwrap_or_default();
        let Some(mut command) = lookup(name) else {
            return Err(unknown(args));
        };
        if !command.subcommands.is_empty()
            && let Some(word) = args.get(1)
        {
            command = command
                .subcommand(word)
                .ok_or_else(|| unknown_subcommand(command.name, word))?;
        }
        if command.accepts_arg_count(args.len()) {
            Ok(command)
        } else {
            Err(wrong_arity(command.name))
        }
    }

    /// Returns the command or subcommand that a request names, without checking its arity.
    #[must_use]
    pub fn find(&'static self, args: Args<'_>) -> Option<&'static Command<H>> {
        let command = self.lookup(args.first()?)?;
        match args.get(1) {
            Some(word) if !command.subcommands.is_empty() => command.subcommand(word),
            _ => Some(command),
        }
    }

    /// Returns the command with a full name such as `get` or `config|set`.
    #[must_use]
    pub fn find_by_full_name(&'static self, name: &[u8]) -> Option<&'static Command<H>> {
        match name.iter().position(|&byte| byte == b'|') {
            None => self.lookup(name),
            Some(bar) => self
                .lookup(name.get(..bar)?)?
                .subcommand(name.get(bar + 1..)?),
        }
    }
}

/// Builds an unknown-command error that shows `'FOO', with args beginning with: 'a' 'b' `.
#[cold]
fn unknown(args: Args<'_>) -> Box<CommandError> {
    let mut shown: Vec<u8> = b"'".to_vec();
    shown.extend_from_slice(shortened(args.first().unwrap_or_default(), ECHO_LEN_MAX));
    shown.extend_from_slice(b"', with args beginning with: ");
    let before = shown.len();
    for arg in args.iter().skip(1) {
        let used = shown.len() - before;
        if used >= ECHO_LEN_MAX {
            break;
        }
        shown.push(b'\'');
        shown.extend_from_slice(shortened(arg, ECHO_LEN_MAX - used));
        shown.extend_from_slice(b"' ");
    }
    Box::new(CommandError::Unknown { shown })
}

#[cold]
fn unknown_subcommand(container: &'static str, word: &[u8]) -> Box<CommandError> {
    let shown = shortened(word, ECHO_LEN_MAX).to_vec();
    Box::new(CommandError::UnknownSubcommand { container, shown })
}

#[cold]
fn wrong_arity(name: &'static str) -> Box<CommandError> {
    Box::new(CommandError::WrongArity { name })
}

/// Truncates client input at the first NUL byte, and to at most `max` bytes.
fn shortened(bytes: &[u8], max: usize) -> &[u8] {
    let text = bytes.split(|&byte| byte == 0).next().unwrap_or_default();
    text.get(..max).unwrap_or(text)
}
