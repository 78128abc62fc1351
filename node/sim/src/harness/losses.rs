//! The acknowledged writes that a run may have lost. All others must survive.

use core::time::Duration;

use shoal_slots::{DatabaseSet, SlotSet};

use super::layout::Place;

/// The earliest and the latest time at which something has happened.
pub(super) type Period = [Duration; 2];

/// The period of a write whose time is not known.
pub(super) const ANY_TIME: Period = [Duration::ZERO, Duration::MAX];

pub(super) struct Losses {
    /// The writes that failovers and restarts may have undone, by their slots and their time.
    rollbacks: Vec<(Scope, Period)>,
    /// The slots in which keys may have been evicted, and the time of the last eviction.
    evictions: Vec<(Scope, Duration)>,
    /// Whether the nodes also evict keys without a TTL.
    evicts_any_key: bool,
    /// The databases that are unsharded now.
    pub(super) unsharded: DatabaseSet,
}

/// The keys that some slots had at the time of a loss. A later conversion does not change them.
#[derive(PartialEq)]
struct Scope(SlotSet, DatabaseSet);

impl Scope {
    fn contains(&self, place: Place) -> bool {
        self.0.contains(place.slot(&self.1))
    }
}

impl Losses {
    pub(super) fn new(evicts_any_key: bool) -> Self {
        Self {
            rollbacks: Vec::new(),
            evictions: Vec::new(),
            evicts_any_key,
            unsharded: DatabaseSet::default(),
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.rollbacks.is_empty() && self.evictions.is_empty()
    }

    /// Excuses the writes that `slots` have received in a period. Returns `false` if that only
    /// extends an earlier excuse.
    pub(super) fn excuse(&mut self, slots: &SlotSet, period: Period) -> bool {
        let scope = Scope(slots.clone(), self.unsharded);
        let mut known = self.rollbacks.iter_mut().rev();
        if let Some((_, it)) = known.find(|it| overlap(it.1, period) && it.0 == scope) {
            *it = [it[0].min(period[0]), it[1].max(period[1])];
            return false;
        }
        self.rollbacks.push((scope, period));
        true
    }

    pub(super) fn note_eviction(&mut self, slots: SlotSet, now: Duration) {
        let scope = Scope(slots, self.unsharded);
        self.evictions.retain(|it| it.0 != scope);
        self.evictions.push((scope, now));
    }

    /// Returns whether a write to a key without a TTL may have been undone or evicted.
    pub(super) fn excuses(&self, place: Place, written: Period) -> bool {
        self.may_have_undone(place, written)
            || self.evicts_any_key && self.may_have_evicted(place, written[0])
    }

    /// Like [`Self::excuses`], for a key that may have a TTL.
    pub(super) fn excuses_volatile(&self, place: Place, written: Period) -> bool {
        self.may_have_undone(place, written) || self.may_have_evicted(place, written[0])
    }

    pub(super) fn may_have_undone(&self, place: Place, written: Period) -> bool {
        (self.rollbacks.iter())
            .any(|(scope, period)| scope.contains(place) && overlap(*period, written))
    }

    pub(super) fn may_have_evicted(&self, place: Place, since: Duration) -> bool {
        (self.evictions.iter()).any(|(scope, time)| scope.contains(place) && *time >= since)
    }
}

fn overlap(one: Period, other: Period) -> bool {
    one[0] <= other[1] && other[0] <= one[1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rollback_excuses_only_writes_of_its_slots_and_period() {
        let [place, other] = ["a", "b"].map(|it| Place::of(0, it));
        let period = |from, to| [from, to].map(Duration::from_secs);
        let mut losses = Losses::new(false);
        losses.excuse(&SlotSet::from_iter([place.hashed]), period(3, 5));
        losses.excuse(&SlotSet::from_iter([place.hashed]), period(9, 10));
        assert!(losses.excuses(place, period(2, 4)));
        assert!(!losses.excuses(other, period(2, 4)));
        for outside in [period(1, 2), period(6, 8), period(11, 12)] {
            assert!(!losses.excuses(place, outside));
        }
    }

    #[test]
    fn rollback_excuses_the_keys_that_its_slots_had_then() {
        let [place, other] = [0, 1].map(|db| Place::of(db, "a"));
        let mut losses = Losses::new(false);
        losses.unsharded = DatabaseSet::from_iter([0]);
        losses.excuse(&SlotSet::from_iter(losses.unsharded.slot_of(0)), ANY_TIME);
        losses.unsharded = DatabaseSet::default();
        assert!(losses.excuses(place, ANY_TIME));
        assert!(!losses.excuses(other, ANY_TIME));
    }
}
