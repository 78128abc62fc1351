//! The commands of one server: the built-in table and the commands of its extensions.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::fmt;

use shoal_resp::Args;

use crate::arguments::Group;
use crate::command::Command;
use crate::entries::TABLE;
use crate::error::CommandError;
use crate::resolve::Table;

/// The commands that one extension adds. The `extension!` macro of `shoal-keyspace` defines a set.
///
/// The commands have the group [`Group::Module`], and have neither subcommands nor
/// [attributes](crate::Attributes).
#[derive(Debug)]
pub struct CommandSet<H: 'static = ()> {
    name: &'static str,
    category: &'static str,
    commands: &'static [Command<H>],
}

impl<H> CommandSet<H> {
    #[doc(hidden)]
    #[must_use]
    pub const fn new(
        name: &'static str,
        category: &'static str,
        commands: &'static [Command<H>],
    ) -> Self {
        Self {
            name,
            category,
            commands,
        }
    }

    /// Returns the name of the extension.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the name of the ACL category that contains these commands, without the `@`.
    #[must_use]
    pub const fn category(&self) -> &'static str {
        self.category
    }

    /// Returns the commands.
    #[must_use]
    pub const fn commands(&self) -> &'static [Command<H>] {
        self.commands
    }

    /// Returns the command with the given name, ignoring ASCII case.
    #[must_use]
    pub fn lookup(&self, name: &[u8]) -> Option<&'static Command<H>> {
        let is_named = |command: &&Command<H>| command.name.as_bytes().eq_ignore_ascii_case(name);
        self.commands.iter().find(is_named)
    }
}

/// The built-in commands together with the commands of some extensions.
///
/// The lookup methods are those of [`Table`]. The default catalog has no extensions. Clones share
/// their memory.
///
/// ```
/// use shoal_commands::Catalog;
///
/// let catalog = Catalog::default();
/// assert!(catalog.lookup(b"GET").is_some() && catalog.lookup(b"JSON.GET").is_none());
/// ```
pub struct Catalog<H: 'static = ()> {
    table: &'static Table<H>,
    sets: Arc<[&'static CommandSet<H>]>,
}

impl Catalog {
    /// Creates a catalog of [`TABLE`] and `sets`. If two commands have one name, the first counts.
    #[must_use]
    pub fn new(sets: impl IntoIterator<Item = &'static CommandSet>) -> Self {
        Self::with_table(&TABLE, sets)
    }
}

impl<H> Catalog<H> {
    /// Like [`Catalog::new`], for commands with handlers.
    #[doc(hidden)]
    #[must_use]
    pub fn with_table(
        table: &'static Table<H>,
        sets: impl IntoIterator<Item = &'static CommandSet<H>>,
    ) -> Self {
        let sets = sets.into_iter().collect();
        Self { table, sets }
    }

    /// Returns the commands of each extension.
    #[must_use]
    pub fn sets(&self) -> &[&'static CommandSet<H>] {
        &self.sets
    }

    /// Returns the set that contains `command`, or `None` for a built-in command.
    #[doc(hidden)]
    #[must_use]
    pub fn set_of(&self, command: &Command<impl Sized>) -> Option<&'static CommandSet<H>> {
        let mut sets = self.sets.iter().filter(|_| command.group == Group::Module);
        sets.find(|set| set.lookup(command.name.as_bytes()).is_some())
            .copied()
    }

    /// Returns the set whose ACL category is `name`, which excludes the `@`. Ignores ASCII case.
    #[doc(hidden)]
    #[must_use]
    pub fn set_of_category(&self, name: &[u8]) -> Option<&'static CommandSet<H>> {
        let mut sets = self.sets.iter().copied();
        sets.find(|set| set.category.as_bytes().eq_ignore_ascii_case(name))
    }

    /// Returns the top-level commands, the built-in ones first.
    pub fn commands(&self) -> impl Iterator<Item = &'static Command<H>> {
        let added = self.sets.iter().flat_map(|set| set.commands);
        self.table.commands().chain(added)
    }

    /// Returns the command with the given name, ignoring ASCII case.
    #[inline]
    #[must_use]
    pub fn lookup(&self, name: &[u8]) -> Option<&'static Command<H>> {
        self.table.lookup(name).or_else(|| self.lookup_added(name))
    }

    #[cold]
    #[inline(never)]
    fn lookup_added(&self, name: &[u8]) -> Option<&'static Command<H>> {
        self.sets.iter().find_map(|set| set.lookup(name))
    }

    /// Returns the command or subcommand that a request names, after checking its arity.
    ///
    /// # Errors
    /// Returns a [`CommandError`], boxed to keep the `Result` small.
    #[inline]
    pub fn resolve(&self, args: Args<'_>) -> Result<&'static Command<H>, Box<CommandError>> {
        self.table.resolve_with(args, |name| self.lookup(name))
    }

    /// Returns the command or subcommand that a request names, without checking its arity.
    #[must_use]
    pub fn find(&self, args: Args<'_>) -> Option<&'static Command<H>> {
        self.table
            .find(args)
            .or_else(|| self.lookup_added(args.first()?))
    }

    /// Returns the command with a full name such as `get` or `config|set`.
    #[must_use]
    pub fn find_by_full_name(&self, name: &[u8]) -> Option<&'static Command<H>> {
        self.table
            .find_by_full_name(name)
            .or_else(|| self.lookup_added(name))
    }
}

impl Default for Catalog {
    fn default() -> Self {
        Self::new([])
    }
}

impl<H> Clone for Catalog<H> {
    fn clone(&self) -> Self {
        Self {
            table: self.table,
            sets: Arc::clone(&self.sets),
        }
    }
}

/// Catalogs are equal if they have the same extensions in the same order.
impl<H> PartialEq for Catalog<H> {
    fn eq(&self, other: &Self) -> bool {
        let address = |set: &&CommandSet<H>| core::ptr::from_ref(*set);
        self.sets
            .iter()
            .map(address)
            .eq(other.sets.iter().map(address))
    }
}

impl<H> Eq for Catalog<H> {}

/// Lists the names of the extensions.
impl<H> fmt::Debug for Catalog<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(self.sets.iter().map(|set| set.name))
            .finish()
    }
}
