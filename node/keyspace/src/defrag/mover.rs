//! Moves single allocations, within a budget.

use core::marker::PhantomData;
use std::collections::VecDeque;

use super::DefragStats;

/// The size in bytes of the largest allocation that is moved. Allocators give larger ones pages of
/// their own, so moving them would free nothing.
const SIZE_MAX: usize = 128 * 1024;
/// Copying this many bytes costs one unit of the budget.
const BYTES_PER_UNIT: usize = 1024;

/// The allocator's knowledge of which allocations are worth moving.
pub trait DefragHint {
    /// Returns `true` if `allocation` should be replaced with a new allocation of the same size,
    /// typically because its page is mostly free.
    fn should_move(&mut self, allocation: Allocation<'_>) -> bool;

    /// Prepares the calling thread for a series of moves. An allocator with thread caches must
    /// bypass them until [`Self::end_step`], or a move would reuse the block that the previous move
    /// has freed.
    ///
    /// The caller of [`Keyspace::defragment`](crate::Keyspace::defragment) calls this method.
    fn begin_step(&mut self) {}

    /// Reverts [`Self::begin_step`].
    fn end_step(&mut self) {}
}

/// A live, non-empty allocation of the global allocator.
#[derive(Clone, Copy, Debug)]
pub struct Allocation<'a> {
    start: *const u8,
    size: usize,
    lifetime: PhantomData<&'a [u8]>,
}

impl Allocation<'_> {
    /// Returns the address that the global allocator returned for this allocation. The pointer must
    /// not be dereferenced.
    #[must_use]
    pub const fn as_ptr(self) -> *const u8 {
        self.start
    }

    /// Returns the requested size in bytes.
    #[must_use]
    pub const fn size(self) -> usize {
        self.size
    }
}

/// The state of one call of [`Keyspace::defragment`](crate::Keyspace::defragment).
///
/// Each move allocates the new block before it frees the old one, so that the two differ.
pub(crate) struct Mover<'a> {
    hint: &'a mut dyn DefragHint,
    budget: usize,
    pub(super) stats: &'a mut DefragStats,
}

impl<'a> Mover<'a> {
    pub(crate) fn new(
        hint: &'a mut dyn DefragHint,
        budget: usize,
        stats: &'a mut DefragStats,
    ) -> Self {
        Self {
            hint,
            budget,
            stats,
        }
    }

    /// Charges one unit for a part of a table or a collection that was just visited. Returns `true`
    /// if the budget is used up.
    ///
    /// The budget is checked only after a part, so that every call makes progress.
    pub(crate) const fn finish_part(&mut self) -> bool {
        self.budget = self.budget.saturating_sub(1);
        self.budget == 0
    }

    /// Returns `true` if the caller must move the allocation of `size` bytes at `start`.
    ///
    /// Unless `size` is zero, `start` must be the first byte of a live allocation, because the hint
    /// may pass the address to the allocator.
    pub(crate) fn should_move<T>(&mut self, start: *const T, size: usize) -> bool {
        if !(1..=SIZE_MAX).contains(&size) {
            return false;
        }
        let moves = self.hint.should_move(Allocation {
            start: start.cast(),
            size,
            lifetime: PhantomData,
        });
        let mut cost = 1;
        if moves {
            self.stats.hits += 1;
            self.stats.moved_bytes += size as u64;
            cost += size / BYTES_PER_UNIT;
        } else {
            self.stats.misses += 1;
        }
        self.budget = self.budget.saturating_sub(cost);
        moves
    }

    pub(crate) fn vec<T>(&mut self, items: &mut Vec<T>) {
        if self.should_move(items.as_ptr(), items.capacity() * size_of::<T>()) {
            let mut moved = Vec::with_capacity(items.capacity());
            moved.append(items);
            *items = moved;
        }
    }

    pub(crate) fn slice<T>(&mut self, items: &mut Box<[T]>) {
        let mut vec = core::mem::take(items).into_vec();
        self.vec(&mut vec);
        *items = vec.into_boxed_slice();
    }

    pub(crate) fn deque<T>(&mut self, items: &mut VecDeque<T>) {
        // Converting a deque to a vector takes linear time.
        if items.capacity() * size_of::<T>() <= SIZE_MAX {
            let mut vec = Vec::from(core::mem::take(items));
            self.vec(&mut vec);
            *items = vec.into();
        }
    }

    pub(crate) fn boxed<T: Default>(&mut self, value: &mut Box<T>) {
        if self.should_move(&raw const **value, size_of::<T>()) {
            let moved = Box::new(core::mem::take(&mut **value));
            *value = moved;
        }
    }

    /// Like [`Self::boxed`], for a type without a default value.
    pub(crate) fn owned<T>(&mut self, value: Box<T>) -> Box<T> {
        if self.should_move(&raw const *value, size_of::<T>()) {
            Box::new(*value)
        } else {
            value
        }
    }
}
