//! The hint for active defragmentation, from `shoal-slab` and from the utilization of jemalloc's
//! [slabs](super::slabs).

use std::hint::black_box;

use shoal_keyspace::{Allocation, DefragHint};

use super::jemalloc::use_thread_cache;
use super::mallctl;
use super::slabs::Query;

/// Selects the allocations in partly used slabs. Exists only if jemalloc is the global allocator.
pub(super) struct SparseSlabs(Query);

impl SparseSlabs {
    /// Returns `None` if jemalloc is linked but is not the global allocator.
    pub(super) fn new() -> Option<Self> {
        let allocated = || mallctl::read::<u64>("thread.allocated\0");
        let before = allocated()?;
        drop(black_box(Box::new(0_u64)));
        (allocated()? != before).then(Query::new)?.map(Self)
    }
}

impl DefragHint for SparseSlabs {
    fn should_move(&mut self, allocation: Allocation<'_>) -> bool {
        if let Some(moves) = shoal_slab::should_move(allocation.as_ptr()) {
            return moves;
        }
        let start = allocation.as_ptr().cast();
        // SAFETY: an `Allocation` is a live allocation of the global allocator. It is not from
        // `shoal-slab`, and `new` has checked that the others are from jemalloc.
        unsafe {
            let slab = self.0.slab_of(start);
            slab.is_some_and(|slab| slab.is_sparse() && !self.0.is_current(start, slab))
        }
    }

    fn begin_step(&mut self) {
        use_thread_cache(false);
    }

    fn end_step(&mut self) {
        use_thread_cache(true);
    }
}

#[cfg(test)]
mod tests {
    use std::ffi::c_void;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use tikv_jemalloc_sys::{MALLOCX_TCACHE_NONE, dallocx, mallocx};

    use super::*;
    use crate::allocator::slabs::Slab;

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
                // SAFETY: the block is live, and `slab` is its utilization.
                slab.is_sparse() && !unsafe { query.is_current(block.0, slab) }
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
