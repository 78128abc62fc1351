//! The hint for active defragmentation, from jemalloc's `experimental.utilization.query`.
//!
//! jemalloc serves small allocations from *slabs*: runs of pages that are divided into equally
//! sized regions. A slab returns to the operating system only when all of its regions are free. New
//! allocations fill one slab per size class, the *current* slab, and then the oldest slab that has
//! room. Moving all allocations out of the other partly used slabs therefore packs them into the
//! oldest slabs.

use std::ffi::c_void;
use std::hint::black_box;

use shoal_keyspace::{Allocation, DefragHint};
use tikv_jemalloc_ctl::{raw, thread};

use super::jemalloc::use_thread_cache;

/// A slab is worth emptying if at least one in this many of its regions is free.
const SPARSE: usize = 16;

/// Selects the allocations in partly used slabs. Exists only if jemalloc is the global allocator.
pub(super) struct SparseSlabs(Query);

impl SparseSlabs {
    /// Returns `None` if jemalloc is linked but is not the global allocator.
    pub(super) fn new() -> Option<Self> {
        let allocated = thread::allocatedp::read().ok()?;
        let before = allocated.get();
        drop(black_box(Box::new(0_u64)));
        (allocated.get() != before).then(Query::new)?.map(Self)
    }
}

impl DefragHint for SparseSlabs {
    fn should_move(&mut self, allocation: Allocation<'_>) -> bool {
        let start = allocation.as_ptr().cast();
        // SAFETY: an `Allocation` is a live allocation of the global allocator, and `new` has
        // checked that this allocator is jemalloc.
        let slab = unsafe { self.0.slab_of(start) };
        slab.is_some_and(|slab| slab.is_sparse() && !slab.is_current(start))
    }

    fn begin_step(&mut self) {
        use_thread_cache(false);
    }

    fn end_step(&mut self) {
        use_thread_cache(true);
    }
}

/// The resolved name (MIB) of `experimental.utilization.query`.
struct Query([usize; 3]);

impl Query {
    fn new() -> Option<Self> {
        let mut mib = [0; 3];
        raw::name_to_mib(b"experimental.utilization.query\0", &mut mib).ok()?;
        Some(Self(mib))
    }

    /// Returns the utilization of the slab that contains an allocation.
    ///
    /// # Safety
    /// `start` must be the address of a live allocation of jemalloc.
    unsafe fn slab_of(&self, mut start: *const c_void) -> Option<Slab> {
        let (mut slab, mut len) = (Slab::default(), size_of::<Slab>());
        // SAFETY: the MIB, the output and the input are valid for the lengths that are passed with
        // them, and every bit pattern is a valid `Slab`. The caller guarantees that jemalloc can
        // look up `start`.
        let status = unsafe {
            tikv_jemalloc_sys::mallctlbymib(
                self.0.as_ptr(),
                self.0.len(),
                (&raw mut slab).cast(),
                &raw mut len,
                (&raw mut start).cast(),
                size_of::<*const c_void>(),
            )
        };
        (status == 0).then_some(slab)
    }
}

/// The output of the query. A large allocation appears as a slab of one used region.
#[derive(Clone, Copy, Debug, Default)]
#[repr(C)]
struct Slab {
    /// The address of the current slab of the same arena and size class, or 0.
    current: usize,
    free: usize,
    regions: usize,
    /// The size of a slab in bytes.
    size: usize,
    /// The free and the total regions of all slabs of the size class.
    _size_class: [usize; 2],
}

impl Slab {
    const fn is_sparse(&self) -> bool {
        self.free > 0 && self.free * SPARSE >= self.regions
    }

    fn is_current(&self, allocation: *const c_void) -> bool {
        allocation.addr().wrapping_sub(self.current) < self.size
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tikv_jemalloc_sys::{MALLOCX_TCACHE_NONE, dallocx, mallocx};

    use super::*;

    /// An allocation of jemalloc, which is not the global allocator of this test binary.
    struct Block(*mut c_void);

    impl Block {
        fn new(size: usize) -> Self {
            // SAFETY: the tests request no empty blocks.
            Self(unsafe { mallocx(size, MALLOCX_TCACHE_NONE) })
        }

        fn slab(&self, query: &Query) -> Slab {
            // SAFETY: the block is live until it is dropped.
            unsafe { query.slab_of(self.0) }.expect("the query succeeds")
        }
    }

    impl Drop for Block {
        fn drop(&mut self) {
            // SAFETY: `mallocx` returned the block, and it is not used again.
            unsafe { dallocx(self.0, MALLOCX_TCACHE_NONE) }
        }
    }

    #[test]
    fn hint_is_unavailable_if_jemalloc_is_not_the_global_allocator() {
        assert!(SparseSlabs::new().is_none());
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            cases: 32,
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn moving_blocks_out_of_sparse_slabs_leaves_at_most_one_sparse_slab(
            size in prop_oneof![1_usize..512, 512_usize..40_000],
            kept in prop::collection::vec(prop::bool::weighted(0.2), 500..2000),
        ) {
            let query = Query::new().expect("jemalloc has the query");
            let all: Vec<_> = kept.iter().map(|&kept| (Block::new(size), kept)).collect();
            let blocks = all.into_iter().filter_map(|(block, kept)| kept.then_some(block));
            let mut blocks: Vec<_> = blocks.collect();
            let should_move = |block: &Block| {
                let slab = block.slab(&query);
                assert!(slab.free < slab.regions && slab.size >= slab.regions * size, "{slab:?}");
                slab.is_sparse() && !slab.is_current(block.0)
            };
            for _ in 0..4 {
                for block in blocks.iter_mut().filter(|block| should_move(block)) {
                    *block = Block::new(size);
                }
            }
            prop_assert!(!blocks.iter().any(should_move));
        }
    }
}
