//! A node's slots stored as ranges (runs). A 2 KiB bitmap per owner would dominate memory use in a
//! large cluster, and slots are nearly always assigned in contiguous ranges.

use shoal_slots::{Slot, SlotSet};
use smallvec::SmallVec;

/// A node's slots as inclusive ranges (runs), ascending and never adjacent. Up to four ranges are
/// stored inline, which saves a pointer dereference per heartbeat.
#[derive(Clone, Debug, Default)]
pub(crate) struct Runs(SmallVec<(u16, u16), 4>);

impl Runs {
    /// Returns the index of the slot range that contains `slot`, or of the first range after it.
    fn at(&self, slot: u16) -> usize {
        self.0.partition_point(|(_, last)| *last < slot)
    }

    pub(crate) fn insert(&mut self, slot: Slot) {
        let slot = slot.get();
        let at = self.at(slot);
        let (before, from) = self.0.split_at_mut(at);
        let previous = before.last_mut().filter(|(_, last)| *last + 1 == slot);
        let next = from.first_mut().filter(|(first, _)| *first <= slot + 1);
        match (previous, next) {
            (_, Some((first, _))) if *first <= slot => {}
            (Some(previous), Some(next)) => {
                previous.1 = next.1;
                self.0.remove(at);
            }
            (Some(previous), None) => previous.1 = slot,
            (None, Some(next)) => next.0 = slot,
            (None, None) => self.0.insert(at, (slot, slot)),
        }
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        let slot = slot.get();
        let at = self.at(slot);
        let Some(run) = self.0.get_mut(at).filter(|(first, _)| *first <= slot) else {
            return;
        };
        let (first, last) = *run;
        match (first == slot, last == slot) {
            (true, true) => {
                self.0.remove(at);
            }
            (true, false) => run.0 = slot + 1,
            (false, true) => run.1 = slot - 1,
            (false, false) => {
                run.1 = slot - 1;
                self.0.insert(at + 1, (slot + 1, last));
            }
        }
    }

    pub(crate) fn as_slice(&self) -> &[(u16, u16)] {
        &self.0
    }

    pub(crate) fn add_to(&self, set: &mut SlotSet) {
        for (first, last) in &self.0 {
            if let (Some(first), Some(last)) = (Slot::new(*first), Slot::new(*last)) {
                set.insert_range(first..=last);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use rand_core::{Rng, SeedableRng};
    use rand_pcg::Pcg64Mcg;

    use super::*;

    #[test]
    fn slot_ranges_match_slot_bitmap_after_random_inserts_and_removes() {
        let mut rng = Pcg64Mcg::seed_from_u64(3);
        let (mut runs, mut set) = (Runs::default(), SlotSet::new());
        for _ in 0..20_000 {
            let near_an_end = rng.next_u32() % 2 * 16_344;
            let number = near_an_end + rng.next_u32() % 40;
            let slot = Slot::new(u16::try_from(number).unwrap()).unwrap();
            if rng.next_u32() % 2 == 0 {
                runs.insert(slot);
                set.insert(slot);
            } else {
                runs.remove(slot);
                set.remove(slot);
            }
            let mut held = SlotSet::new();
            runs.add_to(&mut held);
            assert_eq!(held, set);
            assert!(runs.0.windows(2).all(|pair| pair[0].1 + 1 < pair[1].0));
        }
    }
}
