//! jemalloc as a global allocator, with an arena that a thread can change cheaply.
//!
//! Setting `thread.arena` takes many locks, and the thread's cache would mix the blocks of both
//! arenas.

use std::alloc::{GlobalAlloc, Layout};
use std::cell::Cell;
use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, Ordering};

use tikv_jemalloc_sys::{
    MALLOCX_ALIGN, MALLOCX_ARENA, MALLOCX_TCACHE_NONE, MALLOCX_ZERO, dallocx, mallocx, rallocx,
};
use tikv_jemallocator::Jemalloc;

use super::exempt::Arena;

thread_local! {
    /// The flags for jemalloc during [`with_arena`], and otherwise 0.
    static FLAGS: Cell<c_int> = const { Cell::new(0) };
}

/// Whether [`with_arena`] has redirected an allocation.
static HAS_REDIRECTED: AtomicBool = AtomicBool::new(false);

/// Calls `work`, which allocates from the exempt arena and bypasses the thread's cache.
pub(super) fn with_arena<R>(arena: Arena, work: impl FnOnce() -> R) -> R {
    let outer = FLAGS.replace(MALLOCX_ARENA(arena.index()) | MALLOCX_TCACHE_NONE);
    let result = shoal_slab::exempt(work);
    FLAGS.set(outer);
    result
}

/// Returns whether the program allocates with [`Allocator`].
pub(super) fn is_installed(arena: Arena) -> bool {
    with_arena(arena, || drop(std::hint::black_box(Box::new(0_u8))));
    HAS_REDIRECTED.load(Ordering::Relaxed)
}

/// jemalloc, which keeps the proxy's buffers out of `used_memory` on any thread.
#[derive(Debug)]
#[non_exhaustive]
pub struct Allocator;

impl Allocator {
    /// The only value of this type.
    pub const INSTANCE: Self = Self;
}

// SAFETY: all blocks belong to jemalloc, which frees and resizes those of any arena. The flags name
// an existing arena, and the layout's alignment, which selects the same size class as `Jemalloc`.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees apply unchanged.
        unsafe {
            match FLAGS.get() {
                0 => Jemalloc.alloc(layout),
                flags => allocate(layout, flags),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's guarantees apply unchanged.
        unsafe {
            match FLAGS.get() {
                0 => Jemalloc.alloc_zeroed(layout),
                flags => allocate(layout, flags | MALLOCX_ZERO),
            }
        }
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's guarantees apply unchanged.
        unsafe {
            match FLAGS.get() {
                0 => Jemalloc.dealloc(block, layout),
                _ => dallocx(block.cast(), MALLOCX_TCACHE_NONE),
            }
        }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        // SAFETY: the caller's guarantees apply unchanged.
        unsafe {
            match FLAGS.get() {
                0 => Jemalloc.realloc(block, layout, size),
                flags => rallocx(block.cast(), size, flags | MALLOCX_ALIGN(layout.align())).cast(),
            }
        }
    }
}

/// # Safety
/// The size must not be zero, and `flags` must be valid.
#[cold]
unsafe fn allocate(layout: Layout, flags: c_int) -> *mut u8 {
    HAS_REDIRECTED.store(true, Ordering::Relaxed);
    // SAFETY: the caller's guarantees apply unchanged.
    unsafe { mallocx(layout.size(), flags | MALLOCX_ALIGN(layout.align())).cast() }
}
