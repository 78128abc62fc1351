//! The rules by which a source executes the commands of extensions.
//!
//! A module replicates a command as its client sent it. If it follows other rules than the extension
//! with the same commands, a replay can succeed and still leave other data.

use core::cell::RefCell;

use shoal_commands::{Args, Catalog, Command};
use shoal_keyspace::Extensions;
use shoal_observer::Info;

/// The commands that this program knows, and their implementations in one source.
#[derive(Clone, Debug)]
pub struct Dialect {
    extensions: Extensions,
    catalog: Catalog,
    /// The names of the extensions that the source lists as modules.
    shared: Vec<&'static str>,
    is_shoal: bool,
    is_valkey: bool,
}

impl Dialect {
    /// Returns the dialect of a server, given the Server and Modules sections of its `INFO`.
    #[must_use]
    pub fn new(extensions: &Extensions, info: &Info) -> Self {
        let is_listed = |name| {
            let mut modules = info.fields().filter(|(field, _)| *field == "module");
            modules.any(|(_, line)| Info::subfield(line, "name") == Some(name))
        };
        let (catalog, is_shoal) = (extensions.catalog(), info.get("shoal_version").is_some());
        let names = catalog.sets().iter().map(|set| set.name());
        Self {
            shared: names.filter(|name| is_listed(*name)).collect(),
            extensions: extensions.clone(),
            catalog,
            is_shoal,
            is_valkey: !is_shoal && info.get("valkey_version").is_some(),
        }
    }

    /// Returns the commands that this program knows.
    #[must_use]
    pub const fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Returns whether `command` is known to have the same effect here with any arguments.
    #[must_use]
    pub fn is_exact(&self, command: &Command) -> bool {
        self.catalog.set_of(command).is_none_or(|set| {
            self.shared.contains(&set.name())
                && (self.is_shoal || command.tips.contains(&"module_replay:exact"))
        })
    }

    /// Returns the keys whose TTL a write removes only in the source, or `None` if its result may
    /// differ in any other way. As on a replica, the modules of Redis count as equal.
    pub(super) fn removed_ttls(&self, command: &Command, args: Args<'_>) -> Option<Vec<Vec<u8>>> {
        let Some(set) = self.catalog.set_of(command).filter(|_| self.is_valkey) else {
            return Some(Vec::new());
        };
        // The check queries the TTL of exactly those keys from which Valkey would remove one.
        let keys = RefCell::new(Vec::new());
        let may_differ = self.extensions.may_differ_in_valkey(args, &|key| {
            keys.borrow_mut().push(key.to_vec());
            false
        });
        match may_differ? {
            // Valkey can also load the module of Redis, which has another name than its own.
            _ if self.shared.contains(&set.name()) => Some(Vec::new()),
            false => Some(keys.into_inner()),
            true => None,
        }
    }
}
