//! Filters that Redis wrote. `tests/data/README.md` describes the files.

use shoal_keyspace::Bytes;

use crate::support::{Db, items};

macro_rules! data {
    ($name:literal) => {
        &include_bytes!(concat!("../data/", $name))[..]
    };
}

const KEYS: [&str; 9] = [
    "scaling",
    "non-scaling",
    "capped",
    "default",
    "version-0",
    "version-1",
    "version-2",
    "version-3",
    "exponent",
];

fn assert_same_after_adding(db: &mut Db, keys: &[&str], items: &str, expected: &[u8]) {
    let mut expected = Db::from_rdb(expected);
    for key in keys {
        db.frame(&format!("BF.MADD {key} {items}"));
        assert_eq!(db.dump(key), expected.dump(key), "{key}");
        db.assert_round_trips(key);
    }
}

#[test]
fn new_filters_equal_those_of_redis() {
    let mut db = Db::new();
    db.frame("BF.RESERVE scaling 0.01 10 EXPANSION 3");
    db.frame("BF.RESERVE non-scaling 0.001 100 NONSCALING");
    db.frame("BF.RESERVE capped 0.9 4 EXPANSION 1");
    assert_same_after_adding(&mut db, &KEYS[..4], &items(0..50), data!("50-items.rdb"));
}

#[test]
fn filters_of_earlier_encoding_versions_grow_as_in_redis() {
    let mut db = Db::new();
    db.run_with("RESTORE version-0 0", data!("version-0.dump"));
    db.run_with("RESTORE version-1 0", data!("version-1.dump"));
    db.run_with("RESTORE version-2 0", data!("version-2.dump"));
    db.run_with("RESTORE version-3 0", data!("version-3.dump"));
    assert_same_after_adding(&mut db, &KEYS[4..8], &items(0..50), data!("50-items.rdb"));
}

#[test]
fn filters_from_snapshot_grow_as_in_redis() {
    let mut db = Db::from_rdb(data!("50-items.rdb"));
    assert_same_after_adding(&mut db, &KEYS, &items(50..300), data!("300-items.rdb"));
}

#[test]
fn payload_and_chunks_of_redis_load_and_equal_ours() {
    let chunks = [
        (1, data!("scaling-1.chunk")),
        (17, data!("scaling-17.chunk")),
        (65, data!("scaling-65.chunk")),
        (225, data!("scaling-225.chunk")),
    ];
    let chunks = chunks.map(|(iterator, chunk)| (iterator, Bytes::from_static(chunk)));
    let mut db = Db::from_rdb(data!("50-items.rdb"));
    assert_eq!(
        db.run_with("RESTORE restored 0", data!("scaling.dump")),
        "OK"
    );
    db.load_chunks("loaded", &chunks);
    for key in ["scaling", "restored", "loaded"] {
        assert_eq!(db.chunks(key), chunks, "{key}");
    }
}
