//! The state of the node on which the state machine runs.

use shoal_slots::NodeId;

use super::ClusterId;

/// A node's knowledge of itself and of its cluster.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Local {
    /// The node ID.
    pub node: NodeId,
    /// The other nodes that have completed a handshake.
    pub peers: Vec<NodeId>,
    /// The peers that are unreachable.
    pub down: Vec<NodeId>,
    /// Whether the node owns slots.
    pub has_slots: bool,
    /// Whether the node has keys.
    pub data: Data,
    /// The enabled record, if the node has one.
    pub record: Option<RecordState>,
    /// Whether the node has recently started, or has recently been cut off from the voters. A driver
    /// also sets this to let a node rejoin that was removed while it was running.
    pub was_away: bool,
    /// Whether too few of the voting peers know this node. Unlike [`RecordState::is_forgotten`],
    /// this needs no record.
    pub is_unknown: bool,
}

impl Local {
    /// Returns the state of an empty node without peers.
    #[must_use]
    pub const fn new(node: NodeId) -> Self {
        Self {
            node,
            peers: Vec::new(),
            down: Vec::new(),
            has_slots: false,
            data: Data::Empty,
            record: None,
            was_away: false,
            is_unknown: false,
        }
    }

    /// Returns whether nodes.conf shows no trace of a cluster.
    pub(super) const fn is_blank(&self) -> bool {
        self.peers.is_empty() && !self.has_slots && self.record.is_none()
    }

    pub(super) fn register(&self) -> Option<ClusterId> {
        self.record?.cluster
    }

    pub(super) fn is_cut_off(&self) -> bool {
        (self.record).is_some_and(|it| it.is_cut_off || it.is_forgotten)
    }
}

/// The content of a node's databases.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Data {
    /// The node is loading its files, or has not been asked yet.
    Unknown,
    /// The node has no keys.
    Empty,
    /// The node has keys.
    Keys,
}

/// The parts of an enabled record that concern membership.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct RecordState {
    /// The ID in the register `cluster`.
    pub cluster: Option<ClusterId>,
    /// Whether any slot has an owner.
    pub has_shards: bool,
    /// Whether this node is the online voter with the lowest ID, and reaches a majority.
    pub is_leader: bool,
    /// Whether a majority of the voters do not know this node.
    pub is_forgotten: bool,
    /// Whether the voters that are online and know this node are no majority. The cluster may have
    /// replaced the others, and forgotten this node.
    pub is_cut_off: bool,
}
