//! The state of `XADD IDMP` and `XNACK`, and the reading, writing and comparison of whole streams.

use shoal_rdb::dump::{self, Parts};
use shoal_rdb::{
    ExtendedStream, Item, Limits, Reader, Stream, StreamConsumer, StreamId, StreamIdempotency,
    Value,
};

use super::draw::Draw;
use super::rdb_output::{Output, header};
use super::stream::{id, write_id};

pub fn idempotency(output: &mut Output<'_>) -> StreamIdempotency {
    let mut state = StreamIdempotency::default();
    let number = |output: &mut Output<'_>, default| {
        let number = if output.draw.one_in(4) {
            output.draw.number(u64::MAX)
        } else {
            default
        };
        output.length(number);
        number
    };
    (state.duration_secs, state.max_size) = (number(output, 100), number(output, 100));
    let producers = output.draw.below(3);
    output.length(producers as u64);
    for producer in ["p", "q"].into_iter().take(producers) {
        let records = output
            .draw
            .up_to(2, |draw| (draw.bytes(20).into(), id(draw)));
        output.string(producer.as_bytes());
        output.length(records.len() as u64);
        state.producers.push((producer.into(), records.clone()));
        for (name, id) in records {
            output.string(&name);
            write_id(output, id);
        }
    }
    (state.added, state.duplicates) = (number(output, 0), number(output, 0));
    state
}

/// Returns the stream in which a new consumer owns the released entries.
fn plain(whole: &ExtendedStream) -> Stream {
    let mut stream = whole.stream.clone();
    for (group, released) in stream
        .groups
        .iter_mut()
        .zip(&whole.unowned)
        .filter(|it| !it.1.is_empty())
    {
        let mut pending = Vec::from_iter(released.iter().map(|it| it.id));
        pending.sort();
        group.pending.extend(released);
        group.pending.sort_by_key(|it| it.id);
        // The generated consumers are named `0`, `XNACK` and `XNACK+`.
        let name = format!("XNACK{}", "+".repeat(group.consumers.len() - 1)).into();
        group.consumers.push(StreamConsumer {
            name,
            pending,
            ..StreamConsumer::default()
        });
    }
    stream
}

/// Checks `body`, which is the type and the value of `whole` with the length `stored_length`.
pub fn check(draw: &mut Draw, body: &[u8], whole: ExtendedStream, stored_length: u64) {
    let state = &whole.idempotency;
    let has_state = (
        state.duration_secs,
        state.max_size,
        state.added,
        state.duplicates,
    ) != (100, 100, 0, 0)
        || !state.producers.is_empty();
    let keeps = draw.flag();
    let is_extended = keeps && (has_state || whole.unowned.iter().any(|it| !it.is_empty()));
    let value = match is_extended {
        true => Value::ExtendedStream(Box::new(whole.clone())),
        false => Value::Stream(Box::new(plain(&whole))),
    };
    let read = |payload: &[u8]| {
        let mut parts = Parts::new(payload, &Limits::default()).unwrap();
        if keeps {
            parts.keep_extended_streams();
        }
        parts.next().unwrap().unwrap()
    };
    assert_eq!(read(&dump::append_footer(body.to_vec(), 14)), value);

    let version = if body[0] == 26 {
        13
    } else {
        draw.pick(&[10, 14, 80])
    };
    let mut reader = Reader::new(Limits::default());
    if keeps {
        reader.keep_extended_streams();
    }
    let mut items = Vec::new();
    let file = [&header(version), &body[..1], b"\x01k", &body[1..]].concat();
    for piece in file.chunks(draw.read_size(file.len())) {
        reader.feed(piece);
        items.extend(std::iter::from_fn(|| reader.next().unwrap()));
    }
    let entry = Item::Entry {
        key: "k".into(),
        value: value.clone(),
        attributes: Default::default(),
    };
    let notice = Item::Recounted {
        key: "k".into(),
        said: stored_length,
    };
    let notice = (stored_length != whole.stream.length).then_some(notice);
    assert_eq!(items, Vec::from_iter([entry].into_iter().chain(notice)));

    let version = draw.pick(&[10, 11]);
    let (written, mut copy) = (
        dump::write(version, true, |it| it.value(&value)),
        value.clone(),
    );
    let form = if is_extended {
        (27, 14)
    } else if version == 10 {
        (19, 10)
    } else {
        (21, 11)
    };
    assert_eq!((written[0], written[written.len() - 10]), form);
    if let (Value::Stream(stream), 10) = (&mut copy, version) {
        for consumer in stream.groups.iter_mut().flat_map(|it| &mut it.consumers) {
            consumer.active_time_ms = Some(consumer.seen_time_ms).filter(|it| *it != -1);
        }
    }
    assert_eq!(read(&written), copy);
    check_comparison(draw, &whole);
}

/// Changes one detail. Only the order of consumers and their times are not part of the content.
fn check_comparison(draw: &mut Draw, whole: &ExtendedStream) {
    let (mut other, detail) = (whole.clone(), draw.below(12));
    let stream = &mut other.stream;
    let change = |id: &mut StreamId| id.seq ^= 1;
    match (detail, stream.groups.first_mut()) {
        (0, _) => stream.length ^= 1,
        (1, _) => change(&mut stream.last_id),
        (2, _) => change(&mut stream.max_deleted_id),
        (3, _) => stream.entries_added ^= 1,
        (4, _) => drop(stream.nodes.pop()),
        (5, Some(group)) => change(&mut group.last_id),
        (6, Some(group)) => group.name = "other".into(),
        (7, Some(group)) => group.consumers[0].pending.clear(),
        (8, Some(group)) => {
            group.consumers.reverse();
            group.consumers[0].seen_time_ms ^= 1;
        }
        (9, Some(_)) => other.unowned[0].clear(),
        (10, _) => other.idempotency.producers.clear(),
        _ => {}
    }
    let is_same = detail == 8 || other == *whole;
    let plain = |it: &ExtendedStream| Value::Stream(Box::new(it.stream.clone()));
    assert_eq!(
        plain(whole).has_same_content(&plain(&other)),
        is_same || detail > 8
    );
    let parts = whole
        .stream
        .nodes
        .split_at(draw.below(whole.stream.nodes.len() + 1));
    let mut last = whole.clone();
    last.stream.nodes = parts.1.to_vec();
    let first = || Value::StreamNodes(parts.0.to_vec()).joined(Value::StreamNodes(Vec::new()));
    assert_eq!(first().joined(plain(&last)), plain(whole));
    let joined = first().joined(Value::ExtendedStream(Box::new(last)));
    assert_eq!(
        joined.has_same_content(&Value::ExtendedStream(Box::new(other))),
        is_same
    );
}
