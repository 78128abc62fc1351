//! A thread's cache of small blocks. It reuses the blocks that were freed last, and claims and
//! frees the others in batches, to take the heap's lock less often.

use std::ptr;

use crate::class::Class;
use crate::heap::Heap;
use crate::slab::Run;

/// The number of cached classes, which are those of up to 1 KiB.
const CLASSES: usize = Class::of_size(1024).index() + 1;
/// The most bytes of one class that are claimed at once.
const RUN_BYTES: usize = 2048;
/// The most freed blocks of one class that are kept for reuse. A [`Shelf`] then fills a cache line.
const RECENT: usize = 5;
/// The number of blocks that are freed at once.
const BATCH: usize = 64;

pub(crate) struct Cache {
    shelves: [Shelf; CLASSES],
    /// The addresses of blocks of any cached class that are waiting to be freed.
    freed: [usize; BATCH],
    freed_len: usize,
    is_disabled: bool,
}

/// The cached blocks of one class.
#[derive(Clone, Copy)]
struct Shelf {
    recent: [*mut u8; RECENT],
    recent_len: u32,
    /// The size of the blocks of `run`.
    size: u32,
    run: Run,
}

impl Cache {
    pub(crate) const fn new() -> Self {
        let shelf = Shelf {
            recent: [ptr::null_mut(); RECENT],
            recent_len: 0,
            size: 0,
            run: Run::EMPTY,
        };
        Self {
            shelves: [shelf; CLASSES],
            freed: [0; BATCH],
            freed_len: 0,
            is_disabled: false,
        }
    }

    /// Returns a block, or null if the system is out of memory.
    #[inline]
    pub(crate) fn allocate(&mut self, heap: &Heap, class: Class) -> *mut u8 {
        let Some(shelf) = self.shelf(class) else {
            return heap.allocate(class);
        };
        shelf.pop().unwrap_or_else(|| {
            shelf.size = class.size() as u32;
            shelf.run = heap.claim(class, RUN_BYTES / class.size());
            shelf.pop().unwrap_or(ptr::null_mut())
        })
    }

    #[inline]
    pub(crate) fn free(&mut self, heap: &Heap, block: *mut u8, class: Class) {
        let Some(shelf) = self.shelf(class) else {
            return heap.free([block.addr()]);
        };
        if let Some(slot) = shelf.recent.get_mut(shelf.recent_len as usize) {
            // The caller's pointer may be valid only for its layout, which can be smaller than the
            // next layout of this class.
            *slot = ptr::with_exposed_provenance_mut(block.addr());
            shelf.recent_len += 1;
            return;
        }
        self.freed[self.freed_len] = block.addr();
        self.freed_len += 1;
        if self.freed_len == BATCH {
            self.freed_len = 0;
            heap.free(self.freed.iter().copied());
        }
    }

    /// Returns all cached blocks to the heap.
    pub(crate) fn flush(&mut self, heap: &Heap) {
        let shelves = self.shelves.iter_mut();
        let shelved = shelves.flat_map(|shelf| std::iter::from_fn(|| Some(shelf.pop()?.addr())));
        heap.free(shelved.chain(self.freed[..self.freed_len].iter().copied()));
        self.freed_len = 0;
    }

    /// Enables the cache, or flushes and disables it.
    pub(crate) fn set_enabled(&mut self, heap: &Heap, enabled: bool) {
        self.is_disabled = !enabled;
        if !enabled {
            self.flush(heap);
        }
    }

    #[inline]
    fn shelf(&mut self, class: Class) -> Option<&mut Shelf> {
        let shelf = self.shelves.get_mut(class.index());
        shelf.filter(|_| !self.is_disabled)
    }
}

impl Shelf {
    #[inline]
    fn pop(&mut self) -> Option<*mut u8> {
        let Some(last) = self.recent_len.checked_sub(1) else {
            return self.run.pop(self.size as usize);
        };
        self.recent_len = last;
        Some(self.recent[last as usize])
    }
}
