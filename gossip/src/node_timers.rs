//! Per-node timers that determine when a tick must next check each node.
//!
//! A node needs no work before its timer expires. Any change that makes work due sooner must move
//! the timer earlier; an early check is harmless.

use alloc::vec::Vec;

use shoal_prefetch::prefetch;
use shoal_slots::Instant;

const NEVER: Instant = Instant::from_micros(u64::MAX);

/// The number of adjacent timers in a block. The earliest deadline of each block is cached, so that
/// finding the due timers scans only the blocks that have one.
const BLOCK: usize = 32;

/// One deadline per node, in node table order.
#[derive(Clone, Debug)]
pub(crate) struct NodeTimers {
    times: Vec<Instant>,
    /// The earliest deadline in each block of [`BLOCK`] adjacent timers, so that blocks without a
    /// due timer can be skipped.
    blocks: Vec<Instant>,
    /// The earliest deadline overall.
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
    pub(crate) fn insert(&mut self, index: usize) {
        self.times.insert(index, NEVER);
        self.find_earliest(index);
    }

    pub(crate) fn remove(&mut self, index: usize) {
        self.times.remove(index);
        self.find_earliest(index);
        self.next = earliest(&self.blocks);
    }

    /// Recomputes the earliest deadline of each block, after an insertion or removal has shifted
    /// the timers from `index` on.
    fn find_earliest(&mut self, index: usize) {
        let first = index / BLOCK;
        self.blocks.truncate(first);
        self.blocks
            .extend(self.times[first * BLOCK..].chunks(BLOCK).map(earliest));
    }

    pub(crate) fn prefetch(&self, index: usize) {
        prefetch(self.times.as_ptr().wrapping_add(index));
        prefetch(self.blocks.as_ptr().wrapping_add(index / BLOCK));
    }

    /// Sets a timer to `at`, unless it is already set to an earlier time.
    pub(crate) fn set(&mut self, index: usize, at: Instant) {
        if let Some(time) = self.times.get_mut(index) {
            *time = at.min(*time);
            self.blocks[index / BLOCK] = at.min(self.blocks[index / BLOCK]);
            self.next = at.min(self.next);
        }
    }

    /// Cancels a timer, unless it is already due. A due timer is kept because the next tick still
    /// has work to do for that node.
    pub(crate) fn cancel(&mut self, index: usize, now: Instant) {
        let Some(time) = self.times.get_mut(index).filter(|time| **time > now) else {
            return;
        };
        let block = index / BLOCK;
        if core::mem::replace(time, NEVER) == self.blocks[block] {
            self.blocks[block] = self.times.chunks(BLOCK).nth(block).map_or(NEVER, earliest);
            self.next = earliest(&self.blocks);
        }
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        (self.next != NEVER).then_some(self.next)
    }

    /// Returns the indices of the due timers in ascending order, and clears those timers.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<usize> {
        let mut due = Vec::new();
        if self.next > now {
            return due;
        }
        let blocks = self.blocks.iter_mut().zip(self.times.chunks_mut(BLOCK));
        for (block, (next, times)) in blocks.enumerate().filter(|(_, (next, _))| **next <= now) {
            for (time, index) in times.iter_mut().zip(block * BLOCK..) {
                if *time <= now {
                    *time = NEVER;
                    due.push(index);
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
    fn timer_set_several_times_fires_once_at_earliest_deadline() {
        let at = Instant::from_micros;
        let mut timers = NodeTimers::default();
        for index in 0..3 {
            timers.insert(index);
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
    fn timer_still_fires_after_node_insertion_or_removal_shifts_its_index() {
        let mut timers = NodeTimers::default();
        (0..3 * BLOCK).for_each(|index| timers.insert(index));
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
    fn canceling_a_timer_has_no_effect_once_it_is_due() {
        let at = Instant::from_micros;
        let mut timers = NodeTimers::default();
        (0..2 * BLOCK).for_each(|index| timers.insert(index));
        for (index, time) in [(0, 5), (BLOCK, 7), (BLOCK + 1, 9)] {
            timers.set(index, at(time));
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
