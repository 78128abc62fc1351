//! Buffer management of a list node: resizing, and shifting elements to open or close a gap.

use super::Node;
use crate::defrag::Mover;
use crate::encodings::list::End;

/// Minimum capacity in bytes of a node's buffer once the buffer has had to grow.
const MIN_CAPACITY: usize = 64;

impl Node {
    /// Releases the buffer's spare capacity if it exceeds 1/8 of the used size.
    pub(in crate::encodings::list) fn fit(&mut self) {
        let len = self.as_bytes().len();
        if self.memory.len() - len > len / 8 {
            *self = Self::from_buffer(self.as_bytes().into(), self.count, self.plain);
        }
    }

    /// Halves the buffer if it is less than a quarter full.
    #[inline]
    pub(super) fn shrink_if_sparse(&mut self) {
        let (len, capacity) = (self.end - self.start, self.memory.len());
        if capacity > MIN_CAPACITY && len < capacity / 4 {
            self.reallocate(capacity / 2, (capacity / 2 - len) / 2);
        }
    }

    /// Replaces the `old` bytes at offset `at` with a gap of `new` bytes, shifting the bytes on one
    /// side. Returns the gap, which the caller must fill.
    #[inline]
    pub(super) fn reshape(&mut self, at: usize, old: usize, new: usize) -> &mut [u8] {
        let (before, after) = (at, self.end - self.start - at - old);
        match self.side_for(before, after, new.saturating_sub(old)) {
            End::Left => {
                let start = self.start + old - new;
                let moving = self.start..self.start + before;
                self.memory.copy_within(moving, start);
                self.start = start;
            }
            End::Right => {
                let moving = self.end - after..self.end;
                let to = self.start + at + new;
                self.memory.copy_within(moving, to);
                self.end = to + after;
            }
        }
        let from = self.start + at;
        self.memory.get_mut(from..from + new).unwrap_or_default()
    }

    /// Chooses how to open a gap of `more` bytes in the node. Returns `End::Left` to shift the
    /// `before` bytes that precede the gap, or `End::Right` to shift the `after` bytes that follow
    /// it.
    ///
    /// Prefers the side with fewer bytes to move. Reallocates the buffer if there is not enough
    /// room.
    #[inline]
    fn side_for(&mut self, before: usize, after: usize, more: usize) -> End {
        let (left, right) = (self.start, self.memory.len() - self.end);
        let in_the_middle = before.min(after) > 0;
        let (side, room, other, other_room) = if before <= after {
            (End::Left, left, End::Right, right)
        } else {
            (End::Right, right, End::Left, left)
        };
        if room >= more {
            side
        } else if in_the_middle && other_room >= more {
            other
        } else {
            self.make_room(side, more, other_room > 0);
            side
        }
    }

    /// Reallocates the buffer so that at least `more` bytes are free on `side`. If `both` is set,
    /// the spare room is divided between the two sides; otherwise, `side` gets all of it.
    fn make_room(&mut self, side: End, more: usize, both: bool) {
        /// Cap on the buffer's capacity in bytes, which applies as long as the elements fit within
        /// it. It equals the default size limit of a list node (`list-max-listpack-size -2`).
        const DEFAULT_NODE_BYTES: usize = 8192;
        let len = self.end - self.start;
        let needed = len + more;
        let ample = (needed + needed / 8).next_power_of_two();
        let capacity = if needed <= DEFAULT_NODE_BYTES {
            ample.clamp(MIN_CAPACITY, DEFAULT_NODE_BYTES)
        } else {
            ample
        };
        let free = capacity - len;
        let on_side = if both { more.max(free / 2) } else { free };
        let in_front = match side {
            End::Left => on_side,
            End::Right => free - on_side,
        };
        self.reallocate(capacity, in_front);
    }

    /// Moves the elements to a new buffer of `capacity` bytes, leaving `in_front` bytes free before
    /// them.
    fn reallocate(&mut self, capacity: usize, in_front: usize) {
        let len = self.end - self.start;
        let mut memory = vec![0; capacity].into_boxed_slice();
        if let Some(target) = memory.get_mut(in_front..in_front + len) {
            target.copy_from_slice(self.as_bytes());
        }
        self.memory = memory;
        self.start = in_front;
        self.end = in_front + len;
    }

    pub(crate) fn defragment(&mut self, mover: &mut Mover<'_>) {
        mover.slice(&mut self.memory);
    }
}
