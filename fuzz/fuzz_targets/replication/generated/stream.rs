//! Generates a stream together with a DUMP payload in any encoding, and compares the entries, the
//! metadata and the consumer groups.

use bytes::Bytes;
use shoal_rdb::stream_node::StreamNodeRef;
use shoal_rdb::{
    ExtendedStream, Limits, PendingEntry, Stream, StreamConsumer, StreamGroup, StreamId,
    StreamNode, dump,
};

use super::draw::Draw;
use super::encodings::{element, listpack_forms, listpack_of};
use super::rdb_output::Output;

/// The value types of the encodings.
const REDIS_5: u8 = 15;
const REDIS_7_0: u8 = 19;
const REDIS_7_2: u8 = 21;
const WITH_IDMP: u8 = 26;
const WITH_XNACK: u8 = 27;

/// An entry's ID, and its alternating fields and values.
pub type Entry = (StreamId, Vec<Vec<u8>>);

pub fn check(draw: &mut Draw) {
    let kind = draw.pick(&[REDIS_5, REDIS_7_0, REDIS_7_2, WITH_IDMP, WITH_XNACK]);
    let mut output = Output::new(draw);
    output.out.push(kind);
    let mut whole = ExtendedStream::default();
    let (entries, stored_length) = stream(&mut output, kind, &mut whole);
    if kind >= WITH_IDMP {
        whole.idempotency = super::extended::idempotency(&mut output);
    }
    if output.is_damaged {
        let read = dump::read(&dump::append_footer(output.out, 14), &Limits::default());
        assert!(read.is_err(), "{read:?}");
        return;
    }
    let mut found = Vec::new();
    for (id, bytes) in &whole.stream.nodes {
        for entry in StreamNodeRef::parse(*id, bytes).unwrap().entries() {
            let id = entry.id;
            found.push((
                id,
                entry
                    .flat_map(|(field, value)| [field.to_vec(), value.to_vec()])
                    .collect(),
            ));
        }
    }
    assert_eq!(entries, found);
    let id = whole.stream.last_id;
    assert_eq!(
        (id.to_string().parse(), id.to_bytes().to_vec()),
        (Ok(id), raw(id))
    );
    assert_eq!(id.to_string(), format!("{}-{}", id.ms, id.seq));
    super::extended::check(output.draw, &output.out, whole, stored_length);
}

fn damages(output: &mut Output<'_>) -> bool {
    output.draw.one_in(8) && output.damages()
}

/// Returns up to `max` distinct IDs in ascending order.
fn ids(draw: &mut Draw, max: usize) -> Vec<StreamId> {
    let mut ids = draw.up_to(max, id);
    ids.sort();
    ids.dedup();
    ids
}

pub fn id(draw: &mut Draw) -> StreamId {
    StreamId {
        ms: draw.number(u64::MAX),
        seq: draw.number(u64::MAX),
    }
}

fn raw(id: StreamId) -> Vec<u8> {
    [id.ms, id.seq].map(u64::to_be_bytes).concat()
}

pub fn write_id(output: &mut Output<'_>, id: StreamId) -> StreamId {
    output.length(id.ms);
    output.length(id.seq);
    id
}

fn time(output: &mut Output<'_>) -> i64 {
    let time = output.draw.signed();
    output.out.extend(time.to_le_bytes());
    time
}

/// Appends the name of a group or a consumer. Damage repeats the first name.
fn name(output: &mut Output<'_>, index: usize) -> Bytes {
    let index = if index > 0 && damages(output) {
        0
    } else {
        index
    };
    let name = ["0", "XNACK", "XNACK+"][index];
    output.string(name.as_bytes());
    name.into()
}

/// Fills `whole`. Returns its live entries and its stored length, which may be wrong.
pub fn stream(output: &mut Output<'_>, kind: u8, whole: &mut ExtendedStream) -> (Vec<Entry>, u64) {
    let (stream, mut entries, ids) = (&mut whole.stream, Vec::new(), ids(output.draw, 8));
    let mut nodes: Vec<_> = ids.chunks(1 + output.draw.below(4)).collect();
    if nodes.len() > 1 && damages(output) {
        nodes.swap(0, 1);
    }
    output.length(nodes.len() as u64);
    for ids in nodes {
        stream.nodes.extend(node(output, ids, &mut entries));
    }
    stream.length = entries.len() as u64;
    let stored_length = stream.length + output.draw.pick(&[0, 0, 0, 1]);
    output.length(stored_length);
    let last_id = id(output.draw);
    stream.last_id = write_id(output, last_id).max(ids.last().copied().unwrap_or_default());
    stream.first_id = entries.first().map(|entry| entry.0).unwrap_or_default();
    stream.entries_added = stored_length;
    if kind > REDIS_5 {
        write_id(output, stream.first_id);
        let max_deleted_id = id(output.draw);
        stream.max_deleted_id = write_id(output, max_deleted_id);
        stream.entries_added += output.draw.number(1 << 62);
        output.length(stream.entries_added);
    }
    let groups = output.draw.below(3);
    output.length(groups as u64);
    (stream.groups, whole.unowned) = (0..groups)
        .map(|index| group(output, kind, index, stream))
        .unzip();
    (entries, stored_length)
}

/// Appends a node, and adds its live entries to `entries`. Returns the node if it has any.
fn node(output: &mut Output<'_>, ids: &[StreamId], entries: &mut Vec<Entry>) -> Option<StreamNode> {
    let text = |number: i64| number.to_string().into_bytes();
    let strings = |draw: &mut Draw, len| draw.list(len, |draw| element(draw, 70));
    let (base, shared, before) = (ids[0], 1 + output.draw.below(3), entries.len());
    let (names, mut body) = (strings(output.draw, shared), Vec::new());
    for (index, &id) in ids.iter().enumerate() {
        let id = if index > 0 && damages(output) {
            ids[index - 1]
        } else {
            id
        };
        let (is_deleted, shares_names) = (output.draw.one_in(3), output.draw.flag());
        let (start, flags) = (
            body.len(),
            i64::from(is_deleted) + 2 * i64::from(shares_names),
        );
        let differences = [id.ms.wrapping_sub(base.ms), id.seq.wrapping_sub(base.seq)];
        body.extend([flags, differences[0] as i64, differences[1] as i64].map(text));
        let pairs = if shares_names {
            let values = strings(output.draw, shared);
            body.extend(values.clone());
            names
                .iter()
                .cloned()
                .zip(values)
                .flat_map(<[_; 2]>::from)
                .collect()
        } else {
            let count = 1 + output.draw.below(3);
            let pairs = strings(output.draw, 2 * count);
            body.push(text(count as i64));
            body.extend(pairs.clone());
            pairs
        };
        body.push(text(
            (body.len() - start) as i64 + i64::from(damages(output)),
        ));
        entries.extend((!is_deleted).then_some((id, pairs)));
    }
    let live = entries.len() - before;
    let counts =
        [live, ids.len() - live].map(|count| text(count as i64 + i64::from(damages(output))));
    let texts = [
        &counts[..],
        &[text(shared as i64)],
        &names,
        &[text(0)],
        &body,
    ]
    .concat();
    let forms: Vec<_> = texts
        .iter()
        .map(|text| listpack_forms(text).remove(0))
        .collect();
    let bytes = listpack_of(&forms, forms.len() as u16);
    output.string(&raw(base));
    output.string(&bytes);
    (live > 0).then(|| (base, bytes.into()))
}

/// Appends a group. Returns it, and the pending entries that it has released.
fn group(
    output: &mut Output<'_>,
    kind: u8,
    index: usize,
    stream: &Stream,
) -> (StreamGroup, Vec<PendingEntry>) {
    let mut group = StreamGroup {
        name: name(output, index),
        ..StreamGroup::default()
    };
    let last_id = [id(output.draw), stream.first_id, stream.last_id];
    group.last_id = output.draw.pick(&last_id);
    write_id(output, group.last_id);
    if kind > REDIS_5 {
        group.entries_read = output.draw.maybe(|draw| draw.number(i64::MAX as u64));
        output.length(group.entries_read.unwrap_or(u64::MAX));
    } else {
        // The oldest encoding lacks the counter, which follows from the ID only at the ends.
        group.entries_read = match group.last_id {
            id if stream.length == 0 || id < stream.first_id => Some(0),
            id if id == stream.last_id => Some(stream.length),
            id => (id == stream.first_id).then_some(1),
        };
    }
    let (pending, mut owned) = (
        ids(output.draw, 4),
        vec![Vec::new(); 1 + output.draw.below(3)],
    );
    output.length(pending.len() as u64);
    let mut released = Vec::new();
    for id in pending {
        output.out.extend(raw(id));
        let (delivery_time_ms, delivery_count) = (time(output), output.draw.number(u64::MAX));
        output.length(delivery_count);
        group.pending.push(PendingEntry {
            id,
            delivery_time_ms,
            delivery_count,
        });
        if kind == WITH_XNACK && output.draw.one_in(3) {
            released.extend(group.pending.pop());
            continue;
        }
        let owners = if damages(output) {
            output.draw.pick(&[0, 2])
        } else {
            1
        };
        for _ in 0..owners {
            let owner = output.draw.below(owned.len());
            owned[owner].push(id);
        }
    }
    output.length(owned.len() as u64);
    for (index, pending) in owned.into_iter().enumerate() {
        let (name, seen_time_ms) = (name(output, index), time(output));
        let active = if kind >= REDIS_7_2 {
            time(output)
        } else {
            seen_time_ms
        };
        output.length(pending.len() as u64);
        output.out.extend(pending.iter().copied().flat_map(raw));
        let active_time_ms = (active != -1).then_some(active);
        group.consumers.push(StreamConsumer {
            name,
            seen_time_ms,
            active_time_ms,
            pending,
        });
    }
    if kind == WITH_XNACK {
        output.draw.shuffle(&mut released);
        output.length(released.len() as u64);
        output
            .out
            .extend(released.iter().flat_map(|entry| raw(entry.id)));
    }
    (group, released)
}
