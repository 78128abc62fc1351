//! Measures the peak memory of the iterator. The allocator needs an executable of its own.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use shoal_rdb::{Attributes, ItemIter, Limits, Reader, Writer, WriterConfig};

/// The system allocator, wrapped to count the bytes in use. A reallocation counts both blocks.
struct Counting;

static IN_USE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

// SAFETY: Every call is forwarded unchanged to the system allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let before = IN_USE.fetch_add(layout.size(), Relaxed);
        PEAK.fetch_max(before + layout.size(), Relaxed);
        // SAFETY: The caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        IN_USE.fetch_sub(layout.size(), Relaxed);
        // SAFETY: The caller upholds the contract of `dealloc`.
        unsafe { System.dealloc(block, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns the most bytes that are allocated at once while iterating over `file`.
fn peak(file: &[u8]) -> usize {
    let before = IN_USE.load(Relaxed);
    PEAK.store(before, Relaxed);
    for item in ItemIter::new(Reader::new(Limits::default()), file) {
        item.expect("the file is valid");
    }
    PEAK.load(Relaxed) - before
}

/// All cases share one test, so that no other test thread allocates concurrently.
#[test]
fn iterator_memory_depends_on_the_largest_string_not_on_the_file() {
    const FILE_LEN: usize = 32 << 20;
    let config = WriterConfig {
        compress: false,
        ..WriterConfig::default()
    };
    let attributes = Attributes::default();
    for len in [1 << 10, 300 << 10, 2 << 20] {
        let (mut text, count) = (vec![b'x'; len], FILE_LEN / len);
        let (mut strings, mut set) = (Writer::new(config), Writer::new(config));
        let mut members = set.entry(&attributes, b"set").set(count);
        for index in 0..count {
            let name = format!("{index:08}");
            text[..8].copy_from_slice(name.as_bytes());
            strings.string(&attributes, name.as_bytes(), &text);
            members.member(&text);
        }
        for (kind, file) in [("strings", strings.finish()), ("set", set.finish())] {
            let peak = peak(&file);
            assert!(peak < 4 * len + (512 << 10), "{peak} for {kind} of {len}");
        }
    }
}
