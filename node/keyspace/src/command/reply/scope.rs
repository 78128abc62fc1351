//! The set of commands that a reply describes.

use crate::command::{CommandSpec, commands, find_by_full_name};

#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// The whole command table.
    Table,
    /// These top-level commands with their subcommands.
    Only(&'static [CommandSpec]),
}

impl Scope {
    /// Returns the top-level commands.
    pub(super) fn commands(self) -> impl Iterator<Item = &'static CommandSpec> {
        let (table, only) = match self {
            Self::Table => (Some(commands()), &[][..]),
            Self::Only(only) => (None, only),
        };
        table.into_iter().flatten().chain(only)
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
            Self::Only(_) => self
                .with_subcommands()
                .find(|spec| spec.name.as_bytes().eq_ignore_ascii_case(name)),
        }
    }
}
