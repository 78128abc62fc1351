//! The change events of the embedded store.

use std::collections::BTreeSet;

use shoal_keyspace::{EvictionPolicy, Store, StoreEvent};

use crate::store::{LATER, NOW, call, store_with};

/// The size in the queue of an event whose key has one byte.
const EVENT_BYTES: usize = size_of::<StoreEvent>() + 1;

/// Returns a store that has executed `lines` and records the events of later commands.
fn observed(lines: &[&str]) -> Store {
    let mut store = store_with(lines);
    store.set_event_limit(Some(1 << 20));
    store
}

fn poll_all(store: &mut Store) -> Vec<String> {
    let show = |event| match event {
        StoreEvent::Key(it) => format!("{} {} {}", it.name, it.db, it.key.escape_ascii()),
        other => format!("{other:?}"),
    };
    std::iter::from_fn(|| store.poll_event())
        .map(show)
        .collect()
}

#[track_caller]
fn assert_events(store: &mut Store, line: &str, expected: &[&str]) {
    call(store, NOW, line).unwrap();
    assert_eq!(poll_all(store), expected, "{line}");
}

#[test]
fn store_without_event_limit_records_nothing() {
    let mut store = store_with(&["SET k v", "FLUSHALL"]);
    assert_eq!(store.poll_event(), None);
    store.set_event_limit(Some(EVENT_BYTES));
    call(&mut store, NOW, "MSET a 1 b 2").unwrap();
    store.set_event_limit(None);
    assert_events(&mut store, "SET k v", &[]);
}

#[test]
fn writes_report_their_notifications_in_order() {
    let store = &mut observed(&["SELECT 2"]);
    assert_events(store, "SET a 1 EX 10", &["set 2 a", "expire 2 a"]);
    assert_events(store, "RENAME a b", &["rename_from 2 a", "rename_to 2 b"]);
    assert_events(store, "MOVE b 3", &["move_from 2 b", "move_to 3 b"]);
    assert_events(store, "RPUSH l e", &["rpush 2 l"]);
    assert_events(store, "LPOP l", &["lpop 2 l", "del 2 l"]);
}

#[test]
fn commands_that_change_nothing_report_nothing() {
    let store = &mut observed(&["SADD s m"]);
    for line in ["GET missing", "SMEMBERS s", "SADD s m", "DEL missing"] {
        assert_events(store, line, &[]);
    }
    call(store, NOW, "FLUSHDB wrong").unwrap_err();
    call(store, NOW, "SWAPDB 0 99").unwrap_err();
    assert_eq!(store.poll_event(), None);
}

#[test]
fn changes_without_notification_are_reported_as_modified() {
    let store = &mut observed(&[
        "XADD s 1-1 f v",
        "XADD t 1-1 f v",
        "XGROUP CREATE s g 0",
        "XGROUP CREATE t g 0",
        "XGROUP CREATECONSUMER t g c",
        "PFADD h e",
    ]);
    let expected = ["xgroup-createconsumer 0 s", "modified 0 s", "modified 0 t"];
    assert_events(store, "XREADGROUP GROUP g c STREAMS s t > >", &expected);
    assert_events(store, "XCLAIM s g c 0 1-1", &["modified 0 s"]);
    assert_events(store, "XACK s g 1-1", &["modified 0 s"]);
    assert_events(store, "XACK s g 1-1", &[]);
    // The cached cardinality is part of the string.
    assert_events(store, "PFCOUNT h", &["modified 0 h"]);
}

#[test]
fn changes_of_whole_databases_report_one_event() {
    let store = &mut observed(&["SELECT 2", "MSET a 1 b 2"]);
    let rdb = store.to_rdb(NOW);
    assert_events(store, "SWAPDB 2 5", &["Swapped(2, 5)"]);
    assert_events(store, "FLUSHDB", &["Flushed { db: Some(2) }"]);
    assert_events(store, "FLUSHALL", &["Flushed { db: None }"]);
    store.load_rdb(NOW, b"invalid").unwrap_err();
    store.load_rdb(NOW, &rdb).unwrap();
    assert_eq!(poll_all(store), ["Loaded"]);
    assert_events(store, "DEL a", &["del 2 a"]);
}

#[test]
fn expiry_is_reported_by_reads_and_by_maintain() {
    let store = &mut observed(&[
        "SET read v EX 10",
        "SET unread v EX 10",
        "SELECT 1",
        "HSETEX hash EX 10 FIELDS 1 f v",
        "SELECT 0",
    ]);
    call(store, LATER, "GET read").unwrap();
    assert_eq!(poll_all(store), ["expired 0 read"]);
    while store.maintain(LATER) {}
    assert_eq!(
        poll_all(store),
        ["expired 0 unread", "hexpired 1 hash", "del 1 hash"]
    );
}

#[test]
fn eviction_is_reported_after_the_write_that_caused_it() {
    let store = &mut observed(&["SETRANGE old 1000 v", "EXPIRE old 100"]);
    store.set_memory_limit(NOW, Some(store.memory_used()), EvictionPolicy::VolatileLru);
    assert_events(store, "SET new v", &["set 0 new", "evicted 0 old"]);
    store.set_memory_limit(NOW, Some(0), EvictionPolicy::AllKeysLru);
    assert_eq!(poll_all(store), ["evicted 0 new"]);
}

#[test]
fn overflow_is_reported_after_the_queued_events_and_covers_all_changes_until_then() {
    let store = &mut Store::new(1);
    store.set_event_limit(Some(2 * EVENT_BYTES));
    call(store, NOW, "MSET a 1 b 2 c 3").unwrap();
    assert!(matches!(store.poll_event(), Some(StoreEvent::Key(_))));
    assert_events(store, "SET d 4", &["set 0 b", "Lost { count: 2 }"]);
    assert_events(store, "MSET e 5 f 6", &["set 0 e", "set 0 f"]);
}

#[test]
fn event_larger_than_the_queue_is_reported_as_lost() {
    let store = &mut Store::new(1);
    store.set_event_limit(Some(EVENT_BYTES));
    assert_events(store, "SET long v", &["Lost { count: 1 }"]);
}

#[test]
fn expiry_time_in_the_past_reports_a_removal_and_no_modification() {
    for line in [
        "EXPIRE k -1",
        "GETEX k PXAT 1",
        "SET k v PXAT 1",
        "SET missing v PXAT 1",
        "MSETEX 2 k v missing v PXAT 1",
        "HPEXPIREAT h 1 FIELDS 1 f",
        "HGETEX h PXAT 1 FIELDS 1 f",
        "HSETEX h PXAT 1 FIELDS 1 f v",
        "HSETEX missing PXAT 1 FIELDS 1 f v",
    ] {
        let store = &mut observed(&["SET k v", "HSET h f v"]);
        call(store, NOW, line).unwrap();
        let mut keys = BTreeSet::from([b"k".to_vec(), b"h".to_vec()]);
        while let Some(StoreEvent::Key(event)) = store.poll_event() {
            match event.name {
                "del" | "expired" => keys.remove(&event.key),
                _ => keys.insert(event.key),
            };
        }
        assert_eq!(keys.len(), store.keyspace().total_keys(), "{line}");
    }
}
