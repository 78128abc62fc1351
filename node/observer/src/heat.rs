//! The slot heat map: the key count and CPU load of each hash slot.
//!
//! The observer scans the slots continuously, in small batches to limit the load on nodes.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId, SLOT_COUNT, Slot};

use crate::cluster_view::ClusterView;
use crate::message;
use crate::request::Query;

/// Maximum number of slots per `CLUSTER SLOT-STATS` query.
const STATS_MAX: u16 = 256;
/// Maximum number of `CLUSTER COUNTKEYSINSLOT` queries per request.
const COUNTS_MAX: u16 = 128;
/// Number of slots per heat map cell.
const GROUP: usize = 64;
/// The scan time per slot. After querying a batch of `n` slots, the scan pauses for `n` times this
/// duration, so scanning all 16384 slots takes about 16 seconds.
const PACE: Duration = Duration::from_millis(1);
/// Minimum pause between two batches of the slot scan. Without a minimum, a cluster with many short
/// slot ranges would be queried in rapid succession.
const PAUSE_MIN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, Default)]
struct SlotUsage {
    keys: u64,
    /// The slot's cumulative CPU time in microseconds, and when it was sampled.
    cpu: Option<(u64, Instant)>,
    /// CPU microseconds per second.
    load: f64,
}

/// The statistics of every slot, and the progress of the scan that collects them.
#[derive(Debug)]
pub(crate) struct Heat {
    slots: Vec<SlotUsage>,
    next: u16,
    pub(crate) due: Instant,
    /// The nodes that rejected `CLUSTER SLOT-STATS`. They are queried with
    /// `CLUSTER COUNTKEYSINSLOT` instead, which provides no CPU load.
    without_slot_stats: BTreeSet<NodeId>,
    has_cpu_stats: bool,
    known: bool,
    changed: bool,
}

impl Heat {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            slots: vec![SlotUsage::default(); usize::from(SLOT_COUNT)],
            next: 0,
            due: now,
            without_slot_stats: BTreeSet::new(),
            has_cpu_stats: false,
            known: false,
            changed: false,
        }
    }

    /// Selects the next batch of slots for which to collect heat map statistics.
    ///
    /// Returns the primary that owns these slots, and the queries to send to it. Returns `None`
    /// once all slots have been covered, and starts again from slot 0 on the next call.
    pub(crate) fn step(
        &mut self,
        now: Instant,
        cluster: &ClusterView,
    ) -> Option<(NodeId, Vec<Query>)> {
        let ranges = cluster.owners().flat_map(|line| {
            let ranges = line.slots.ranges();
            ranges.map(|range| (range.end().get(), range.start().get(), line.id))
        });
        // Key each slot range by its last slot. The first key at or after `self.next` then belongs
        // to the first range that still has slots to query.
        let ranges: BTreeMap<u16, (u16, NodeId)> = ranges
            .map(|(end, start, node)| (end, (start, node)))
            .collect();
        let found = ranges.range(self.next..).next();
        let Some((end, (start, node))) = found else {
            self.next = 0;
            self.due = now + PAUSE_MIN * 20;
            return None;
        };
        let (first, without_slot_stats) = (
            self.next.max(*start),
            self.without_slot_stats.contains(node),
        );
        let most = if without_slot_stats {
            COUNTS_MAX
        } else {
            STATS_MAX
        };
        let last = (*end).min(first + (most - 1));
        self.next = last + 1;
        self.due = now + (PACE * u32::from(last - first + 1)).max(PAUSE_MIN);
        let queries = if without_slot_stats {
            (first..=last).map(Query::KeysInSlot).collect()
        } else {
            vec![Query::SlotStats(first, last)]
        };
        Some((*node, queries))
    }

    /// Falls back to `CLUSTER COUNTKEYSINSLOT` for a node that rejected `CLUSTER SLOT-STATS`.
    /// Rewinds the scan to `first`, the first slot of the rejected query.
    pub(crate) fn fall_back_to_key_counts(&mut self, node: NodeId, first: u16) {
        self.without_slot_stats.insert(node);
        self.next = first;
    }

    /// Records a `CLUSTER SLOT-STATS` reply: `[[slot, {key-count: 3, cpu-usec: 7, …}], …]`.
    pub(crate) fn record_stats(&mut self, now: Instant, reply: &Frame) {
        let rows = reply.as_items().unwrap_or_default();
        for row in rows {
            let Some([slot, fields, ..]) = row.as_items() else {
                continue;
            };
            let slot = slot
                .as_integer()
                .and_then(|slot| usize::try_from(slot).ok());
            let Some(entry) = slot.and_then(|slot| self.slots.get_mut(slot)) else {
                continue;
            };
            for (name, value) in fields.as_pairs().into_iter().flatten() {
                let value = value
                    .as_integer()
                    .and_then(|value| u64::try_from(value).ok());
                match (name.as_bytes(), value) {
                    (Some(b"key-count"), Some(keys)) => entry.keys = keys,
                    (Some(b"cpu-usec"), Some(cpu)) => {
                        let before = entry.cpu.replace((cpu, now));
                        entry.load = before.map_or(0.0, |(before, at)| {
                            let seconds = now.since(at).as_secs_f64().max(0.001);
                            cpu.saturating_sub(before) as f64 / seconds
                        });
                        self.has_cpu_stats = true;
                    }
                    _ => {}
                }
            }
        }
        self.changed = true;
    }

    pub(crate) fn record_count(&mut self, slot: u16, reply: &Frame) {
        let keys = reply.as_integer().and_then(|keys| u64::try_from(keys).ok());
        let slot = Slot::new(slot).map(|slot| usize::from(slot.get()));
        let entry = slot.and_then(|slot| self.slots.get_mut(slot));
        if let Some((entry, keys)) = entry.zip(keys) {
            entry.keys = keys;
            self.changed = true;
        }
    }

    pub(crate) fn take_changed(&mut self, at: u64) -> Option<message::Heat> {
        self.known |= self.changed;
        let changed = core::mem::take(&mut self.changed);
        self.message(at).filter(|_| changed)
    }

    /// Returns the slot heat map, or `None` if no slot statistics have been published yet.
    pub(crate) fn message(&self, at: u64) -> Option<message::Heat> {
        let groups = self.slots.chunks(GROUP);
        let load = |group: &[SlotUsage]| group.iter().map(|slot| slot.load).sum::<f64>().round();
        self.known.then(|| message::Heat {
            at,
            keys: groups
                .clone()
                .map(|group| {
                    group
                        .iter()
                        .fold(0, |sum, slot| slot.keys.saturating_add(sum))
                })
                .collect(),
            load: if self.has_cpu_stats {
                groups.map(load).collect()
            } else {
                Vec::new()
            },
        })
    }
}
