//! When a tick has to look at each node: a column beside the table of nodes, in its order.
//!
//! A timer is a promise that nothing has to be done about a node before. Whatever makes something due earlier sets it to an
//! earlier time; to look too early costs nothing.

use alloc::vec::Vec;

use shoal_prefetch::prefetch;
use shoal_slots::Instant;

const NEVER: Instant = Instant::from_micros(u64::MAX);

/// So many neighbours are gone through when one of them is due.
const BLOCK: usize = 32;

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct NodeTimers {
    times: Vec<Instant>,
    /// The earliest of each block, so that nothing is gone through before it has come.
    blocks: Vec<Instant>,
    /// The earliest of all.
    next: Instant,
}

impl Default for NodeTimers {
    fn default() -> Self {
        Self {
            times: Vec::new(),
            blocks: Vec::new(),
            next: NEVER,
        }
    }
}

impl NodeTimers {
    /// A node without a timer takes this place in the table.
    pub(crate) fn insert(&mut self, place: usize) {
        self.times.insert(place, NEVER);
        self.find_earliest(place);
    }

    pub(crate) fn remove(&mut self, place: usize) {
        self.times.remove(place);
        self.find_earliest(place);
        self.next = earliest(&self.blocks);
    }

    /// The timers have moved from this place on.
    fn find_earliest(&mut self, place: usize) {
        let first = place / BLOCK;
        self.blocks.truncate(first);
        self.blocks
            .extend(self.times[first * BLOCK..].chunks(BLOCK).map(earliest));
    }

    pub(crate) fn prefetch(&self, place: usize) {
        prefetch(self.times.as_ptr().wrapping_add(place));
        prefetch(self.blocks.as_ptr().wrapping_add(place / BLOCK));
    }

    /// A tick looks at the node by then. An earlier time stays.
    pub(crate) fn set(&mut self, place: usize, at: Instant) {
        if let Some(time) = self.times.get_mut(place) {
            *time = at.min(*time);
            self.blocks[place / BLOCK] = at.min(self.blocks[place / BLOCK]);
            self.next = at.min(self.next);
        }
    }

    /// Takes a timer back. One that is due stays: it was set because something has happened.
    pub(crate) fn cancel(&mut self, place: usize, now: Instant) {
        let Some(time) = self.times.get_mut(place).filter(|time| **time > now) else {
            return;
        };
        let block = place / BLOCK;
        if core::mem::replace(time, NEVER) == self.blocks[block] {
            self.blocks[block] = self.times.chunks(BLOCK).nth(block).map_or(NEVER, earliest);
            self.next = earliest(&self.blocks);
        }
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        (self.next != NEVER).then_some(self.next)
    }

    /// The places whose time has come, in their order. They have no timers any more.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<usize> {
        let mut due = Vec::new();
        if self.next > now {
            return due;
        }
        let blocks = self.blocks.iter_mut().zip(self.times.chunks_mut(BLOCK));
        for (block, (next, times)) in blocks.enumerate().filter(|(_, (next, _))| **next <= now) {
            for (time, place) in times.iter_mut().zip(block * BLOCK..) {
                if *time <= now {
                    *time = NEVER;
                    due.push(place);
                }
            }
            *next = earliest(times);
        }
        self.next = earliest(&self.blocks);
        due
    }
}

fn earliest(times: &[Instant]) -> Instant {
    times.iter().copied().min().unwrap_or(NEVER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_earliest_time_counts_once() {
        let at = Instant::from_micros;
        let mut timers = NodeTimers::default();
        for place in 0..3 {
            timers.insert(place);
        }
        timers.set(1, at(5));
        timers.set(0, at(9));
        timers.set(0, at(7));
        timers.set(0, at(8));
        assert_eq!(timers.take_due(at(4)), []);
        assert_eq!(timers.take_due(at(7)), [0, 1]);
        timers.set(0, at(10));
        timers.set(2, at(12));
        timers.remove(0);
        assert_eq!(timers.next(), Some(at(12)));
        assert_eq!(timers.take_due(at(99)), [1]);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn timers_that_move_into_another_block_are_still_due() {
        let mut timers = NodeTimers::default();
        (0..3 * BLOCK).for_each(|place| timers.insert(place));
        let now = Instant::from_micros(5);
        timers.set(BLOCK - 1, now);
        timers.insert(0);
        assert_eq!(timers.take_due(now), [BLOCK]);
        timers.set(2 * BLOCK, now);
        timers.remove(0);
        assert_eq!(timers.take_due(now), [2 * BLOCK - 1]);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn only_a_timer_that_is_not_due_is_taken_back() {
        let at = Instant::from_micros;
        let mut timers = NodeTimers::default();
        (0..2 * BLOCK).for_each(|place| timers.insert(place));
        for (place, time) in [(0, 5), (BLOCK, 7), (BLOCK + 1, 9)] {
            timers.set(place, at(time));
        }
        timers.cancel(0, at(5));
        assert_eq!(timers.next(), Some(at(5)));
        timers.cancel(0, at(4));
        assert_eq!(timers.next(), Some(at(7)));
        timers.cancel(BLOCK, at(4));
        assert_eq!(timers.next(), Some(at(9)));
        assert_eq!(timers.take_due(at(99)), [BLOCK + 1]);
    }
}
