//! A global allocator that tracks the peak usage of each thread, so tests can run in parallel.

use core::cell::Cell;
use std::alloc::{GlobalAlloc, Layout, System};

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static USED: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
}

fn count(freed: usize, allocated: usize) {
    USED.set(USED.get().saturating_sub(freed) + allocated);
    PEAK.set(PEAK.get().max(USED.get()));
}

// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(0, layout.size());
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        count(layout.size(), 0);
        // SAFETY: the caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        count(layout.size(), size);
        // SAFETY: the caller upholds the contract of `realloc`.
        unsafe { System.realloc(block, layout, size) }
    }
}

/// Returns this thread's heap usage in bytes.
pub(crate) fn used() -> usize {
    USED.get()
}

/// Runs `work` and asserts that this thread's heap usage never grows by `limit` bytes or more.
#[track_caller]
pub(crate) fn assert_growth_below<T>(limit: usize, case: &str, work: impl FnOnce() -> T) -> T {
    let before = USED.get();
    PEAK.set(before);
    let result = work();
    let growth = PEAK.get() - before;
    assert!(growth < limit, "{case}: memory grew by {growth} bytes");
    result
}
