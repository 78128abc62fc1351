//! Encoding of a stream value: its nodes, metadata, consumer groups and deduplication state.

use alloc::vec::Vec;

use crate::stream::extended::{ExtendedStream, StreamIdempotency};
use crate::stream::{PendingEntry, Stream, StreamGroup, StreamId};
use crate::value_writer::VERSION_7_2;
use crate::writer::Writer;

/// The stream metadata that follows the nodes in an RDB file.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct StreamMetadata {
    /// The number of live (not deleted) entries.
    pub length: u64,
    /// The last ID assigned to an entry.
    pub last_id: StreamId,
    /// The ID of the first entry.
    pub first_id: StreamId,
    /// The greatest ID of a deleted entry.
    pub max_deleted_id: StreamId,
    /// The number of entries ever added.
    pub entries_added: u64,
}

/// Writes a stream value. Call the methods in this order:
///
/// 1. [`Self::node`] for each node.
/// 2. [`Self::metadata`].
/// 3. For each consumer group: [`Self::group`], [`Self::pending`] for each pending entry, and
///    [`Self::consumers`].
/// 4. For each consumer of that group, before the next group: [`Self::consumer`], and
///    [`Self::owned`] for each of its pending entries.
///
/// An [extended stream](crate::ValueWriter::extended_stream) also needs [`Self::unowned`] at the
/// end of each group, and [`Self::idempotency`] after the last group.
#[derive(Debug)]
#[must_use]
pub struct StreamWriter<'a> {
    writer: &'a mut Writer,
    encoding: u8,
}

impl<'a> StreamWriter<'a> {
    pub(crate) const fn resume(writer: &'a mut Writer) -> Self {
        let encoding = Self::encoding_for(writer);
        Self { writer, encoding }
    }

    pub(crate) const fn resume_extended(writer: &'a mut Writer) -> Self {
        Self {
            writer,
            encoding: 5,
        }
    }

    pub(crate) const fn encoding_for(writer: &Writer) -> u8 {
        if writer.version() >= VERSION_7_2 {
            3
        } else {
            2
        }
    }

    /// Writes a node with its base ID.
    pub fn node(&mut self, id: StreamId, listpack: &[u8]) {
        let id = id.to_bytes();
        self.writer.number(id.len() as u64);
        self.writer.raw(&id);
        self.writer.text(listpack);
        self.writer.flush_if_full();
    }

    /// Writes the stream metadata and the number of consumer groups.
    pub fn metadata(&mut self, metadata: &StreamMetadata, groups: usize) {
        self.writer.number(metadata.length);
        for id in [metadata.last_id, metadata.first_id, metadata.max_deleted_id] {
            self.writer.number(id.ms);
            self.writer.number(id.seq);
        }
        self.writer.number(metadata.entries_added);
        self.writer.number(groups as u64);
    }

    /// Begins a consumer group with `pending` pending entries.
    pub fn group(&mut self, name: &[u8], last: StreamId, read: Option<u64>, pending: usize) {
        self.writer.text(name);
        self.writer.number(last.ms);
        self.writer.number(last.seq);
        self.writer.number(read.unwrap_or(u64::MAX));
        self.writer.number(pending as u64);
    }

    /// Writes a pending entry of the current group. Entries must be in ID order.
    pub fn pending(&mut self, entry: &PendingEntry) {
        self.writer.raw(&entry.id.to_bytes());
        self.writer.raw(&entry.delivery_time_ms.to_le_bytes());
        self.writer.number(entry.delivery_count);
        self.writer.flush_if_full();
    }

    /// Writes the number of consumers in the current group.
    pub fn consumers(&mut self, count: usize) {
        self.writer.number(count as u64);
    }

    /// Begins a consumer that owns `pending` pending entries.
    pub fn consumer(&mut self, name: &[u8], seen_ms: i64, active_ms: Option<i64>, pending: usize) {
        self.writer.text(name);
        self.writer.raw(&seen_ms.to_le_bytes());
        if self.encoding >= 3 {
            self.writer.raw(&active_ms.unwrap_or(-1).to_le_bytes());
        }
        self.writer.number(pending as u64);
    }

    /// Writes the ID of a pending entry that the current consumer owns. IDs must be in order.
    pub fn owned(&mut self, id: StreamId) {
        self.writer.raw(&id.to_bytes());
        self.writer.flush_if_full();
    }

    /// Ends a group of an extended stream with the IDs of its `count` pending entries that have no
    /// consumer.
    pub fn unowned(&mut self, count: usize, ids: impl IntoIterator<Item = StreamId>) {
        self.writer.number(count as u64);
        ids.into_iter().for_each(|id| self.owned(id));
    }

    /// Ends an extended stream with the deduplication state of `XADD IDMP`.
    pub fn idempotency(&mut self, state: &StreamIdempotency) {
        self.writer.number(state.duration_secs);
        self.writer.number(state.max_size);
        self.writer.number(state.producers.len() as u64);
        for (producer, records) in &state.producers {
            self.writer.text(producer);
            self.writer.number(records.len() as u64);
            for (iid, id) in records {
                self.writer.text(iid);
                self.writer.number(id.ms);
                self.writer.number(id.seq);
                self.writer.flush_if_full();
            }
        }
        self.writer.number(state.added);
        self.writer.number(state.duplicates);
    }

    pub(crate) fn whole(mut self, stream: &Stream) {
        self.nodes_and_metadata(stream);
        for group in &stream.groups {
            self.whole_group(group, &group.pending);
        }
    }

    pub(crate) fn whole_extended(mut self, whole: &ExtendedStream) {
        self.nodes_and_metadata(&whole.stream);
        for (index, group) in whole.stream.groups.iter().enumerate() {
            let unowned = whole.unowned.get(index).map_or(&[][..], Vec::as_slice);
            let mut pending = [&group.pending[..], unowned].concat();
            pending.sort_by_key(|entry| entry.id);
            self.whole_group(group, &pending);
            self.unowned(unowned.len(), unowned.iter().map(|entry| entry.id));
        }
        self.idempotency(&whole.idempotency);
    }

    fn nodes_and_metadata(&mut self, stream: &Stream) {
        for (id, node) in &stream.nodes {
            self.node(*id, node);
        }
        let metadata = StreamMetadata {
            length: stream.length,
            last_id: stream.last_id,
            first_id: stream.first_id,
            max_deleted_id: stream.max_deleted_id,
            entries_added: stream.entries_added,
        };
        self.metadata(&metadata, stream.groups.len());
    }

    fn whole_group(&mut self, group: &StreamGroup, pending: &[PendingEntry]) {
        self.group(
            &group.name,
            group.last_id,
            group.entries_read,
            pending.len(),
        );
        pending.iter().for_each(|entry| self.pending(entry));
        self.consumers(group.consumers.len());
        for consumer in &group.consumers {
            let (seen, active) = (consumer.seen_time_ms, consumer.active_time_ms);
            self.consumer(&consumer.name, seen, active, consumer.pending.len());
            consumer.pending.iter().for_each(|id| self.owned(*id));
        }
    }
}
