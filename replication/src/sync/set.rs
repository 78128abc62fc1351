//! A primary's sync set: the commit offset, and the replicas that join and leave.

use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use shoal_slots::{Incarnation, Instant, NodeId, Now, ReplOffset};

use super::lease::Lease;
use super::marker::Markers;
use super::{ShardState, SyncIdentity, SyncMembers};

/// The state of a primary during one primary epoch. [`SyncNode`](super::SyncNode) creates it.
///
/// After each batch of commands or acknowledgments, the driver:
///
/// 1. Calls [`Self::barrier`] if it has produced output that depends on the data, and withholds that
///    output until [`Self::committed`] reaches the result.
/// 2. Appends a marker to the stream if [`Self::needs_marker`] or [`Self::announce_at`] asks for one.
/// 3. Calls [`Self::advance`].
///
/// To use read leases, the driver also appends a marker at [`Self::renew_lease_at`], and calls
/// [`Self::request_lease`] after each marker.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct SyncSet {
    me: (NodeId, Incarnation),
    members: SyncMembers,
    revision: u64,
    min_replicas: usize,
    /// The members that this primary has proposed for the current revision.
    proposed: Option<SyncMembers>,
    is_proposal_sent: bool,
    /// The replicas that are connected, members or proposed.
    replicas: Vec<Follower>,
    committed: ReplOffset,
    markers: Markers,
    lease: Lease,
    /// Whether the record still has a longer lease than this primary uses.
    is_lease_shortened: bool,
    /// The time until which an earlier primary may hold a lease.
    promise_end: Option<Instant>,
    /// The time since which the set has had fewer members than the minimum.
    too_small_since: Option<Instant>,
    lacks_replicas: bool,
    timeout_at: Option<Instant>,
}

/// One incarnation of a replica.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Follower {
    node: NodeId,
    incarnation: Incarnation,
    /// The number of connections. A half-open one can outlive its successor.
    links: u32,
    is_eligible: bool,
    is_suspected: bool,
    is_failed: bool,
    acked: ReplOffset,
    /// An offset that the replica has yet to acknowledge, and the time since which it is expected.
    expected: Option<(ReplOffset, Instant)>,
    /// The time that the replica took to acknowledge the last expected offset.
    latency: Option<Duration>,
    is_timed_out: bool,
    /// Whether the replica has acknowledged nothing since it last connected.
    is_new: bool,
    /// The end of the stream when the primary began to wait for this candidate (S5).
    joining_at: Option<ReplOffset>,
    /// The end of the stream when another incarnation of the node last connected. At most one of
    /// them is running, and only that one can acknowledge a later offset.
    superseded_at: Option<ReplOffset>,
}

impl Follower {
    fn is_in(&self, members: &SyncMembers) -> bool {
        members.get(&self.node) == Some(&self.incarnation)
    }

    fn is_available(&self) -> bool {
        let is_superseded = self.superseded_at.is_some_and(|at| self.acked <= at);
        self.links > 0 && self.is_eligible && !self.is_timed_out && !is_superseded
    }

    /// Returns whether waiting for this replica would hardly delay commits.
    fn is_nearly_current(&self, end: ReplOffset, timeout: Duration) -> bool {
        // A replica acknowledges offset zero while it cannot confirm anything.
        self.acked > ReplOffset(0)
            && (self.acked >= end || self.latency.is_some_and(|latency| latency < timeout / 2))
    }
}

impl SyncSet {
    pub(super) fn new(
        now: Instant,
        me: (NodeId, Incarnation),
        shard: &ShardState,
        promise_end: Option<Instant>,
    ) -> Self {
        let mut set = Self {
            me,
            members: SyncMembers::new(),
            revision: shard.revision,
            min_replicas: shard.min_replicas,
            proposed: None,
            is_proposal_sent: false,
            replicas: Vec::new(),
            committed: ReplOffset(0),
            markers: Markers::default(),
            lease: Lease::default(),
            is_lease_shortened: false,
            promise_end: promise_end.filter(|end| *end > now),
            too_small_since: None,
            lacks_replicas: false,
            timeout_at: None,
        };
        set.handle_shard(now, shard);
        set
    }

    pub(super) fn handle_shard(&mut self, now: Instant, shard: &ShardState) {
        if self.revision != shard.revision {
            (self.revision, self.proposed) = (shard.revision, None);
        }
        self.min_replicas = shard.min_replicas;
        self.lease.set_length(shard.read_lease);
        self.is_lease_shortened = shard.read_lease < shard.longest_lease;
        self.members.clone_from(&shard.members);
        let me = self.me.0;
        for (node, incarnation) in shard.members.iter().filter(|(node, _)| **node != me) {
            self.follower(now, *node, *incarnation).joining_at = None;
        }
        self.check_invariants();
    }

    pub(super) fn poll_proposal(&mut self) -> Option<SyncMembers> {
        let is_sent = core::mem::replace(&mut self.is_proposal_sent, true);
        self.proposed.as_ref().filter(|_| !is_sent).cloned()
    }

    /// Returns the offset up to which every member has stored the stream.
    #[must_use]
    pub const fn committed(&self) -> ReplOffset {
        self.committed
    }

    /// Returns whether the set is registered, and has at least the minimum number of replicas.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.members.len() > self.min_replicas
    }

    /// Returns whether nothing can be committed until a replica returns or joins. The driver should
    /// then refuse commands instead of executing them.
    #[must_use]
    pub const fn lacks_replicas(&self) -> bool {
        self.lacks_replicas
    }

    /// Returns the number of members, other than the primary, that have not timed out.
    #[must_use]
    pub fn responsive_replicas(&self) -> usize {
        let members = self.replicas.iter().filter(|it| it.is_in(&self.members));
        members.filter(|it| !it.is_timed_out).count()
    }

    /// Registers a replica that was granted a resync while the stream ended at `end`.
    /// [`SyncNode::may_feed`](super::SyncNode::may_feed) must have allowed that.
    pub fn connect(&mut self, now: Instant, replica: &SyncIdentity, end: ReplOffset) {
        self.markers.barrier(end);
        for follower in &mut self.replicas {
            if follower.node == replica.node {
                follower.superseded_at =
                    (follower.incarnation != replica.incarnation).then_some(end);
            }
        }
        let follower = self.follower(now, replica.node, replica.incarnation);
        follower.links += 1;
        follower.is_eligible = replica.is_eligible;
        (follower.is_new, follower.latency) = (true, None);
    }

    /// Records that a connection from [`Self::connect`] has closed.
    pub fn disconnect(&mut self, now: Instant, replica: &SyncIdentity) {
        let follower = self.follower(now, replica.node, replica.incarnation);
        follower.links = follower.links.saturating_sub(1);
        follower.expected.get_or_insert((follower.acked, now));
    }

    /// Records the offset that a replica has acknowledged on a connection from [`Self::connect`].
    /// `end` is the end of the stream.
    pub fn acknowledge(
        &mut self,
        now: Instant,
        replica: &SyncIdentity,
        offset: ReplOffset,
        end: ReplOffset,
    ) {
        let follower = self.follower(now, replica.node, replica.incarnation);
        follower.acked = follower.acked.max(offset);
        if let Some((_, since)) = follower.expected.take_if(|(at, _)| *at <= offset) {
            follower.latency = Some(now.since(since));
        }
        if core::mem::take(&mut follower.is_new) {
            self.markers.announce_again(end);
        }
        self.check_invariants();
    }

    /// Marks the nodes that the failure detector suspects. Such a member is removed as soon as it is
    /// disconnected, without waiting for the timeout.
    pub fn set_suspects(&mut self, is_suspected: impl Fn(&NodeId) -> bool) {
        for follower in &mut self.replicas {
            follower.is_suspected = is_suspected(&follower.node);
        }
    }

    /// Marks the nodes that a majority has flagged as failed. Such a replica may still acknowledge, but
    /// too slowly, so it is a member only while the set has too few others.
    pub fn set_failed(&mut self, is_failed: impl Fn(&NodeId) -> bool) {
        for follower in &mut self.replicas {
            follower.is_failed = is_failed(&follower.node);
        }
    }

    /// Returns the offset that must be committed before the driver sends output that it has produced
    /// while the stream ended at `end` or earlier.
    ///
    /// The offset lies beyond `end` even if the output follows only reads. A replaced primary cannot
    /// commit new bytes, and so cannot return stale data (S2).
    pub fn barrier(&mut self, end: ReplOffset) -> ReplOffset {
        self.markers.barrier(end)
    }

    /// Returns whether a barrier lies beyond `end`, so that the driver must append a marker.
    #[must_use]
    pub fn needs_marker(&self, end: ReplOffset) -> bool {
        self.markers.is_required(end)
    }

    /// Returns the time at which to append a marker, so that replicas learn the commit offset.
    #[must_use]
    pub const fn announce_at(&self) -> Option<Instant> {
        self.markers.announce_at()
    }

    /// Records that the stream has a marker with the current commit offset at `offsets`.
    pub fn marker_appended(&mut self, offsets: Range<ReplOffset>) {
        let Range { start, end } = offsets;
        self.markers.appended(start, end, self.committed);
        self.check_invariants();
    }

    /// Returns whether this primary may answer reads of committed data without a barrier (S10).
    /// `now` must be later than the arrival of the read.
    #[inline]
    #[must_use]
    pub fn has_lease(&self, now: Now) -> bool {
        self.lease.is_held(now)
    }

    /// Returns whether an earlier primary may still hold a read lease. This primary proposes no set
    /// meanwhile, and the driver must not let another shard take slots.
    #[must_use]
    pub const fn awaits_predecessor(&self) -> bool {
        self.promise_end.is_some()
    }

    /// Returns the time at which to append a marker, so that the lease does not end.
    #[must_use]
    pub fn renew_lease_at(&self) -> Option<Instant> {
        self.lease.renew_at()
    }

    /// Records that the stream ends at `end` with a marker from
    /// [`Primary::append_commit`](crate::Primary::append_commit). Its commit grants a lease that starts
    /// at `now`, which must be earlier than the marker's transmission.
    pub fn request_lease(&mut self, now: Now, end: ReplOffset) {
        self.lease.request(now, end);
    }

    /// Gives up the lease before a planned failover. Returns whether the driver may announce that with
    /// [`Primary::append_release`](crate::Primary::append_release), which spares the successor its wait.
    pub const fn release_lease(&mut self) -> bool {
        self.lease.release();
        !self.lease.length().is_zero() && !self.awaits_predecessor()
    }

    /// Returns the time at which a timeout in [`Self::advance`] expires next.
    #[must_use]
    pub const fn poll_timeout(&self) -> Option<Instant> {
        self.timeout_at
    }

    /// Updates the commit offset, and proposes new members if needed.
    ///
    /// `end` is the end of the stream, and `stored` is the offset up to which the primary itself has
    /// stored it. `timeout` is `sync-replica-timeout`.
    pub fn advance(
        &mut self,
        now: Instant,
        end: ReplOffset,
        stored: ReplOffset,
        timeout: Duration,
    ) {
        let was_committed = self.committed;
        let had_proposal = self.proposed.is_some();
        self.update_replicas(now, end, timeout);
        // S10: an earlier primary with a lease is still a member, and blocks commits until it follows
        // this one. It must not be removed before its lease has ended.
        self.promise_end.take_if(|end| *end <= now);
        if self.proposed.is_none() && !self.awaits_predecessor() {
            self.proposed = self.next_members();
            self.is_proposal_sent = false;
        }
        // S1: the primary waits for all nodes that are or may become electable.
        if self.is_complete() {
            let awaited = self.replicas.iter().filter(|it| self.is_awaited(it));
            let offset = awaited.map(|it| it.acked).fold(stored, Ord::min);
            self.committed = self.committed.max(offset);
            self.lease.handle_commit(self.committed);
        }
        if self.committed > ReplOffset(0) {
            self.promise_end = None;
        }
        self.markers.advance(now, end, self.committed);

        let since = self.too_small_since.unwrap_or(now);
        self.too_small_since = (!self.is_complete()).then_some(since);
        self.lacks_replicas = match self.too_small_since {
            Some(since) => now.since(since) >= timeout,
            None => self.responsive_replicas() < self.min_replicas,
        };
        let expected = self.replicas.iter().filter_map(|it| Some(it.expected?.1));
        let deadlines = expected.chain(self.too_small_since).map(|at| at + timeout);
        self.timeout_at = deadlines
            .filter(|at| *at > now)
            .chain(self.promise_end)
            .min();
        if self.committed > was_committed {
            self.check_commit(stored);
        }
        if !had_proposal {
            self.check_proposal();
        }
        self.check_invariants();
    }

    /// Excludes `stall` from the time that replicas take to acknowledge, because the primary neither
    /// sent nor received anything during it.
    pub fn excuse(&mut self, stall: core::ops::Range<Instant>) {
        for (_, since) in self
            .replicas
            .iter_mut()
            .filter_map(|it| it.expected.as_mut())
        {
            *since += stall.end.since(stall.start.max(*since));
        }
    }

    /// Returns whether commits wait for `follower`. They do from before it is proposed (S5) until its
    /// removal is committed (S6).
    fn is_awaited(&self, follower: &Follower) -> bool {
        follower.is_in(&self.members)
            || follower.joining_at.is_some()
            || self.proposed.as_ref().is_some_and(|it| follower.is_in(it))
    }

    fn update_replicas(&mut self, now: Instant, end: ReplOffset, timeout: Duration) {
        let is_working = |member: &&Follower| member.is_in(&self.members) && member.is_available();
        let needs_failed = self.replicas.iter().filter(is_working).count() < self.min_replicas;
        for follower in &mut self.replicas {
            if follower.acked < end {
                follower.expected.get_or_insert((end, now));
            }
            let waited = follower.expected.map(|(_, since)| now.since(since));
            follower.is_timed_out = waited.is_some_and(|waited| waited >= timeout);
            let is_wanted = follower.is_available() && (needs_failed || !follower.is_failed);
            if follower.is_in(&self.members) || !is_wanted {
                (follower.joining_at, follower.latency) = (None, None);
            } else if follower.is_nearly_current(end, timeout) {
                follower.joining_at.get_or_insert(end);
            }
        }
        let mut replicas = core::mem::take(&mut self.replicas);
        replicas.retain(|it| it.links > 0 || self.is_awaited(it));
        self.replicas = replicas;
    }

    /// Returns the sync set to propose, or `None` if the current one should stay.
    fn next_members(&self) -> Option<SyncMembers> {
        // S5: a candidate needs everything that was committed before the primary waited for it.
        let is_ready = |it: &&Follower| it.joining_at.is_some_and(|at| it.acked >= at);
        let is_unwanted = |it: &&Follower| it.is_in(&self.members) && self.should_remove(it);
        let is_change = |it: &Follower| is_ready(&it) || is_unwanted(&it);
        // The first set can arrive with an incarnation that this primary has since replaced.
        let is_listed = self.members.get(&self.me.0) == Some(&self.me.1);
        if is_listed && !self.is_lease_shortened && !self.replicas.iter().any(is_change) {
            return None;
        }
        let mut members = self.members.clone();
        let ready = self.replicas.iter().filter(is_ready);
        members.extend(ready.map(|it| (it.node, it.incarnation)).chain([self.me]));
        let mut unwanted: Vec<&Follower> = self.replicas.iter().filter(is_unwanted).collect();
        unwanted.sort_by_key(|it| (it.links > 0, !it.is_timed_out, it.acked));
        for follower in unwanted {
            // S6: at the minimum, a missing member blocks commits, and so stays electable.
            if follower.is_in(&members) && members.len() > self.min_replicas + 1 {
                members.remove(&follower.node);
            }
        }
        let is_too_small = self.members.is_empty() && members.len() <= self.min_replicas;
        // Any proposal, even of the same members, confirms a shorter lease.
        let is_needed = members != self.members || self.is_lease_shortened;
        (is_needed && !is_too_small).then_some(members)
    }

    fn should_remove(&self, member: &Follower) -> bool {
        let is_successor = |it: &Follower| it.node == member.node && it.links > 0;
        let is_gone = || member.is_suspected || self.replicas.iter().any(is_successor);
        member.is_timed_out
            || member.is_failed
            || !member.is_eligible
            || member.links == 0 && is_gone()
    }

    /// Returns the state of a replica, which starts as disconnected.
    fn follower(&mut self, now: Instant, node: NodeId, incarnation: Incarnation) -> &mut Follower {
        let is_wanted = |it: &Follower| (it.node, it.incarnation) == (node, incarnation);
        let index = self.replicas.iter().position(is_wanted);
        let index = index.unwrap_or(self.replicas.len());
        if index == self.replicas.len() {
            self.replicas.push(Follower {
                node,
                incarnation,
                links: 0,
                is_eligible: true,
                is_suspected: false,
                is_failed: false,
                acked: ReplOffset(0),
                expected: Some((ReplOffset(1), now)),
                latency: None,
                is_timed_out: false,
                is_new: true,
                joining_at: None,
                superseded_at: None,
            });
        }
        &mut self.replicas[index]
    }

    /// In debug builds, panics if the state contradicts itself.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (me, proposed) = (self.me.0, self.proposed.iter().flatten());
        for awaited in self.members.iter().chain(proposed).filter(|it| *it.0 != me) {
            let is_awaited = |it: &&Follower| (&it.node, &it.incarnation) == awaited;
            assert_eq!(self.replicas.iter().filter(is_awaited).count(), 1);
        }
        for follower in self.replicas.iter().filter(|it| it.node != me) {
            assert!(follower.joining_at.is_none() || !follower.is_in(&self.members));
        }
        if let Some(proposed) = &self.proposed {
            assert_eq!(proposed.get(&me), Some(&self.me.1));
        }
        if self.awaits_predecessor() {
            assert!(self.proposed.is_none() && self.committed == ReplOffset(0));
        }
        self.markers.check_invariants(self.committed);
        self.lease.check_invariants();
    }

    /// In debug builds, panics if the commit offset has just risen too far.
    fn check_commit(&self, stored: ReplOffset) {
        if !cfg!(debug_assertions) {
            return;
        }
        // A primary that restarts with its incarnation must have every committed write.
        assert!(self.committed <= stored);
        // S1: any current or proposed member can be elected, and so needs every committed write.
        let mut electable = self.members.iter().chain(self.proposed.iter().flatten());
        assert!(electable.all(|(node, incarnation)| self.has_committed_data(node, incarnation)));
    }

    /// In debug builds, panics if a new proposal is unsafe.
    fn check_proposal(&self) {
        let Some(proposed) = self.proposed.as_ref().filter(|_| cfg!(debug_assertions)) else {
            return;
        };
        // S5: a new member can be elected as soon as the voters have committed the proposal.
        assert!(proposed.iter().all(|(node, incarnation)| {
            self.members.get(node) == Some(incarnation)
                || self.has_committed_data(node, incarnation)
        }));
        // S6: below the minimum, the committed data would have too few electable copies.
        assert!(proposed.len() > self.min_replicas || proposed.len() >= self.members.len());
    }

    /// Returns whether a node is this primary, or has acknowledged the commit offset.
    fn has_committed_data(&self, node: &NodeId, incarnation: &Incarnation) -> bool {
        let is_current = |follower: &Follower| {
            follower.node == *node
                && follower.incarnation == *incarnation
                && follower.acked >= self.committed
        };
        *node == self.me.0 || self.replicas.iter().any(is_current)
    }
}
