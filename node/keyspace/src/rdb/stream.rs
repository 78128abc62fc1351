//! RDB loading and saving of streams: nodes in their in-memory format, metadata and groups.

use shoal_rdb::{PendingEntry, StreamGroup, StreamMetadata, StreamNode, StreamWriter};
use shoal_rdb::{Value as RdbValue, ValueWriter};

use super::{LargeValue, RdbCollection};
use crate::encodings::context::EditContext;
use crate::encodings::stream::{Group, Metadata, Pending, Stream, id};

impl RdbCollection for Stream {
    fn add(&mut self, part: RdbValue, _: EditContext<'_>) -> bool {
        match part {
            RdbValue::StreamNodes(nodes) => push_nodes(self, nodes),
            RdbValue::Stream(stream) => {
                self.set_metadata(Metadata {
                    length: stream.length,
                    first_id: stream.first_id,
                    last_id: stream.last_id,
                    max_deleted_id: stream.max_deleted_id,
                    entries_added: stream.entries_added,
                });
                push_nodes(self, stream.nodes)
                    && stream.groups.iter().all(|group| {
                        load_group(group).is_some_and(|loaded| self.add_group(&group.name, loaded))
                    })
            }
            _ => false,
        }
    }

    fn save(view: &Self, out: ValueWriter<'_>) {
        LargeValue::Stream(view).save(out);
    }
}

/// Writes the metadata and the consumer groups, which follow the nodes.
pub(super) fn save_rest(stream: &Stream, mut out: StreamWriter<'_>) {
    let groups = stream.groups();
    out.metadata(&numbers(stream), groups.len());
    for (name, group) in groups {
        save_group(name, group, &mut out);
    }
}

fn push_nodes(stream: &mut Stream, nodes: Vec<StreamNode>) -> bool {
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
                    owner,
                    time: entry.delivery_time_ms,
                    count: entry.delivery_count,
                },
            );
        }
    }
    Some(loaded)
}

fn numbers(stream: &Stream) -> StreamMetadata {
    let numbers = stream.metadata();
    StreamMetadata {
        length: numbers.length,
        last_id: numbers.last_id,
        first_id: numbers.first_id,
        max_deleted_id: numbers.max_deleted_id,
        entries_added: numbers.entries_added,
    }
}

fn save_group(name: &[u8], group: &Group, out: &mut StreamWriter<'_>) {
    let pending = group.pending_len();
    out.group(name, group.last_id, group.entries_read, pending);
    for (id, delivery) in group.pending_from(id::MIN) {
        out.pending(&PendingEntry {
            id,
            delivery_time_ms: delivery.time,
            delivery_count: delivery.count,
        });
    }
    out.consumers(group.consumer_len());
    for consumer in group.consumers() {
        let pending = consumer.pending_len();
        out.consumer(&consumer.name, consumer.seen, consumer.active, pending);
        consumer.pending_from(id::MIN).for_each(|id| out.owned(id));
    }
}
