//! The acknowledged writes that a run may have lost. All others must survive.

use core::time::Duration;

use shoal_slots::{Slot, SlotSet};

/// The earliest and the latest time at which something has happened.
pub(super) type Period = [Duration; 2];

/// The period of a write whose time is not known.
pub(super) const ANY_TIME: Period = [Duration::ZERO, Duration::MAX];

pub(super) struct Losses {
    /// The writes that failovers and restarts may have undone, by their slots and their time.
    rollbacks: Vec<(SlotSet, Period)>,
    /// The slots in which keys may have been evicted, and the time of the last eviction.
    evictions: Vec<(SlotSet, Duration)>,
    /// Whether the nodes also evict keys without a TTL.
    evicts_any_key: bool,
}

impl Losses {
    pub(super) const fn new(evicts_any_key: bool) -> Self {
        Self {
            rollbacks: Vec::new(),
            evictions: Vec::new(),
            evicts_any_key,
        }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.rollbacks.is_empty() && self.evictions.is_empty()
    }

    /// Excuses the writes that `slots` have received in a period. Returns `false` if that only
    /// extends an earlier excuse.
    pub(super) fn excuse(&mut self, slots: &SlotSet, period: Period) -> bool {
        let mut known = self.rollbacks.iter_mut().rev();
        if let Some((_, it)) = known.find(|it| overlap(it.1, period) && it.0 == *slots) {
            *it = [it[0].min(period[0]), it[1].max(period[1])];
            return false;
        }
        self.rollbacks.push((slots.clone(), period));
        true
    }

    pub(super) fn note_eviction(&mut self, slots: SlotSet, now: Duration) {
        self.evictions.retain(|it| it.0 != slots);
        self.evictions.push((slots, now));
    }

    /// Returns whether a write to a key without a TTL may have been undone or evicted.
    pub(super) fn excuses(&self, slot: Slot, written: Period) -> bool {
        self.may_have_undone(slot, written)
            || self.evicts_any_key && self.may_have_evicted(slot, written[0])
    }

    /// Like [`Self::excuses`], for a key that may have a TTL.
    pub(super) fn excuses_volatile(&self, slot: Slot, written: Period) -> bool {
        self.may_have_undone(slot, written) || self.may_have_evicted(slot, written[0])
    }

    pub(super) fn may_have_undone(&self, slot: Slot, written: Period) -> bool {
        (self.rollbacks.iter())
            .any(|(slots, period)| slots.contains(slot) && overlap(*period, written))
    }

    pub(super) fn may_have_evicted(&self, slot: Slot, since: Duration) -> bool {
        (self.evictions.iter()).any(|(slots, time)| slots.contains(slot) && *time >= since)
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
        let [slot, other] = [b"a", b"b"].map(|it| Slot::of_key(it));
        let period = |from, to| [from, to].map(Duration::from_secs);
        let mut losses = Losses::new(false);
        losses.excuse(&SlotSet::from_iter([slot]), period(3, 5));
        losses.excuse(&SlotSet::from_iter([slot]), period(9, 10));
        assert!(losses.excuses(slot, period(2, 4)));
        assert!(!losses.excuses(other, period(2, 4)));
        for outside in [period(1, 2), period(6, 8), period(11, 12)] {
            assert!(!losses.excuses(slot, outside));
        }
    }
}
