//! Predicts whether the data that a step transfers fits into the receiving node.

use shoal_observer::Info;

use crate::cluster::Cluster;
use crate::step::{Name, Step};
use crate::weights::Weights;

/// The memory usage and limit of a node. Sizes are in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Memory {
    /// The usage of the node without keys.
    baseline: u64,
    /// The usage beyond the baseline, without replication buffers.
    pub(crate) data: u64,
    /// `maxmemory`, or 0 for no limit.
    limit: u64,
    /// Whether the node evicts keys at the limit, instead of refusing writes.
    pub(crate) evicts: bool,
    pub(crate) evicted_keys: u64,
}

/// A node that is expected to exceed its `maxmemory`.
pub(crate) struct Shortage {
    pub(crate) text: String,
    pub(crate) evicts: bool,
}

impl From<&Info> for Memory {
    fn from(info: &Info) -> Self {
        let number = |name| info.number::<u64>(name).unwrap_or(0);
        let baseline = number("used_memory_startup");
        let others = baseline.saturating_add(number("mem_total_replication_buffers"));
        Self {
            baseline,
            data: number("used_memory").saturating_sub(others),
            limit: number("maxmemory"),
            evicts: info.get("maxmemory_policy") != Some("noeviction"),
            evicted_keys: number("evicted_keys"),
        }
    }
}

/// Accounts for the data that `step` transfers. A migration is assumed to move a share of the
/// source's data that equals the share of its slots' `weights`.
pub(crate) fn predict(step: &Step, weights: &Weights, cluster: &mut Cluster) -> Option<Shortage> {
    let receiver = match step {
        Step::Migrate {
            slots,
            source,
            target,
            ..
        } => {
            let from = cluster.node_mut(source.id)?;
            let share = weights.sum(slots) as f64 / weights.sum(&from.slots).max(1) as f64;
            let data = &mut from.status.memory.data;
            let moved = ((*data as f64 * share) as u64).min(*data);
            *data -= moved;
            let data = &mut cluster.node_mut(target.id)?.status.memory.data;
            *data = data.saturating_add(moved);
            target
        }
        // A replica does not evict keys, but it begins to when it is promoted.
        Step::Replicate { replica, primary } => {
            let original = cluster.node(primary.id)?.status.memory;
            let copy = &mut cluster.node_mut(replica.id)?.status.memory;
            copy.data = original.data;
            // A full cache can be slightly above its own limit.
            if (1..=copy.limit).contains(&original.limit) {
                return None;
            }
            replica
        }
        _ => return None,
    };
    shortage(receiver, cluster.node(receiver.id)?.status.memory)
}

fn shortage(node: &Name, memory: Memory) -> Option<Shortage> {
    let (needed, limit) = (memory.baseline.saturating_add(memory.data), memory.limit);
    let megabytes = |bytes| bytes as f64 / 1e6;
    (1..needed).contains(&limit).then(|| Shortage {
        text: format!(
            "{node} will need about {:.1} MB, but its maxmemory is {:.1} MB, so it would {}",
            megabytes(needed),
            megabytes(limit),
            if memory.evicts {
                "evict keys"
            } else {
                "refuse writes"
            },
        ),
        evicts: memory.evicts,
    })
}
