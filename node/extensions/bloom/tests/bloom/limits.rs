//! The limits of a filter, and corrupt headers and stored values.

use shoal_keyspace::extension::Room;
use shoal_keyspace::shoal_rdb::dump;

use crate::replication::Node;
use crate::support::{Db, Fields, items};

const TOO_LARGE: &str = "ERR could not create filter: it would exceed 499 MiB";
const CANNOT_GROW: &str = "ERR problem inserting into filter";

#[test]
fn filter_without_room_is_neither_created_nor_grown_except_on_a_replica() {
    for is_replica in [false, true] {
        let mut node = Node::new(is_replica);
        node.keyspace
            .set_room(Room::new(10_000, 10_000, usize::MAX));
        node.run("BF.RESERVE f 0.0001 2 EXPANSION 30000");
        node.run("BF.ADD f a");
        assert_eq!(node.run("BF.MADD f a a").0, "*2\r\n:0\r\n:0\r\n");
        for line in [
            "BF.RESERVE g 0.01 100000",
            "BF.INSERT h CAPACITY 1 EXPANSION 30000 ITEMS a b",
            "BF.MADD f b c",
        ] {
            let (reply, replicated) = node.run(line);
            let is_needy = node.keyspace.needed_room().map(|it| it.total()) > Some(10_000);
            assert_eq!(
                [reply.starts_with("-OOM"), replicated.is_empty(), is_needy],
                [!is_replica; 3],
                "{line}"
            );
        }
    }
}

fn assert_refused(fields: Fields) {
    let mut db = Db::new();
    let reply = db.run_with("BF.LOADCHUNK k 1", &fields.header());
    assert_eq!(reply, "ERR received bad data", "{fields:?}");
    let reply = db.run_with("RESTORE k 0", &fields.payload(4));
    assert!(reply.starts_with("ERR"), "{fields:?}: {reply}");
    assert_eq!(db.run("DBSIZE"), "0");
}

/// Returns a store in which `fields` are loaded both as a header and as a payload.
fn loaded(fields: Fields) -> Db {
    let mut db = Db::new();
    assert_eq!(db.run_with("BF.LOADCHUNK k 1", &fields.header()), "OK");
    assert_eq!(db.run_with("RESTORE restored 0", &fields.payload(4)), "OK");
    assert_eq!(db.dump("k"), db.dump("restored"));
    db
}

#[test]
fn filter_over_size_limit_is_not_created() {
    let mut db = Db::new();
    assert_eq!(db.run("BF.RESERVE k 0.01 380000000"), TOO_LARGE);
    assert_eq!(db.run("BF.INSERT k CAPACITY 380000000 ITEMS a"), TOO_LARGE);
    for (count, bytes) in [(1, (499 << 20) + 1), (500, 1 << 20), (1, 1 << 60)] {
        let fields = Fields::with(|it| (it.count, it.bytes, it.bits) = (count, bytes, bytes * 8));
        assert_eq!(db.run_with("BF.LOADCHUNK k 1", &fields.header()), TOO_LARGE);
    }
    assert_eq!(db.run("DBSIZE"), "0");
    assert_eq!(db.run("BF.RESERVE k 0.01 379000000"), "OK");
}

#[test]
fn filter_at_size_limit_does_not_grow() {
    let fields = Fields::with(|it| (it.bytes, it.bits) = (499 << 20, 499 << 23));
    let mut db = Db::new();
    assert_eq!(db.run_with("BF.LOADCHUNK k 1", &fields.header()), "OK");
    let error = format!("{CANNOT_GROW}: it would exceed 499 MiB");
    assert_eq!(
        db.run("BF.MADD k a b a c"),
        format!("[true, {error}, false, {error}]")
    );
    assert_eq!(db.run("BF.ADD k b"), error);
    assert_eq!(db.run("BF.CARD k"), "1");
}

#[test]
fn metadata_of_longest_chain_leaves_payload_below_500_mib() {
    let payload = loaded(Fields::with(|it| it.count = 1075)).dump("k");
    // Each of the six integers of a sub-filter can take eight bytes more than it does here.
    assert!(payload.len() + 1075 * 6 * 8 < 1 << 20);
}

#[test]
fn sub_filter_limit_stops_growth_and_loading() {
    let mut db = loaded(Fields::with(|it| it.count = 1075));
    assert_eq!(db.run("BF.MADD k a b"), format!("[true, {CANNOT_GROW}]"));
    db.assert_round_trips("k");
    assert_refused(Fields::with(|it| it.count = 1076));
}

#[test]
fn longest_chain_that_commands_build_loads_again() {
    let mut db = Db::new();
    db.frame("BF.RESERVE k 0.25 1 EXPANSION 1");
    assert!(
        db.run(&format!("BF.MADD k {}", items(0..8000)))
            .contains(CANNOT_GROW)
    );
    assert_eq!(db.run("BF.INFO k FILTERS"), "Number of filters: 1072");
    assert!(db.run("BF.DEBUG k").contains("hashes:1075 "));
    db.assert_round_trips("k");
}

#[test]
fn hash_limit_stops_loading() {
    loaded(Fields::with(|it| {
        (it.hashes, it.bits_per_item) = (1075, 1550.0)
    }));
    assert_refused(Fields::with(|it| {
        (it.hashes, it.bits_per_item) = (1076, 1551.0)
    }));
}

#[test]
fn inconsistent_fields_are_refused() {
    let changes: [fn(&mut Fields); 15] = [
        |it| it.count = 0,
        |it| it.options = 16,
        |it| it.total_items = 1,
        |it| (it.count, it.items) = (2, 1 << 63),
        |it| (it.bytes, it.bits) = (0, 0),
        |it| it.bits = 65,
        |it| it.bytes = (1 << 61) + 8,
        |it| (it.count, it.bytes, it.bits) = (16, 1 << 60, 1 << 63),
        |it| it.exponent = 7,
        |it| it.exponent = 64,
        |it| it.hashes = 8,
        |it| (it.hashes, it.bits_per_item) = (0, f64::NAN),
        |it| it.error_rate = 0.0,
        |it| it.error_rate = 1.0,
        |it| it.error_rate = f64::NAN,
    ];
    for change in changes {
        assert_refused(Fields::with(change));
    }
}

#[test]
fn wrong_length_or_version_is_refused() {
    let (mut db, fields) = (Db::new(), Fields::default());
    let (header, payload) = (fields.header(), fields.payload(4));
    for len in 0..header.len() {
        db.run_with("BF.LOADCHUNK k 1", &header[..len]);
    }
    db.run_with("BF.LOADCHUNK k 1", &[&header[..], &[0]].concat());
    let body = dump::strip_footer(&payload).unwrap();
    for len in 0..body.len() {
        db.run_with(
            "RESTORE k 0",
            &dump::append_footer(body[..len].to_vec(), 11),
        );
    }
    db.run_with("RESTORE k 0", &fields.payload(5));
    assert_eq!(db.run("DBSIZE"), "0");
}

#[test]
fn loaded_filter_with_extreme_fields_refuses_items_and_is_unchanged() {
    let changes: [fn(&mut Fields); 6] = [
        |it| (it.total_items, it.items, it.capacity) = (u64::MAX, u64::MAX, 1),
        |it| it.capacity = 0,
        |it| (it.total_items, it.items, it.expansion) = (1, 1, 0),
        |it| (it.total_items, it.items, it.capacity) = (1 << 62, 1 << 62, 1 << 62),
        |it| (it.total_items, it.items, it.capacity, it.options) = (1 << 62, 1 << 62, 1 << 62, 0),
        |it| (it.total_items, it.items, it.capacity, it.options) = (32, 32, 32, 2),
    ];
    for change in changes {
        let mut db = loaded(Fields::with(change));
        assert!(db.run("BF.ADD k a").starts_with(CANNOT_GROW));
        assert_eq!(db.dump("k"), db.dump("restored"));
    }
}
