//! The results of requests that the voters must commit.

use shoal_record::{InvalidRecord, Outcome, WriteError};
use shoal_slots::{NodeId, Slot};

use crate::input::{CommandError, Reply};

/// Identifies a request whose result is reported later.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct RequestId(pub(super) u64);

/// The immediate result of [`Coordinator::submit`](crate::Coordinator::submit).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Submitted {
    /// The command needed no agreement, and has succeeded.
    Done(Reply),
    /// [`VoterEvent::Completed`] will report the result.
    Pending(RequestId),
}

/// An event of voter mode.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum VoterEvent {
    /// A request has succeeded and taken effect on this node, or has failed.
    Completed(RequestId, Result<(), RequestError>),
    /// [`Cluster::authority`](shoal_gossip::Cluster::authority) has changed.
    AuthorityChanged,
    /// This node ignores the record of a cluster in voter mode, because it knows slot owners that
    /// the record lacks.
    RecordRefused,
    /// No longer reported.
    ReplicationStalled,
    /// This node proposes its own promotion, because no member is electable and its copy is the newest.
    NewestCopyChosen,
    /// A [write of a register](crate::Coordinator::compare_and_set) has ended.
    Written(RequestId, Outcome),
}

/// The reason why a request was refused or has failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The command is invalid with or without voters.
    #[error(transparent)]
    Command(#[from] CommandError),
    /// The record would be invalid.
    #[error(transparent)]
    Record(#[from] InvalidRecord),
    /// [`Coordinator::support_voters`](crate::Coordinator::support_voters) has not been called.
    #[error("This node does not support voters")]
    NotSupported,
    /// A member is a Redis or Valkey node, or runs an earlier release.
    #[error("Node {0} does not support voters. Upgrade or remove that node first")]
    MemberLacksSupport(NodeId),
    /// A node whose reply is needed is flagged PFAIL or FAIL, or has not sent a packet yet.
    #[error("Node {0} is not reachable")]
    Unreachable(NodeId),
    /// Voter mode and synchronous replication cannot be enabled during a key-by-key migration.
    #[error("Slot {0} is being migrated. Finish the migration first")]
    OpenSlot(Slot),
    /// A member did not accept the new record.
    #[error("The members do not agree on the nodes and slots yet, or one of them has an open slot")]
    Disagreement,
    /// The voters did not commit the change in time.
    #[error("A majority of the voters did not respond in time. The change may still take effect")]
    TimedOut,
    /// Voter mode ended on this node before it learned whether the change was committed.
    #[error("Voter mode was turned off during the request. The change may have taken effect")]
    ModeEnded,
    /// Too many requests are waiting, or an earlier proposal of this node may still apply.
    #[error(
        "The voters have not decided an earlier change by this node yet. \
         If the cluster has removed this node, run CLUSTER RESET HARD"
    )]
    Busy,
    /// The command would change an epoch without the voters.
    #[error("The voters assign all config epochs in this cluster")]
    EpochIsAssigned,
    /// A voter cannot be forgotten.
    #[error("Node {0} is a voter. Remove it with CLUSTER DELVOTER first")]
    IsVoter(NodeId),
    /// An owner of slots cannot be forgotten.
    #[error("Node {0} owns slots. Move them, or unassign them with CLUSTER DELSLOTS, first")]
    OwnsSlots(NodeId),
    /// The command would give data to an arbiter, or make it a primary of a replica.
    #[error("Node {0} is an arbiter, which holds no data")]
    IsArbiter(NodeId),
    /// This node cannot give the slot to the named primary.
    #[error("Node {0} has not taken the slot. Run this command on that node first")]
    NewOwnerFirst(NodeId),
    /// A member did not report its status, or still has the voters that others have abandoned.
    #[error("A member did not respond in time, or still has its previous voters")]
    MemberNotReady,
    /// Too few of the other voters are reachable to commit the removal.
    #[error("Without node {0}, no majority of the voters would be reachable")]
    WouldLoseMajority(NodeId),
    /// The node has abandoned the record.
    #[error(
        "Node {0} has run CLUSTER RESETVOTERS. Run CLUSTER RESET on it, and add it to the cluster again"
    )]
    WasReset(NodeId),
    /// A cluster-wide option needs a cluster record.
    #[error("Cluster-wide options need voters. Add them with CLUSTER ADDVOTER first")]
    NoVoters,
    /// A member runs a release without synchronous replication.
    #[error("Node {0} does not support synchronous replication. Upgrade or remove that node first")]
    MemberLacksSyncSupport(NodeId),
    /// The last voter cannot be removed.
    #[error(
        "Synchronous replication needs voters. Run CLUSTER CONFIG-SET sync-replication no first"
    )]
    SyncNeedsVoters,
    /// The command needs synchronous replication.
    #[error("Synchronous replication is off")]
    SyncIsOff,
    /// A manual failover could lose committed data.
    #[error(
        "This node is not in the sync set, so it may lack acknowledged writes. Wait until it has \
         joined, or accept the loss with CLUSTER FAILOVER UNCLEAN"
    )]
    NotInSyncSet,
    /// The node has no dataset that it could serve.
    #[error("This node has not finished loading a dataset")]
    Loading,
    /// The node's shard has no slots to take over.
    #[error("The shard of this node owns no slots")]
    NoSlots,
    /// A failover during a key-by-key migration could bring back an old value.
    #[error("Slots cannot move key by key with synchronous replication. Use CLUSTER MIGRATESLOTS")]
    KeyByKeyMigration,
    /// The source of an import may have resumed its writes.
    #[error("The source has restarted or resumed writes since the import began")]
    SourceFenced,
    /// Another voter became unreachable after the removal was proposed.
    #[error(
        "The removal of voter {0} may still take effect, and may block failovers until a majority \
         of the other voters are reachable"
    )]
    RemovalPending(NodeId),
    /// The write of a register is invalid, or cannot apply.
    #[error(transparent)]
    Write(#[from] WriteError),
    /// A member runs a release without registers.
    #[error("Node {0} does not support registers. Upgrade or remove that node first")]
    MemberLacksRegisterSupport(NodeId),
    /// The last voter cannot be removed, because the registers would be lost.
    #[error("The registers in the cluster record need voters. Remove the registers first")]
    RegistersNeedVoters,
    /// A member runs a release without read leases.
    #[error("Node {0} does not support read leases. Upgrade or remove that node first")]
    MemberLacksLeaseSupport(NodeId),
    /// A reset needs an enabled record.
    #[error("This node has no voters to replace. Add them with CLUSTER ADDVOTER")]
    NothingToReset,
    /// The voters can still agree on their own replacement.
    #[error("A majority of the voters are reachable. Use CLUSTER ADDVOTER and DELVOTER")]
    HasMajority,
}

impl RequestError {
    /// Returns whether the same request may succeed later, without any action by the operator.
    #[must_use]
    pub const fn is_temporary(&self) -> bool {
        matches!(
            self,
            Self::Unreachable(_)
                | Self::Disagreement
                | Self::MemberNotReady
                | Self::WouldLoseMajority(_)
                | Self::RemovalPending(_)
                | Self::TimedOut
                | Self::ModeEnded
                | Self::Busy
                | Self::Write(WriteError::UnknownVersion | WriteError::Busy)
        )
    }
}
