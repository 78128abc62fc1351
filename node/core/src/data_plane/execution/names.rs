//! What commands are called: as in the table, but for `rename-command`, which gives them other names, or none.
//!
//! Rules of ACLs go by the names of the table, and so does COMMAND; what clients, scripts and files call commands goes
//! by the new names. Where nothing is renamed, which is nearly everywhere, one look says so.

use std::collections::BTreeMap;

use shoal_config::Config;
use shoal_keyspace::command::{CommandError, CommandSpec, lookup, resolve, resolve_with};
use shoal_resp::Args;

/// What names mean that do not mean what the table says; in small letters. Nothing: the command has no name.
type Renamed = BTreeMap<Vec<u8>, Option<&'static CommandSpec>>;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Names {
    renamed: Option<Box<Renamed>>,
}

impl Names {
    /// What the configuration says.
    pub(crate) fn of(config: &Config) -> Self {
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
        }
    }

    /// Whether all commands are called as in the table.
    #[inline]
    pub(crate) const fn are_usual(&self) -> bool {
        self.renamed.is_none()
    }

    /// The command that a request names.
    #[inline]
    pub(crate) fn resolve(
        &self,
        args: Args<'_>,
    ) -> Result<&'static CommandSpec, Box<CommandError>> {
        let Some(renamed) = &self.renamed else {
            return resolve(args);
        };
        resolve_with(args, |name| match renamed.get(&name.to_ascii_lowercase()) {
            Some(spec) => *spec,
            None => lookup(name),
        })
    }
}
