//! The last-seen time of each node: when this node or any peer last received a heartbeat from it.
//!
//! Nodes exchange these times in the [`Roster`] heartbeat extension. This module uses two terms:
//!
//! - A node's *revision* is a counter that the node increments when its announced state
//!   changes. Rosters carry the revisions too.
//! - A peer is *idle* while its last-seen time is so recent that it needs no ping or other
//!   periodic check.
//!
//! Every heartbeat and many ticks scan this data, so each field is stored in a separate vector. A
//! scan of a thousand nodes takes under a microsecond.

use alloc::vec::Vec;
use core::time::Duration;

use sha2::{Digest, Sha256};
use shoal_prefetch::prefetch;
use shoal_slots::{Instant, NodeId};

use crate::wire::{NO_REVISION, Revision, Roster, TOO_OLD, Unit};

/// Milliseconds since [`LastSeen::origin`]. Half the size of an [`Instant`], for faster scans.
pub(crate) type Millis = u32;

/// Times are stored as 32-bit millisecond offsets from [`LastSeen::origin`]. When the offset of the
/// current time exceeds this limit, the origin is moved forward to prevent an overflow.
const ORIGIN_AGE_MAX: Millis = Millis::MAX / 2;

/// Times are stored as millisecond offsets from [`LastSeen::origin`]. When the origin is moved
/// forward, it is set to this many milliseconds before the current time. Older stored times are
/// clamped to the new origin.
const ORIGIN_AGE_MIN: Millis = Millis::MAX / 4;

/// Avoids needless timer wake-ups. A timer fires when a peer may have gone unseen for a whole ping
/// interval. Any tick in the last 1/7 of that interval recomputes the deadline, which usually
/// postpones it.
///
/// With default settings, that window is longer than one second. It therefore always contains a
/// tick, because one runs every second to send the random ping.
const EARLY_REFRESH_DIVISOR: Millis = 7;

/// The last-seen time and related values of each node. Every vector has one element per node, in
/// node table order.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastSeen {
    /// A hash of the set of known nodes: the wrapping sum of the digests of their IDs.
    members: u64,
    origin: Instant,
    /// The last-seen time of each node; zero means never.
    seen: Vec<Millis>,
    /// When each node last sent a pong to this node; zero means never.
    pongs: Vec<Millis>,
    /// The last known revision of each node: a counter that the node increments when its role,
    /// slots, address or other announced state changes.
    revisions: Vec<Revision>,
    /// The number of nodes with a known revision (state version). Only nodes that support the
    /// roster extension announce one.
    known_revisions: usize,
    /// Whether each node is idle. An idle node was seen so recently that it needs no ping, so
    /// periodic ticks skip it.
    idle: Vec<bool>,
    /// A cached lower bound on the last-seen times of all nodes whose `idle` flag is set.
    oldest_idle: Millis,
}

/// Hashes a node ID. Nodes compare the sum of these hashes to check that they know the same
/// members. Two different member sets have the same sum with probability 2^-64.
///
/// A malicious member could craft colliding IDs. It would gain nothing, because it can already send
/// false last-seen times.
pub(crate) fn digest(id: &NodeId) -> u64 {
    let digest: [u8; 32] = Sha256::digest(id.as_bytes()).into();
    digest
        .first_chunk()
        .map_or(0, |head| u64::from_be_bytes(*head))
}

/// Converts a stored time to `i32`, so that loops over such times vectorize: baseline x86-64 SIMD
/// has only signed comparisons. Stored times never exceed [`ORIGIN_AGE_MAX`], so they fit.
fn signed(millis: Millis) -> i32 {
    i32::try_from(millis).unwrap_or(i32::MAX)
}

impl LastSeen {
    pub(crate) fn insert(&mut self, index: usize, id: &NodeId) {
        self.members = self.members.wrapping_add(digest(id));
        self.seen.insert(index, 0);
        self.pongs.insert(index, 0);
        self.revisions.insert(index, NO_REVISION);
        self.idle.insert(index, false);
    }

    pub(crate) fn remove(&mut self, index: usize, id: &NodeId) {
        self.members = self.members.wrapping_sub(digest(id));
        self.seen.remove(index);
        self.pongs.remove(index);
        self.revise(index, NO_REVISION);
        self.revisions.remove(index);
        self.idle.remove(index);
    }

    pub(crate) fn prefetch(&self, index: usize) {
        prefetch(self.seen.as_ptr().wrapping_add(index));
        prefetch(self.revisions.as_ptr().wrapping_add(index));
    }

    fn millis(&self, at: Instant) -> Millis {
        Millis::try_from(at.since(self.origin).as_millis()).unwrap_or(Millis::MAX)
    }

    /// Records that this node has just received a heartbeat from the node at `index`.
    pub(crate) fn record(&mut self, index: usize, now: Instant) {
        if self.millis(now) > ORIGIN_AGE_MAX {
            self.move_origin(now);
        }
        let now = self.millis(now);
        if let Some(seen) = self.seen.get_mut(index) {
            *seen = now;
        }
    }

    pub(crate) fn set_pong(&mut self, index: usize, at: Option<Instant>) {
        let at = at.map_or(0, |at| self.millis(at).max(1));
        if let Some(pong) = self.pongs.get_mut(index) {
            *pong = at;
        }
    }

    /// Returns the time of a node's last pong, for use as a sort key.
    pub(crate) fn pong(&self, index: usize) -> Millis {
        self.pongs.get(index).copied().unwrap_or_default()
    }

    fn move_origin(&mut self, now: Instant) {
        let by = self.millis(now) - ORIGIN_AGE_MIN;
        self.origin += Duration::from_millis(by.into());
        let times = self.seen.iter_mut().chain(&mut self.pongs);
        for seen in times.filter(|seen| **seen > 0) {
            *seen = seen.saturating_sub(by).max(1);
        }
        self.oldest_idle = self.find_oldest_idle();
    }

    pub(crate) fn revise(&mut self, index: usize, revision: Revision) {
        if let Some(known) = self.revisions.get_mut(index) {
            self.known_revisions += usize::from(revision != NO_REVISION);
            self.known_revisions -= usize::from(*known != NO_REVISION);
            *known = revision;
        }
    }

    pub(crate) fn seen(&self, index: usize) -> Option<Instant> {
        let seen = self.seen.get(index).filter(|seen| **seen > 0)?;
        Some(self.origin + Duration::from_millis((*seen).into()))
    }

    pub(crate) const fn known_revisions(&self) -> usize {
        self.known_revisions
    }

    /// Marks a node idle, so that periodic ticks skip it until its last-seen time becomes too old.
    pub(crate) fn set_idle(&mut self, index: usize) {
        if let Some((idle, seen)) = self.idle.get_mut(index).zip(self.seen.get(index)) {
            *idle = true;
            self.oldest_idle = self.oldest_idle.min(*seen);
        }
    }

    /// Returns the indices of the idle nodes (those that ticks skip) whose last-seen time is older
    /// than `max_age`, and clears their idle flags.
    pub(crate) fn wake(&mut self, now: Instant, max_age: Duration) -> Vec<usize> {
        let max_age = Millis::try_from(max_age.as_millis()).unwrap_or(Millis::MAX);
        let limit = self.millis(now).saturating_sub(max_age);
        // Recompute the cached `oldest_idle` time shortly before it becomes older than `max_age`
        // and triggers a timer. The node with that last-seen time has usually been seen again
        // since, so recomputing avoids a needless wake-up.
        if self.oldest_idle < limit.saturating_add(max_age / EARLY_REFRESH_DIVISOR) {
            self.oldest_idle = self.find_oldest_idle();
        }
        if self.oldest_idle >= limit {
            return Vec::new();
        }
        let nodes = self.seen.iter().zip(&mut self.idle).enumerate();
        let overdue = nodes.filter(|(_, (seen, idle))| **idle && **seen < limit);
        let woken = overdue.map(|(index, (_, idle))| {
            *idle = false;
            index
        });
        let woken = woken.collect();
        self.oldest_idle = self.find_oldest_idle();
        woken
    }

    /// Returns a lower bound on the last-seen times of the idle nodes (those that ticks skip), plus
    /// 1 ms. The caller adds the ping interval to get the time of the next check.
    pub(crate) fn oldest_idle_time(&self) -> Option<Instant> {
        let since = (self.oldest_idle != Millis::MAX).then_some(self.oldest_idle)?;
        // Add 1 ms, because `wake` returns a node only when its last-seen time is strictly older
        // than `max_age`.
        Some(self.origin + Duration::from_millis(u64::from(since) + 1))
    }

    fn find_oldest_idle(&self) -> Millis {
        let nodes = self.seen.iter().zip(&self.idle);
        // Compare as `i32` so that the loop vectorizes. Baseline x86-64 SIMD has only signed
        // comparisons.
        let since =
            |(seen, idle): (&Millis, &bool)| if *idle { seen.cast_signed() } else { i32::MAX };
        match nodes.map(since).fold(i32::MAX, i32::min) {
            i32::MAX => Millis::MAX,
            since => since.cast_unsigned(),
        }
    }

    /// Builds a [`Roster`], the heartbeat extension that reports how long ago each node was last
    /// seen. Each age is encoded in one byte, in a time unit large enough for ages up to `longest`.
    /// The receiver does not need greater ages.
    pub(crate) fn roster(&self, mine: Revision, now: Instant, longest: Duration) -> Roster {
        let longest = Millis::try_from(longest.as_millis()).unwrap_or(Millis::MAX);
        let unit = Unit::for_ages_up_to(longest);
        let now = signed(self.millis(now));
        let age = |seen: &Millis| {
            let age = now.wrapping_sub(seen.cast_signed()) >> unit.shift();
            let age = if *seen == 0 { TOO_OLD.into() } else { age };
            age.clamp(0, TOO_OLD.into()) as u8
        };
        let ages = self.seen.iter().map(age);
        Roster::new(self.members, mine, unit, ages, &self.revisions)
    }

    /// Builds a [`Roster`] heartbeat extension without last-seen times. It holds only a hash of the
    /// known node IDs and `mine`, the version number of this node's announced state.
    ///
    /// An older Shoal release that receives it assumes that the two nodes know different members,
    /// and briefly sends more gossip entries.
    pub(crate) fn bare_roster(&self, mine: Revision) -> Roster {
        Roster::new(self.members, mine, Unit::default(), [], &[])
    }

    /// Returns whether both of these hold: `roster` carries no last-seen times, and its sender
    /// knows the same set of nodes as this node.
    pub(crate) fn is_bare(&self, roster: &Roster) -> bool {
        roster.members == self.members && roster.ages().is_empty()
    }

    /// Merges the last-seen times from a peer's [`Roster`], which was sent at `sent`. Returns
    /// `false` if that peer knows a different set of nodes.
    ///
    /// The roster also lists the version (revision) of each node's state. If it differs from the
    /// local revision, this node may have missed a change, and skips that node's time. The skipped
    /// node soon appears overdue and is pinged directly. Its reply carries its new state.
    pub(crate) fn merge(&mut self, roster: &Roster, sent: Instant) -> bool {
        if roster.members != self.members || roster.ages().len() != self.seen.len() {
            return false;
        }
        let sent = signed(self.millis(sent));
        let unit = roster.unit.shift();
        let theirs = roster.ages().iter().zip(roster.revisions());
        let ours = self.seen.iter_mut().zip(&self.revisions);
        for ((seen, known), (age, revision)) in ours.zip(theirs) {
            let [revision, known, none] = [*revision, *known, NO_REVISION].map(u16::from_ne_bytes);
            let is_usable = (*age != TOO_OLD) & (revision == known) & (known != none);
            // `age` is the time since the node was last seen, rounded down to whole units. Add one
            // unit, so that the computed last-seen time is never later than the true one.
            let at = sent.wrapping_sub((i32::from(*age) + 1) << unit);
            let is_later = is_usable & (at > seen.cast_signed());
            *seen = if is_later { at.cast_unsigned() } else { *seen };
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONGEST: Duration = Duration::from_millis(200);

    const fn at(millis: u64) -> Instant {
        Instant::from_micros(millis * 1000)
    }

    fn table_of(letters: &[u8]) -> LastSeen {
        let mut table = LastSeen::default();
        for (index, letter) in letters.iter().enumerate() {
            table.insert(index, &NodeId::parse(&[*letter; 40]).unwrap());
        }
        table
    }

    #[test]
    fn last_seen_time_from_a_peer_is_ignored_if_the_peer_has_a_different_view_of_that_node() {
        let (mut ours, mut theirs) = (table_of(b"abc"), table_of(b"abc"));
        for index in 0..3 {
            ours.revise(index, [1, 1]);
            theirs.revise(index, if index == 1 { [2, 2] } else { [1, 1] });
            theirs.record(index, at(100));
        }
        assert!(ours.merge(&theirs.roster([1, 1], at(120), LONGEST), at(130)));
        assert_eq!(ours.seen(0), Some(at(109)));
        assert_eq!(
            ours.seen(1),
            None,
            "a time with a different revision must be ignored"
        );
        // An older time does not overwrite a newer one.
        ours.record(2, at(128));
        assert!(ours.merge(&theirs.roster([1, 1], at(121), LONGEST), at(130)));
        assert_eq!(ours.seen(2), Some(at(128)));
    }

    /// A roster (the heartbeat extension with last-seen times) may carry only a hash of the known
    /// node IDs. `is_bare` must accept only that form, and only with a matching hash.
    #[test]
    fn node_list_hash_from_a_peer_matches_only_if_the_peer_knows_the_same_nodes() {
        let ours = table_of(b"abc");
        assert!(ours.is_bare(&table_of(b"abc").bare_roster([1, 1])));
        assert!(!ours.is_bare(&table_of(b"abd").bare_roster([1, 1])));
        assert!(!ours.is_bare(&ours.roster([1, 1], at(1), LONGEST)));
    }

    #[test]
    fn merge_rejects_last_seen_times_from_peer_that_knows_different_nodes() {
        let mut ours = table_of(b"abc");
        assert!(!ours.merge(&table_of(b"abd").roster([1, 1], at(1), LONGEST), at(1)));
        assert!(!ours.merge(&table_of(b"ab").roster([1, 1], at(1), LONGEST), at(1)));
        ours.remove(1, &NodeId::parse(&[b'b'; 40]).unwrap());
        assert!(ours.merge(&table_of(b"ac").roster([1, 1], at(1), LONGEST), at(1)));
    }

    #[test]
    fn peer_that_has_been_silent_for_too_long_is_reported_as_overdue_only_once() {
        let mut table = table_of(b"ab");
        table.record(0, at(1000));
        table.record(1, at(1000));
        table.set_idle(1);
        let max_age = Duration::from_millis(450);
        assert_eq!(table.wake(at(1450), max_age), []);
        assert_eq!(table.oldest_idle_time(), Some(at(1001)));
        assert_eq!(table.wake(at(1451), max_age), [1]);
        assert_eq!(table.wake(at(1452), max_age), []);
    }

    /// The check also refreshes the cached oldest last-seen time.
    #[test]
    fn peer_is_not_reported_as_overdue_if_it_was_seen_again_before_its_deadline() {
        let mut table = table_of(b"a");
        table.record(0, at(1000));
        table.set_idle(0);
        table.record(0, at(1500));
        assert_eq!(table.wake(at(1650), Duration::from_millis(700)), []);
        assert_eq!(table.oldest_idle_time(), Some(at(1501)));
    }

    #[test]
    fn gossiped_last_seen_time_is_rounded_down_by_at_most_64_ms() {
        let (mut ours, mut theirs) = (table_of(b"a"), table_of(b"a"));
        ours.revise(0, [1, 1]);
        theirs.revise(0, [1, 1]);
        for seen in 10_000..10_100 {
            theirs.record(0, at(seen));
            let roster = theirs.roster([1, 1], at(12_000), Duration::from_secs(15));
            assert!(ours.merge(&roster, at(12_000)));
            let read = ours.seen(0).unwrap();
            assert!(read <= at(seen) && read + Duration::from_millis(64) >= at(seen));
        }
    }

    /// Times are stored as 32-bit millisecond offsets, so their origin moves forward after about 25
    /// days. Only recent times need to stay exact.
    #[test]
    fn last_seen_times_stay_correct_after_26_days_of_uptime() {
        let day = 24 * 3600 * 1000;
        let mut table = table_of(b"abc");
        table.record(0, at(5));
        table.record(1, at(day * 24));
        table.set_idle(1);
        table.record(2, at(day * 26));
        assert_eq!(table.seen(1), Some(at(day * 24)));
        assert_eq!(table.seen(2), Some(at(day * 26)));
        assert!(table.seen(0).is_some_and(|seen| seen < at(day * 24)));
        assert_eq!(table.oldest_idle_time(), Some(at(day * 24 + 1)));
        assert_eq!(table.wake(at(day * 26), Duration::from_secs(1)), [1]);
    }
}
