//! Command name resolution with extensions and `rename-command`.
//!
//! ACL rules and `COMMAND` use the original names. Clients and scripts use the new names.
//! If no command is renamed, resolution costs one extra check.

use std::collections::BTreeMap;

use shoal_config::Config;
use shoal_keyspace::Extensions;
use shoal_keyspace::command::{CommandError, CommandSpec, lookup, resolve_with};
use shoal_resp::Args;

/// Maps each lowercase name that `rename-command` affects to the command that it now denotes, or to
/// `None` if the name was removed.
type Renamed = BTreeMap<Vec<u8>, Option<&'static CommandSpec>>;

/// The command names in effect after applying `rename-command`.
#[derive(Debug, Default)]
pub(crate) struct Names {
    renamed: Option<Box<Renamed>>,
    pub(crate) extensions: Extensions,
}

impl Names {
    /// Applies the `rename-command` directives of `config`. As in Redis, they concern only the
    /// built-in commands.
    pub(crate) fn of(config: &Config, extensions: Extensions) -> Self {
        let mut names = Renamed::new();
        for (from, to) in &config.directives().renamed_commands {
            let (from, to) = (from.to_ascii_lowercase(), to.to_ascii_lowercase());
            let spec = match names.get(&from) {
                Some(renamed) => *renamed,
                None => lookup(&from),
            };
            names.insert(from, None);
            if !to.is_empty() {
                names.insert(to, spec);
            }
        }
        Self {
            renamed: (!names.is_empty()).then(|| Box::new(names)),
            extensions,
        }
    }

    /// Returns whether no command is renamed.
    #[inline]
    pub(crate) const fn are_default(&self) -> bool {
        self.renamed.is_none()
    }

    /// Returns whether a command or its container has lost its original name.
    pub(crate) fn is_renamed(&self, spec: &CommandSpec) -> bool {
        let name = spec.name.split('|').next().unwrap_or_default();
        let now = self.renamed.as_ref().and_then(|it| it.get(name.as_bytes()));
        now.is_some_and(|now| now.is_none_or(|it| it.name != name))
    }

    /// Returns the new name of the command that was called `name`, if `name` is no longer valid.
    #[inline]
    pub(crate) fn new_name_of(&self, name: &[u8]) -> Option<Vec<u8>> {
        let renamed = self.renamed.as_ref()?;
        let is_removed = renamed.get(&name.to_ascii_lowercase())?.is_none();
        let original = lookup(name).filter(|_| is_removed)?;
        let is_original =
            |spec: &Option<&CommandSpec>| spec.is_some_and(|it| it.name == original.name);
        let (new_name, _) = renamed.iter().find(|(_, spec)| is_original(spec))?;
        Some(new_name.clone())
    }

    /// Like [`Self::resolve`], but also accepts an original name that `rename-command` has removed.
    /// An AOF rewrite uses the original names.
    pub(crate) fn resolve_stored(
        &self,
        args: Args<'_>,
    ) -> Result<&'static CommandSpec, Box<CommandError>> {
        self.resolve(args).or_else(|error| match *error {
            CommandError::Unknown { .. } => self.extensions.commands().resolve(args),
            _ => Err(error),
        })
    }

    /// Looks up the command of a request, and checks its arity.
    #[inline]
    pub(crate) fn resolve(
        &self,
        args: Args<'_>,
    ) -> Result<&'static CommandSpec, Box<CommandError>> {
        match self.renamed {
            None => self.extensions.commands().resolve(args),
            Some(_) => resolve_with(args, |name| self.lookup(name)),
        }
    }

    /// Looks up a command by the name that clients use for it.
    pub(crate) fn lookup(&self, name: &[u8]) -> Option<&'static CommandSpec> {
        match (self.renamed.as_ref()).and_then(|it| it.get(&name.to_ascii_lowercase())) {
            Some(spec) => *spec,
            None => self.extensions.commands().lookup(name),
        }
    }
}
