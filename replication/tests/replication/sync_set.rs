//! `SyncNode` and `SyncSet` in single orders of events. The search in `shoal-coordinator` checks
//! their safety in all orders; these tests also check that they make progress.

use std::time::Duration;

use shoal_replication::{ShardState, SyncIdentity, SyncMembers, SyncNode, SyncRequest, SyncSet};
use shoal_slots::{Epoch, Incarnation, Instant, NodeId, ShardId};

use crate::support::{at, offset};

const TIMEOUT: Duration = Duration::from_secs(1);

/// A node's name and its incarnation.
type Member = (u8, u64);

const A: Member = (b'a', 1);
const B: Member = (b'b', 2);
const C: Member = (b'c', 3);
const NEW_A: Member = (b'a', 11);
const NEW_B: Member = (b'b', 12);

fn id(member: Member) -> NodeId {
    NodeId::parse(&[member.0; 40]).unwrap()
}

fn identity(member: Member) -> SyncIdentity {
    SyncIdentity::new(id(member), Incarnation(member.1), Epoch(2), true)
}

fn members(members: &[Member]) -> SyncMembers {
    let pairs = members.iter().map(|it| (id(*it), Incarnation(it.1)));
    pairs.collect()
}

fn set_members(new: &[Member]) -> Option<SyncRequest> {
    Some(SyncRequest::SetMembers(members(new)))
}

/// Node A and its driver.
struct Driver {
    node: SyncNode,
    now: Instant,
    end: u64,
    /// The number of bytes that the node has not synced.
    unsynced: u64,
}

impl Driver {
    /// Starts `me` as the primary of epoch 1.
    fn start(me: Member, min_replicas: usize, set: &[Member]) -> Self {
        let mut shard = ShardState::new(ShardId::parse(&[b'1'; 40]).unwrap(), id(me), Epoch(1));
        (shard.min_replicas, shard.members) = (min_replicas, members(set));
        Self {
            node: SyncNode::new(id(me), Incarnation(me.1), shard),
            now: at(0).instant,
            end: 100,
            unsynced: 0,
        }
    }

    /// Returns A as the primary of epoch 2, with members that have acknowledged the whole stream.
    fn leading(min_replicas: usize, set: &[Member]) -> Self {
        let mut driver = Self::start(A, min_replicas, set);
        driver.record(|shard| shard.epoch = Epoch(2));
        for replica in set.iter().skip(1) {
            driver.connect(*replica);
        }
        for replica in set.iter().skip(1) {
            driver.ack(*replica, driver.end);
        }
        driver
    }

    fn set(&mut self) -> &mut SyncSet {
        self.node.set_mut().unwrap()
    }

    fn advance(&mut self) {
        self.node.advance(self.now, true);
        if let Some(set) = self.node.set_mut() {
            if set.needs_marker(offset(self.end)) || set.announce_at() == Some(self.now) {
                set.marker_appended(offset(self.end)..offset(self.end + 1));
                self.end += 1;
            }
            let stored = offset(self.end - self.unsynced);
            set.advance(self.now, offset(self.end), stored, TIMEOUT);
        }
    }

    fn record(&mut self, change: impl FnOnce(&mut ShardState)) {
        let mut shard = self.node.shard().clone();
        shard.revision += 1;
        change(&mut shard);
        self.node.handle_shard(self.now, shard);
        self.advance();
    }

    fn wait(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
        self.advance();
    }

    /// Returns the offset that the reply waits for.
    fn write(&mut self, len: u64) -> u64 {
        self.end += len;
        let end = offset(self.end);
        let barrier = self.set().barrier(end);
        self.advance();
        barrier.0
    }

    fn connect_as(&mut self, replica: SyncIdentity) {
        let (now, end) = (self.now, offset(self.end));
        self.set().connect(now, &replica, end);
        self.advance();
    }

    fn connect(&mut self, replica: Member) {
        self.connect_as(identity(replica));
    }

    fn disconnect(&mut self, replica: Member) {
        let now = self.now;
        self.set().disconnect(now, &identity(replica));
        self.advance();
    }

    fn ack(&mut self, replica: Member, acked: u64) {
        let (now, end) = (self.now, offset(self.end));
        self.set()
            .acknowledge(now, &identity(replica), offset(acked), end);
        self.advance();
    }

    fn committed(&mut self) -> u64 {
        self.set().committed().0
    }

    fn request(&mut self) -> Option<SyncRequest> {
        let (revision, request) = self.node.poll_request()?;
        assert_eq!(revision, self.node.shard().revision);
        Some(request)
    }

    /// Checks that the primary proposes `new`, and commits that.
    #[track_caller]
    fn grant(&mut self, new: &[Member]) {
        assert_eq!(self.request(), set_members(new));
        self.record(|shard| shard.members = members(new));
    }
}

#[test]
fn commit_waits_for_the_slowest_member_and_the_primarys_disk() {
    let mut primary = Driver::leading(1, &[A, B, C]);
    let (before, written) = (primary.committed(), primary.write(10));
    primary.unsynced = 2;
    primary.ack(B, written);
    assert_eq!(primary.committed(), before);
    primary.ack(C, written);
    assert_eq!(primary.committed(), written - 2);
    primary.unsynced = 0;
    primary.advance();
    assert_eq!(primary.committed(), written);
}

#[test]
fn read_waits_for_a_new_marker() {
    let mut primary = Driver::leading(1, &[A, B]);
    let (end, read) = (primary.end, primary.write(0));
    primary.ack(B, end);
    assert!(primary.committed() < read);
    primary.ack(B, primary.end);
    assert!(primary.committed() >= read);
}

#[test]
fn acknowledgment_of_another_incarnation_commits_nothing() {
    let mut primary = Driver::leading(1, &[A, B]);
    primary.connect(NEW_B);
    let written = primary.write(10);
    primary.ack(NEW_B, written);
    assert!(primary.committed() < written);
    primary.grant(&[A, NEW_B]);
    assert_eq!(primary.committed(), written);
}

#[test]
fn first_set_is_proposed_once_it_has_the_minimum() {
    let mut primary = Driver::leading(2, &[]);
    primary.connect(B);
    primary.connect(C);
    primary.ack(B, primary.end);
    assert_eq!(primary.request(), None);
    primary.ack(C, primary.end);
    assert_eq!(primary.committed(), 0);
    primary.grant(&[A, B, C]);
    assert_eq!(primary.committed(), primary.end);
}

#[test]
fn first_set_with_a_replaced_incarnation_of_the_primary_is_corrected() {
    let mut primary = Driver::leading(0, &[]);
    assert_eq!(primary.request(), set_members(&[A]));
    primary.node.renew();
    primary.advance();
    primary.record(|shard| shard.members = members(&[A]));
    primary.grant(&[(A.0, primary.node.incarnation().0)]);
    assert!(primary.node.is_member());
}

#[test]
fn set_below_the_minimum_lacks_replicas_after_the_timeout() {
    let mut primary = Driver::leading(1, &[A, B]);
    primary.record(|shard| shard.min_replicas = 2);
    let written = primary.write(10);
    primary.ack(B, written);
    assert!(primary.committed() < written && !primary.set().lacks_replicas());
    assert_eq!(primary.set().poll_timeout(), Some(at(1000).instant));
    primary.wait(1000);
    assert!(primary.set().lacks_replicas());
    assert_eq!(primary.set().poll_timeout(), None);
}

#[test]
fn lagging_replica_neither_joins_nor_delays_commits() {
    let mut primary = Driver::leading(0, &[A]);
    primary.connect(B);
    for _ in 0..3 {
        let (earlier, written) = (primary.end, primary.write(10));
        primary.wait(600);
        primary.ack(B, earlier - 1);
        assert_eq!((primary.committed(), primary.request()), (written, None));
    }
}

#[test]
fn prompt_replica_joins_although_it_never_reaches_the_end_of_the_stream() {
    let mut primary = Driver::leading(0, &[A]);
    primary.connect(B);
    let (first, second) = (primary.write(10), primary.write(10));
    primary.ack(B, first);
    let third = primary.write(10);
    assert_eq!((primary.committed(), primary.request()), (second, None));
    primary.ack(B, second);
    primary.grant(&[A, B]);
    assert!(primary.committed() < third);
}

#[test]
fn candidate_that_times_out_stops_delaying_commits() {
    let mut primary = Driver::leading(0, &[A]);
    primary.connect(B);
    let (first, _) = (primary.write(10), primary.write(10));
    primary.ack(B, first);
    let written = primary.write(10);
    primary.wait(1000);
    assert_eq!((primary.committed(), primary.request()), (written, None));
}

#[test]
fn proposed_replica_delays_commits_until_the_proposal_is_decided() {
    let mut primary = Driver::leading(0, &[A]);
    primary.connect(B);
    primary.ack(B, primary.end);
    assert_eq!(primary.request(), set_members(&[A, B]));
    primary.disconnect(B);
    let written = primary.write(10);
    primary.wait(5000);
    assert!(primary.committed() < written);
    primary.record(|_| {});
    assert_eq!((primary.committed(), primary.request()), (written, None));
}

#[test]
fn ineligible_replica_leaves_and_does_not_join() {
    let mut primary = Driver::leading(0, &[A, B]);
    let mut ineligible = identity(B);
    ineligible.is_eligible = false;
    primary.connect_as(ineligible);
    primary.grant(&[A]);
    primary.ack(B, primary.end);
    assert_eq!(primary.request(), None);
}

#[test]
fn half_open_link_of_an_old_incarnation_does_not_displace_the_new_one() {
    let mut primary = Driver::leading(1, &[A, B]);
    let last_ack = primary.write(10);
    primary.connect(NEW_B);
    primary.ack(NEW_B, primary.end);
    primary.grant(&[A, NEW_B]);
    primary.ack(B, last_ack);
    let written = primary.write(10);
    primary.ack(NEW_B, written);
    assert_eq!((primary.committed(), primary.request()), (written, None));
}

#[test]
fn late_handshake_of_an_old_incarnation_does_not_keep_out_the_new_one() {
    let mut primary = Driver::leading(0, &[A]);
    primary.connect(NEW_B);
    primary.connect(B);
    primary.ack(NEW_B, primary.end);
    primary.grant(&[A, NEW_B]);
}

#[test]
fn silent_member_delays_commits_until_its_removal_is_committed() {
    let mut primary = Driver::leading(1, &[A, B, C]);
    let written = primary.write(10);
    primary.ack(B, written);
    assert_eq!(primary.set().poll_timeout(), Some(at(1000).instant));
    primary.wait(999);
    assert_eq!(primary.request(), None);
    primary.wait(1);
    assert!(primary.committed() < written && !primary.set().lacks_replicas());
    primary.grant(&[A, B]);
    assert_eq!(primary.committed(), written);
}

#[test]
fn idle_member_does_not_time_out_unless_it_disconnects() {
    let mut primary = Driver::leading(0, &[A, B]);
    primary.wait(60_000);
    assert_eq!(primary.request(), None);
    primary.disconnect(B);
    primary.wait(999);
    assert_eq!(primary.request(), None);
    primary.wait(1);
    primary.grant(&[A]);
}

#[test]
fn suspected_member_is_removed_as_soon_as_it_disconnects() {
    let mut primary = Driver::leading(0, &[A, B]);
    primary.set().set_suspects(|node| *node == id(B));
    primary.advance();
    assert_eq!(primary.request(), None);
    primary.disconnect(B);
    primary.grant(&[A]);
}

#[test]
fn last_required_member_stays_and_commits_resume_when_it_returns() {
    let mut primary = Driver::leading(1, &[A, B]);
    let written = primary.write(10);
    primary.wait(1000);
    assert!(primary.set().lacks_replicas());
    assert_eq!(primary.set().responsive_replicas(), 0);
    assert_eq!(primary.request(), None);
    primary.ack(B, written);
    assert!(primary.committed() == written && !primary.set().lacks_replicas());
}

#[test]
fn last_required_member_is_exchanged_for_a_candidate_in_one_change() {
    let mut primary = Driver::leading(1, &[A, B]);
    primary.disconnect(B);
    primary.wait(1000);
    primary.connect(C);
    primary.ack(C, primary.end);
    primary.grant(&[A, C]);
}

#[test]
fn removal_keeps_the_connected_member_and_then_the_more_current_one() {
    for (disconnected, kept) in [(None, C), (Some(C), B)] {
        let mut primary = Driver::leading(1, &[A, B, C]);
        let written = primary.write(10);
        primary.ack(C, written - 1);
        disconnected
            .into_iter()
            .for_each(|it| primary.disconnect(it));
        primary.wait(1000);
        primary.grant(&[A, kept]);
    }
}

#[test]
fn commit_is_announced_once_and_the_stream_then_stays_idle() {
    let mut primary = Driver::leading(1, &[A, B]);
    let written = primary.write(10);
    primary.ack(B, written);
    assert_eq!(primary.set().announce_at(), Some(at(3).instant));
    primary.wait(3);
    assert_eq!(primary.end, written + 1);
    primary.ack(B, primary.end);
    assert_eq!(primary.set().announce_at(), None);

    let read = primary.write(0);
    primary.ack(B, read);
    assert_eq!(primary.set().announce_at(), None);
}

#[test]
fn commit_is_announced_again_to_a_replica_that_has_resynchronized() {
    let mut primary = Driver::leading(0, &[A]);
    primary.wait(3);
    primary.connect(B);
    assert_eq!(primary.set().announce_at(), None);
    primary.ack(B, primary.end);
    assert!(primary.set().announce_at().is_some());
}

#[test]
fn primary_feeds_only_replicas_of_its_epoch() {
    let primary = Driver::leading(0, &[A]);
    let may_feed = |epoch| {
        let replica = SyncIdentity::new(id(B), Incarnation(2), Epoch(epoch), true);
        primary.node.may_feed(&replica)
    };
    assert_eq!([1, 2, 3].map(may_feed), [false, true, false]);
}

#[test]
fn restarted_primary_with_its_incarnation_leads_after_a_new_promotion() {
    let mut primary = Driver::start(NEW_A, 1, &[A, B]);
    primary.node.restore(Incarnation(A.1));
    primary.advance();
    let reelect = Some(SyncRequest::Reelect(Incarnation(A.1)));
    assert!(primary.node.set().is_none());
    assert_eq!(primary.request(), reelect);
    primary.advance();
    assert_eq!(primary.request(), None);
    primary.record(|_| {});
    assert_eq!(primary.request(), reelect);
    primary.record(|shard| shard.epoch = Epoch(2));
    assert!(primary.node.may_feed(&identity(B)));
}

#[test]
fn restarted_primary_with_a_new_incarnation_resigns_once() {
    let mut primary = Driver::start(NEW_A, 1, &[A, B]);
    primary.advance();
    assert_eq!(primary.request(), Some(SyncRequest::Resign));
    primary.record(|shard| shard.is_vacant = true);
    assert!(primary.request().is_none() && primary.node.set().is_none());
}

#[test]
fn restarted_primary_without_a_set_leads_once_its_earlier_proposal_is_decided() {
    let mut primary = Driver::start(A, 1, &[]);
    primary.record(|shard| shard.has_earlier_proposal = true);
    assert!(primary.node.set().is_none());
    primary.record(|shard| shard.has_earlier_proposal = false);
    assert!(primary.node.set().is_some());
}

#[test]
fn primary_that_has_stopped_leading_does_not_resume_its_epoch() {
    let mut primary = Driver::leading(0, &[A]);
    primary.node.advance(primary.now, false);
    primary.advance();
    assert!(primary.node.set().is_none());
    assert_eq!(
        primary.request(),
        Some(SyncRequest::Reelect(Incarnation(1)))
    );
}

#[test]
fn full_resync_keeps_the_incarnation_only_in_a_shard_with_slots() {
    for (epoch, is_kept) in [(Epoch(2), true), (ShardState::NO_SLOTS, false)] {
        let mut replica = Driver::start(A, 1, &[A, B]);
        replica.record(|shard| (shard.primary, shard.epoch) = (id(B), epoch));
        replica.node.begin_resync();
        assert_eq!(replica.node.electable(), None);
        replica.node.finish_resync();
        assert!(replica.node.electable().is_some());
        assert_eq!(replica.node.is_member(), is_kept);
    }
}

#[test]
fn replica_that_changes_its_shard_takes_a_new_incarnation() {
    let mut replica = Driver::start(A, 1, &[A, B]);
    replica.record(|shard| shard.primary = id(B));
    assert!(replica.node.is_member());
    replica.record(|shard| shard.id = ShardId::parse(&[b'2'; 40]).unwrap());
    assert!(!replica.node.is_member());
}
