//! The operator's target for a cluster.

use core::time::Duration;

use crate::layout::Layout;

/// The longest time for which all members must be healthy and unchanged before data moves.
const QUIET_MAX: Duration = Duration::from_secs(60);
/// The number of shards beyond which the autopilot forms no more.
const SHARDS_MAX: usize = 1000;

/// The values of the `cluster-autopilot-*` options. The default has their defaults.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Policy {
    /// The number of shards, or `None` for as many as the nodes allow.
    pub shards: Option<usize>,
    /// The number of replicas per shard. Synchronous replication can raise it.
    pub replicas: usize,
    /// The time after which a failed node is given up, and the pause after a manual change.
    pub grace: Duration,
    /// The quantity to even out between the shards.
    pub balance: Balance,
    /// Whether clients need all keys in one shard, as with `sentinel-port`. No shard is then added.
    pub is_unsharded: bool,
}

/// The quantity that the autopilot evens out.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Balance {
    /// Slots move only to empty a surplus shard.
    No,
    /// The number of slots.
    Slots,
    /// The memory usage of the data.
    Memory,
}

impl Policy {
    /// Returns the number of synchronized copies that each shard should have, with its primary.
    #[must_use]
    pub fn copies(&self, layout: &Layout) -> usize {
        let for_sync = layout.min_sync_replicas.map_or(0, |min| min + 1);
        self.replicas.max(for_sync) + 1
    }

    pub(crate) fn quiet_period(&self) -> Duration {
        self.grace.min(QUIET_MAX)
    }

    /// Returns the number of shards that may be added to `current` ones.
    pub(crate) fn room(&self, current: usize) -> usize {
        match self.is_unsharded {
            true => 0,
            false => self.shards.unwrap_or(SHARDS_MAX).saturating_sub(current),
        }
    }
}

impl Default for Policy {
    fn default() -> Self {
        Self {
            shards: None,
            replicas: 1,
            grace: Duration::from_secs(600),
            balance: Balance::Slots,
            is_unsharded: false,
        }
    }
}
