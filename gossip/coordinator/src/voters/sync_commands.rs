//! The coordinator's methods for drivers that support synchronous replication.

use shoal_replication::SyncRequest;
use shoal_slots::{Incarnation, Instant, NodeId, Now, SlotSet, SyncMode, SyncOptions};

use super::goal::Goal;
use super::newest_copy::LocalCopy;
use super::request::{RequestError, RequestId, VoterEvent};
use super::sync::{SyncTracker, SyncView};
use crate::coordinator::Coordinator;
use crate::input::DataStatus;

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

    /// Reports that this replica is not applying its replication stream for a reason of its own, such
    /// as a script or a full resync. Repeat the call while that lasts, or the replica may consider the
    /// link broken and replace its primary.
    pub fn note_replica_busy(&mut self) {
        if let Some(voters) = &mut self.voters {
            voters.link.restart();
        }
    }

    pub(crate) fn watch_link(&mut self, status: &DataStatus) {
        let was_broken = self.link_broken_since().is_some();
        if let Some(voters) = &mut self.voters {
            let (gossip, sync) = (&self.gossip, &voters.sync);
            voters
                .link
                .handle_status(self.now.instant, status, gossip, sync);
            if !was_broken && voters.link.broken_since(gossip, sync).is_some() {
                voters.events.push_back(VoterEvent::ReplicationStalled);
            }
        }
    }

    /// Returns the time since which a broken replication link calls for a failover.
    pub(crate) fn link_broken_since(&self) -> Option<Instant> {
        let voters = self.voters()?;
        voters.link.broken_since(&self.gossip, &voters.sync)
    }

    pub(crate) fn sync(&self) -> Option<&SyncTracker> {
        self.voters.as_ref().map(|voters| &voters.sync)
    }
}
