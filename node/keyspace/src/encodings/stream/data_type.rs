//! Streams as a [`DataType`].

use shoal_prefetch::prefetch_all;
use shoal_rdb::{StreamIdempotency, StreamWriter, Value as RdbValue, ValueWriter, Writer};

use super::rdb::{load_rest, push_nodes, save_rest};
use super::{Idempotency, Stream, StreamId, commands, id};
use crate::blocking::Awaited;
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::encodings::collection::Collection as _;
use crate::encodings::commands::Commands;
use crate::encodings::context::EditContext;
use crate::encodings::data_type::DataType;
use crate::encodings::parts::{LargeValue, PartCursor};
use crate::entry::Entry;
use crate::lazy_free::{LazyFree as _, LazyFreeQueue};
use crate::options::Options;

impl DataType for Box<Stream> {
    const NAME: &str = "stream";
    const NUMBER: u32 = 6;
    const AWAITED: Option<Awaited> = Some(Awaited::Stream);

    type Cursor = super::transfer::Cursor;

    fn encoding(&self, _: &Options) -> &'static str {
        "stream"
    }

    /// A stream exists even without entries, because it must remember its last ID.
    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        size_of::<Stream>() + Stream::heap_bytes(self)
    }

    fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        mover.boxed(self);
        self.nodes.defragment(at, mover)
    }

    fn load(&mut self, part: RdbValue, _: EditContext<'_>) -> bool {
        match part {
            RdbValue::StreamNodes(nodes) => push_nodes(self, nodes),
            RdbValue::Stream(stream) => load_rest(self, *stream, &[]),
            RdbValue::ExtendedStream(whole) => {
                if whole.idempotency != StreamIdempotency::default() {
                    *self.idempotency_mut() = Idempotency::load(&whole.idempotency);
                }
                load_rest(self, whole.stream, &whole.unowned)
            }
            _ => false,
        }
    }

    fn save(entry: &Entry, out: ValueWriter<'_>) {
        if let Some(stream) = Stream::view(entry) {
            let mut out = header(stream, out);
            for (id, node) in stream.nodes_from(id::MIN) {
                out.node(id, node);
            }
            save_rest(stream, out);
        }
    }

    fn write_commands(entry: &Entry, out: &mut Commands<'_>) {
        if let Some(stream) = Stream::view(entry) {
            stream.begin_aof(out);
            let entries = stream.entries().range(id::MIN, id::MAX);
            entries.for_each(|entry| commands::add(out.key, entry, out.bytes));
            commands::write_rest(stream, out.key, out.bytes);
        }
    }

    /// Adds the entries of a stream. Consumer groups are not part of the digest.
    fn digest(entry: &Entry, _: &Options, digest: &mut Digest) {
        let entries = Stream::view(entry).map(|stream| stream.entries().range(id::MIN, id::MAX));
        for entry in entries.into_iter().flatten() {
            digest.mix(format!("{}.{}", entry.id.ms, entry.id.seq).as_bytes());
            for (field, value) in entry.fields {
                digest.mix_element(field);
                digest.mix_element(value);
            }
        }
    }

    fn in_parts(&self) -> Option<&dyn LargeValue> {
        Some(&**self)
    }

    fn is_large(&self) -> bool {
        const MANY: usize = 64;
        self.free_cost() > MANY
    }

    fn free_lazily(self, bytes: usize, queue: &mut LazyFreeQueue) {
        queue.enqueue_if_large(*self, bytes);
    }

    /// Prefetches the memory that `XADD` will access into the CPU cache, in two calls. `step` 0
    /// prefetches the `Stream` struct, and step 1 prefetches its last node. Returns `true` if
    /// another step remains.
    fn prefetch(&self, _: u64, step: usize) -> bool {
        if step == 0 {
            prefetch_all(&**self);
            return true;
        }
        self.nodes.prefetch_last();
        false
    }
}

/// A step writes one node, and the last step writes the metadata and the consumer groups.
impl LargeValue for Stream {
    fn begin_rdb(&self, out: ValueWriter<'_>) {
        let _ = header(self, out);
    }

    fn save_step(&self, at: PartCursor, out: &mut Writer) -> Option<PartCursor> {
        let mut out = if self.is_extended() {
            out.resume_extended_stream()
        } else {
            out.resume_stream()
        };
        let next = step(self, at, |id, node| out.node(id, node));
        if next.is_none() {
            save_rest(self, out);
        }
        next
    }

    /// Consumer groups can make even an empty stream large.
    fn begin_aof(&self, out: &mut Commands<'_>) {
        commands::write_start(self, out.key, out.bytes);
    }

    fn write_step(&self, at: PartCursor, out: &mut Commands<'_>) -> Option<PartCursor> {
        let next = step(self, at, |id, _| {
            commands::write_node(self, id, out.key, out.bytes)
        });
        if next.is_none() {
            commands::write_rest(self, out.key, out.bytes);
        }
        next
    }

    fn first_chunk(&self) -> Option<(Vec<u8>, Option<PartCursor>)> {
        None
    }

    fn chunk_command(&self) -> Option<&'static [u8]> {
        None
    }
}

fn header<'w>(stream: &Stream, out: ValueWriter<'w>) -> StreamWriter<'w> {
    if stream.is_extended() {
        out.extended_stream(stream.node_count())
    } else {
        out.stream(stream.node_count())
    }
}

/// Calls `emit` for the first node whose ID is at least `at`. The cursor is an ID with the
/// milliseconds in its upper half.
fn step(stream: &Stream, at: PartCursor, emit: impl FnOnce(StreamId, &[u8])) -> Option<PartCursor> {
    let (ms, seq) = ((at >> 64) as u64, at as u64);
    let (id, node) = stream.nodes_from(StreamId { ms, seq }).next()?;
    emit(id, node);
    id::next(id).map(|id| (PartCursor::from(id.ms) << 64) | PartCursor::from(id.seq))
}
