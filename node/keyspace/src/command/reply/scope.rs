//! The set of commands that a reply describes.

use shoal_commands::{Catalog, CommandSet};

use crate::command::{CommandSpec, Handler, commands, find_by_full_name};

#[derive(Clone, Copy)]
pub(super) enum Scope<'a> {
    /// The built-in commands.
    Table,
    /// The built-in commands and those of extensions.
    Catalog(&'a Catalog<Handler>),
    /// These top-level commands with their subcommands.
    Only(&'static [CommandSpec]),
}

impl Scope<'_> {
    /// Returns the top-level commands.
    pub(super) fn commands(self) -> impl Iterator<Item = &'static CommandSpec> {
        let (table, sets, only) = match self {
            Self::Table => (Some(commands()), &[][..], &[][..]),
            Self::Catalog(catalog) => (Some(commands()), catalog.sets(), &[][..]),
            Self::Only(only) => (None, &[][..], only),
        };
        let added = sets.iter().flat_map(|set| set.commands());
        table.into_iter().flatten().chain(added).chain(only)
    }

    /// Returns all commands, each followed by its subcommands.
    pub(super) fn with_subcommands(self) -> impl Iterator<Item = &'static CommandSpec> {
        self.commands()
            .flat_map(|spec| core::iter::once(spec).chain(spec.subcommands))
    }

    /// Looks up a command by its full name, such as `get` or `config|set`.
    pub(super) fn find(self, name: &[u8]) -> Option<&'static CommandSpec> {
        match self {
            Self::Table => find_by_full_name(name),
            Self::Catalog(catalog) => catalog.find_by_full_name(name),
            Self::Only(_) => self
                .with_subcommands()
                .find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name)),
        }
    }

    /// Returns the commands of the extension that has `spec`, or `None` for a built-in command.
    pub(super) fn set_of(self, spec: &CommandSpec) -> Option<&'static CommandSet<Handler>> {
        match self {
            Self::Catalog(catalog) => catalog.set_of(spec),
            Self::Table | Self::Only(_) => None,
        }
    }
}
