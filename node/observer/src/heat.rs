//! Per-slot key counts and CPU load. Slots are scanned in small batches to limit the load on nodes.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId, SLOT_COUNT, Slot};

use crate::message;
use crate::picture::ClusterView;
use crate::question::Topic;

/// Maximum number of slots per `CLUSTER SLOT-STATS` query.
const STATS_MAX: u16 = 256;
/// Maximum number of `CLUSTER COUNTKEYSINSLOT` queries per request.
const COUNTS_MAX: u16 = 128;
/// Number of slots per heat map cell.
const GROUP: usize = 64;
/// Time budget per slot, so that a full scan takes about 16 seconds.
const PACE: Duration = Duration::from_millis(1);
/// Minimum delay between batches, which matters for short slot ranges.
const PAUSE_MIN: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, Debug, Default)]
struct SlotUsage {
    keys: u64,
    /// The slot's cumulative CPU time in microseconds, and when it was sampled.
    cpu: Option<(u64, Instant)>,
    /// CPU microseconds per second.
    load: f64,
}

/// The slot statistics and the position of the scan.
#[derive(Debug)]
pub(crate) struct Heat {
    slots: Vec<SlotUsage>,
    next: u16,
    pub(crate) due: Instant,
    /// Nodes without `CLUSTER SLOT-STATS`, which only provide key counts.
    plain: BTreeSet<NodeId>,
    counts_load: bool,
    known: bool,
    changed: bool,
}

impl Heat {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            slots: vec![SlotUsage::default(); usize::from(SLOT_COUNT)],
            next: 0,
            due: now,
            plain: BTreeSet::new(),
            counts_load: false,
            known: false,
            changed: false,
        }
    }

    /// Advances the scan, and returns the node to query and its queries.
    pub(crate) fn step(
        &mut self,
        now: Instant,
        picture: &ClusterView,
    ) -> Option<(NodeId, Vec<Topic>)> {
        let ranges = picture.owners().flat_map(|line| {
            let ranges = line.slots.ranges();
            ranges.map(|range| (range.end().get(), range.start().get(), line.id))
        });
        // Key the ranges by their last slot, to find the first one that is not fully scanned.
        let ranges: BTreeMap<u16, (u16, NodeId)> = ranges
            .map(|(end, start, node)| (end, (start, node)))
            .collect();
        let found = ranges.range(self.next..).next();
        let Some((end, (start, node))) = found else {
            self.next = 0;
            self.due = now + PAUSE_MIN * 20;
            return None;
        };
        let (first, plain) = (self.next.max(*start), self.plain.contains(node));
        let most = if plain { COUNTS_MAX } else { STATS_MAX };
        let last = (*end).min(first + (most - 1));
        self.next = last + 1;
        self.due = now + (PACE * u32::from(last - first + 1)).max(PAUSE_MIN);
        let topics = if plain {
            (first..=last).map(Topic::KeysInSlot).collect()
        } else {
            vec![Topic::SlotStats(first, last)]
        };
        Some((*node, topics))
    }

    /// Falls back to per-slot key counts for a node that rejected `CLUSTER SLOT-STATS`, and rewinds
    /// the scan to `first`.
    pub(crate) fn refuse_stats(&mut self, node: NodeId, first: u16) {
        self.plain.insert(node);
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
                        self.counts_load = true;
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

    /// Returns the heat map, or `None` before the first data is published.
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
            load: if self.counts_load {
                groups.map(load).collect()
            } else {
                Vec::new()
            },
        })
    }
}
