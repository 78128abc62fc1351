//! Fuzzes `SlabAllocator` through the `GlobalAlloc` interface.
//!
//! AddressSanitizer does not know the boundaries of the blocks in a slab. The target therefore
//! fills every block, and checks its contents and its distance to the next block.
#![no_main]

use std::alloc::{GlobalAlloc, Layout, System};

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use shoal_slab::{SlabAllocator, Stats};

const STEPS_MAX: usize = 24;
/// The most bytes that the blocks occupy together, which is enough for several slabs of a class.
const BYTES_MAX: usize = 3 << 20;

static ALLOCATOR: SlabAllocator<System> = SlabAllocator::new(System);

#[derive(Arbitrary, Debug)]
enum Step {
    Allocate {
        size: Size,
        count: u8,
        zeroed: bool,
        /// Selects an alignment other than that of the slabs in one of four cases.
        align: u8,
    },
    /// Frees the blocks whose index, modulo 64, is a set bit.
    Free(u64),
    Resize(u16, Size),
    Defragment,
    UseCache(bool),
    ReleaseIdle,
    ReleaseAll,
}

/// A size of up to 256 KiB, which is twice the largest size class.
#[derive(Arbitrary, Clone, Copy, Debug)]
struct Size(u32, u8);

impl Size {
    fn get(self) -> usize {
        1 + ((self.0 as usize % (256 << 10)) >> (self.1 % 16))
    }
}

/// An allocation that is filled with one nonzero byte.
struct Block {
    start: *mut u8,
    layout: Layout,
    fill: u8,
}

impl Block {
    fn new(layout: Layout, zeroed: bool) -> Self {
        // SAFETY: no `Size` is zero.
        let start = unsafe {
            if zeroed {
                ALLOCATOR.alloc_zeroed(layout)
            } else {
                ALLOCATOR.alloc(layout)
            }
        };
        let mut block = Self {
            start,
            layout,
            fill: 0,
        };
        block.check(if zeroed { layout.size() } else { 0 });
        block.refill();
        block
    }

    fn resize(&mut self, size: usize) {
        let kept = size.min(self.layout.size());
        // SAFETY: the block is live and has this layout, and `size` is small and not zero.
        self.start = unsafe { ALLOCATOR.realloc(self.start, self.layout, size) };
        self.layout = Layout::from_size_align(size, self.layout.align()).unwrap();
        self.check(kept);
        self.refill();
    }

    fn refill(&mut self) {
        self.fill = (self.start.addr() % 251) as u8 + 1;
        // SAFETY: the block is live and has this size.
        unsafe { self.start.write_bytes(self.fill, self.layout.size()) };
    }

    /// Checks the address, and the first `len` bytes.
    fn check(&self, len: usize) {
        assert!(!self.start.is_null() && self.start.addr().is_multiple_of(self.layout.align()));
        // SAFETY: the callers pass only the length of initialized bytes.
        let bytes = unsafe { std::slice::from_raw_parts(self.start, len) };
        assert!(len == 0 || (bytes[0] == self.fill && bytes[1..] == bytes[..len - 1]));
    }

    fn is_in_slab(&self) -> bool {
        self.layout.align() == 4 && self.layout.size() <= 128 << 10
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        self.check(self.layout.size());
        // SAFETY: the block has this layout, and is not used again.
        unsafe { ALLOCATOR.dealloc(self.start, self.layout) }
    }
}

fuzz_target!(|steps: Vec<Step>| run(&steps));

fn run(steps: &[Step]) {
    shoal_slab::set_thread_cache(true);
    let mut blocks: Vec<Block> = Vec::new();
    for step in steps.iter().take(STEPS_MAX) {
        match *step {
            Step::Allocate {
                size,
                count,
                zeroed,
                align,
            } => {
                let align = if align < 192 { 4 } else { 1 << (align % 8) };
                let layout = Layout::from_size_align(size.get(), align).unwrap();
                let used: usize = blocks.iter().map(|block| block.layout.size()).sum();
                let count = usize::from(count).min(BYTES_MAX.saturating_sub(used) / size.get());
                blocks.extend((0..count).map(|_| Block::new(layout, zeroed)));
            }
            Step::Free(mut mask) => blocks.retain(|_| {
                mask = mask.rotate_left(1);
                mask & 1 == 0
            }),
            Step::Resize(index, size) => {
                let index = usize::from(index) % blocks.len().max(1);
                if let Some(block) = blocks.get_mut(index) {
                    block.resize(size.get());
                }
            }
            Step::Defragment => {
                for block in &mut blocks {
                    let hint = shoal_slab::should_move(block.start);
                    assert_eq!(hint.is_some(), block.is_in_slab());
                    if hint == Some(true) {
                        *block = Block::new(block.layout, false);
                    }
                }
            }
            Step::UseCache(enabled) => shoal_slab::set_thread_cache(enabled),
            Step::ReleaseIdle => shoal_slab::release_idle_pages(),
            Step::ReleaseAll => shoal_slab::release_free_pages(),
        }
    }
    shoal_slab::set_thread_cache(false);
    check_blocks(&mut blocks);
    drop(blocks);
    shoal_slab::release_free_pages();
    assert_eq!(shoal_slab::stats(), Stats::default());
}

/// Checks that the blocks are disjoint, and that the statistics cover those in slabs.
fn check_blocks(blocks: &mut [Block]) {
    blocks.sort_by_key(|block| block.start);
    for pair in blocks.windows(2) {
        assert!(pair[0].start.addr() + pair[0].layout.size() <= pair[1].start.addr());
    }
    let in_slabs = blocks.iter().filter(|block| block.is_in_slab());
    let sizes = in_slabs.map(|block| block.layout.size().max(16));
    let least: usize = sizes.clone().sum();
    let most: usize = sizes.map(|size| size + (size / 64).max(3)).sum();
    let stats = shoal_slab::stats();
    assert!((least..=most).contains(&stats.allocated), "{stats:?}");
    assert!(stats.allocated <= stats.active && stats.active <= stats.resident);
}
