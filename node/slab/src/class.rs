//! Size classes: multiples of 4 bytes up to 512, and then 64 classes for each doubling.

use std::alloc::Layout;

/// The alignment of the layouts that slabs serve, and the smallest distance between two classes.
pub(crate) const ALIGN: usize = 4;
const SIZE_MIN: usize = 16;
pub(crate) const SIZE_MAX: usize = 128 * 1024;
const PER_DOUBLING: usize = 64;

/// The index of a size class. The indexes of the sizes below [`SIZE_MIN`] are unused.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Class(u16);

impl Class {
    pub(crate) const COUNT: usize = Self::of_size(SIZE_MAX).index() + 1;

    /// Returns the class of a layout, or `None` if slabs do not serve it.
    #[inline]
    pub(crate) const fn of(layout: Layout) -> Option<Self> {
        if layout.align() == ALIGN && layout.size() <= SIZE_MAX {
            Some(Self::of_size(layout.size()))
        } else {
            None
        }
    }

    /// Returns the smallest class that holds `size` bytes.
    #[inline]
    pub(crate) const fn of_size(size: usize) -> Self {
        let last_unit = (if size < SIZE_MIN { SIZE_MIN } else { size } - 1) / ALIGN;
        let shift = ((last_unit / PER_DOUBLING) | 1).ilog2();
        Self((shift as usize * PER_DOUBLING + (last_unit >> shift)) as u16)
    }

    #[inline]
    pub(crate) const fn index(self) -> usize {
        self.0 as usize
    }

    /// Returns the size of a block in bytes.
    #[inline]
    pub(crate) const fn size(self) -> usize {
        let shift = (self.index() / PER_DOUBLING).saturating_sub(1);
        ((self.index() - shift * PER_DOUBLING + 1) * ALIGN) << shift
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_size_is_rounded_up_by_at_most_3_bytes_or_one_64th() {
        for size in SIZE_MIN..=SIZE_MAX {
            let class = Class::of_size(size);
            let waste = class.size() - size;
            assert!(waste <= (size / 64).max(3), "{size}");
            assert!(class.size().is_multiple_of(ALIGN) && class.index() < Class::COUNT);
            assert_eq!(Class::of_size(class.size()), class);
        }
        assert_eq!(Class::of_size(1).size(), SIZE_MIN);
    }
}
