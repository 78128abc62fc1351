//! Helpers that find RDB files captured from real servers, load them, and compare their contents.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use shoal_keyspace::{Keyspace, KeyspaceConfig, Loaded};
use shoal_rdb::{Attributes, Item, Limits, Reader, Value};
use shoal_slots::UnixMillis;

/// The current time while loading files.
pub(crate) const NOW: UnixMillis = UnixMillis(1_700_000_000_000);

/// Returns the path and contents of every captured RDB file.
pub(crate) fn files() -> Vec<(String, Vec<u8>)> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../replication/rdb/tests/data");
    let mut files = Vec::new();
    for directory in fs::read_dir(data).unwrap() {
        for file in fs::read_dir(directory.unwrap().path()).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_some_and(|extension| extension == "rdb") {
                files.push((path.display().to_string(), fs::read(path).unwrap()));
            }
        }
    }
    assert_eq!(files.len(), 83, "unexpected number of captured RDB files");
    files
}

/// Returns an empty keyspace in replica mode, which keeps expired keys.
pub(crate) fn keyspace() -> Keyspace {
    let mut keyspace = Keyspace::new(KeyspaceConfig::standalone(16), 7);
    keyspace.set_replica(true);
    keyspace
}

/// Loads an RDB file into `keyspace`, feeding the reader in chunks.
pub(crate) fn load(keyspace: &mut Keyspace, file: &[u8]) {
    let (mut reader, mut db) = (Reader::new(Limits::default()), 0);
    reader.keep_extended_streams();
    for piece in file.chunks(1000) {
        reader.feed(piece);
        while let Some(item) = reader.next().unwrap() {
            let loaded = match item {
                Item::SelectDb(number) => {
                    db = number as usize;
                    continue;
                }
                Item::Entry {
                    key,
                    value,
                    attributes,
                } => keyspace.insert_loaded(db, &key, value, &attributes, NOW),
                Item::More { key, value } => keyspace.extend_loaded(db, &key, value, NOW),
                _ => continue,
            };
            assert_eq!(loaded, Loaded::Inserted);
        }
    }
    reader.finish().unwrap();
}

pub(crate) type Keys = BTreeMap<(u32, Vec<u8>), (String, Option<i64>)>;

/// Returns the value and expiry time of each key in an RDB file, independent of encodings.
pub(crate) fn content(file: &[u8]) -> Keys {
    let mut reader = Reader::new(Limits::default());
    reader.feed(file);
    let (mut db, mut entries) = (0, BTreeMap::<(u32, Vec<u8>), (Value, Attributes)>::new());
    while let Some(item) = reader.next().unwrap() {
        match item {
            Item::SelectDb(number) => db = number,
            Item::Entry {
                key,
                value,
                attributes,
            } => drop(entries.insert((db, key.to_vec()), (value, attributes))),
            Item::More { key, value: part } => {
                let (value, _) = entries.get_mut(&(db, key.to_vec())).unwrap();
                *value = value.clone().joined(part);
            }
            _ => {}
        }
    }
    let shown = |(key, (value, attributes)): ((u32, Vec<u8>), (Value, Attributes))| {
        (key, (show(value), attributes.expire_at))
    };
    entries.into_iter().map(shown).collect()
}

fn show(value: Value) -> String {
    match value.list_elements() {
        Some(elements) => format!("{elements:?}"),
        None => format!("{:?}", canonical(value)),
    }
}

/// Returns a value in a form that is independent of hash table order, and of the encodings of sets,
/// hashes and sorted sets.
pub(crate) fn canonical(mut value: Value) -> Value {
    if let Some(mut members) = value.set_members() {
        members.sort();
        return Value::Set(members);
    }
    if let Some(mut pairs) = value.hash_pairs() {
        pairs.sort();
        return Value::Hash(pairs);
    }
    if let Some(mut members) = value.zset_members() {
        members.sort_by(|a, b| a.0.cmp(&b.0));
        return Value::Zset(members);
    }
    if let Value::Stream(stream) = &mut value {
        // RDB version 10, in which Shoal dumps, does not store the active time of consumers.
        let consumers = stream.groups.iter_mut().flat_map(|it| &mut it.consumers);
        consumers.for_each(|consumer| consumer.active_time_ms = None);
    }
    value
}
