//! A global allocator that tracks the peak usage of each thread, so tests can run in parallel.

use core::cell::Cell;
use std::alloc::{GlobalAlloc, Layout, System};

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

thread_local! {
    static USED: Cell<usize> = const { Cell::new(0) };
    static PEAK: Cell<usize> = const { Cell::new(0) };
    /// The block of the last call if it may be a probe, and the peak before it.
    static PROBE: Cell<Option<(*mut u8, usize)>> = const { Cell::new(None) };
}

/// The script engine *probes* for address space with a block of at least this size, which it frees at
/// once. Such a block is never written, so it is not resident and does not count toward the peak.
const PROBE_MIN: usize = 4 << 20;
const UNWRITTEN: [u8; 9] = *b"unwritten";

fn count(freed: usize, allocated: usize) {
    PROBE.set(None);
    USED.set(USED.get().saturating_sub(freed) + allocated);
    PEAK.set(PEAK.get().max(USED.get()));
}

// SAFETY: every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let peak = PEAK.get();
        count(0, layout.size());
        // SAFETY: the caller upholds the contract of `alloc`.
        let block = unsafe { System.alloc(layout) };
        if layout.size() >= PROBE_MIN && !block.is_null() {
            // SAFETY: the new block is longer than the mark.
            unsafe { block.cast::<[u8; 9]>().write(UNWRITTEN) };
            PROBE.set(Some((block, peak)));
        }
        block
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        if let Some((_, peak)) = PROBE.get().filter(|(it, _)| *it == block) {
            // SAFETY: the block is still allocated, and `alloc` has initialized these bytes.
            if unsafe { block.cast::<[u8; 9]>().read() } == UNWRITTEN {
                PEAK.set(peak);
            }
        }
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
