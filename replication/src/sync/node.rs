//! One node's incarnation, and its right to act as the primary.

use shoal_slots::{Epoch, Incarnation, Instant, NodeId, ReplOffset};

use super::lease::Promise;
use super::{ShardState, SyncIdentity, SyncRequest, SyncSet};

/// One node's state machine for synchronous replication, as a primary or as a replica.
///
/// A primary *leads* while it has a [`SyncSet`]. One that does not lead must serve neither data nor
/// replicas.
///
/// ```
/// use core::time::Duration;
/// use shoal_replication::shoal_slots::{Incarnation, ShardId};
/// use shoal_replication::{Epoch, Instant, NodeId, ReplOffset, ShardState, SyncNode, SyncRequest};
///
/// let (me, now) = (NodeId::ZERO, Instant::ORIGIN);
/// let mut shard = ShardState::new(ShardId::parse(&[b'a'; 40]).unwrap(), me, Epoch(1));
/// shard.min_replicas = 0;
/// let mut node = SyncNode::new(me, Incarnation(7), shard);
/// node.advance(now, true);
///
/// // The primary registers its sync set before anything can be committed.
/// let set = node.set_mut().unwrap();
/// set.advance(now, ReplOffset(1), ReplOffset(1), Duration::from_secs(1));
/// let members = [(me, Incarnation(7))].into();
/// assert_eq!(node.poll_request(), Some((0, SyncRequest::SetMembers(members))));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct SyncNode {
    me: NodeId,
    incarnation: Incarnation,
    /// The last incarnation that this process has generated.
    generated: Incarnation,
    /// Whether the data is discarded, and a full resync has yet to replace it.
    is_incomplete: bool,
    shard: ShardState,
    /// An epoch in which this node may already have led, and so must not lead again (S8).
    retired: Epoch,
    set: Option<SyncSet>,
    /// Present while the shard has leases, from the first call that has the time.
    promise: Option<Promise>,
    /// The last request of a primary that does not lead, and its revision.
    request: Option<(u64, SyncRequest)>,
    is_request_sent: bool,
}

impl SyncNode {
    /// Creates the state machine, at startup or when synchronous replication is turned on.
    /// `incarnation` must be random (S7), and `shard` must include every record that this node has
    /// acted on.
    #[must_use]
    pub const fn new(me: NodeId, incarnation: Incarnation, shard: ShardState) -> Self {
        Self {
            me,
            incarnation,
            generated: incarnation,
            is_incomplete: false,
            retired: shard.epoch,
            shard,
            set: None,
            promise: None,
            request: None,
            is_request_sent: false,
        }
    }

    /// Adopts the incarnation of the previous process. Call this before the node leads or
    /// replicates, and only if the loaded data provably includes all that the process acknowledged.
    pub const fn restore(&mut self, incarnation: Incarnation) {
        self.incarnation = incarnation;
    }

    /// Returns the committed state of the shard.
    #[must_use]
    pub const fn shard(&self) -> &ShardState {
        &self.shard
    }

    /// Returns the current incarnation.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Returns the incarnation with which this node may be promoted, or `None` while it lacks its
    /// data.
    #[must_use]
    pub fn electable(&self) -> Option<Incarnation> {
        (!self.is_incomplete).then_some(self.incarnation)
    }

    /// Returns whether the sync set has this node with its current incarnation.
    #[must_use]
    pub fn is_member(&self) -> bool {
        self.shard.members.get(&self.me) == Some(&self.incarnation)
    }

    /// Returns the sync set while this node leads.
    #[must_use]
    pub const fn set(&self) -> Option<&SyncSet> {
        self.set.as_ref()
    }

    /// Returns the sync set while this node leads.
    #[must_use]
    pub const fn set_mut(&mut self) -> Option<&mut SyncSet> {
        self.set.as_mut()
    }

    /// Returns the identity for the handshake with the primary. The driver must reconnect whenever
    /// it changes, so that this replica neither follows nor acknowledges an earlier epoch (S4).
    #[must_use]
    pub const fn identity(&self, is_eligible: bool) -> SyncIdentity {
        SyncIdentity::new(self.me, self.incarnation, self.shard.epoch, is_eligible)
    }

    /// Returns whether this node may grant a resync to a replica with this identity (S4, S8).
    #[must_use]
    pub fn may_feed(&self, replica: &SyncIdentity) -> bool {
        self.set.is_some() && replica.epoch == self.shard.epoch
    }

    /// Handles a later state of the shard. Call [`Self::advance`] next.
    ///
    /// If [`Self::set`] becomes `None`, output that waited for a commit must be discarded.
    pub fn handle_shard(&mut self, now: Instant, shard: ShardState) {
        self.update_promise(now, !shard.longest_lease.is_zero());
        // A driver that does not report the stream still keeps the promise.
        if self.shard.primary != self.me
            && let Some(promise) = self.promise.as_mut().filter(|it| !it.has_seen_stream())
        {
            promise.assume(now);
        }
        if shard.id != self.shard.id {
            self.renew();
        }
        if shard.epoch != self.shard.epoch || shard.primary != self.me || shard.is_vacant {
            self.stop_leading();
        }
        if shard.is_inherited {
            self.retired = shard.epoch;
        }
        self.shard = shard;
        if let Some(set) = &mut self.set {
            set.handle_shard(now, &self.shard);
        }
        self.check_invariants();
    }

    /// Reports a replica's [`offset`](crate::Replica::offset) and
    /// [`is_lease_released`](crate::Replica::is_lease_released) after each batch of the stream, and
    /// before the link is dropped. `now` must be later than the arrival of the batch (S10).
    ///
    /// After a crash, a replica can receive a release again that a later lease has outdated. Pass `false`
    /// for one [lease](ShardState::longest_lease) after such a restart.
    ///
    /// Without this call, a promoted replica waits for a whole read lease before it changes the set.
    pub fn handle_stream(&mut self, now: Instant, offset: ReplOffset, is_lease_released: bool) {
        if let Some(promise) = &mut self.promise {
            promise.handle_stream(now, offset, is_lease_released);
        }
    }

    /// Takes a new incarnation, because the data was deleted or has diverged (S7).
    pub fn renew(&mut self) {
        self.stop_leading();
        self.generated = Incarnation(self.generated.0.wrapping_add(1));
        self.incarnation = self.generated;
    }

    /// Records that a full resync is about to discard the data (S9).
    pub const fn begin_resync(&mut self) {
        self.is_incomplete = true;
    }

    /// Records that a full resync has replaced the data.
    ///
    /// The node keeps its incarnation, because the snapshot began after a request that named the
    /// latest epoch, and so includes all committed data that the node has acknowledged (S9). A
    /// shard without slots has no epoch of its own, which leaves the snapshot's origin unproven.
    pub fn finish_resync(&mut self) {
        self.is_incomplete = false;
        if let Some(promise) = &mut self.promise {
            promise.restart_stream();
        }
        if self.shard.epoch == ShardState::NO_SLOTS {
            self.renew();
        }
    }

    /// Starts or stops leading. `is_primary` is whether the driver has loaded its data and follows
    /// no other node.
    pub fn advance(&mut self, now: Instant, is_primary: bool) {
        self.update_promise(now, !self.shard.longest_lease.is_zero());
        if !is_primary || self.shard.primary != self.me {
            return self.stop_leading();
        }
        if self.set.is_some() {
            return;
        }
        // The promotion has interrupted a full resync.
        if core::mem::take(&mut self.is_incomplete) {
            self.renew();
        }
        let may_lead = if self.shard.members.is_empty() {
            // Nothing is committed, unless an earlier proposal turns out to have registered a set.
            !self.shard.has_earlier_proposal
        } else {
            self.is_member() && self.shard.epoch != self.retired
        };
        if self.shard.is_vacant {
            return;
        }
        if may_lead {
            // A shard without members has never committed a marker, and so has had no lease.
            let promise = self
                .promise
                .as_ref()
                .filter(|_| !self.shard.members.is_empty());
            let promise_end = promise.and_then(|it| it.end(self.shard.longest_lease));
            let me = (self.me, self.incarnation);
            self.set = Some(SyncSet::new(now, me, &self.shard, promise_end));
        } else if self.is_member() {
            self.request(SyncRequest::Reelect(self.incarnation));
        } else if !self.shard.members.is_empty() {
            self.request(SyncRequest::Resign);
        }
        self.check_invariants();
    }

    /// Returns the next request for the voters, with the revision for which it was made. The driver
    /// must repeat the request until the revision changes.
    #[must_use]
    pub fn poll_request(&mut self) -> Option<(u64, SyncRequest)> {
        if let Some(set) = &mut self.set {
            let members = set.poll_proposal()?;
            return Some((self.shard.revision, SyncRequest::SetMembers(members)));
        }
        let is_sent = core::mem::replace(&mut self.is_request_sent, true);
        self.request.clone().filter(|_| !is_sent)
    }

    /// Starts or stops recording acknowledgments. Until then, this process or the previous one may
    /// have sent some, unless this node leads.
    fn update_promise(&mut self, now: Instant, has_leases: bool) {
        if !has_leases {
            self.promise = None;
        } else if self.promise.is_none() {
            let promise = self.promise.insert(Promise::default());
            if self.set.is_none() {
                promise.assume(now);
            }
        }
    }

    fn request(&mut self, request: SyncRequest) {
        let request = Some((self.shard.revision, request));
        if self.request != request {
            (self.request, self.is_request_sent) = (request, false);
        }
    }

    fn stop_leading(&mut self) {
        if self.set.take().is_some() {
            self.retired = self.shard.epoch;
        }
    }

    /// In debug builds, panics if the state contradicts itself.
    fn check_invariants(&self) {
        debug_assert!(
            self.set.is_none() || self.shard.primary == self.me && !self.shard.is_vacant,
            "a replaced or resigned primary must not lead, or the shard could have two leaders"
        );
    }
}
