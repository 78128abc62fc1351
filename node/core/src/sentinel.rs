//! The parts of the Sentinel interface (`sentinel-port`) that both planes use.

use std::collections::BTreeMap;

use shoal_config::Config;
use shoal_gossip::wire::SentinelStatus;
use shoal_slots::{Epoch, Instant, NodeId, ReplOffset, ShardId};

/// The `replica-priority` assumed for a node that does not announce its own.
pub(crate) const DEFAULT_PRIORITY: u32 = 100;

/// The facts that the Sentinel port reports in addition to the cluster view.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SentinelReport {
    pub(crate) state: State,
    pub(crate) samples: BTreeMap<NodeId, Sample>,
}

/// The part of a [`SentinelReport`] whose changes are sent without delay.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct State {
    pub(crate) nodes: BTreeMap<NodeId, NodeState>,
    /// The replica that this node has asked to take over, while that failover runs.
    pub(crate) promoting: Option<NodeId>,
    /// The number of failovers that this node has requested and that have timed out.
    pub(crate) failover_timeouts: u64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct NodeState {
    pub(crate) shard: ShardId,
    pub(crate) config_epoch: Epoch,
    /// Whether this node's cluster bus link to the node is established.
    pub(crate) is_connected: bool,
    /// Whether the node has reported that it cannot reach the primary.
    pub(crate) suspects_primary: bool,
    /// `None` for a node of an earlier release, or without `sentinel-port`. The field
    /// `link_down_secs` is moved to the [`Sample`].
    pub(crate) status: Option<SentinelStatus>,
}

/// The values of a node that change all the time, and are sent once per second.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) ping_sent: Option<Instant>,
    pub(crate) pong_received: Option<Instant>,
    pub(crate) data_received: Option<Instant>,
    pub(crate) offset: ReplOffset,
    pub(crate) link_down_secs: Option<u32>,
}

impl SentinelReport {
    pub(crate) fn status_of(&self, node: &NodeId) -> Option<&SentinelStatus> {
        self.state.nodes.get(node)?.status.as_ref()
    }

    pub(crate) fn priority_of(&self, node: &NodeId) -> u32 {
        self.status_of(node)
            .map_or(DEFAULT_PRIORITY, |it| it.priority)
    }
}

/// Returns whether `replica-priority 0` applies to this node.
pub(crate) fn has_priority_zero(config: &Config) -> bool {
    config.sentinel_port() != 0 && config.replica_priority() == 0
}

/// Returns whether this node's options rule out its automatic promotion.
pub(crate) fn declines_failover(config: &Config) -> bool {
    config.cluster_replica_no_failover() || has_priority_zero(config)
}
