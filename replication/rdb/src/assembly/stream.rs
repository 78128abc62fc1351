//! Incremental decoding of stream values. A stream is stored as its nodes, its metadata, and then
//! each consumer group with its pending entries and consumers.
//!
//! The decoder checks that IDs are in order and that each pending entry has exactly one owner or
//! is listed as released by `XNACK`.
//!
//! The decoder also recounts the entries, because the stored stream length can be wrong. Early
//! Redis 5.0 releases did not decrease the length on `XDEL`, and later versions carry that error
//! forward.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::mem::take;

use bytes::Bytes;

use super::{Assembled, Progress, Sequence};
use crate::cursor::Stop;
use crate::error::{RdbErrorKind, StreamError};
use crate::input::Input;
use crate::record::{LengthEncodedId, Millis};
use crate::stream::extended::{ExtendedStream, StreamIdempotency};
use crate::stream::{PendingEntry, Stream, StreamConsumer, StreamGroup, StreamId, StreamNode};
use crate::stream_node::StreamNodeRef;
use crate::value::Value;

/// The part of the stream that is expected next.
#[derive(Clone, Copy, Debug)]
enum Stage {
    Nodes(Sequence),
    Metadata,
    Group,
    Pending(Sequence),
    Consumers,
    Consumer,
    Owned(Sequence),
    /// Reading the IDs of the pending entries that were released with `XNACK` and have no consumer.
    Released(Sequence),
    /// Reading the producers of `XADD IDMP`, of which this number remain.
    Producers(u64),
    /// Reading the idempotent IDs of one producer. The `u64` is the number of producers after it.
    ProducerEntries(Sequence, u64),
    End,
}

#[derive(Debug)]
pub(crate) struct StreamAssembly {
    /// The version of the stream encoding, from 1 to 5.
    encoding: u8,
    stage: Stage,
    /// Decoded nodes that have not been returned yet.
    pub(super) nodes: Vec<StreamNode>,
    seen: NodeSummary,
    stream: Stream,
    /// The pending entries without a consumer, for each group in `stream`.
    unowned: Vec<Vec<PendingEntry>>,
    idempotency: StreamIdempotency,
    /// The stream length stored in the file, if it differs from the actual number of entries.
    wrong_length: Option<u64>,
    groups_missing: u64,
    group_names: BTreeSet<Bytes>,
    /// The group that is being read.
    group: GroupAssembly,
}

/// A summary of the stream nodes decoded so far, such as their total number of live entries.
#[derive(Clone, Copy, Debug, Default)]
struct NodeSummary {
    live: u64,
    first_live: Option<StreamId>,
    last: Option<StreamId>,
}

#[derive(Debug, Default)]
struct GroupAssembly {
    group: StreamGroup,
    consumers_missing: u64,
    consumer_names: BTreeSet<Bytes>,
    /// For each pending entry, whether it is listed by a consumer or as released.
    owned: Vec<bool>,
    unowned: Vec<PendingEntry>,
}

impl StreamAssembly {
    pub(super) fn new(encoding: u8, nodes: Sequence) -> Self {
        Self {
            encoding,
            stage: Stage::Nodes(nodes),
            nodes: Vec::new(),
            seen: NodeSummary::default(),
            stream: Stream::default(),
            unowned: Vec::new(),
            idempotency: StreamIdempotency::default(),
            wrong_length: None,
            groups_missing: 0,
            group_names: BTreeSet::new(),
            group: GroupAssembly::default(),
        }
    }

    pub(super) fn step(&mut self, input: &mut Input) -> Result<Assembled, Stop> {
        self.stage = match self.stage {
            Stage::Nodes(sequence) => return self.read_nodes(sequence, input),
            Stage::Metadata => self.read_metadata(input)?,
            Stage::Group if self.groups_missing == 0 && self.encoding < 4 => Stage::End,
            Stage::Group if self.groups_missing == 0 => {
                let (settings, producers): ((u64, u64), u64) = input.record()?;
                (self.idempotency.duration_secs, self.idempotency.max_size) = settings;
                Stage::Producers(producers)
            }
            Stage::Producers(0) => {
                let counters: (u64, u64) = input.record()?;
                (self.idempotency.added, self.idempotency.duplicates) = counters;
                Stage::End
            }
            Stage::Producers(missing) => {
                let (producer, entries): (Bytes, u64) = input.record()?;
                self.idempotency.producers.push((producer, Vec::new()));
                Stage::ProducerEntries(Sequence::new(entries), missing - 1)
            }
            Stage::ProducerEntries(mut sequence, missing) => {
                let progress = sequence.step(input, |(iid, id): (Bytes, LengthEncodedId)| {
                    if let Some((_, records)) = self.idempotency.producers.last_mut() {
                        records.push((iid, id.0));
                    }
                    Ok(())
                })?;
                match progress {
                    Progress::End => Stage::Producers(missing),
                    _ => Stage::ProducerEntries(sequence, missing),
                }
            }
            Stage::End => {
                let mut stream = take(&mut self.stream);
                stream.nodes = take(&mut self.nodes);
                let whole = ExtendedStream {
                    stream,
                    unowned: take(&mut self.unowned),
                    idempotency: take(&mut self.idempotency),
                };
                return Ok(Assembled::End(whole.into_value()));
            }
            Stage::Group => self.group_head(input)?,
            Stage::Pending(mut sequence) => {
                let pending = &mut self.group.group.pending;
                let progress = sequence.step(input, |entry| push_pending(pending, entry))?;
                next_stage(sequence, progress, Stage::Pending, Stage::Consumers)
            }
            Stage::Consumers => {
                self.group.consumers_missing = input.record()?;
                self.group.owned = vec![false; self.group.group.pending.len()];
                Stage::Consumer
            }
            Stage::Consumer if self.group.consumers_missing == 0 && self.encoding < 5 => {
                self.finish_group()?
            }
            Stage::Consumer if self.group.consumers_missing == 0 => {
                Stage::Released(Sequence::new(input.record()?))
            }
            Stage::Released(mut sequence) => {
                match sequence.step(input, |id| self.group.release(id))? {
                    Progress::End => self.finish_group()?,
                    _ => Stage::Released(sequence),
                }
            }
            Stage::Consumer => self.consumer(input)?,
            Stage::Owned(mut sequence) => {
                let progress = sequence.step(input, |id| self.group.own(id))?;
                next_stage(sequence, progress, Stage::Owned, Stage::Consumer)
            }
        };
        Ok(Assembled::Nothing)
    }

    pub(super) const fn wrong_length(&self) -> Option<u64> {
        self.wrong_length
    }

    fn read_nodes(&mut self, mut sequence: Sequence, input: &mut Input) -> Result<Assembled, Stop> {
        let progress = sequence.step(input, |(id, bytes): (Bytes, Bytes)| {
            let node = self.seen.node(&id, bytes)?;
            self.nodes.extend(node);
            Ok(())
        })?;
        self.stage = next_stage(sequence, progress, Stage::Nodes, Stage::Metadata);
        Ok(if progress == Progress::Part {
            Assembled::Part(Value::StreamNodes(take(&mut self.nodes)))
        } else {
            Assembled::Nothing
        })
    }

    fn read_metadata(&mut self, input: &mut Input) -> Result<Stage, Stop> {
        type V1 = (u64, LengthEncodedId);
        type V2 = (V1, ((LengthEncodedId, LengthEncodedId), u64));
        let (v1, groups) = if self.encoding == 1 {
            let (v1, groups): (V1, u64) = input.record()?;
            self.stream.first_id = self.seen.first_live.unwrap_or_default();
            self.stream.entries_added = v1.0;
            (v1, groups)
        } else {
            let ((v1, more), groups): (V2, u64) = input.record()?;
            let ((first, max_deleted), added) = more;
            self.stream.first_id = first.0;
            self.stream.max_deleted_id = max_deleted.0;
            self.stream.entries_added = added;
            (v1, groups)
        };
        let (stored_length, last_id) = (v1.0, v1.1.0);
        self.wrong_length = (stored_length != self.seen.live).then_some(stored_length);
        self.stream.length = self.seen.live;
        self.stream.last_id = last_id.max(self.seen.last.unwrap_or_default());
        self.groups_missing = groups;
        Ok(Stage::Group)
    }

    fn group_head(&mut self, input: &mut Input) -> Result<Stage, Stop> {
        type V1 = (Bytes, LengthEncodedId);
        let ((name, last), entries_read, pending) = if self.encoding == 1 {
            let (head, pending): (V1, u64) = input.record()?;
            let known = self.stream.guess_entries_read(head.1.0);
            (head, known, pending)
        } else {
            let ((head, read), pending): ((V1, u64), u64) = input.record()?;
            // The file stores -1 if `entries_read` is unknown. Treat every value that does not fit
            // in an `i64` as unknown.
            (
                head,
                Some(read).filter(|read| i64::try_from(*read).is_ok()),
                pending,
            )
        };
        if !self.group_names.insert(name.clone()) {
            return Err(bad(StreamError::DuplicateGroup));
        }
        let group = StreamGroup {
            name,
            last_id: last.0,
            entries_read,
            ..StreamGroup::default()
        };
        self.group = GroupAssembly {
            group,
            ..GroupAssembly::default()
        };
        self.groups_missing -= 1;
        Ok(Stage::Pending(Sequence::new(pending)))
    }

    fn consumer(&mut self, input: &mut Input) -> Result<Stage, Stop> {
        let ((name, seen), active, pending) = if self.encoding < 3 {
            let (head, pending): ((Bytes, Millis), u64) = input.record()?;
            // Stream encodings 1 and 2 do not store the consumer's active time, so use its seen
            // time instead.
            let active = head.1.0;
            (head, active, pending)
        } else {
            let ((head, active), pending): (((Bytes, Millis), Millis), u64) = input.record()?;
            (head, active.0, pending)
        };
        let group = &mut self.group;
        if !group.consumer_names.insert(name.clone()) {
            return Err(bad(StreamError::DuplicateConsumer));
        }
        group.consumers_missing -= 1;
        group.group.consumers.push(StreamConsumer {
            name,
            seen_time_ms: seen.0,
            active_time_ms: Some(active).filter(|&active| active != -1),
            pending: Vec::new(),
        });
        Ok(Stage::Owned(Sequence::new(pending)))
    }

    /// Checks that every pending entry is accounted for, then adds the group to the stream.
    fn finish_group(&mut self) -> Result<Stage, Stop> {
        let mut group = take(&mut self.group);
        if !group.owned.iter().all(|&owned| owned) {
            return Err(bad(StreamError::PendingUnowned));
        }
        let unowned: BTreeSet<StreamId> = group.unowned.iter().map(|entry| entry.id).collect();
        group
            .group
            .pending
            .retain(|entry| !unowned.contains(&entry.id));
        self.unowned.push(group.unowned);
        self.stream.groups.push(group.group);
        Ok(Stage::Group)
    }
}

impl NodeSummary {
    /// Validates the next node. Returns `None` if it has no live entries.
    fn node(&mut self, id: &[u8], bytes: Bytes) -> Result<Option<StreamNode>, RdbErrorKind> {
        let id =
            <[u8; 16]>::try_from(id).map_err(|_| RdbErrorKind::Stream(StreamError::BadNodeId))?;
        let id = StreamId::from_bytes(id);
        let node = StreamNodeRef::parse(id, &bytes).map_err(RdbErrorKind::StreamNode)?;
        if self.last.is_some_and(|last| id <= last) {
            return Err(RdbErrorKind::Stream(StreamError::NodesUnordered));
        }
        self.last = Some(node.last());
        if node.live() == 0 {
            return Ok(None);
        }
        self.live += node.live();
        self.first_live.get_or_insert(node.first_live());
        Ok(Some((id, bytes)))
    }
}

impl GroupAssembly {
    /// Marks the pending entry `id` as accounted for, and returns its index. Fails if the entry
    /// is not pending or was already accounted for.
    fn account(&mut self, id: StreamId) -> Result<usize, RdbErrorKind> {
        let index = self
            .group
            .pending
            .binary_search_by_key(&id, |entry| entry.id);
        let owned = index
            .ok()
            .and_then(|index| Some((index, self.owned.get_mut(index)?)));
        let (index, owned) = owned.ok_or(RdbErrorKind::Stream(StreamError::PendingUnknown))?;
        if core::mem::replace(owned, true) {
            return Err(RdbErrorKind::Stream(StreamError::PendingShared));
        }
        Ok(index)
    }

    /// Records that the pending entry `id` has no owner. Such IDs are stored in release order.
    fn release(&mut self, id: StreamId) -> Result<(), RdbErrorKind> {
        let index = self.account(id)?;
        self.unowned.extend(self.group.pending.get(index));
        Ok(())
    }

    /// Makes the consumer that is being decoded the owner of the group's pending entry `id`.
    fn own(&mut self, id: StreamId) -> Result<(), RdbErrorKind> {
        self.account(id)?;
        if let Some(consumer) = self.group.consumers.last_mut() {
            if consumer.pending.last().is_some_and(|&last| id <= last) {
                return Err(RdbErrorKind::Stream(StreamError::PendingUnordered));
            }
            consumer.pending.push(id);
        }
        Ok(())
    }
}

fn push_pending(pending: &mut Vec<PendingEntry>, entry: PendingEntry) -> Result<(), RdbErrorKind> {
    if pending.last().is_some_and(|last| entry.id <= last.id) {
        return Err(RdbErrorKind::Stream(StreamError::PendingUnordered));
    }
    pending.push(entry);
    Ok(())
}

/// Returns the next decoding stage. If all records of `sequence` have been read, that is `next`. If
/// records remain, `same` rebuilds the current stage from `sequence`.
fn next_stage(
    sequence: Sequence,
    progress: Progress,
    same: fn(Sequence) -> Stage,
    next: Stage,
) -> Stage {
    if progress == Progress::End {
        next
    } else {
        same(sequence)
    }
}

fn bad(error: StreamError) -> Stop {
    Stop::bad(RdbErrorKind::Stream(error), 0)
}
