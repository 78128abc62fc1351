//! Backward traversal of a listpack.
//!
//! Each element is followed by its size, in a field called the back length (`backlen`). That field
//! is decoded from right to left, lowest bits first, and leads to the start of the element.

use super::{Element, HEADER, Listpack, ListpackIter, ListpackRef, entry};

const BACK_LENGTH_MAX: usize = 5;

impl Listpack {
    /// Returns an iterator starting at `position`, which must come from [`ListpackIter::position`].
    #[must_use]
    pub fn iter_at(&self, position: usize) -> ListpackIter<'_> {
        ListpackIter {
            bytes: &self.0,
            position,
        }
    }

    /// Returns an iterator positioned after the last element, for use with [`ListpackIter::back`].
    #[must_use]
    pub fn iter_end(&self) -> ListpackIter<'_> {
        self.iter_at(self.0.len().saturating_sub(1))
    }
}

impl<'a> ListpackRef<'a> {
    /// Returns an iterator starting at `position`, which must come from [`ListpackIter::position`].
    #[must_use]
    pub const fn iter_at(&self, position: usize) -> ListpackIter<'a> {
        ListpackIter {
            bytes: self.bytes,
            position,
        }
    }
}

impl<'a> ListpackIter<'a> {
    /// Moves back one element and returns it, or returns `None` at the start.
    #[inline]
    pub fn back(&mut self) -> Option<Element<'a>> {
        let start = self.before(self.position)?;
        let (element, _) = entry::decode(self.bytes.get(start..)?)?;
        self.position = start;
        Some(element)
    }

    /// Moves back `count` elements without decoding them. Returns `None` if there are too few.
    #[inline]
    pub fn skip_back(&mut self, count: usize) -> Option<()> {
        for _ in 0..count {
            self.position = self.before(self.position)?;
        }
        Some(())
    }

    /// Returns the start offset of the element that ends at `end`.
    #[inline(always)]
    fn before(&self, end: usize) -> Option<usize> {
        let (mut size, mut at) = (0_usize, end);
        for index in 0..BACK_LENGTH_MAX {
            at = at.checked_sub(1).filter(|at| *at >= HEADER)?;
            let byte = *self.bytes.get(at)?;
            size |= usize::from(byte & 0x7f) << (7 * index);
            if byte & 0x80 == 0 {
                return at.checked_sub(size).filter(|start| *start >= HEADER);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn backward_iteration_reverses_forward_iteration() {
        let mut list = Listpack::new();
        for len in [
            0, 1, 63, 64, 125, 126, 127, 4095, 4096, 16376, 16377, 16378, 16379,
        ] {
            assert_eq!(list.push(&vec![b'x'; len]), Ok(()));
            assert_eq!(list.push(b"-70000"), Ok(()));
        }
        let mut forward: Vec<_> = list.iter().collect();
        forward.reverse();
        let mut elements = list.iter_end();
        let back: Vec<_> = core::iter::from_fn(|| elements.back()).collect();
        assert_eq!(back, forward);
        let mut elements = list.iter_end();
        assert_eq!(elements.skip_back(forward.len()), Some(()));
        assert_eq!(elements.next(), forward.last().copied());
        assert_eq!(list.iter_end().skip_back(forward.len() + 1), None);
    }
}
