//! Distributes the slots of some shards over others that have little memory to spare.

use core::cmp::Reverse;

use shoal_slots::{Slot, SlotSet};

use crate::planner::descending;
use crate::weights::Weights;

/// A slot is *large* if it has more than this fraction of the data that must move.
const LARGE_DIVISOR: u64 = 64;

/// Returns up to `count` slots of `sources[0]` to move next, and the index of their target in
/// `rooms`, the free bytes of the targets. Fails with a slot for which no room would remain.
///
/// Large slots go first, while the targets have the most room. The others go in ranges.
pub(crate) fn next_move(
    sources: &[&SlotSet],
    mut rooms: Vec<u64>,
    sizes: &Weights,
    count: usize,
) -> Result<(SlotSet, usize), Slot> {
    let mut slots = Vec::from_iter(sources.iter().flat_map(|it| descending(it)));
    slots.sort_by_key(|slot| Reverse(sizes.of(*slot)));
    let large = slots.iter().map(|it| sizes.of(*it)).sum::<u64>() / LARGE_DIVISOR;
    let roomiest = |rooms: &[u64]| (0..rooms.len()).max_by_key(|at| rooms[*at]);
    // The targets of the large slots of the first source, and the rooms after all large slots.
    let (mut placed, mut unreserved) = (Vec::new(), rooms.clone());
    for slot in slots {
        let size = sizes.of(slot);
        let at = roomiest(&rooms)
            .filter(|at| rooms[*at] >= size)
            .ok_or(slot)?;
        rooms[at] -= size;
        if size > large {
            unreserved[at] -= size;
            placed.extend(sources[0].contains(slot).then_some((slot, at)));
        }
    }
    if let Some(&(_, target)) = placed.first() {
        let slots = placed.iter().filter(|it| it.1 == target).map(|it| it.0);
        return Ok((slots.take(count).collect(), target));
    }
    let target = roomiest(&unreserved).unwrap_or(0);
    let mut room = unreserved.get(target).copied().unwrap_or(0);
    let mut fits = |slot: &Slot| (room.checked_sub(sizes.of(*slot)).map(|it| room = it)).is_some();
    let slots = descending(sources[0]).filter(&mut fits);
    Ok((slots.take(count).collect(), target))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Moves all slots, which have the given sizes, and returns the remaining rooms.
    fn merge(sizes: &[u64], mut rooms: Vec<u64>) -> Result<Vec<u64>, u16> {
        let mut source: SlotSet = Slot::all().take(sizes.len()).collect();
        let sizes = Weights::measured(sizes.to_vec());
        while !source.is_empty() {
            let next = next_move(&[&source], rooms.clone(), &sizes, 256);
            let (slots, target) = next.map_err(Slot::get)?;
            assert!((1..=256).contains(&slots.len()));
            rooms[target] -= sizes.sum(&slots);
            source.subtract(&slots);
        }
        Ok(rooms)
    }

    #[test]
    fn small_slots_leave_the_room_that_a_large_one_needs() {
        let sizes = [&[900][..], &[1; 600]].concat();
        assert_eq!(merge(&sizes, vec![1000, 500]), Ok(vec![0, 0]));
    }

    #[test]
    fn slot_that_fits_into_no_target_fails_the_first_move() {
        assert_eq!(merge(&[1, 900, 1], vec![800, 800]), Err(1));
    }
}
