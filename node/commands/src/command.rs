//! One command of the table.

use crate::arguments::{ArgSpec, Group};
use crate::flags::{AclCategories, CommandFlags};
use crate::key_spec::KeySpec;
use crate::keys::KeyFinder;
use crate::rows::TABLE;

/// Everything there is to know about a command or subcommand. `H` is what a program keeps with it, such as the function
/// that executes it.
#[derive(Clone, Copy, Debug)]
pub struct Command<H: 'static = ()> {
    /// Its name in small letters; a subcommand's is `container|sub`.
    pub name: &'static str,
    /// How many arguments it takes, its own name included (and a subcommand's container); negative: at least
    /// so many.
    pub arity: i8,
    /// What it does and when it may run.
    pub flags: CommandFlags,
    /// The categories that ACL rules know it by.
    pub acl: AclCategories,
    /// Where its keys are.
    pub key_specs: &'static [KeySpec],
    /// Finds its keys where the rules that clients can follow do not say enough.
    pub key_finder: Option<KeyFinder>,
    /// The version of Redis that brought it.
    pub since: &'static str,
    /// Its chapter.
    pub group: Group,
    /// How its cost grows; empty if the table does not say.
    pub complexity: &'static str,
    /// What it does, in a line.
    pub summary: &'static str,
    /// Hints for clients and proxies.
    pub tips: &'static [&'static str],
    /// What changed in which version.
    pub history: &'static [(&'static str, &'static str)],
    /// Since when it should not be used any more, and what to use instead.
    pub deprecated: Option<(&'static str, &'static str)>,
    /// Whether it is meant for servers rather than for clients.
    pub internal: bool,
    /// Its arguments.
    pub arguments: &'static [ArgSpec],
    /// The subcommands of a container.
    pub subcommands: &'static [Self],
    /// What the program keeps with it.
    pub handler: H,
}

impl<H: Copy> Command<H> {
    /// A command without flags, keys and documentation.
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

    /// A command that is nothing without a subcommand.
    #[deprecated(note = "commands are blocks of the macro `table`")]
    #[must_use]
    pub fn container(
        name: &'static str,
        group: Group,
        since: &'static str,
        subcommands: &'static [Self],
    ) -> Self
    where
        H: Default,
    {
        Self {
            subcommands,
            ..Self::new(name, -2, group, since, H::default())
        }
    }

    /// With these flags, and the categories that follow from them.
    #[must_use]
    pub const fn flags(self, flags: CommandFlags) -> Self {
        Self { flags, ..self }
    }

    /// In these categories, beyond those that follow from its flags.
    #[must_use]
    pub const fn acl(self, acl: AclCategories) -> Self {
        Self { acl, ..self }
    }

    /// With these key rules.
    #[must_use]
    pub const fn keys_at(self, key_specs: &'static [KeySpec]) -> Self {
        Self { key_specs, ..self }
    }

    /// With keys that this function finds, whatever the rules say.
    #[must_use]
    pub const fn keys_found_by(self, finder: KeyFinder) -> Self {
        Self {
            key_finder: Some(finder),
            ..self
        }
    }

    /// With this summary and complexity.
    #[must_use]
    pub const fn doc(self, summary: &'static str, complexity: &'static str) -> Self {
        Self {
            summary,
            complexity,
            ..self
        }
    }

    /// With these hints.
    #[must_use]
    pub const fn tips(self, tips: &'static [&'static str]) -> Self {
        Self { tips, ..self }
    }

    /// With this history.
    #[must_use]
    pub const fn history(self, history: &'static [(&'static str, &'static str)]) -> Self {
        Self { history, ..self }
    }

    /// Not to be used any more since a version, because there is something better.
    #[must_use]
    pub const fn deprecated(self, since: &'static str, instead: &'static str) -> Self {
        Self {
            deprecated: Some((since, instead)),
            ..self
        }
    }

    /// For servers rather than for clients.
    #[must_use]
    pub const fn internal(self) -> Self {
        Self {
            internal: true,
            ..self
        }
    }

    /// With these arguments.
    #[must_use]
    pub const fn arguments(self, arguments: &'static [ArgSpec]) -> Self {
        Self { arguments, ..self }
    }

    /// With these subcommands, although it is a command of its own too.
    #[must_use]
    pub const fn subcommands(self, subcommands: &'static [Self]) -> Self {
        Self {
            subcommands,
            ..self
        }
    }
}

impl<H> Command<H> {
    /// All categories: the explicit ones and those that follow from the flags.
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
        // To run a script, whatever it does, is not to read.
        if self.acl.contains(AclCategories::SCRIPTING) {
            all -= AclCategories::READ;
        }
        if all.contains(AclCategories::FAST) {
            all
        } else {
            all | AclCategories::SLOW
        }
    }

    /// Whether a request of `count` arguments, the name included, is long enough and not too long.
    #[inline]
    #[must_use]
    pub const fn takes(&self, count: usize) -> bool {
        let arity = self.arity.unsigned_abs() as usize;
        if self.arity < 0 {
            count >= arity
        } else {
            count == arity
        }
    }

    /// Returns the number of the command with this name, or 0 if there is none.
    ///
    /// [`Table::number_of`](crate::Table::number_of) is faster if the table is known.
    #[inline(never)]
    #[must_use]
    pub fn number(&self) -> usize {
        let original = TABLE.find_by_full_name(self.name.as_bytes());
        original.map_or(0, |original| TABLE.number_of(original))
    }

    /// Its name without its container's.
    #[must_use]
    pub fn own_name(&self) -> &'static str {
        self.name.split_once('|').map_or(self.name, |(_, own)| own)
    }

    /// The subcommand of this name, in any case.
    #[must_use]
    pub fn subcommand(&self, name: &[u8]) -> Option<&'static Self> {
        // A subcommand's full name starts with its container's and a bar.
        let (start, len) = (self.name.len() + 1, self.name.len() + 1 + name.len());
        let mut same_len = self.subcommands.iter().filter(|sub| sub.name.len() == len);
        same_len.find(|sub| sub.name.as_bytes()[start..].eq_ignore_ascii_case(name))
    }
}
