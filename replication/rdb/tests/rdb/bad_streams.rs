//! Tests of corrupt stream values. Row numbers refer to `fuzz/bad-input.md`.

use crate::common::{assert_rejected, listpack, read, read_body, reader_of};
use shoal_rdb::stream_node::{StreamNodeError, StreamNodeRef};
use shoal_rdb::{
    Item, PendingEntry, RdbErrorKind, Stream, StreamConsumer, StreamError, StreamGroup, StreamId,
    Value, dump,
};

const fn id(ms: u64, seq: u64) -> StreamId {
    StreamId { ms, seq }
}

/// A node with the master field `f`, and the entries `10-0` (with its own fields) and `11-5`.
const NODE: [&str; 19] = [
    "2", "0", "1", "f", "0", "0", "0", "0", "2", "x", "1", "y", "2", "8", "2", "1", "5", "value",
    "4",
];

fn node(elements: &[&str]) -> Vec<u8> {
    listpack(elements)
}

/// Returns a valid stream with two nodes and two groups.
fn valid_stream() -> Stream {
    let entry = |ms, count| PendingEntry {
        id: id(ms, 0),
        delivery_time_ms: 1_700_000_000_000,
        delivery_count: count,
    };
    let consumer = |name: &'static str, pending: &[u64]| StreamConsumer {
        name: name.into(),
        seen_time_ms: 5,
        active_time_ms: Some(4),
        pending: pending.iter().map(|&ms| id(ms, 0)).collect(),
    };
    Stream {
        nodes: vec![
            (id(10, 0), node(&NODE).into()),
            (id(20, 0), node(&NODE).into()),
        ],
        length: 4,
        last_id: id(21, 5),
        first_id: id(10, 0),
        max_deleted_id: id(15, 0),
        entries_added: 6,
        groups: vec![
            StreamGroup {
                name: "g".into(),
                last_id: id(20, 0),
                entries_read: Some(3),
                pending: vec![entry(10, 1), entry(20, 7), entry(30, 0)],
                consumers: vec![
                    consumer("a", &[10, 30]),
                    consumer("b", &[20]),
                    consumer("c", &[]),
                ],
            },
            StreamGroup {
                name: "h".into(),
                ..StreamGroup::default()
            },
        ],
    }
}

fn write(stream: &Stream, version: u16) -> Vec<u8> {
    let value = Value::Stream(Box::new(stream.clone()));
    dump::write(version, false, |writer| writer.value(&value))
}

/// Applies `change` to a valid stream, then writes it and reads it back.
fn read_after(change: impl FnOnce(&mut Stream)) -> Result<Value, RdbErrorKind> {
    let mut stream = valid_stream();
    change(&mut stream);
    read(&write(&stream, 11))
}

fn refused(error: StreamError) -> Result<Value, RdbErrorKind> {
    Err(RdbErrorKind::Stream(error))
}

#[test]
fn valid_stream_round_trips_in_versions_10_and_11() {
    assert_eq!(
        read(&write(&valid_stream(), 11)),
        Ok(Value::Stream(Box::new(valid_stream())))
    );
    let mut older = valid_stream();
    for consumer in older
        .groups
        .iter_mut()
        .flat_map(|group| &mut group.consumers)
    {
        consumer.active_time_ms = Some(consumer.seen_time_ms);
    }
    assert_eq!(
        read(&write(&valid_stream(), 10)),
        Ok(Value::Stream(Box::new(older)))
    );
}

/// A value counts as valid if it round-trips.
#[test]
fn stream_payload_with_one_corrupted_byte_is_rejected_or_loads_as_a_valid_value() {
    let payload = write(&valid_stream(), 11);
    let body = dump::strip_footer(&payload).unwrap();
    for index in 0..body.len() {
        assert_rejected(&body[..index.max(1)], RdbErrorKind::UnexpectedEnd);
        for change in 1..=255 {
            let mut damaged = body.to_vec();
            damaged[index] ^= change;
            if let Ok(value) = read_body(&damaged) {
                let again = dump::write(11, true, |writer| writer.value(&value));
                assert_eq!(read(&again), Ok(value), "byte {index} ^ {change}");
            }
        }
    }
}

#[test]
fn stream_node_with_invalid_count_flag_or_id_is_rejected() {
    use StreamNodeError as E;
    let parse = |elements: &[&str]| StreamNodeRef::parse(id(10, 0), &node(elements)).map(drop);
    assert_eq!(parse(&NODE), Ok(()));
    let cases: [(usize, &str, E); 17] = [
        (0, "1", E::WrongCount),
        (0, "x", E::BadNumber),
        (0, "-1", E::BadNumber),
        (1, "1", E::WrongCount),
        (2, "2", E::BadNumber),
        (2, "100", E::Truncated),
        (2, "9223372036854775807", E::Truncated),
        (4, "1", E::BadNumber),
        (5, "4", E::BadNumber),
        (5, "-1", E::BadNumber),
        (5, "1", E::WrongCount),
        (8, "9223372036854775807", E::Truncated),
        (8, "4611686018427387903", E::Truncated),
        (13, "7", E::WrongEntrySize),
        (15, "0", E::WrongCount),
        (15, "-1", E::Unordered),
        (18, "5", E::WrongEntrySize),
    ];
    for (index, text, error) in cases {
        let mut elements = NODE;
        elements[index] = text;
        if (index, text) == (15, "0") {
            // This change is valid: the second entry becomes 10-5, which still follows 10-0.
            assert_eq!(parse(&elements), Ok(()));
            continue;
        }
        assert_eq!(parse(&elements), Err(error), "{text} at {index}");
    }
    // Truncation at any element and trailing elements are both errors.
    for len in 0..NODE.len() {
        assert!(parse(&NODE[..len]).is_err(), "{len}");
    }
    assert_eq!(parse(&[&NODE[..], &["0"]].concat()), Err(E::Truncated));
    // The second entry has the same ID as the first.
    let mut same = NODE;
    (same[15], same[16]) = ("0", "0");
    assert_eq!(parse(&same), Err(E::Unordered));
}

#[test]
fn stream_is_rejected_if_its_nodes_are_out_of_order_but_repaired_if_its_length_is_wrong() {
    assert!(read_after(|_| ()).is_ok());
    let unordered = || refused(StreamError::NodesUnordered);
    assert_eq!(read_after(|stream| stream.nodes.swap(0, 1)), unordered());
    // The second node's ID equals the last entry of the first node.
    assert_eq!(
        read_after(|stream| stream.nodes[1].0 = id(11, 5)),
        unordered()
    );
    // A wrong length or last ID is corrected from the nodes.
    let whole = Ok(Value::Stream(Box::new(valid_stream())));
    for length in [0, 3, 5, u64::MAX] {
        assert_eq!(read_after(|stream| stream.length = length), whole);
    }
    assert_eq!(read_after(|stream| stream.last_id = id(21, 4)), whole);
    let Ok(Value::Stream(empty)) = read_after(|stream| stream.nodes.clear()) else {
        panic!("a stream without entries must be accepted");
    };
    assert_eq!((empty.length, empty.last_id), (0, id(21, 5)));
    // A node ID that is not 16 bytes long.
    let body = b"\x15\x01\x0f0123456789abcde\x01x\0\0\0\0\0\0\0\0";
    assert_eq!(read_body(body), refused(StreamError::BadNodeId));
}

#[test]
fn inconsistent_pending_lists_are_rejected() {
    use StreamError::*;

    let check = |change: fn(&mut StreamGroup), error| {
        let result = read_after(|stream| change(&mut stream.groups[0]));
        assert_eq!(result, refused(error));
    };
    check(|g| g.pending.swap(0, 1), PendingUnordered);
    check(|g| g.pending[1] = g.pending[0], PendingUnordered);
    check(|g| g.consumers[0].pending.reverse(), PendingUnordered);
    check(|g| g.consumers[2].pending.push(id(40, 0)), PendingUnknown);
    check(|g| g.consumers[1].pending.clear(), PendingUnowned);
    check(|g| g.consumers.clear(), PendingUnowned);
    check(|g| g.consumers[1].name = "a".into(), DuplicateConsumer);
    let named = read_after(|stream| stream.groups[1].name = "g".into());
    assert_eq!(named, refused(DuplicateGroup));
}

#[test]
fn pending_entry_shared_by_two_consumers_is_rejected() {
    let shared = refused(StreamError::PendingShared);
    let second =
        read_after(|stream| stream.groups[0].consumers[1].pending = vec![id(10, 0), id(20, 0)]);
    assert_eq!(second, shared);
    let third = read_after(|stream| stream.groups[0].consumers[2].pending = vec![id(30, 0)]);
    assert_eq!(third, shared);
    let twice =
        read_after(|stream| stream.groups[0].consumers[0].pending = vec![id(10, 0), id(10, 0)]);
    assert_eq!(twice, shared);
}

#[test]
fn stream_with_extreme_entries_read_or_entry_ids_is_parsed_without_overflow() {
    let read = |number| read_after(|stream| stream.groups[0].entries_read = Some(number));
    assert!(read(i64::MAX.cast_unsigned()).is_ok());
    let unknown = read_after(|stream| stream.groups[0].entries_read = None);
    assert!(unknown.is_ok());
    assert_eq!(read(1 << 63), unknown);
    // Entry IDs are stored as signed differences from the node's ID. In a node with ID 5-9, the
    // differences (1, -9) give the ID 6-0.
    let mut elements = NODE;
    (elements[15], elements[16]) = ("1", "-9");
    let bytes = node(&elements);
    let wrapped = StreamNodeRef::parse(id(5, 9), &bytes).unwrap();
    let ids: Vec<_> = wrapped.entries().map(|entry| entry.id).collect();
    assert_eq!(ids, [id(5, 9), id(6, 0)]);
    // An ID that wraps past the maximum is out of order.
    let bytes = node(&NODE);
    let wrapped = StreamNodeRef::parse(id(u64::MAX, 0), &bytes).map(drop);
    assert_eq!(wrapped, Err(StreamNodeError::Unordered));
}

#[test]
fn stream_node_with_only_deleted_entries_is_dropped_on_load() {
    let mut elements = NODE;
    (elements[0], elements[1], elements[5], elements[14]) = ("0", "2", "1", "3");
    let dead: Vec<u8> = node(&elements);
    let value = read_after(|stream| {
        stream.nodes[0].1 = dead.into();
        stream.length = 2;
    });
    let Ok(Value::Stream(stream)) = value else {
        panic!("{value:?}");
    };
    assert_eq!(stream.nodes.len(), 1);
}

/// Early Redis 5.0 releases did not update the length on XDEL.
#[test]
fn wrong_stream_length_in_an_rdb_file_is_corrected_and_reported() {
    let file = b"REDIS0010\xfe\0\x13\x01s\x01\x10\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x01\x1d\
        \x1d\0\0\0\x0a\0\x01\x01\0\x01\x01\x01\x81a\x02\0\x01\x02\x01\0\x01\0\x01\x81b\x02\x04\x01\xff\
        \x02\x01\x01\x01\x01\0\0\x01\0\xff\0\0\0\0\0\0\0\0";
    let mut reader = reader_of(file);
    let items: Vec<Item> = core::iter::from_fn(|| reader.next().unwrap()).collect();
    let [_, Item::Entry { value, .. }, notice, Item::Eof(_)] = &items[..] else {
        panic!("{items:?}");
    };
    assert!(matches!(value, Value::Stream(stream) if stream.length == 1));
    let (key, said) = ("s".into(), 2);
    assert_eq!(notice, &Item::Recounted { key, said });
}
