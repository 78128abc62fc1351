//! Decides whether the cluster is one server, and which node that is.

use shoal_config::{Config, options};
use shoal_slots::{ClusterState, ClusterView, NodeId, Slot};

/// The facts about the cluster on which relaying depends.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Scope {
    /// Whether the cluster is managed, and has at most one shard and only unsharded databases.
    pub(crate) is_one_server: bool,
    /// The owner of all assigned slots.
    pub(crate) owner: Option<NodeId>,
    /// Whether a majority has flagged the owner, so that a failover is likely.
    pub(crate) is_owner_failing: bool,
    /// Whether this node cannot tell that its view is current.
    pub(crate) is_cut_off: bool,
    /// Whether every node is the owner or one of its replicas.
    pub(crate) has_no_spares: bool,
}

impl Scope {
    pub(crate) fn of(view: &ClusterView, config: &Config, databases: usize) -> Self {
        if !config.read(options::CLUSTER_MANAGED) {
            return Self::default();
        }
        let mut owners = view.table().ranges().map(|(_, owner)| owner);
        let index = owners.next();
        let layout = view.databases();
        let is_unsharded = match layout.is_chosen {
            true => (0..databases).all(|db| layout.unsharded.contains(db)),
            // The cluster is being founded. Its first clients must not end up at the proxy for good.
            false => {
                index.is_none()
                    && config.read(options::CLUSTER_START_UNSHARDED)
                    && (config.read(options::CLUSTER_AUTOPILOT_SHARDS)).is_none_or(|it| it == 1)
            }
        };
        let owner = index.and_then(|index| view.node(index));
        let replicas = index.map_or(0, |index| view.replicas_of(index).count());
        Self {
            is_one_server: is_unsharded
                && layout.closed.is_empty()
                && owners.all(|other| Some(other) == index),
            owner: owner.map(|node| node.id),
            is_owner_failing: owner.is_some_and(|node| node.failing),
            is_cut_off: is_cut_off(view) && !config.cluster_allow_reads_when_down(),
            has_no_spares: replicas + 1 == view.nodes().len(),
        }
    }
}

/// Returns whether the cluster is down for another reason than failed or unassigned slots. Flagging
/// a node takes a majority, so an isolated node only ever suspects the others.
pub(crate) fn is_cut_off(view: &ClusterView) -> bool {
    let is_served = |slot| view.owner(slot).is_some_and(|owner| !owner.failing);
    view.state() == ClusterState::Fail
        && (view.nodes().iter().any(|node| node.suspected) || Slot::all().all(is_served))
}
