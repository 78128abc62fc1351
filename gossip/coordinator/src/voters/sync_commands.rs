//! The coordinator's methods for drivers that support synchronous replication.

use shoal_replication::SyncRequest;
use shoal_slots::{Incarnation, Instant, NodeId, Now, SlotSet, SyncMode, SyncOptions};

use super::goal::Goal;
use super::newest_copy::LocalCopy;
use super::request::{RequestError, RequestId};
use super::sync::{SyncTracker, SyncView};
use crate::coordinator::Coordinator;

/// A new value for one of the cluster-wide options.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum ClusterOption {
    /// `sync-replication`
    SyncReplication(SyncMode),
    /// `min-sync-replicas`
    MinSyncReplicas(u8),
    /// `sync-read-lease`, in milliseconds.
    SyncReadLease(u16),
}

impl ClusterOption {
    pub(super) const fn applied_to(self, mut options: SyncOptions) -> SyncOptions {
        match self {
            Self::SyncReplication(mode) => options.mode = mode,
            Self::MinSyncReplicas(count) => options.min_replicas = count,
            Self::SyncReadLease(millis) => options.read_lease_ms = millis,
        }
        options
    }
}

impl Coordinator {
    /// Lets this node take part in synchronous replication. Call this right after
    /// [`Self::support_voters`]. `seed` has the options for a record that this node founds, unless
    /// it succeeds an [abandoned](Self::abandon_voters) one, whose options it then keeps.
    ///
    /// The driver must then pass each new [`Self::sync_view`] to its
    /// [`SyncNode`](shoal_replication::SyncNode), once nodes.conf is synced.
    pub fn support_sync_replication(&mut self, seed: SyncOptions) {
        if let Some(voters) = &mut self.voters {
            voters.sync.seed = seed;
            voters.supports_sync = true;
            voters.update_gossip(self.now, &mut self.gossip);
        }
    }

    /// Returns the state of synchronous replication, or `None` if the cluster has no voters.
    #[must_use]
    pub fn sync_view(&self) -> Option<&SyncView> {
        self.sync()?.view()
    }

    /// Returns whether the primary of this node's shard has resigned, and has no successor yet.
    #[must_use]
    pub fn is_shard_vacant(&self) -> bool {
        self.sync()
            .is_some_and(|sync| sync.vacant_since().is_some())
    }

    /// Reports [`SyncNode::electable`](shoal_replication::SyncNode::electable).
    pub fn set_incarnation(&mut self, now: Now, incarnation: Option<Incarnation>) {
        self.now = now;
        if let Some(voters) = &mut self.voters {
            voters.sync.incarnation = incarnation;
            self.poll_election();
        }
    }

    /// Lets this node take part in the promotion of the newest copy, or ends that for `None`.
    #[doc(hidden)]
    pub fn set_local_copy(&mut self, now: Now, copy: Option<LocalCopy>) {
        self.now = now;
        if let Some(voters) = &mut self.voters {
            voters.newest_copy.local = copy;
        }
    }

    /// Proposes a result of [`SyncNode::poll_request`](shoal_replication::SyncNode::poll_request)
    /// until the shard's revision changes.
    pub fn handle_sync_request(&mut self, now: Now, revision: u64, request: SyncRequest) {
        self.now = now;
        let me = self.gossip.my_id();
        if let Some(voters) = &mut self.voters
            && let Some((version, change)) = voters.sync.handle_request(me, revision, request)
        {
            voters.proposer.push_front(Goal::Sync { version, change });
        }
    }

    /// Sets a cluster-wide option (`CLUSTER CONFIG-SET`).
    ///
    /// # Errors
    /// Returns an error if the cluster has no voters.
    pub fn set_cluster_option(
        &mut self,
        now: Now,
        option: ClusterOption,
    ) -> Result<RequestId, RequestError> {
        if !self.has_voters() {
            return Err(RequestError::NoVoters);
        }
        self.request(now, Goal::SetOption(option))
    }

    /// Makes this node the primary of its shard even if it may lack committed data
    /// (`CLUSTER FAILOVER UNCLEAN`).
    ///
    /// # Errors
    /// Returns an error if synchronous replication is off, or if the shard has no slots.
    pub fn fail_over_unclean(&mut self, now: Now) -> Result<RequestId, RequestError> {
        let shard = self.sync_view().and_then(|view| view.shard.as_ref());
        let shard = shard.ok_or(RequestError::SyncIsOff)?;
        if self.gossip.slot_count_of(&shard.primary) == 0 {
            return Err(RequestError::NoSlots);
        }
        self.request(now, Goal::PromoteUnclean)
    }

    /// Like [`Self::submit_until`] with [`Command::TakeImport`](crate::Command::TakeImport), but fails
    /// if the source was fenced or promoted after `record_version`. With the
    /// [version](SyncView::record_version) from the start of the import, the takeover is safe even if
    /// this node's clock misses the deadline.
    ///
    /// # Errors
    /// Returns an error if too many requests are waiting.
    pub fn take_import_since(
        &mut self,
        now: Now,
        (slots, source): (&SlotSet, NodeId),
        record_version: u64,
        deadline: Instant,
    ) -> Result<RequestId, RequestError> {
        let goal = Goal::Import(slots.clone().into(), source, Some(record_version));
        self.queue(now, goal, Some(deadline))
    }

    /// Has no effect. A driver that finds a primary unable to commit calls [`Self::set_quarantined`].
    #[deprecated = "has no effect"]
    pub const fn note_replica_busy(&mut self) {}

    pub(crate) fn sync(&self) -> Option<&SyncTracker> {
        self.voters.as_ref().map(|voters| &voters.sync)
    }
}
