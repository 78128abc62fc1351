#![doc = include_str!("../README.md")]

mod bitmap;
mod cache;
mod class;
mod heap;
mod huge;
mod os;
mod slab;
#[cfg(test)]
mod tests;

use std::alloc::{GlobalAlloc, Layout};
use std::cell::RefCell;
use std::ptr;
use std::sync::LazyLock;

use cache::Cache;
use class::Class;
use heap::Heap;
use slab::Release;

static HEAP: Heap = Heap::new();

thread_local! {
    static CACHE: RefCell<ThreadCache> = const { RefCell::new(ThreadCache(Cache::new())) };
}

/// The smallest block whose pages are released when it grows by a small step.
const TRAIL_SIZE_MIN: usize = 512 << 10;

/// A global allocator that serves layouts with an alignment of 4 from slabs. On Linux, it maps
/// allocations of 8 MiB or more directly. All other layouts go to `A`. All instances in a process
/// share the same slabs.
#[derive(Debug, Default)]
pub struct SlabAllocator<A>(A);

impl<A> SlabAllocator<A> {
    /// Wraps the allocator `other`.
    pub const fn new(other: A) -> Self {
        Self(other)
    }
}

// SAFETY: within a process, the layout alone selects the origin of a block, to which it returns. A block of a
// class is aligned to 4 and at least as large as the layout, and the heap hands it out only once
// until it is freed.
unsafe impl<A: GlobalAlloc> GlobalAlloc for SlabAllocator<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match class_of(layout) {
            Some(class) => allocate(class),
            None if huge::serves(layout) => huge::allocate(layout.size()),
            // SAFETY: the caller's guarantees apply unchanged.
            None => unsafe { self.0.alloc(layout) },
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if huge::serves(layout) {
            return huge::allocate(layout.size());
        }
        let Some(class) = class_of(layout) else {
            // SAFETY: the caller's guarantees apply unchanged.
            return unsafe { self.0.alloc_zeroed(layout) };
        };
        let block = allocate(class);
        if !block.is_null() {
            // SAFETY: the new block holds the layout.
            unsafe { block.write_bytes(0, layout.size()) };
        }
        block
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        match class_of(layout) {
            Some(class) => free(block, class),
            // SAFETY: the block has its own mapping, because it has this layout.
            None if huge::serves(layout) => unsafe { huge::free(block, layout.size()) },
            // SAFETY: `A` allocated the block, because it has this layout.
            None => unsafe { self.0.dealloc(block, layout) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller guarantees that `size` is valid for the alignment.
        let new_layout = unsafe { Layout::from_size_align_unchecked(size, layout.align()) };
        let (was_huge, is_huge) = (huge::serves(layout), huge::serves(new_layout));
        #[cfg(target_os = "linux")]
        if was_huge && is_huge {
            // SAFETY: the block has its own mapping, because it has this layout.
            return unsafe { huge::resize(block, layout.size(), size) };
        }
        // A large block that grows in small steps leaves a trail of free blocks that are too small
        // for it. Their pages would add up to many times its size. Even smaller steps mostly fit in
        // place, and a copy for each would be slow.
        let old = layout.size();
        let leaves_trail = old >= TRAIL_SIZE_MIN && (old + old / 16..old + old / 4).contains(&size);
        let is_forwarded = !was_huge && !is_huge && !leaves_trail;
        match (class_of(layout), class_of(new_layout)) {
            // SAFETY: `A` allocated the block, and also serves the new layout.
            (None, None) if is_forwarded => unsafe { self.0.realloc(block, layout, size) },
            (Some(old), Some(new)) if old == new => block,
            // SAFETY: `size` is not zero. The two blocks are distinct, and both hold the copied
            // bytes. The old block is freed only if the call succeeds.
            _ => unsafe {
                let moved = self.alloc(new_layout);
                if !moved.is_null() {
                    ptr::copy_nonoverlapping(block, moved, size.min(layout.size()));
                    // Nor can a mapping reuse the pages of the block that it replaces.
                    if leaves_trail || (is_huge && old >= TRAIL_SIZE_MIN) {
                        os::release_within(block, old);
                    }
                    self.dealloc(block, layout);
                }
                moved
            },
        }
    }
}

/// The memory of the slabs, in bytes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Stats {
    /// The blocks that are in use or in the cache of a thread.
    pub allocated: usize,
    /// The pages that overlap those blocks.
    pub active: usize,
    /// The active pages, and the free pages that have not been released.
    pub resident: usize,
}

/// Returns the memory usage of the slabs and of the direct mappings.
#[must_use]
pub fn stats() -> Stats {
    let (slabs, mapped) = (HEAP.stats(), huge::allocated());
    Stats {
        allocated: slabs.allocated + mapped,
        active: slabs.active + mapped,
        resident: slabs.resident + mapped,
    }
}

/// Excludes the calling thread's later direct mappings from [`stats`].
#[doc(hidden)]
pub fn exempt_thread() {
    huge::IS_COUNTED.set(false);
}

/// Excludes the direct mappings that `work` makes from [`stats`].
#[doc(hidden)]
pub fn exempt<R>(work: impl FnOnce() -> R) -> R {
    let outer = huge::IS_COUNTED.replace(false);
    let result = work();
    huge::IS_COUNTED.set(outer);
    result
}

/// Returns whether replacing the allocation at `block` with a new one of the same layout reduces
/// fragmentation, or `None` if `block` is not in a slab.
///
/// [Disable the thread cache](set_thread_cache) first, or a move reuses the block that the previous
/// move has freed.
#[must_use]
pub fn should_move(block: *const u8) -> Option<bool> {
    HEAP.should_move(block.addr())
}

/// Enables or disables the calling thread's cache, which holds less than 1 MiB. Disabling the cache
/// returns its blocks to the slabs, as does the exit of the thread.
pub fn set_thread_cache(enabled: bool) {
    with_cache(|cache| cache.set_enabled(&HEAP, enabled));
}

/// Returns the pages that have been free since the previous call to the operating system. Other
/// threads can allocate meanwhile.
pub fn release_idle_pages() {
    HEAP.release(Release::Idle);
}

/// Returns all free pages to the operating system.
pub fn release_free_pages() {
    HEAP.release(Release::All);
}

/// Returns the class of a layout, or `None` if slabs do not serve it in this process.
#[inline]
fn class_of(layout: Layout) -> Option<Class> {
    static HAS_ROOM: LazyLock<bool> = LazyLock::new(os::has_ample_address_space);
    Class::of(layout).filter(|_| *HAS_ROOM)
}

struct ThreadCache(Cache);

impl Drop for ThreadCache {
    fn drop(&mut self) {
        self.0.flush(&HEAP);
    }
}

/// Calls `f` with the thread's cache. Returns `None` if the thread is exiting and has no cache.
#[inline]
fn with_cache<R>(f: impl FnOnce(&mut Cache) -> R) -> Option<R> {
    let call = |cache: &RefCell<ThreadCache>| Some(f(&mut cache.try_borrow_mut().ok()?.0));
    CACHE.try_with(call).ok().flatten()
}

fn allocate(class: Class) -> *mut u8 {
    with_cache(|cache| cache.allocate(&HEAP, class)).unwrap_or_else(|| HEAP.allocate(class))
}

fn free(block: *mut u8, class: Class) {
    if with_cache(|cache| cache.free(&HEAP, block, class)).is_none() {
        HEAP.free([block.addr()]);
    }
}
