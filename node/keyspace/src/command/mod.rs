//! The commands of [`shoal_commands`] and the functions that execute them.
//!
//! The lookup functions know only the built-in commands.
//! [`Extensions::commands`](crate::Extensions::commands) also has those of extensions.

mod compat;
mod handler;
pub mod reply;
#[cfg(test)]
pub(crate) mod used_keys;

use shoal_commands::Command;
use shoal_resp::Args;

#[expect(deprecated, reason = "re-exported for compatibility")]
#[doc(hidden)]
pub use compat::NUMBERS;
pub use compat::enums::*;
pub use handler::{Handler, KeyspaceHandler};
pub use shoal_commands::{
    AclCategories, ArgFlags, ArgKind, ArgSpec, Attributes, BeginSearch, COMMAND_COUNT,
    CommandError, CommandFlags, FindKeys, Group, KeyFinder, KeyFlags, KeyPosition, KeySpec, Keys,
};

pub(crate) use handler::TABLE;

/// The metadata of a command, with its handler.
pub type CommandSpec = Command<Handler>;

/// Returns all top-level commands.
pub fn commands() -> impl Iterator<Item = &'static CommandSpec> {
    TABLE.commands()
}

/// Looks up a command by name, ignoring case.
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

/// Returns the index of a command or subcommand, for use in arrays and bit sets. The index is less
/// than [`COMMAND_COUNT`] and is stable only within one process. The commands of extensions all
/// have the index [`COMMAND_COUNT`].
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

/// Returns the command or subcommand that a request names, after checking its arity.
///
/// # Errors
/// Returns a [`CommandError`], which can write the error reply. It is boxed to keep the result
/// small.
#[inline]
pub fn resolve(args: Args<'_>) -> Result<&'static CommandSpec, Box<CommandError>> {
    TABLE.resolve(args)
}

/// Like [`resolve`], but finds the command with `lookup`, which supports renamed commands.
///
/// # Errors
/// See [`resolve`].
#[inline]
pub fn resolve_with(
    args: Args<'_>,
    lookup: impl FnOnce(&[u8]) -> Option<&'static CommandSpec>,
) -> Result<&'static CommandSpec, Box<CommandError>> {
    TABLE.resolve_with(args, lookup)
}

/// Returns the command or subcommand that a request names, without checking its arity.
#[must_use]
pub fn find(args: Args<'_>) -> Option<&'static CommandSpec> {
    TABLE.find(args)
}

/// Looks up a command by its full name, such as `get` or `config|set`.
#[must_use]
pub fn find_by_full_name(name: &[u8]) -> Option<&'static CommandSpec> {
    TABLE.find_by_full_name(name)
}
