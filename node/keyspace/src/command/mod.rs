//! The commands of [`shoal_commands`] and the functions that execute them.

mod compat;
mod handler;
pub mod reply;
#[cfg(test)]
pub(crate) mod used_keys;

use shoal_commands::Command;
use shoal_resp::Args;

pub use compat::enums::*;
pub use handler::{Handler, KeyspaceHandler};
pub use shoal_commands::{
    AclCategories, ArgFlags, ArgKind, ArgSpec, Attributes, BeginSearch, CommandError, CommandFlags,
    FindKeys, Group, KeyFinder, KeyFlags, KeyPosition, KeySpec, Keys, NUMBERS,
};

use handler::TABLE;

/// A command and who executes it.
pub type CommandSpec = Command<Handler>;

/// Every command, without subcommands.
pub fn commands() -> impl Iterator<Item = &'static CommandSpec> {
    TABLE.commands()
}

/// The command of this name, in any case.
///
/// ```
/// use shoal_keyspace::command::lookup;
///
/// assert_eq!(lookup(b"HGetAll").map(|spec| spec.name), Some("hgetall"));
/// assert!(lookup(b"hgetal").is_none());
/// ```
#[inline]
#[must_use]
pub fn lookup(name: &[u8]) -> Option<&'static CommandSpec> {
    TABLE.lookup(name)
}

/// The number of a command or subcommand, below [`NUMBERS`]: its place in tables and sets of commands. Stays the
/// same only as long as the program runs.
#[inline]
#[must_use]
pub fn number_of(spec: &CommandSpec) -> usize {
    TABLE.number_of(spec)
}

/// Returns the attributes of a command or subcommand.
#[inline]
#[must_use]
pub fn attributes(spec: &CommandSpec) -> Attributes {
    Attributes::of(number_of(spec))
}

/// The command that a request names and, if it is a container, the subcommand; with the right number of
/// arguments.
///
/// # Errors
/// [`CommandError`], which writes the error reply; boxed, so that the good case stays small.
#[inline]
pub fn resolve(args: Args<'_>) -> Result<&'static CommandSpec, Box<CommandError>> {
    TABLE.resolve(args)
}

/// As [`resolve`], where commands are called otherwise: `lookup` knows which one has a name.
///
/// # Errors
/// As [`resolve`].
#[inline]
pub fn resolve_with(
    args: Args<'_>,
    lookup: impl FnOnce(&[u8]) -> Option<&'static CommandSpec>,
) -> Result<&'static CommandSpec, Box<CommandError>> {
    TABLE.resolve_with(args, lookup)
}

/// The command or subcommand that these words name, whatever follows them.
#[must_use]
pub fn find(args: Args<'_>) -> Option<&'static CommandSpec> {
    TABLE.find(args)
}

/// The command of a full name: `get`, `config|set`.
#[must_use]
pub fn find_by_full_name(name: &[u8]) -> Option<&'static CommandSpec> {
    TABLE.find_by_full_name(name)
}
