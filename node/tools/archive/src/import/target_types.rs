//! Checks whether the target can load the values of module types.

use shoal_keyspace::{Extension, Extensions};
use shoal_rdb::{ModuleName, ModuleValue};

use super::target::Target;

/// The module types of this program that every primary of the target has too.
pub(super) struct TargetTypes<'a> {
    extensions: &'a Extensions,
    shared: Vec<ModuleName>,
}

impl<'a> TargetTypes<'a> {
    /// Queries the target. No command lists a server's types, so a primary that has the first
    /// command of an extension is assumed to have its types.
    pub(super) async fn of(
        target: &mut Target,
        extensions: &'a Extensions,
    ) -> Result<Self, String> {
        let mut shared = Vec::new();
        for extension in extensions.iter() {
            if let Some(command) = extension.commands().commands().first()
                && target.has_command(command.name).await?
            {
                shared.extend(types_of(extension));
            }
        }
        Ok(Self { extensions, shared })
    }

    /// Returns the reason why the target might reject `value`, if there is one.
    pub(super) fn check(&self, value: ModuleValue) -> Result<(), String> {
        let name = value.name();
        if self.shared.contains(&name) {
            let checked = self.extensions.check(value);
            checked.map_err(|why| format!("invalid value of module type {name}: {why}"))
        } else if self.extensions.type_names().any(|known| known == name) {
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
