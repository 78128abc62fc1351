//! The values of module types. They are copied as they are, and the target decides whether it can
//! load them. The extensions of this program are needed only to compare and to check them.

use shoal_keyspace::{Extension, Extensions, KeyspaceConfig, Store, UnixMillis};
use shoal_rdb::{ModuleName, ModuleValue, Value, ValueType};

use super::entry::{read_payload, write_payload};
use super::source::VERSION;
use super::target::Target;
use crate::extensions::extensions;

/// Returns whether a `DUMP` payload has a module value.
pub(super) fn is_in(payload: &[u8]) -> bool {
    payload.first() == Some(&ValueType::Module.id())
}

/// Returns the name of the type in a `DUMP` payload, if it is a module type.
pub(super) fn type_in(payload: &[u8]) -> Option<ModuleName> {
    match is_in(payload).then(|| read_payload(payload))? {
        Ok(Value::Module(value)) => Some(value.name()),
        _ => None,
    }
}

/// Returns whether an extension loads the same content from two module values. Servers can store
/// one content differently, for example in another version of the encoding.
pub(super) fn load_as_equal(one: &Value, other: &Value) -> bool {
    let config = KeyspaceConfig::standalone(1).with_extensions(extensions().clone());
    let (mut store, now) = (Store::with_config(config, 0), UnixMillis(0));
    let mut save_again = |value| {
        let payload = write_payload(value, VERSION);
        let restore: [&[u8]; 5] = [b"RESTORE", b"k", b"0", &payload, b"REPLACE"];
        store.call(now, &restore).ok()?;
        store.call(now, &["DUMP", "k"]).ok()
    };
    save_again(one).is_some_and(|one| Some(one) == save_again(other))
}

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
