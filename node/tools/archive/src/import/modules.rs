//! The values of module types. They are copied as they are, and the target decides whether it can
//! load them. Extensions are needed only to compare them.

use shoal_keyspace::{Extensions, KeyspaceConfig, Store, UnixMillis};
use shoal_rdb::{ModuleName, Value, ValueType};

use super::entry::{read_payload, write_payload};
use super::source::VERSION;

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
pub(super) fn load_as_equal(one: &Value, other: &Value, extensions: &Extensions) -> bool {
    let config = KeyspaceConfig::standalone(1).with_extensions(extensions.clone());
    let (mut store, now) = (Store::with_config(config, 0), UnixMillis(0));
    let mut save_again = |value| {
        let payload = write_payload(value, VERSION, now.0);
        let restore: [&[u8]; 5] = [b"RESTORE", b"k", b"0", &payload, b"REPLACE"];
        store.call(now, &restore).ok()?;
        store.call(now, &["DUMP", "k"]).ok()
    };
    save_again(one).is_some_and(|one| Some(one) == save_again(other))
}
