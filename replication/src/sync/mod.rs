//! Synchronous replication: primary-backup replication with a sync set in the cluster record.
//!
//! [`SyncNode`] tracks a node's incarnation and decides whether the node may act as a primary.
//! While it may, a [`SyncSet`] computes the commit offset and proposes changes of the members. The
//! comments name the rules S1 to S10 of `node/docs/internals/sync-replication.md`.

mod claim;
mod keeper;
mod lease;
mod marker;
mod node;
mod set;

use alloc::collections::BTreeMap;
use core::time::Duration;

use shoal_slots::{Epoch, Incarnation, NodeId, ShardId};

pub use claim::LoadedData;
pub use keeper::ClaimKeeper;
pub use node::SyncNode;
pub use set::SyncSet;

/// The nodes of a sync set, including the primary.
pub type SyncMembers = BTreeMap<NodeId, Incarnation>;

/// The committed state of a node's shard.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct ShardState {
    /// The shard.
    pub id: ShardId,
    /// The shard's primary, which may be this node.
    pub primary: NodeId,
    /// The primary epoch, or [`ShardState::NO_SLOTS`].
    pub epoch: Epoch,
    /// Changes once no [`SyncRequest`] that was made for an earlier revision can take effect.
    pub revision: u64,
    /// The sync set. Empty until the primary has registered one.
    pub members: SyncMembers,
    /// Whether the primary has resigned.
    pub is_vacant: bool,
    /// `min-sync-replicas`
    pub min_replicas: usize,
    /// Whether a proposal that this node made before it restarted may still take effect.
    pub has_earlier_proposal: bool,
    /// Whether this node is the primary of `epoch` by the proposal of an earlier process. That process
    /// may have led in it, if the node has restarted from an old copy of its files.
    pub is_inherited: bool,
    /// `sync-read-lease`, or zero if the primary may hold no lease.
    pub read_lease: Duration,
    /// The longest lease that this or an earlier primary may still hold. It must be at least
    /// `read_lease`, and may fall only with a [`SyncRequest::SetMembers`].
    pub longest_lease: Duration,
}

impl ShardState {
    /// The epoch of a shard without slots. The cluster record has no entry for such a shard, and
    /// its primary cannot be replaced.
    pub const NO_SLOTS: Epoch = Epoch(0);

    /// Creates the state of a shard with an empty sync set, and a minimum of one replica.
    #[must_use]
    pub const fn new(id: ShardId, primary: NodeId, epoch: Epoch) -> Self {
        Self {
            id,
            primary,
            epoch,
            revision: 0,
            members: BTreeMap::new(),
            is_vacant: false,
            min_replicas: 1,
            has_earlier_proposal: false,
            is_inherited: false,
            read_lease: Duration::ZERO,
            longest_lease: Duration::ZERO,
        }
    }
}

/// The values that a replica announces in its handshake. They apply to that connection only.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct SyncIdentity {
    /// The replica.
    pub node: NodeId,
    /// The replica's incarnation.
    pub incarnation: Incarnation,
    /// The latest primary epoch that the replica knows.
    pub epoch: Epoch,
    /// Whether the replica may be a member (`sync-eligible`).
    pub is_eligible: bool,
}

impl SyncIdentity {
    /// Creates an identity.
    #[must_use]
    pub const fn new(
        node: NodeId,
        incarnation: Incarnation,
        epoch: Epoch,
        is_eligible: bool,
    ) -> Self {
        Self {
            node,
            incarnation,
            epoch,
            is_eligible,
        }
    }
}

/// A change that a primary wants the voters to commit. It must apply only while the shard has the
/// [revision](ShardState::revision) for which it was made. The enum is exhaustive because a driver
/// must handle every variant.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub enum SyncRequest {
    /// Replace the sync set.
    SetMembers(SyncMembers),
    /// Promote this primary again, because it has restarted with this incarnation.
    Reelect(Incarnation),
    /// Mark the shard as vacant, because this primary cannot prove that it has the data.
    Resign,
}
