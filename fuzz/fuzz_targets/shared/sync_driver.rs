//! Drives a `SyncNode` as the data plane does, and checks its commits and proposals.
//!
//! - Every node that is or may become a member has acknowledged the commit offset.
//! - The commit offset never decreases, and advances only with the minimum number of replicas.
//! - A proposal includes the primary, is the only one for its revision, and removes no member that
//!   the minimum requires.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_slots::{Epoch, Incarnation, Instant, NodeId, Now, ReplOffset};

use super::replication::{SyncIdentity, SyncMembers, SyncNode, SyncRequest};
use super::stream::{Clients, Reply, Stream};

/// `sync-replica-timeout`
const TIMEOUT: Duration = Duration::from_millis(500);

/// Returns the clocks of a node whose wall clock never jumps.
pub fn clocks(instant: Instant) -> Now {
    let unix_micros = instant.as_micros();
    Now {
        instant,
        unix_micros,
    }
}

#[derive(Clone)]
pub struct SyncDriver {
    pub node: SyncNode,
    /// The epoch and the incarnation with which the node leads.
    role: Option<(Epoch, Incarnation)>,
    leader: Leader,
}

/// The state that ends when the node stops leading.
#[derive(Clone, Default)]
struct Leader {
    /// The withheld replies, each with its barrier.
    replies: Vec<(ReplOffset, Reply)>,
    acked: BTreeMap<(NodeId, Incarnation), ReplOffset>,
    committed: ReplOffset,
    /// The last proposed set, and its revision.
    proposal: Option<(u64, SyncMembers)>,
}

impl SyncDriver {
    pub fn new(node: SyncNode) -> Self {
        Self {
            node,
            role: None,
            leader: Leader::default(),
        }
    }

    /// Returns whether the node leads in `epoch`.
    pub fn leads_in(&self, epoch: Epoch) -> bool {
        self.node.set().is_some() && self.node.shard().epoch == epoch
    }

    /// Starts or stops leading. Returns `true` in both cases, and the links of all replicas must
    /// then be closed.
    pub fn update_role(&mut self, now: Instant, is_primary: bool) -> bool {
        self.node.advance(now, is_primary);
        let role = (self.node.shard().epoch, self.node.incarnation());
        let role = self.node.set().map(|_| role);
        let has_changed = std::mem::replace(&mut self.role, role) != role;
        if has_changed {
            self.leader = Leader::default();
        }
        has_changed
    }

    /// Executes a read or a write if the node leads, and withholds the reply.
    pub fn execute(&mut self, stream: &mut Stream, clients: &mut Clients, is_write: bool) {
        let epoch = self.copy_epoch();
        if let Some(set) = self.node.set_mut() {
            let reply = clients.execute(stream, epoch, is_write);
            self.leader.replies.push((set.barrier(stream.end()), reply));
        }
    }

    /// Handles the handshake of a replica. Returns whether the node grants a resync.
    pub fn accept(&mut self, now: Instant, replica: &SyncIdentity, end: ReplOffset) -> bool {
        let may_feed = self.node.may_feed(replica);
        if may_feed {
            self.node.set_mut().unwrap().connect(now, replica, end);
        }
        may_feed
    }

    pub fn disconnect(&mut self, now: Instant, replica: &SyncIdentity) {
        self.node.set_mut().unwrap().disconnect(now, replica);
    }

    pub fn acknowledge(
        &mut self,
        now: Instant,
        replica: &SyncIdentity,
        offset: ReplOffset,
        end: ReplOffset,
    ) {
        let acked = self.leader.acked.entry((replica.node, replica.incarnation));
        let acked = acked.or_default();
        *acked = offset.max(*acked);
        let set = self.node.set_mut().unwrap();
        set.acknowledge(now, replica, offset, end);
    }

    /// Appends a marker to `stream` if one is due.
    pub fn append_marker(&mut self, now: Instant, stream: &mut Stream) {
        let (start, epoch) = (stream.end(), self.copy_epoch());
        if let Some(set) = self.node.set_mut()
            && (set.needs_marker(start) || set.announce_at().is_some_and(|at| at <= now))
        {
            stream.push(epoch, None);
            set.marker_appended(start..stream.end());
            set.request_lease(clocks(now), stream.end());
        }
    }

    /// Updates the commit offset, and sends the replies that it covers. The node itself has
    /// `stored` its stream up to that offset.
    pub fn commit(
        &mut self,
        now: Instant,
        (stored, end): (ReplOffset, ReplOffset),
        clients: &mut Clients,
    ) {
        let Some(set) = self.node.set_mut() else {
            return;
        };
        set.advance(now, end, stored, TIMEOUT);
        assert!(set.poll_timeout().is_none_or(|at| at > now));
        let (committed, shard) = (set.committed(), self.node.shard());
        let before = std::mem::replace(&mut self.leader.committed, committed);
        assert!(before <= committed, "the commit offset decreases");
        assert!(
            before == committed || shard.members.len() > shard.min_replicas,
            "a commit has fewer copies than the minimum"
        );
        let replies = &mut self.leader.replies;
        for (_, reply) in replies.extract_if(.., |(barrier, _)| *barrier <= committed) {
            clients.receive(reply);
        }
        self.check_acknowledgments();
    }

    /// Returns the next request for the voters, and its revision.
    pub fn poll_request(&mut self) -> Option<(u64, SyncRequest)> {
        let (revision, request) = self.node.poll_request()?;
        let shard = self.node.shard();
        assert_eq!(revision, shard.revision);
        if let SyncRequest::SetMembers(members) = &request {
            let earlier = self.leader.proposal.replace((revision, members.clone()));
            assert!(earlier.is_none_or(|(earlier, _)| earlier != revision));
            assert!(members.contains_key(&shard.primary));
            assert!(*members != shard.members || shard.read_lease < shard.longest_lease);
            let may_be_small = !shard.members.is_empty() && members.len() >= shard.members.len();
            assert!(
                members.len() > shard.min_replicas || may_be_small,
                "a proposed set is smaller than the minimum"
            );
            self.check_acknowledgments();
        }
        Some((revision, request))
    }

    /// Returns whether a reply is withheld.
    pub fn has_replies(&self) -> bool {
        !self.leader.replies.is_empty()
    }

    /// Returns the epoch of new entries. Until its set is registered, a primary can lead twice in
    /// one epoch with different streams, so the epoch does not identify them.
    fn copy_epoch(&self) -> Epoch {
        let shard = self.node.shard();
        if shard.members.is_empty() {
            Epoch(0)
        } else {
            shard.epoch
        }
    }

    fn check_acknowledgments(&self) {
        let (shard, leader) = (self.node.shard(), &self.leader);
        let proposals = leader.proposal.iter();
        let undecided = proposals.filter(|(revision, _)| *revision == shard.revision);
        let members = shard.members.iter().chain(undecided.flat_map(|it| &it.1));
        for (node, incarnation) in members.filter(|(node, _)| **node != shard.primary) {
            let acked = leader.acked.get(&(*node, *incarnation)).copied();
            assert!(
                acked.unwrap_or_default() >= leader.committed,
                "the member {node} has not acknowledged the commit offset"
            );
        }
    }
}
