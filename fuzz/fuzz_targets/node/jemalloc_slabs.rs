//! Fuzzes the jemalloc query from which active defragmentation learns the utilization of a slab.
//!
//! The query must succeed for every live block, and its result must agree with the blocks that the
//! target has allocated. Moving blocks out of sparse slabs must leave all other blocks intact.
#![no_main]

// The module is private, and building all of `shoal-server` with a sanitizer is slow.
#[path = "../../../node/server/src/allocator/slabs.rs"]
mod slabs;

use std::ffi::c_void;

use libfuzzer_sys::arbitrary::{self, Arbitrary};
use libfuzzer_sys::fuzz_target;
use slabs::{Query, Slab};
use tikv_jemalloc_sys::{MALLOCX_TCACHE_NONE, dallocx, mallocx, nallocx};

const BLOCKS_MAX: usize = 1024;
const STEPS_MAX: usize = 32;

#[derive(Arbitrary, Debug)]
enum Step {
    /// Allocates `count` blocks of `1 + (size >> shift)` bytes.
    Allocate { size: u16, shift: u8, count: u8 },
    /// Frees the blocks that the bits of the mask select, repeating the mask every 64 blocks.
    Free(u64),
    /// Moves the blocks in sparse slabs.
    Defragment,
}

/// An allocation of jemalloc, which starts with its own address.
struct Block {
    start: *mut c_void,
    /// The size in bytes of the block's size class.
    size: usize,
}

impl Block {
    fn new(size: usize) -> Self {
        assert!(size > 0);
        // SAFETY: the size is not zero.
        let (start, size) = unsafe { (mallocx(size, MALLOCX_TCACHE_NONE), nallocx(size, 0)) };
        assert!(!start.is_null());
        // SAFETY: every size class holds an aligned `usize`.
        unsafe { start.cast::<usize>().write(start.addr()) };
        Self { start, size }
    }

    fn slab(&self, query: &Query) -> Slab {
        // SAFETY: the block is live until it is dropped.
        let slab = unsafe { query.slab_of(self.start) }.unwrap();
        assert!(slab.free < slab.regions, "{slab:?}");
        // jemalloc pads a large allocation, which appears as a slab of one region.
        let padding = slab.size.checked_sub(slab.regions * self.size).unwrap();
        assert!(padding == 0 || slab.regions == 1, "{slab:?}");
        slab
    }

    fn is_in_current_slab(&self, query: &Query) -> bool {
        // SAFETY: the block is live until it is dropped.
        unsafe { query.is_current(self.start, self.slab(query)) }
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        // SAFETY: `new` has initialized these bytes.
        let first = unsafe { self.start.cast::<usize>().read() };
        assert_eq!(first, self.start.addr());
        // SAFETY: `mallocx` returned the block, and it is not used again.
        unsafe { dallocx(self.start, MALLOCX_TCACHE_NONE) }
    }
}

fuzz_target!(|steps: Vec<Step>| run(&steps));

fn run(steps: &[Step]) {
    let query = Query::new().unwrap();
    let mut blocks = Vec::new();
    for step in steps.iter().take(STEPS_MAX) {
        match *step {
            Step::Allocate { size, shift, count } => {
                let size = 1 + usize::from(size >> (shift % 16));
                let count = usize::from(count).min(BLOCKS_MAX - blocks.len());
                blocks.extend((0..count).map(|_| Block::new(size)));
            }
            Step::Free(mut mask) => blocks.retain(|_| {
                mask = mask.rotate_left(1);
                mask & 1 == 0
            }),
            Step::Defragment => {
                for block in &mut blocks {
                    if block.slab(&query).is_sparse() && !block.is_in_current_slab(&query) {
                        *block = Block::new(block.size);
                    }
                }
            }
        }
    }
    check_current_slabs(&query, &mut blocks);
}

/// Checks that the current slab of each size class has a used region for each block in it.
fn check_current_slabs(query: &Query, blocks: &mut [Block]) {
    blocks.sort_by_key(|block| block.size);
    for class in blocks.chunk_by(|a, b| a.size == b.size) {
        let current = Vec::from_iter(class.iter().filter(|it| it.is_in_current_slab(query)));
        for slab in current.iter().map(|block| block.slab(query)) {
            assert!(slab.regions - slab.free >= current.len(), "{slab:?}");
        }
    }
}
