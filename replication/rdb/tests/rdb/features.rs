//! Tests of the `serde` and `arbitrary` features.

use std::collections::HashSet;
use std::mem::discriminant;

use arbitrary::Unstructured;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{from_value, json, to_value};
use shoal_rdb::{Item, Limits, Reader, Value, dump};

/// Returns the values in the RDB files that Redis 7.2 wrote.
fn captured_values() -> Vec<Value> {
    let mut values = Vec::new();
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/redis-7.2.6");
    for entry in std::fs::read_dir(dir).unwrap() {
        let file = std::fs::read(entry.unwrap().path()).unwrap();
        if !file.starts_with(b"REDIS") {
            continue;
        }
        let mut reader = Reader::new(Limits::default());
        reader.feed(&file);
        while let Some(item) = reader.next().unwrap() {
            if let Item::Entry { value, .. } | Item::More { value, .. } = item {
                values.push(value);
            }
        }
    }
    values
}

#[test]
fn captured_values_of_every_type_round_trip_through_serde() {
    let mut kinds = HashSet::new();
    for value in captured_values() {
        kinds.insert(discriminant(&value));
        assert_eq!(
            from_value::<Value>(to_value(&value).unwrap()).unwrap(),
            value
        );
    }
    assert!(kinds.len() >= 8, "{kinds:?}");
}

#[test]
fn malformed_encoding_is_rejected() {
    for kind in ["SetIntset", "SetListpack", "ZsetListpack", "HashListpack"] {
        assert!(from_value::<Value>(json!({ kind: [1, 2, 3] })).is_err());
    }
    let empty_listpack = [7, 0, 0, 0, 0, 0, 255];
    for value in [
        json!({ "List": [{ "Plain": [] }] }),
        json!({ "List": [{ "Listpack": empty_listpack }] }),
        json!({ "StreamNodes": [[{ "ms": 1, "seq": 0 }, empty_listpack]] }),
    ] {
        assert!(from_value::<Value>(value.clone()).is_err(), "{value}");
    }
}

#[test]
fn inconsistent_stream_is_rejected() {
    let streams = captured_values()
        .into_iter()
        .filter_map(|value| match value {
            Value::Stream(stream) => Some(*stream),
            _ => None,
        });
    let mut streams = streams.filter(|stream| !stream.nodes.is_empty());
    let mut stream = streams
        .find(|it| it.groups.iter().any(|group| !group.pending.is_empty()))
        .unwrap();
    stream.groups.retain(|group| !group.pending.is_empty());
    let changes: [fn(&mut shoal_rdb::Stream); 7] = [
        |it| it.length = 0,
        |it| it.last_id = Default::default(),
        |it| it.nodes.extend(it.nodes.clone()),
        |it| it.groups.extend(it.groups.clone()),
        |it| it.groups[0].consumers.clear(),
        |it| it.groups[0].pending.clear(),
        |it| it.groups[0].consumers.extend_from_within(..1),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut stream = stream.clone();
        change(&mut stream);
        let result = from_value::<shoal_rdb::Stream>(to_value(&stream).unwrap());
        assert!(result.is_err(), "{index}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn arbitrary_value_round_trips_through_a_dump_payload(input: Vec<u8>) {
        let value: Value = Unstructured::new(&input).arbitrary().unwrap();
        let payload = dump::write(12, true, |writer| writer.value(&value));
        prop_assert_eq!(dump::read(&payload, &Limits::default()).unwrap(), value);
    }
}
