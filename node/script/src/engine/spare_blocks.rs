//! Small blocks that Lua has freed, kept for its next allocations.
//!
//! Lua's collector frees thousands of blocks at a time, which overflows the thread cache of the
//! global allocator. The following scripts then allocate the same sizes again.
#![allow(unsafe_code)]

use core::alloc::Layout;
use core::cell::Cell;
use core::ptr::{self, NonNull};
use std::alloc::dealloc;

use mlua::ffi::SYS_MIN_ALIGN;
use shoal_prefetch::prefetch;

/// The size of the largest block that is kept, in bytes: that of a table's four hash nodes.
const SIZE_MAX: usize = 160;
/// The total size of the blocks, in bytes, above which all are freed. That also removes the sizes
/// that scripts no longer use.
const BYTES_MAX: usize = 256 * 1024;

type Link = Option<NonNull<u8>>;

/// A list of free blocks for each size. A block starts with the link to the next one.
#[derive(Debug)]
pub(crate) struct SpareBlocks {
    lists: [Cell<Link>; SIZE_MAX + 1],
    bytes: Cell<usize>,
}

impl SpareBlocks {
    pub(crate) const fn new() -> Self {
        Self {
            lists: [const { Cell::new(None) }; _],
            bytes: Cell::new(0),
        }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes.get()
    }

    /// Removes a block of exactly `size` bytes.
    #[inline]
    pub(crate) fn take(&self, size: usize) -> Option<NonNull<u8>> {
        let list = self.lists.get(size)?;
        let block = list.get()?;
        // SAFETY: the list owns the block, and `put` has written the link.
        let next = unsafe { block.cast::<Link>().read() };
        list.set(next);
        prefetch(next.map_or(ptr::null_mut(), NonNull::as_ptr).cast_const());
        self.bytes.update(|bytes| bytes - size);
        Some(block)
    }

    /// Keeps or frees a block.
    ///
    /// # Safety
    /// The caller must own the block, which must come from the global allocator with the
    /// [`layout`] of `size`.
    #[inline]
    pub(crate) unsafe fn put(&self, block: NonNull<u8>, size: usize) {
        // A fuzzer's sanitizer must see each block being freed.
        let may_keep = size >= size_of::<Link>() && !cfg!(lua_sanitized);
        let Some(list) = self.lists.get(size).filter(|_| may_keep) else {
            // SAFETY: the block has this layout.
            return unsafe { dealloc(block.as_ptr(), layout(size)) };
        };
        // SAFETY: the block has the size and the alignment for a link.
        unsafe { block.cast::<Link>().write(list.replace(Some(block))) };
        self.bytes.update(|bytes| bytes + size);
        if self.bytes.get() > BYTES_MAX {
            self.release();
        }
    }

    /// Frees all blocks.
    #[cold]
    pub(crate) fn release(&self) {
        for size in 0..=SIZE_MAX {
            while let Some(block) = self.take(size) {
                // SAFETY: `put` has received the block with this layout.
                unsafe { dealloc(block.as_ptr(), layout(size)) };
            }
        }
    }
}

impl Drop for SpareBlocks {
    fn drop(&mut self) {
        self.release();
    }
}

/// Returns the layout of a Lua block, which is the same as in mlua's allocator.
///
/// # Safety
/// `size` must not exceed `isize::MAX - SYS_MIN_ALIGN`.
pub(crate) const unsafe fn layout(size: usize) -> Layout {
    // SAFETY: the alignment is a power of two, and the size cannot overflow.
    unsafe { Layout::from_size_align_unchecked(size, SYS_MIN_ALIGN) }
}
