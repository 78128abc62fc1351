//! A canonical form of a keyspace's contents, independent of hash seeds and encodings.

use std::collections::BTreeMap;

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Limits, Version};

use super::node::Node;

/// XINFO fields that depend on the clock or the memory layout, or that may restart in a copy.
/// They are not compared.
const IGNORED_FIELDS: [&[u8]; 7] = [
    b"seen-time",
    b"active-time",
    b"delivery-time",
    b"radix-tree-keys",
    b"radix-tree-nodes",
    b"iids-added",
    b"iids-duplicates",
];
/// XINFO fields with their default values. A copy of a stream without idempotent IDs lacks them.
const DEFAULT_FIELDS: [(&[u8], Frame); 4] = [
    (b"idmp-duration", Frame::Integer(100)),
    (b"idmp-maxsize", Frame::Integer(100)),
    (b"pids-tracked", Frame::Integer(0)),
    (b"iids-tracked", Frame::Integer(0)),
];

/// Returns the value and expiry time of every key, indexed by database and key.
pub(crate) fn of(node: &mut Node) -> BTreeMap<(usize, Vec<u8>), String> {
    let mut all = BTreeMap::new();
    for db in 0..node.keyspace.database_count() {
        for key in keys(node, db) {
            let (value, expiry) = (value(node, &key), query(node, &[b"PEXPIRETIME", &key]));
            all.insert((db, key), format!("{value} until {expiry:?}"));
        }
    }
    all
}

fn keys(node: &mut Node, db: usize) -> Vec<Vec<u8>> {
    (node.db, node.version) = (db, Version::Resp3);
    node.show_expired_keys();
    let keys = query(node, &[b"KEYS", b"*"]);
    let keys: Vec<Vec<u8>> = keys
        .as_items()
        .expect("KEYS gives an array")
        .iter()
        .map(|key| key.as_bytes().expect("keys are bulk strings").to_vec())
        .collect();
    assert_eq!(keys.len(), node.keyspace.db_size(db), "KEYS gives all keys");
    keys
}

fn query(node: &mut Node, args: &[&[u8]]) -> Frame {
    let args: Vec<Vec<u8>> = args.iter().map(|arg| arg.to_vec()).collect();
    let reply = node.execute(&args);
    let frame = Decoder::new(Limits::default()).decode(&mut BytesMut::from(&reply[..]));
    frame
        .expect("execute checks replies")
        .expect("the reply is complete")
}

fn value(node: &mut Node, key: &[u8]) -> String {
    read_value(key, |args| query(node, args))
}

/// Returns the value of an existing key. `query` executes a command.
pub(crate) fn read_value(key: &[u8], mut query: impl FnMut(&[&[u8]]) -> Frame) -> String {
    let kind = query(&[b"TYPE", key]);
    let shown = match kind.as_bytes().unwrap_or_default() {
        b"string" => format!("{:?}", query(&[b"GET", key])),
        b"list" => format!("{:?}", query(&[b"LRANGE", key, b"0", b"-1"])),
        b"hash" => sorted(&query(&[b"HGETALL", key])),
        b"set" => sorted(&query(&[b"SMEMBERS", key])),
        b"zset" => {
            let scores = query(&[b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"]);
            // A listpack stores integral scores as integers, so it loses the sign of -0.
            format!("{scores:?}").replace("Double(-0.0)", "Double(0.0)")
        }
        b"stream" => {
            let info = query(&[b"XINFO", b"STREAM", key, b"FULL", b"COUNT", b"0"]);
            without_times(&info)
        }
        _ => panic!("TYPE gave {kind:?}"),
    };
    assert!(!shown.starts_with("Error"), "cannot read {kind:?}: {shown}");
    shown
}

fn sorted(frame: &Frame) -> String {
    let mut shown: Vec<String> = match (frame.as_items(), frame.as_pairs()) {
        (Some(items), _) => items.iter().map(|item| format!("{item:?}")).collect(),
        (_, Some(pairs)) => pairs.map(|pair| format!("{pair:?}")).collect(),
        _ => panic!("no collection: {frame:?}"),
    };
    shown.sort();
    shown.join(" ")
}

fn without_times(frame: &Frame) -> String {
    if let (Frame::Map(_), Some(pairs)) = (frame, frame.as_pairs()) {
        let pairs = pairs.filter(|(name, value)| {
            let name = name.as_bytes().unwrap_or(b"");
            let is_default = DEFAULT_FIELDS
                .iter()
                .any(|it| it.0 == name && it.1 == **value);
            !IGNORED_FIELDS.contains(&name) && !is_default
        });
        let shown: Vec<String> = pairs
            .map(|(name, value)| format!("{name:?}: {}", without_times(value)))
            .collect();
        return shown.join(", ");
    }
    match frame.as_items() {
        Some(items) => items
            .iter()
            .map(without_times)
            .collect::<Vec<_>>()
            .join("; "),
        None => format!("{frame:?}"),
    }
}

/// Copies every key to `other` with DUMP and RESTORE, and asserts that the values are equal.
pub(crate) fn assert_dump_round_trips(node: &mut Node, other: &mut Node) {
    for db in 0..node.keyspace.database_count() {
        for key in keys(node, db) {
            let payload = query(node, &[b"DUMP", &key]);
            let payload = payload.as_bytes().expect("DUMP gives bytes").to_vec();
            (other.db, other.version) = (db, Version::Resp3);
            let restored = query(other, &[b"RESTORE", &key, b"0", &payload]);
            assert!(
                matches!(restored, Frame::Simple(_)),
                "{key:?}: {restored:?}"
            );
            assert_eq!(value(node, &key), value(other, &key), "{key:?}");
        }
    }
    other
        .keyspace
        .audit()
        .expect("the accounting matches the keys");
}
