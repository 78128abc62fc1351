//! The bookkeeping of one slab: its free blocks, and the state of each page.

use std::ops::Range;
use std::ptr;

use crate::bitmap::Bitmap;

/// The size and the alignment of a slab in bytes.
pub(crate) const SLAB_SIZE: usize = 1 << 20;
/// The number of pages in a slab if pages have the smallest supported size, 4 KiB.
pub(crate) const PAGES_MAX: usize = SLAB_SIZE / 4096;

/// The state of a page that is free and not resident. The states between this one and [`DIRTY`]
/// are the number of used blocks that overlap the page.
const CLEAN: u16 = 0;
/// The state of a page that is free, but still resident.
const DIRTY: u16 = u16::MAX - 1;
/// The state of a dirty page that has not been used since the last [`Release::Idle`].
const IDLE: u16 = u16::MAX;

/// Selects the free pages to return to the operating system.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Release {
    Idle,
    All,
}

/// The page counts of all slabs.
pub(crate) struct Pages {
    /// The base-2 logarithm of the page size.
    pub(crate) shift: u32,
    pub(crate) used: usize,
    pub(crate) dirty: usize,
    /// The clean pages that have come into use since the heap last reset this count.
    pub(crate) faulted: usize,
}

/// Up to 64 blocks of one slab that are reserved for a thread.
#[derive(Clone, Copy)]
pub(crate) struct Run {
    /// The block for which the lowest bit of `blocks` stands.
    start: *mut u8,
    blocks: u64,
}

impl Run {
    pub(crate) const EMPTY: Self = Self {
        start: ptr::null_mut(),
        blocks: 0,
    };

    /// Removes the first block. `size` is the size of the blocks.
    #[inline]
    pub(crate) fn pop(&mut self, size: usize) -> Option<*mut u8> {
        let index = self.blocks.trailing_zeros() as usize;
        self.blocks &= self.blocks.checked_sub(1)?;
        Some(self.start.wrapping_add(index * size))
    }

    pub(crate) const fn len(self) -> usize {
        self.blocks.count_ones() as usize
    }
}

/// The fields that every free accesses come first, so that they share a cache line.
#[repr(C)]
pub(crate) struct Slab {
    free: Bitmap,
    /// The size of a block in bytes.
    size: u32,
    free_blocks: u32,
    used_pages: u16,
    dirty_pages: u16,
    /// Whether a thread is releasing pages without the lock. No block may be claimed meanwhile.
    pub(crate) is_releasing: bool,
    pub(crate) start: *mut u8,
    pages: [u16; PAGES_MAX],
}

impl Slab {
    /// Creates a slab of clean pages at `start`, for blocks of `size` bytes.
    pub(crate) fn new(start: *mut u8, size: usize) -> Self {
        Self {
            free: Bitmap::full(SLAB_SIZE / size),
            size: size as u32,
            free_blocks: (SLAB_SIZE / size) as u32,
            used_pages: 0,
            dirty_pages: 0,
            is_releasing: false,
            start,
            pages: [CLEAN; PAGES_MAX],
        }
    }

    pub(crate) const fn block_size(&self) -> usize {
        self.size as usize
    }

    /// Returns `true` if blocks can be claimed.
    #[inline]
    pub(crate) const fn is_open(&self) -> bool {
        self.free_blocks > 0 && !self.is_releasing
    }

    /// Returns `true` if no page is resident.
    pub(crate) const fn is_clean(&self) -> bool {
        self.used_pages == 0 && self.dirty_pages == 0
    }

    /// Marks up to `limit` of the first free blocks as used.
    pub(crate) fn claim(&mut self, limit: usize, pages: &mut Pages) -> Option<Run> {
        let size = self.size as usize;
        let (first, blocks) = self.free.take_first(limit)?;
        let start = self.start.wrapping_add(first * size);
        let mut rest = Run { start, blocks };
        while let Some(block) = rest.pop(size) {
            self.free_blocks -= 1;
            let range = self.pages_of(block.addr(), pages);
            for page in &mut self.pages[range] {
                if (1..DIRTY).contains(page) {
                    *page += 1;
                    continue;
                }
                if *page == CLEAN {
                    pages.faulted += 1;
                } else {
                    self.dirty_pages -= 1;
                    pages.dirty -= 1;
                }
                *page = 1;
                self.used_pages += 1;
                pages.used += 1;
            }
        }
        Some(Run { start, blocks })
    }

    /// Marks the used block at `address` as free. Returns its size.
    #[inline]
    pub(crate) fn free(&mut self, address: usize, pages: &mut Pages) -> usize {
        let index = (address % SLAB_SIZE) as u32 / self.size;
        self.free.insert(index as usize);
        self.free_blocks += 1;
        let range = self.pages_of(address, pages);
        for page in &mut self.pages[range] {
            *page -= 1;
            if *page == 0 {
                *page = DIRTY;
                self.used_pages -= 1;
                self.dirty_pages += 1;
                pages.used -= 1;
                pages.dirty += 1;
            }
        }
        self.size as usize
    }

    /// Marks the selected free pages as clean, and the other free pages as idle. Returns a flag for
    /// each page that the caller must release, or `None` if there is no such page.
    pub(crate) fn clean(&mut self, which: Release, pages: &mut Pages) -> Option<[bool; PAGES_MAX]> {
        if self.dirty_pages == 0 {
            return None;
        }
        let mut selected = [false; PAGES_MAX];
        for (page, selected) in self.pages.iter_mut().zip(&mut selected) {
            if *page == IDLE || (*page == DIRTY && which == Release::All) {
                (*page, *selected) = (CLEAN, true);
                self.dirty_pages -= 1;
                pages.dirty -= 1;
            } else if *page == DIRTY {
                *page = IDLE;
            }
        }
        selected.contains(&true).then_some(selected)
    }

    /// Returns the indexes of the pages that the block at `address` overlaps.
    #[inline]
    const fn pages_of(&self, address: usize, pages: &Pages) -> Range<usize> {
        let offset = address % SLAB_SIZE;
        (offset >> pages.shift)..((offset + self.size as usize - 1) >> pages.shift) + 1
    }
}
