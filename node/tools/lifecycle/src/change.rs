//! The changes that the driver of [`Operation::steer`](crate::Operation::steer) chooses.

use shoal_slots::NodeId;

use crate::error::Error;

/// A change to the members of a cluster that needs no force. The driver is responsible for leaving
/// each shard enough copies.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Change {
    /// Makes an empty primary, or a replica of any shard, a replica of `primary`. The change ends
    /// before the data has arrived.
    Attach {
        /// The new replica.
        node: NodeId,
        /// Its primary.
        primary: NodeId,
    },
    /// Makes a replica an empty primary without slots. Has no effect on a primary.
    Detach(NodeId),
    /// Promotes a replica with a manual failover, which loses no write.
    Promote(NodeId),
    /// Makes these nodes voters, or restores their lost votes.
    AddVoters(Vec<NodeId>),
    /// Takes the vote from a node.
    RemoveVoter(NodeId),
    /// Moves the highest slots of a primary to another, atomically. Skips the slots that do not fit
    /// into the memory of the target's shard.
    MoveSlots {
        /// The source.
        from: NodeId,
        /// The target.
        to: NodeId,
        /// The maximum number of slots.
        count: usize,
        /// The maximum memory usage of their keys, if any. Slots that exceed it are skipped.
        bytes: Option<u64>,
    },
    /// Makes a node leave the cluster and delete its data.
    Reset(NodeId),
    /// Removes a node from the node table of every running member.
    Forget(NodeId),
    /// Takes one step toward emptying some primaries: moves slots of the first to one of the targets,
    /// atomically. Fails unless all slots of all sources fit into the memory of the targets' shards.
    MergeShards {
        /// The sources.
        from: Vec<NodeId>,
        /// The targets.
        to: Vec<NodeId>,
        /// The maximum number of slots that this change moves.
        count: usize,
    },
}

/// The reason why a [`Change`] has failed. It may still have taken effect.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Failure {
    /// The cause.
    pub error: Error,
    /// For [`Error::Unfit`], the node that lacks the cluster's users or options.
    pub unfit: Option<NodeId>,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { error, unfit: None }
    }
}
