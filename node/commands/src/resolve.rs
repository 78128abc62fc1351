//! All commands together, and how a request finds its own.

use alloc::boxed::Box;
use alloc::vec::Vec;

use shoal_resp::Args;

use crate::command::Command;
use crate::error::CommandError;
use crate::lookup::Names;
use crate::rows::{self, NUMBERS};

/// How much of a client's words an error repeats.
const SHOWN: usize = 128;

/// All commands, with what a program keeps with each: [`TABLE`](crate::TABLE), or one of your own.
#[derive(Debug)]
pub struct Table<H: 'static = ()> {
    commands: [Command<H>; NUMBERS],
    names: Names<H>,
}

impl<H: Copy> Table<H> {
    /// The table that keeps these with its commands. It is a static and has to know itself, because containers point to their
    /// subcommands:
    ///
    /// ```
    /// use shoal_commands::{NUMBERS, Table};
    ///
    /// static TABLE: Table<&str> = Table::new(["not written yet"; NUMBERS], &TABLE);
    /// assert_eq!(TABLE.lookup(b"get").map(|command| command.handler), Some("not written yet"));
    /// ```
    #[must_use]
    pub const fn new(handlers: [H; NUMBERS], itself: &'static Self) -> Self {
        let commands = rows::commands(handlers, &itself.commands);
        let names = Names::new(&commands, &itself.commands);
        Self { commands, names }
    }
}

impl<H> Table<H> {
    #[cfg(test)]
    pub(crate) const fn names(&self) -> &Names<H> {
        &self.names
    }

    /// Commands and subcommands by number; those of a container follow it.
    #[must_use]
    pub const fn all(&'static self) -> &'static [Command<H>; NUMBERS] {
        &self.commands
    }

    /// Every command, without subcommands, in the order of COMMAND.
    pub fn commands(&'static self) -> impl Iterator<Item = &'static Command<H>> {
        let mut next = 0;
        core::iter::from_fn(move || {
            let command = self.commands.get(next)?;
            next += 1 + command.subcommands.len();
            Some(command)
        })
    }

    /// The command of this name, in any case.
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

    /// The number of a command or subcommand, below [`NUMBERS`]: its place in tables and sets of commands. Stays the
    /// same only as long as the program runs.
    #[inline]
    #[must_use]
    pub fn number_of(&'static self, command: &Command<H>) -> usize {
        let address = core::ptr::from_ref(command).addr();
        let number = address.wrapping_sub(self.commands.as_ptr().addr()) / size_of::<Command<H>>();
        if number < NUMBERS {
            number
        } else {
            command.number()
        }
    }

    /// The command that a request names and, if it is a container, the subcommand; with the right number of
    /// arguments.
    ///
    /// # Errors
    /// [`CommandError`], which writes the error reply; boxed, so that the good case stays small.
    #[inline]
    pub fn resolve(
        &'static self,
        args: Args<'_>,
    ) -> Result<&'static Command<H>, Box<CommandError>> {
        self.resolve_with(args, |name| self.lookup(name))
    }

    /// As [`resolve`](Self::resolve), where commands are called otherwise: `lookup` knows which one has a name.
    ///
    /// # Errors
    /// As [`resolve`](Self::resolve).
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
        if command.takes(args.len()) {
            Ok(command)
        } else {
            Err(wrong_arity(command.name))
        }
    }

    /// The command or subcommand that these words name, whatever follows them.
    #[must_use]
    pub fn find(&'static self, args: Args<'_>) -> Option<&'static Command<H>> {
        let command = self.lookup(args.first()?)?;
        match args.get(1) {
            Some(word) if !command.subcommands.is_empty() => command.subcommand(word),
            _ => Some(command),
        }
    }

    /// The command of a full name: `get`, `config|set`.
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

/// `'FOO', with args beginning with: 'a' 'b' `
#[cold]
fn unknown(args: Args<'_>) -> Box<CommandError> {
    let mut shown: Vec<u8> = b"'".to_vec();
    shown.extend_from_slice(shortened(args.first().unwrap_or_default(), SHOWN));
    shown.extend_from_slice(b"', with args beginning with: ");
    let before = shown.len();
    for arg in args.iter().skip(1) {
        let used = shown.len() - before;
        if used >= SHOWN {
            break;
        }
        shown.push(b'\'');
        shown.extend_from_slice(shortened(arg, SHOWN - used));
        shown.extend_from_slice(b"' ");
    }
    Box::new(CommandError::Unknown { shown })
}

#[cold]
fn unknown_subcommand(container: &'static str, word: &[u8]) -> Box<CommandError> {
    let shown = shortened(word, SHOWN).to_vec();
    Box::new(CommandError::UnknownSubcommand { container, shown })
}

#[cold]
fn wrong_arity(name: &'static str) -> Box<CommandError> {
    Box::new(CommandError::WrongArity { name })
}

/// At most `max` bytes of what a client sent, and none from a zero byte on.
fn shortened(bytes: &[u8], max: usize) -> &[u8] {
    let text = bytes.split(|&byte| byte == 0).next().unwrap_or_default();
    text.get(..max).unwrap_or(text)
}
