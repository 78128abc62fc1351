//! Membership changes, for services that keep state about other nodes.

use shoal_slots::NodeId;

/// A change in this node's view of another node. See
/// [`Coordinator::watch_members`](crate::Coordinator::watch_members).
///
/// [`Coordinator::gossip`](crate::Coordinator::gossip) has the node's address, role and slots.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum MemberEvent {
    /// The node joined. Its slots and its primary may not be known yet.
    Added(NodeId),
    /// The node was removed, for example by [`Command::Forget`](crate::Command::Forget).
    Removed(NodeId),
    /// The node was flagged FAIL.
    Failed(NodeId),
    /// The node's FAIL flag was cleared.
    Recovered(NodeId),
    /// The node changed its role.
    RoleChanged(NodeId),
}
