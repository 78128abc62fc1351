//! RDB loading and saving of streams: nodes in their in-memory format, metadata and groups.

use shoal_rdb::listpack::{Listpack, ListpackError};
use shoal_rdb::{PendingEntry, StreamGroup, StreamId, StreamMetadata, StreamNode, StreamWriter};

use super::node::Node;
use super::{Group, Idempotency, Metadata, Pending, Stream, id};

impl Stream {
    /// Appends a node loaded from RDB, without updating the stream's length or other metadata.
    ///
    /// `id` must be greater than the IDs of all existing nodes. The caller must have validated the
    /// entries in `bytes`.
    pub(crate) fn push_node(&mut self, id: StreamId, bytes: Vec<u8>) -> Result<(), ListpackError> {
        self.nodes
            .push(id, Node::from_listpack(Listpack::from_bytes(bytes)?));
        Ok(())
    }

    /// Returns the ID and the listpack of each node whose ID is at least `start`.
    pub(crate) fn nodes_from(&self, start: StreamId) -> impl Iterator<Item = (StreamId, &[u8])> {
        // `forward` starts with the node that covers `start`. That node's own ID may be lower than
        // `start`, so it may have to be filtered out.
        let nodes = self
            .nodes
            .forward(start)
            .filter(move |(id, _)| **id >= start);
        nodes.map(|(id, node)| (*id, node.as_bytes()))
    }
}

/// Writes the metadata, the consumer groups and the state of `XADD IDMP`, which follow the nodes.
pub(super) fn save_rest(stream: &Stream, mut out: StreamWriter<'_>) {
    let (groups, is_extended) = (stream.groups(), stream.is_extended());
    out.metadata(&numbers(stream.metadata()), groups.len());
    for (name, group) in groups {
        save_group(name, group, &mut out);
        if is_extended {
            let pending = group.pending_from(id::MIN);
            let unowned = pending.filter(|(_, pending)| pending.owner.is_none());
            out.unowned(group.unowned_len(), unowned.map(|(id, _)| id));
        }
    }
    if is_extended {
        out.idempotency(
            &stream
                .idempotency()
                .map(Idempotency::save)
                .unwrap_or_default(),
        );
    }
}

/// Adds the last part of a saved stream. `unowned` has each group's pending entries that have no
/// consumer. Returns `false` if the part is invalid.
pub(super) fn load_rest(
    stream: &mut Stream,
    saved: shoal_rdb::Stream,
    unowned: &[Vec<PendingEntry>],
) -> bool {
    stream.set_metadata(Metadata {
        length: saved.length,
        first_id: saved.first_id,
        last_id: saved.last_id,
        max_deleted_id: saved.max_deleted_id,
        entries_added: saved.entries_added,
    });
    push_nodes(stream, saved.nodes)
        && saved.groups.iter().enumerate().all(|(index, group)| {
            let Some(mut loaded) = load_group(group) else {
                return false;
            };
            for entry in unowned.get(index).into_iter().flatten() {
                let count = entry.delivery_count.min(Pending::FATAL);
                loaded.assign(entry.id, Pending::unowned(count));
            }
            stream.add_group(&group.name, loaded)
        })
}

pub(super) fn push_nodes(stream: &mut Stream, nodes: Vec<StreamNode>) -> bool {
    nodes
        .into_iter()
        .all(|(id, node)| stream.push_node(id, node.to_vec()).is_ok())
}

/// Builds a consumer group from its RDB form. Returns `None` if two consumers have the same name,
/// or if a consumer's pending entry is not in the group's pending entries list. The RDB reader
/// already rejects both cases.
fn load_group(group: &StreamGroup) -> Option<Group> {
    let mut loaded = Group::new(group.last_id, group.entries_read);
    for consumer in &group.consumers {
        let owner = loaded.add_consumer(&consumer.name, consumer.seen_time_ms)?;
        loaded.consumer_mut(owner)?.active = consumer.active_time_ms;
        for id in &consumer.pending {
            let index = group.pending.binary_search_by_key(id, |entry| entry.id);
            let entry = group.pending.get(index.ok()?)?;
            loaded.assign(
                *id,
                Pending {
                    owner: Some(owner),
                    time: entry.delivery_time_ms,
                    count: entry.delivery_count,
                },
            );
        }
    }
    Some(loaded)
}

pub(super) const fn numbers(numbers: &Metadata) -> StreamMetadata {
    StreamMetadata {
        length: numbers.length,
        last_id: numbers.last_id,
        first_id: numbers.first_id,
        max_deleted_id: numbers.max_deleted_id,
        entries_added: numbers.entries_added,
    }
}

pub(super) fn save_pending(id: StreamId, delivery: Pending, out: &mut StreamWriter<'_>) {
    out.pending(&PendingEntry {
        id,
        delivery_time_ms: delivery.time,
        delivery_count: delivery.count,
    });
}

fn save_group(name: &[u8], group: &Group, out: &mut StreamWriter<'_>) {
    let pending = group.pending_len();
    out.group(name, group.last_id, group.entries_read, pending);
    for (id, delivery) in group.pending_from(id::MIN) {
        save_pending(id, delivery, out);
    }
    out.consumers(group.consumer_len());
    for consumer in group.consumers() {
        let pending = consumer.pending_len();
        out.consumer(&consumer.name, consumer.seen, consumer.active, pending);
        consumer.pending_from(id::MIN).for_each(|id| out.owned(id));
    }
}
