//! Checks whether the target can load the values of module types.

use shoal_keyspace::{Extension, Extensions};
use shoal_rdb::{ModuleName, ModuleValue};

use super::target::Target;
use crate::extensions::extensions;

/// The module types of this program that every primary of the target has too.
pub(super) struct TargetTypes(Vec<ModuleName>);

impl TargetTypes {
    /// Queries the target. No command lists a server's types, so a primary that has the first
    /// command of an extension is assumed to have its types.
    pub(super) async fn of(target: &mut Target) -> Result<Self, String> {
        let mut types = Vec::new();
        for extension in extensions().iter() {
            if let Some(command) = extension.commands().commands().first()
                && target.has_command(command.name).await?
            {
                types.extend(types_of(extension));
            }
        }
        Ok(Self(types))
    }

    /// Returns the reason why the target might reject `value`, if there is one.
    pub(super) fn check(&self, value: ModuleValue) -> Result<(), String> {
        let name = value.name();
        if self.0.contains(&name) {
            let checked = extensions().check(value);
            checked.map_err(|why| format!("invalid value of module type {name}: {why}"))
        } else if extensions().type_names().any(|known| known == name) {
            Err(format!("the cluster lacks the module type {name}"))
        } else {
            Err(format!(
                "this program cannot check the module type {name}; an import copies the key only \
                 if the cluster has that type"
            ))
        }
    }
}

fn types_of(extension: &'static Extension) -> Vec<ModuleName> {
    let alone = Extensions::new([extension]).unwrap_or_default();
    alone.type_names().collect()
}
