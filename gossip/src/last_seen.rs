//! The last-seen times: when this node or any peer last received a heartbeat from each node.
//!
//! [`Roster`]s are built from these times and merged into them. Every heartbeat and many ticks scan
//! the data, so it is stored in columns; a scan of a thousand nodes takes under a microsecond.

use alloc::vec::Vec;
use core::time::Duration;

use sha2::{Digest, Sha256};
use shoal_prefetch::prefetch;
use shoal_slots::{Instant, NodeId};

use crate::wire::{NO_REVISION, Revision, Roster, TOO_OLD, Unit};

/// Milliseconds since [`LastSeen::origin`]. Half the size of an [`Instant`], for faster scans.
pub(crate) type Millis = u32;

/// The age at which the origin is moved forward, well before [`Millis`] overflows.
const ORIGIN_AGE_MAX: Millis = Millis::MAX / 2;

/// The age of the origin after it is moved. Earlier times are clamped to the origin.
const ORIGIN_AGE_MIN: Millis = Millis::MAX / 4;

/// Any tick in the last 1/7 of the ping interval refreshes the earliest idle-peer deadline. By
/// default this window exceeds one second, so the once-per-second ping falls inside it.
const EARLY_PART: Millis = 7;

/// Last-seen times and related columns, with one row per node in node table order.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastSeen {
    /// The membership digest: the wrapping sum of the digests of all IDs.
    members: u64,
    origin: Instant,
    /// The last-seen time of each node; zero means never.
    seen: Vec<Millis>,
    /// When each node last sent a pong to this node; zero means never.
    pongs: Vec<Millis>,
    /// The known revision of each node's announced state.
    revisions: Vec<Revision>,
    /// The number of nodes with a known revision, all of which support rosters.
    readers: usize,
    /// Whether each node is idle: it needs no check while its last-seen time is recent.
    idle: Vec<bool>,
    /// A lower bound on the last-seen times of all idle nodes.
    oldest_idle: Millis,
}

/// Returns an ID's term of the membership digest. Different tables collide with probability 2^-64.
/// A member can craft IDs that collide, but gains nothing, since it could also forge the ages.
pub(crate) fn digest(id: &NodeId) -> u64 {
    let digest: [u8; 32] = Sha256::digest(id.as_bytes()).into();
    digest
        .first_chunk()
        .map_or(0, |head| u64::from_be_bytes(*head))
}

/// Converts to `i32`, because baseline x86-64 SIMD has only signed comparisons. Stored times never
/// exceed [`ORIGIN_AGE_MAX`], so they fit.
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

    /// Records that this node saw the node at `index` directly.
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
            self.readers += usize::from(revision != NO_REVISION);
            self.readers -= usize::from(*known != NO_REVISION);
            *known = revision;
        }
    }

    pub(crate) fn seen(&self, index: usize) -> Option<Instant> {
        let seen = self.seen.get(index).filter(|seen| **seen > 0)?;
        Some(self.origin + Duration::from_millis((*seen).into()))
    }

    pub(crate) const fn readers(&self) -> usize {
        self.readers
    }

    /// Marks a node idle until its last-seen time becomes too old.
    pub(crate) fn set_idle(&mut self, index: usize) {
        if let Some((idle, seen)) = self.idle.get_mut(index).zip(self.seen.get(index)) {
            *idle = true;
            self.oldest_idle = self.oldest_idle.min(*seen);
        }
    }

    /// Returns the indices of idle nodes not seen for over `max_age`, and clears their idle flags.
    pub(crate) fn wake(&mut self, now: Instant, max_age: Duration) -> Vec<usize> {
        let max_age = Millis::try_from(max_age.as_millis()).unwrap_or(Millis::MAX);
        let limit = self.millis(now).saturating_sub(max_age);
        // The oldest idle node has usually been seen since. Refreshing early saves a separate tick.
        if self.oldest_idle < limit.saturating_add(max_age / EARLY_PART) {
            self.oldest_idle = self.find_oldest_idle();
        }
        if self.oldest_idle >= limit {
            return Vec::new();
        }
        let rows = self.seen.iter().zip(&mut self.idle).enumerate();
        let overdue = rows.filter(|(_, (seen, idle))| **idle && **seen < limit);
        let woken = overdue.map(|(index, (_, idle))| {
            *idle = false;
            index
        });
        let woken = woken.collect();
        self.oldest_idle = self.find_oldest_idle();
        woken
    }

    /// Returns a time just after the oldest last-seen time of any idle node. The value is cached
    /// and may be too early.
    pub(crate) fn oldest_idle_time(&self) -> Option<Instant> {
        let since = (self.oldest_idle != Millis::MAX).then_some(self.oldest_idle)?;
        // Add 1 ms, because a node is due only when its age is strictly greater than the limit.
        Some(self.origin + Duration::from_millis(u64::from(since) + 1))
    }

    fn find_oldest_idle(&self) -> Millis {
        let rows = self.seen.iter().zip(&self.idle);
        // Signed values let this loop vectorize; see `signed`.
        let since =
            |(seen, idle): (&Millis, &bool)| if *idle { seen.cast_signed() } else { i32::MAX };
        match rows.map(since).fold(i32::MAX, i32::min) {
            i32::MAX => Millis::MAX,
            since => since.cast_unsigned(),
        }
    }

    /// Builds a roster whose unit can express ages up to `longest`. Peers need no greater ages.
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

    /// Builds a bare roster, which has only the membership digest and this node's revision. Older
    /// releases treat it as a membership mismatch and briefly send more gossip.
    pub(crate) fn bare_roster(&self, mine: Revision) -> Roster {
        Roster::new(self.members, mine, Unit::default(), [], &[])
    }

    /// Returns whether `roster` has no rows and its membership digest matches this table.
    pub(crate) fn is_bare(&self, roster: &Roster) -> bool {
        roster.members == self.members && roster.ages().is_empty()
    }

    /// Merges a roster that was sent at `sent`. Returns `false` if its membership differs.
    ///
    /// A row is used only if its revision equals the known one. Otherwise the node's last-seen time
    /// grows old, which makes this node ping it directly and learn its new state.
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
            // Ages are rounded down, so add one unit to never overestimate the time.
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
    fn merge_uses_only_rows_with_known_revision() {
        let (mut ours, mut theirs) = (table_of(b"abc"), table_of(b"abc"));
        for index in 0..3 {
            ours.revise(index, [1, 1]);
            theirs.revise(index, if index == 1 { [2, 2] } else { [1, 1] });
            theirs.record(index, at(100));
        }
        assert!(ours.merge(&theirs.roster([1, 1], at(120), LONGEST), at(130)));
        assert_eq!(ours.seen(0), Some(at(109)));
        assert_eq!(ours.seen(1), None, "it has something new to say");
        // An older time does not overwrite a newer one.
        ours.record(2, at(128));
        assert!(ours.merge(&theirs.roster([1, 1], at(121), LONGEST), at(130)));
        assert_eq!(ours.seen(2), Some(at(128)));
    }

    #[test]
    fn bare_roster_matches_only_same_membership() {
        let ours = table_of(b"abc");
        assert!(ours.is_bare(&table_of(b"abc").bare_roster([1, 1])));
        assert!(!ours.is_bare(&table_of(b"abd").bare_roster([1, 1])));
        assert!(!ours.is_bare(&ours.roster([1, 1], at(1), LONGEST)));
    }

    #[test]
    fn merge_rejects_different_membership() {
        let mut ours = table_of(b"abc");
        assert!(!ours.merge(&table_of(b"abd").roster([1, 1], at(1), LONGEST), at(1)));
        assert!(!ours.merge(&table_of(b"ab").roster([1, 1], at(1), LONGEST), at(1)));
        ours.remove(1, &NodeId::parse(&[b'b'; 40]).unwrap());
        assert!(ours.merge(&table_of(b"ac").roster([1, 1], at(1), LONGEST), at(1)));
    }

    #[test]
    fn idle_node_not_seen_for_max_age_wakes_once() {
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

    #[test]
    fn tick_shortly_before_idle_deadline_refreshes_it() {
        let mut table = table_of(b"a");
        table.record(0, at(1000));
        table.set_idle(0);
        table.record(0, at(1500));
        assert_eq!(table.wake(at(1650), Duration::from_millis(700)), []);
        assert_eq!(table.oldest_idle_time(), Some(at(1501)));
    }

    #[test]
    fn merged_age_is_rounded_up_by_at_most_one_unit() {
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

    #[test]
    fn moving_the_origin_preserves_recent_times() {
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
