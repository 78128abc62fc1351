//! When each node was last heard of, by us or by others, in columns beside the table of nodes.
//!
//! It is what [`Roster`]s are made from and what they are entered into. Passes over it are made all the time, for
//! every heartbeat and with many ticks, so it is laid out for them: a thousand nodes take less than a microsecond.

use alloc::vec::Vec;
use core::time::Duration;

use sha2::{Digest, Sha256};
use shoal_prefetch::prefetch;
use shoal_slots::{Instant, NodeId};

use crate::wire::{NO_REVISION, Revision, Roster, TOO_OLD, Unit};

/// Milliseconds since the origin. Half the size of an [`Instant`], and so is the time of a pass.
pub(crate) type Millis = u32;

/// The origin is moved when it is this far back, long before the milliseconds run out.
const ORIGIN_AGE_MAX: Millis = Millis::MAX / 2;

/// As far back it is then: a node that was heard before was heard at the origin.
const ORIGIN_AGE_MIN: Millis = Millis::MAX / 4;

/// In the last seventh of a rest any tick looks whether the node was heard meanwhile. Of the usual 7.5 seconds that is more than the
/// second between two random pings.
const EARLY_PART: Millis = 7;

/// One row for each node, in the order of the table.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastHeard {
    /// The sum of the digests of all ids.
    members: u64,
    origin: Instant,
    /// Zero: never.
    heard: Vec<Millis>,
    /// When each node answered ourselves last; zero: never.
    pongs: Vec<Millis>,
    /// Which state of the node we know, in its own count.
    revisions: Vec<Revision>,
    /// How many nodes have told us a revision, and so understand rosters.
    readers: usize,
    /// Nothing has to be done about the node as long as it is heard of.
    resting: Vec<bool>,
    /// No resting node was heard before.
    rests_since: Millis,
}

/// Two tables have the same sum by chance once in 2^64. A member that makes up ids can bring about more, and gains
/// nothing: a peer that believes its rosters would have believed the ages that it makes up, too.
pub(crate) fn digest(id: &NodeId) -> u64 {
    let digest: [u8; 32] = Sha256::digest(id.as_bytes()).into();
    digest
        .first_chunk()
        .map_or(0, |head| u64::from_be_bytes(*head))
}

/// Every x86-64 processor compares signed numbers four at a time, but not unsigned ones. No time in a column is beyond
/// [`ORIGIN_AGE_MAX`], so all fit.
fn signed(millis: Millis) -> i32 {
    i32::try_from(millis).unwrap_or(i32::MAX)
}

impl LastHeard {
    pub(crate) fn insert(&mut self, place: usize, id: &NodeId) {
        self.members = self.members.wrapping_add(digest(id));
        self.heard.insert(place, 0);
        self.pongs.insert(place, 0);
        self.revisions.insert(place, NO_REVISION);
        self.resting.insert(place, false);
    }

    pub(crate) fn remove(&mut self, place: usize, id: &NodeId) {
        self.members = self.members.wrapping_sub(digest(id));
        self.heard.remove(place);
        self.pongs.remove(place);
        self.revise(place, NO_REVISION);
        self.revisions.remove(place);
        self.resting.remove(place);
    }

    pub(crate) fn prefetch(&self, place: usize) {
        prefetch(self.heard.as_ptr().wrapping_add(place));
        prefetch(self.revisions.as_ptr().wrapping_add(place));
    }

    fn millis(&self, at: Instant) -> Millis {
        Millis::try_from(at.since(self.origin).as_millis()).unwrap_or(Millis::MAX)
    }

    /// We have heard a node ourselves.
    pub(crate) fn hear(&mut self, place: usize, now: Instant) {
        if self.millis(now) > ORIGIN_AGE_MAX {
            self.move_origin(now);
        }
        let now = self.millis(now);
        if let Some(heard) = self.heard.get_mut(place) {
            *heard = now;
        }
    }

    pub(crate) fn set_pong(&mut self, place: usize, at: Option<Instant>) {
        let at = at.map_or(0, |at| self.millis(at).max(1));
        if let Some(pong) = self.pongs.get_mut(place) {
            *pong = at;
        }
    }

    /// Greater for a node that has answered ourselves later.
    pub(crate) fn pong(&self, place: usize) -> Millis {
        self.pongs.get(place).copied().unwrap_or_default()
    }

    fn move_origin(&mut self, now: Instant) {
        let by = self.millis(now) - ORIGIN_AGE_MIN;
        self.origin += Duration::from_millis(by.into());
        let times = self.heard.iter_mut().chain(&mut self.pongs);
        for heard in times.filter(|heard| **heard > 0) {
            *heard = heard.saturating_sub(by).max(1);
        }
        self.rests_since = self.longest_rest();
    }

    /// What a node says about itself has this number now.
    pub(crate) fn revise(&mut self, place: usize, revision: Revision) {
        if let Some(known) = self.revisions.get_mut(place) {
            self.readers += usize::from(revision != NO_REVISION);
            self.readers -= usize::from(*known != NO_REVISION);
            *known = revision;
        }
    }

    /// When any node last heard a node, if one did.
    pub(crate) fn heard(&self, place: usize) -> Option<Instant> {
        let heard = self.heard.get(place).filter(|heard| **heard > 0)?;
        Some(self.origin + Duration::from_millis((*heard).into()))
    }

    pub(crate) const fn readers(&self) -> usize {
        self.readers
    }

    /// Lets a node rest until no node has heard of it for too long.
    pub(crate) fn rest(&mut self, place: usize) {
        if let Some((resting, heard)) = self.resting.get_mut(place).zip(self.heard.get(place)) {
            *resting = true;
            self.rests_since = self.rests_since.min(*heard);
        }
    }

    /// The places of resting nodes that no node has heard for longer than that. They rest no more.
    pub(crate) fn wake(&mut self, now: Instant, patience: Duration) -> Vec<usize> {
        let patience = Millis::try_from(patience.as_millis()).unwrap_or(Millis::MAX);
        let limit = self.millis(now).saturating_sub(patience);
        // The one that rested longest has nearly always been heard since. Found out a little early, that needs no tick of its own.
        if self.rests_since < limit.saturating_add(patience / EARLY_PART) {
            self.rests_since = self.longest_rest();
        }
        if self.rests_since >= limit {
            return Vec::new();
        }
        let rows = self.heard.iter().zip(&mut self.resting).enumerate();
        let overdue = rows.filter(|(_, (heard, resting))| **resting && **heard < limit);
        let woken = overdue.map(|(place, (_, resting))| {
            *resting = false;
            place
        });
        let woken = woken.collect();
        self.rests_since = self.longest_rest();
        woken
    }

    /// When the resting node was heard that no node has heard for longest; as it was when that was last looked for, so perhaps it
    /// has been heard since.
    pub(crate) fn rest_until(&self) -> Option<Instant> {
        let since = (self.rests_since != Millis::MAX).then_some(self.rests_since)?;
        // Only what is older than the limit is overdue.
        Some(self.origin + Duration::from_millis(u64::from(since) + 1))
    }

    fn longest_rest(&self) -> Millis {
        let rows = self.heard.iter().zip(&self.resting);
        // See `signed`.
        let since = |(heard, resting): (&Millis, &bool)| match resting {
            true => heard.cast_signed(),
            false => i32::MAX,
        };
        match rows.map(since).fold(i32::MAX, i32::min) {
            i32::MAX => Millis::MAX,
            since => since.cast_unsigned(),
        }
    }

    /// What we tell others. No peer asks whether an age beyond `longest` is right.
    pub(crate) fn roster(&self, mine: Revision, now: Instant, longest: Duration) -> Roster {
        let longest = Millis::try_from(longest.as_millis()).unwrap_or(Millis::MAX);
        let unit = Unit::for_ages_up_to(longest);
        let now = signed(self.millis(now));
        let age = |heard: &Millis| {
            let age = now.wrapping_sub(heard.cast_signed()) >> unit.shift();
            let age = if *heard == 0 { TOO_OLD.into() } else { age };
            age.clamp(0, TOO_OLD.into()) as u8
        };
        let ages = self.heard.iter().map(age);
        Roster::new(self.members, mine, unit, ages, &self.revisions)
    }

    /// A roster without ages: it tells only which nodes we know, and our revision. A release that does not expect one takes it for
    /// that of other nodes, and gossips more for a moment.
    pub(crate) fn bare_roster(&self, mine: Revision) -> Roster {
        Roster::new(self.members, mine, Unit::default(), [], &[])
    }

    /// Whether it is such a one, of a node that knows the same nodes as we.
    pub(crate) fn is_bare(&self, roster: &Roster) -> bool {
        roster.members == self.members && roster.ages().is_empty()
    }

    /// Takes over what another node has heard and told at that time; false if it knows other nodes than we.
    ///
    /// A word counts only if it says what we know already: else the node itself has to be asked, which happens when its
    /// last word that counts has become old.
    pub(crate) fn merge(&mut self, roster: &Roster, sent: Instant) -> bool {
        if roster.members != self.members || roster.ages().len() != self.heard.len() {
            return false;
        }
        let sent = signed(self.millis(sent));
        let unit = roster.unit.shift();
        let theirs = roster.ages().iter().zip(roster.revisions());
        let ours = self.heard.iter_mut().zip(&self.revisions);
        for ((heard, known), (age, revision)) in ours.zip(theirs) {
            let [revision, known, none] = [*revision, *known, NO_REVISION].map(u16::from_ne_bytes);
            let counts = (*age != TOO_OLD) & (revision == known) & (known != none);
            // Ages are rounded down.
            let at = sent.wrapping_sub((i32::from(*age) + 1) << unit);
            let is_later = counts & (at > heard.cast_signed());
            *heard = if is_later { at.cast_unsigned() } else { *heard };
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

    fn heard(letters: &[u8]) -> LastHeard {
        let mut table = LastHeard::default();
        for (place, letter) in letters.iter().enumerate() {
            table.insert(place, &NodeId::parse(&[*letter; 40]).unwrap());
        }
        table
    }

    #[test]
    fn what_others_heard_counts_if_it_is_no_news() {
        let (mut ours, mut theirs) = (heard(b"abc"), heard(b"abc"));
        for place in 0..3 {
            ours.revise(place, [1, 1]);
            theirs.revise(place, if place == 1 { [2, 2] } else { [1, 1] });
            theirs.hear(place, at(100));
        }
        assert!(ours.merge(&theirs.roster([1, 1], at(120), LONGEST), at(130)));
        assert_eq!(ours.heard(0), Some(at(109)));
        assert_eq!(ours.heard(1), None, "it has something new to say");
        // Older words take nothing back.
        ours.hear(2, at(128));
        assert!(ours.merge(&theirs.roster([1, 1], at(121), LONGEST), at(130)));
        assert_eq!(ours.heard(2), Some(at(128)));
    }

    #[test]
    fn a_bare_roster_tells_whether_tables_agree() {
        let ours = heard(b"abc");
        assert!(ours.is_bare(&heard(b"abc").bare_roster([1, 1])));
        assert!(!ours.is_bare(&heard(b"abd").bare_roster([1, 1])));
        assert!(!ours.is_bare(&ours.roster([1, 1], at(1), LONGEST)));
    }

    #[test]
    fn other_nodes_make_another_roster() {
        let mut ours = heard(b"abc");
        assert!(!ours.merge(&heard(b"abd").roster([1, 1], at(1), LONGEST), at(1)));
        assert!(!ours.merge(&heard(b"ab").roster([1, 1], at(1), LONGEST), at(1)));
        ours.remove(1, &NodeId::parse(&[b'b'; 40]).unwrap());
        assert!(ours.merge(&heard(b"ac").roster([1, 1], at(1), LONGEST), at(1)));
    }

    #[test]
    fn a_resting_node_wakes_once_when_nobody_hears_it() {
        let mut table = heard(b"ab");
        table.hear(0, at(1000));
        table.hear(1, at(1000));
        table.rest(1);
        let patience = Duration::from_millis(450);
        assert_eq!(table.wake(at(1450), patience), []);
        assert_eq!(table.rest_until(), Some(at(1001)));
        assert_eq!(table.wake(at(1451), patience), [1]);
        assert_eq!(table.wake(at(1452), patience), []);
    }

    #[test]
    fn a_tick_shortly_before_a_rest_ends_finds_that_it_goes_on() {
        let mut table = heard(b"a");
        table.hear(0, at(1000));
        table.rest(0);
        table.hear(0, at(1500));
        assert_eq!(table.wake(at(1650), Duration::from_millis(700)), []);
        assert_eq!(table.rest_until(), Some(at(1501)));
    }

    #[test]
    fn an_age_comes_out_older_by_a_unit_at_most_and_never_younger() {
        let (mut ours, mut theirs) = (heard(b"a"), heard(b"a"));
        ours.revise(0, [1, 1]);
        theirs.revise(0, [1, 1]);
        for heard in 10_000..10_100 {
            theirs.hear(0, at(heard));
            let roster = theirs.roster([1, 1], at(12_000), Duration::from_secs(15));
            assert!(ours.merge(&roster, at(12_000)));
            let read = ours.heard(0).unwrap();
            assert!(read <= at(heard) && read + Duration::from_millis(64) >= at(heard));
        }
    }

    #[test]
    fn times_go_on_when_the_origin_moves() {
        let day = 24 * 3600 * 1000;
        let mut table = heard(b"abc");
        table.hear(0, at(5));
        table.hear(1, at(day * 24));
        table.rest(1);
        table.hear(2, at(day * 26));
        assert_eq!(table.heard(1), Some(at(day * 24)));
        assert_eq!(table.heard(2), Some(at(day * 26)));
        assert!(table.heard(0).is_some_and(|heard| heard < at(day * 24)));
        assert_eq!(table.rest_until(), Some(at(day * 24 + 1)));
        assert_eq!(table.wake(at(day * 26), Duration::from_secs(1)), [1]);
    }
}
