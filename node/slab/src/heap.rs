//! The slabs of all size classes.
//!
//! The heap allocates its own data while it holds its lock. None of that data may have an alignment
//! of 4, as a `Vec<u32>` has, because the allocation would reenter the heap.

use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use std::ptr;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::bitmap::Bitmap;
use crate::class::Class;
use crate::slab::{PAGES_MAX, Pages, Release, Run, SLAB_SIZE, Slab};
use crate::{Stats, os};

/// The number of slabs for which one system call maps address space.
const SLABS_PER_MAPPING: usize = 16;
/// The bytes of free pages that may stay resident while the heap grows, in addition to 1/16 of the
/// used pages.
pub(crate) const DIRTY_ALLOWANCE: usize = 16 << 20;
/// The bytes by which the heap grows between two checks of that limit.
const GROWTH_STEP: usize = 256 << 10;
/// The most slabs and classes in which one allocation searches for pages to release.
const SEARCH_MAX: usize = 2048;

pub(crate) struct Heap {
    state: Mutex<State>,
    /// The class index and the position at which [`Self::release_excess`] continues. Only the
    /// holder of this lock releases pages or changes the positions of slabs.
    releaser: Mutex<(usize, usize)>,
}

struct State {
    bins: [Bin; Class::COUNT],
    /// The class index and the position of each slab, by its address divided by [`SLAB_SIZE`].
    directory: HashMap<usize, (usize, usize), BuildHasherDefault<SlabHasher>>,
    /// Clean address space for new slabs.
    spare: Vec<*mut u8>,
    pages: Pages,
    allocated: usize,
}

// SAFETY: the pointers refer to permanent mappings, which belong to no thread.
unsafe impl Send for State {}

/// The slabs of one class. A slab's *position* is its index in `slabs`.
struct Bin {
    #[allow(clippy::vec_box, reason = "growing the vector must not copy the slabs")]
    slabs: Vec<Box<Slab>>,
    /// The positions of the slabs that are [open](Slab::is_open).
    open: Bitmap,
    used_blocks: usize,
    used_pages: usize,
}

impl Heap {
    pub(crate) const fn new() -> Self {
        let state = State {
            bins: [const {
                Bin {
                    slabs: Vec::new(),
                    open: Bitmap::new(),
                    used_blocks: 0,
                    used_pages: 0,
                }
            }; Class::COUNT],
            directory: HashMap::with_hasher(BuildHasherDefault::new()),
            spare: Vec::new(),
            pages: Pages {
                shift: 0,
                used: 0,
                dirty: 0,
                faulted: 0,
            },
            allocated: 0,
        };
        Self {
            state: Mutex::new(state),
            releaser: Mutex::new((0, 0)),
        }
    }

    /// Returns a block, or null if the system is out of memory.
    pub(crate) fn allocate(&self, class: Class) -> *mut u8 {
        let block = self.claim(class, 1).pop(class.size());
        block.unwrap_or(ptr::null_mut())
    }

    /// Marks up to `limit` of the first free blocks of a class as used. Returns an empty run if the
    /// system is out of memory.
    pub(crate) fn claim(&self, class: Class, limit: usize) -> Run {
        let mut state = lock(&self.state);
        let run = state.claim(class, limit).unwrap_or(Run::EMPTY);
        let pages = &mut state.pages;
        if pages.faulted << pages.shift >= GROWTH_STEP {
            let growth = std::mem::take(&mut pages.faulted);
            if pages.dirty > (DIRTY_ALLOWANCE >> pages.shift) + pages.used / 16 {
                drop(state);
                self.release_excess(growth);
            }
        }
        run
    }

    /// Frees the blocks at `addresses`, which must be in use.
    #[inline(never)]
    pub(crate) fn free(&self, addresses: impl IntoIterator<Item = usize>) {
        let state = &mut *lock(&self.state);
        for address in addresses {
            let Some(&(class, position)) = state.directory.get(&(address / SLAB_SIZE)) else {
                continue;
            };
            let bin = &mut state.bins[class];
            let slab = &mut bin.slabs[position];
            let (was_open, pages_before) = (slab.is_open(), state.pages.used);
            state.allocated -= slab.free(address, &mut state.pages);
            bin.used_blocks -= 1;
            bin.used_pages -= pages_before - state.pages.used;
            if !was_open && slab.is_open() {
                bin.open.insert(position);
            }
        }
    }

    pub(crate) fn stats(&self) -> Stats {
        let state = lock(&self.state);
        let pages = &state.pages;
        Stats {
            allocated: state.allocated,
            active: pages.used << pages.shift,
            resident: (pages.used + pages.dirty) << pages.shift,
        }
    }

    /// Selects the blocks that lie beyond the space that their class needs, if at least 1/32 of the
    /// used pages of that class is free.
    pub(crate) fn should_move(&self, address: usize) -> Option<bool> {
        let state = lock(&self.state);
        let &(class, position) = state.directory.get(&(address / SLAB_SIZE))?;
        let bin = &state.bins[class];
        let size = bin.slabs[position].block_size();
        let active = bin.used_pages << state.pages.shift;
        let is_sparse = bin.used_blocks * size <= active - active / 32;
        let rank = position * (SLAB_SIZE / size) + address % SLAB_SIZE / size;
        Some(is_sparse && rank >= bin.used_blocks)
    }

    /// Returns free pages to the operating system, and makes empty slabs available to all classes.
    pub(crate) fn release(&self, which: Release) {
        let _releaser = lock(&self.releaser);
        for class in 0..Class::COUNT {
            let mut position = 0;
            while self.release_slab(class, position, which).is_some() {
                position += 1;
            }
            if position > 0 {
                lock(&self.state).remove_clean_slabs(class);
            }
        }
    }

    /// Releases about `count` free pages, so that memory moves from shrinking classes to growing
    /// ones. Does nothing if another thread is releasing pages.
    #[cold]
    fn release_excess(&self, mut count: usize) {
        let Ok(mut next) = self.releaser.try_lock() else {
            return;
        };
        for _ in 0..SEARCH_MAX {
            let (class, position) = *next;
            let released = self.release_slab(class, position, Release::All);
            *next = match released {
                Some(_) => (class, position + 1),
                None => ((class + 1) % Class::COUNT, 0),
            };
            count = count.saturating_sub(released.unwrap_or(0));
            if count == 0 {
                return;
            }
        }
    }

    /// Releases free pages of one slab. Returns their number, or `None` if there is no such slab.
    /// The caller must hold `releaser`.
    fn release_slab(&self, class: usize, position: usize, which: Release) -> Option<usize> {
        let mut guard = lock(&self.state);
        let state = &mut *guard;
        let bin = &mut state.bins[class];
        let slab = bin.slabs.get_mut(position)?;
        let Some(selected) = slab.clean(which, &mut state.pages) else {
            return Some(0);
        };
        slab.is_releasing = true;
        bin.open.remove(position);
        let (mut start, shift) = (slab.start, state.pages.shift);
        drop(guard);

        let mut released = 0;
        for range in selected.chunk_by(|a, b| a == b) {
            let len = range.len() << shift;
            if range[0] {
                // SAFETY: no used block overlaps these pages of the slab, and `is_releasing`
                // prevents claims until the call has returned.
                unsafe { os::release(start, len) };
                released += range.len();
            }
            start = start.wrapping_add(len);
        }

        let bin = &mut lock(&self.state).bins[class];
        bin.slabs[position].is_releasing = false;
        if bin.slabs[position].is_open() {
            bin.open.insert(position);
        }
        Some(released)
    }
}

impl State {
    fn claim(&mut self, class: Class, limit: usize) -> Option<Run> {
        let position = self.bins[class.index()].open.first();
        let position = position.or_else(|| self.add_slab(class))?;
        let bin = &mut self.bins[class.index()];
        let slab = &mut bin.slabs[position];
        let pages_before = self.pages.used;
        let run = slab.claim(limit, &mut self.pages)?;
        if !slab.is_open() {
            bin.open.remove(position);
        }
        bin.used_blocks += run.len();
        bin.used_pages += self.pages.used - pages_before;
        self.allocated += run.len() * slab.block_size();
        Some(run)
    }

    /// Appends an empty slab to a class. Returns its position, or `None` if mapping fails.
    #[cold]
    fn add_slab(&mut self, class: Class) -> Option<usize> {
        if self.spare.is_empty() {
            self.pages.shift = os::page_size().max(SLAB_SIZE / PAGES_MAX).ilog2();
            let start = os::map(SLABS_PER_MAPPING * SLAB_SIZE, SLAB_SIZE)?.as_ptr();
            let slabs = (0..SLABS_PER_MAPPING).map(|nth| start.wrapping_add(nth * SLAB_SIZE));
            self.spare.extend(slabs.rev());
        }
        let start = self.spare.pop()?;
        let bin = &mut self.bins[class.index()];
        let position = bin.slabs.len();
        bin.slabs.push(Box::new(Slab::new(start, class.size())));
        bin.open.grow(position + 1);
        bin.open.insert(position);
        let number = start.addr() / SLAB_SIZE;
        self.directory.insert(number, (class.index(), position));
        Some(position)
    }

    /// Moves the slabs of a class that have no resident page to the spare ones. The remaining slabs
    /// keep their order.
    fn remove_clean_slabs(&mut self, class: usize) {
        let bin = &mut self.bins[class];
        if !bin.slabs.iter().any(|slab| slab.is_clean()) {
            return;
        }
        for slab in bin.slabs.extract_if(.., |slab| slab.is_clean()) {
            self.directory.remove(&(slab.start.addr() / SLAB_SIZE));
            self.spare.push(slab.start);
        }
        bin.open = Bitmap::new();
        bin.open.grow(bin.slabs.len());
        for (position, slab) in bin.slabs.iter().enumerate() {
            let number = slab.start.addr() / SLAB_SIZE;
            self.directory.insert(number, (class, position));
            if slab.is_open() {
                bin.open.insert(position);
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Fibonacci hashing of slab numbers, which are mostly consecutive.
#[derive(Default)]
struct SlabHasher(u64);

impl Hasher for SlabHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|&byte| self.write_usize(byte.into()));
    }

    fn write_usize(&mut self, number: usize) {
        self.0 = (self.0 ^ number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}
