//! The metadata of a command.

use crate::arguments::{ArgSpec, Group};
use crate::entries::{COMMAND_COUNT, TABLE};
use crate::flags::{AclCategories, CommandFlags};
use crate::key_spec::KeySpec;
use crate::keys::KeyFinder;

/// The metadata of a command or subcommand.
///
/// `H` is application data attached to the command, such as the function that executes it.
#[derive(Clone, Copy, Debug)]
pub struct Command<H: 'static = ()> {
    /// The lowercase name. The name of a subcommand includes its container, as in `config|get`.
    pub name: &'static str,
    /// The number of arguments, including the command and subcommand names. `-N` means at least N.
    pub arity: i8,
    /// The flags that describe the command's effects and when it may run.
    pub flags: CommandFlags,
    /// The explicit ACL categories. [`Command::categories`] adds those implied by the flags.
    pub acl: AclCategories,
    /// The key specifications, which locate the keys among the arguments.
    pub key_specs: &'static [KeySpec],
    /// A function that locates the keys in a request. Set only for commands whose keys `key_specs`
    /// cannot locate reliably.
    pub key_finder: Option<KeyFinder>,
    /// The Redis version that added the command.
    pub since: &'static str,
    /// The functional group of the command.
    pub group: Group,
    /// The time complexity, or an empty string if it is not documented.
    pub complexity: &'static str,
    /// A one-line description.
    pub summary: &'static str,
    /// Hints for clients and proxies, which `COMMAND` reports as tips, such as
    /// `request_policy:all_shards`.
    pub tips: &'static [&'static str],
    /// The changes to the command, as (version, description) pairs.
    pub history: &'static [(&'static str, &'static str)],
    /// For a deprecated command, the Redis version that deprecated it and the command to use
    /// instead.
    pub deprecated: Option<(&'static str, &'static str)>,
    /// Whether the command is meant to be sent by servers rather than by clients.
    pub internal: bool,
    /// The argument descriptions for `COMMAND DOCS`.
    pub arguments: &'static [ArgSpec],
    /// The subcommands, if this is a container command such as `CONFIG`.
    pub subcommands: &'static [Self],
    /// The application data attached to the command.
    pub handler: H,
}

impl<H: Copy> Command<H> {
    /// Creates a command without flags, keys or documentation.
    #[must_use]
    pub const fn new(
        name: &'static str,
        arity: i8,
        group: Group,
        since: &'static str,
        handler: H,
    ) -> Self {
        Self {
            name,
            arity,
            flags: CommandFlags::empty(),
            acl: AclCategories::empty(),
            key_specs: &[],
            key_finder: None,
            since,
            group,
            complexity: "",
            summary: "",
            tips: &[],
            history: &[],
            deprecated: None,
            internal: false,
            arguments: &[],
            subcommands: &[],
            handler,
        }
    }

    /// Sets the flags, which also imply ACL categories.
    #[must_use]
    pub const fn flags(self, flags: CommandFlags) -> Self {
        Self { flags, ..self }
    }

    /// Sets the ACL categories that the flags do not imply.
    #[must_use]
    pub const fn acl(self, acl: AclCategories) -> Self {
        Self { acl, ..self }
    }

    /// Sets the key specifications.
    #[must_use]
    pub const fn keys_at(self, key_specs: &'static [KeySpec]) -> Self {
        Self { key_specs, ..self }
    }

    /// Sets a function that locates the keys, overriding the key specifications.
    #[must_use]
    pub const fn keys_found_by(self, finder: KeyFinder) -> Self {
        Self {
            key_finder: Some(finder),
            ..self
        }
    }

    /// Sets the summary and the time complexity.
    #[must_use]
    pub const fn doc(self, summary: &'static str, complexity: &'static str) -> Self {
        Self {
            summary,
            complexity,
            ..self
        }
    }

    /// Sets the hints for clients and proxies.
    #[must_use]
    pub const fn tips(self, tips: &'static [&'static str]) -> Self {
        Self { tips, ..self }
    }

    /// Sets the change history.
    #[must_use]
    pub const fn history(self, history: &'static [(&'static str, &'static str)]) -> Self {
        Self { history, ..self }
    }

    /// Marks the command as deprecated in version `since` and replaced by `instead`.
    #[must_use]
    pub const fn deprecated(self, since: &'static str, instead: &'static str) -> Self {
        Self {
            deprecated: Some((since, instead)),
            ..self
        }
    }

    /// Marks the command as meant for servers rather than for clients.
    #[must_use]
    pub const fn internal(self) -> Self {
        Self {
            internal: true,
            ..self
        }
    }

    /// Sets the argument descriptions.
    #[must_use]
    pub const fn arguments(self, arguments: &'static [ArgSpec]) -> Self {
        Self { arguments, ..self }
    }

    /// Sets the subcommands. The parent command can still be executed without a subcommand.
    #[must_use]
    pub const fn subcommands(self, subcommands: &'static [Self]) -> Self {
        Self {
            subcommands,
            ..self
        }
    }
}

impl<H> Command<H> {
    /// Returns all ACL categories, both explicit and implied by the flags.
    #[must_use]
    pub fn categories(&self) -> AclCategories {
        let implied = [
            (CommandFlags::WRITE, AclCategories::WRITE),
            (CommandFlags::READONLY, AclCategories::READ),
            (
                CommandFlags::ADMIN,
                AclCategories::ADMIN.union(AclCategories::DANGEROUS),
            ),
            (CommandFlags::PUBSUB, AclCategories::PUBSUB),
            (CommandFlags::FAST, AclCategories::FAST),
            (CommandFlags::BLOCKING, AclCategories::BLOCKING),
        ];
        let set = implied
            .into_iter()
            .filter(|(flag, _)| self.flags.contains(*flag));
        let mut all = set.fold(self.acl, |all, (_, category)| all | category);
        // Scripting commands are not in `@read`, even if they are read-only.
        if self.acl.contains(AclCategories::SCRIPTING) {
            all -= AclCategories::READ;
        }
        if all.contains(AclCategories::FAST) {
            all
        } else {
            all | AclCategories::SLOW
        }
    }

    /// Returns whether the command may change data or be sent to replicas. `CLIENT PAUSE WRITE`
    /// delays these commands.
    ///
    /// Unlike [`CommandFlags::WRITE`], this includes `EVAL`, `FCALL`, `PFCOUNT` and `PUBLISH`. The
    /// result for `EXEC` is `false`, so check the queued commands instead.
    ///
    /// ```
    /// use shoal_commands::TABLE;
    ///
    /// let may_write = |name: &str| TABLE.lookup(name.as_bytes()).is_some_and(|it| it.may_write());
    /// assert!(["SET", "EVAL", "FCALL", "PFCOUNT", "PUBLISH"].into_iter().all(may_write));
    /// assert!(!["GET", "EVAL_RO", "PING", "EXEC"].into_iter().any(may_write));
    /// ```
    #[inline]
    #[must_use]
    pub const fn may_write(&self) -> bool {
        let flags = CommandFlags::WRITE.union(CommandFlags::MAY_REPLICATE);
        self.flags.intersects(flags)
    }

    /// Returns whether `count` arguments, including the command name, satisfy the arity.
    #[inline]
    #[must_use]
    pub const fn accepts_arg_count(&self, count: usize) -> bool {
        let arity = self.arity.unsigned_abs() as usize;
        if self.arity < 0 {
            count >= arity
        } else {
            count == arity
        }
    }

    /// Returns the index of this command in the command table, found by name. Returns 0 if the
    /// table has no command with this name, and [`COMMAND_COUNT`] for the command of an extension.
    ///
    /// [`Table::number_of`](crate::Table::number_of) is faster if the table is known.
    #[inline(never)]
    #[must_use]
    pub fn number(&self) -> usize {
        if self.group == Group::Module {
            return COMMAND_COUNT;
        }
        let original = TABLE.find_by_full_name(self.name.as_bytes());
        original.map_or(0, |original| TABLE.number_of(original))
    }

    /// Returns the name without the `container|` prefix.
    #[must_use]
    pub fn own_name(&self) -> &'static str {
        self.name.split_once('|').map_or(self.name, |(_, own)| own)
    }

    /// Returns the subcommand with the given name, ignoring ASCII case.
    #[must_use]
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Self> {
        // Skip the `container|` prefix of each subcommand's name.
        let (start, len) = (self.name.len() + 1, self.name.len() + 1 + name.len());
        let mut same_len = self.subcommands.iter().filter(|sub| sub.name.len() == len);
        same_len.find(|sub| sub.name.as_bytes()[start..].eq_ignore_ascii_case(name))
    }
}
