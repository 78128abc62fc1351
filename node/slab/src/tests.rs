//! Tests of private heaps. The fuzz target `slab_allocator` covers the `GlobalAlloc` interface.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::sync_channel;
use std::{slice, thread};

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::cache::Cache;
use crate::class::{Class, SIZE_MAX};
use crate::heap::{DIRTY_ALLOWANCE, Heap};
use crate::slab::{Release, SLAB_SIZE};
use crate::{Stats, os};

/// A used block that is filled with one nonzero byte.
struct Block {
    start: *mut u8,
    class: Class,
    fill: u8,
}

// SAFETY: a `Block` owns its memory.
unsafe impl Send for Block {}

impl Block {
    fn new(heap: &Heap, cache: &mut Cache, size: usize) -> Self {
        let class = Class::of_size(size);
        let start = cache.allocate(heap, class);
        assert!(!start.is_null() && start.addr().is_multiple_of(4));
        let fill = (start.addr() % 251) as u8 + 1;
        // SAFETY: the block is new and has the size of its class.
        unsafe { start.write_bytes(fill, class.size()) };
        Self { start, class, fill }
    }

    fn free(&self, heap: &Heap, cache: &mut Cache) {
        // SAFETY: `new` has initialized the block, and each block is freed only once.
        let bytes = unsafe { slice::from_raw_parts(self.start, self.class.size()) };
        assert!(bytes[0] == self.fill && bytes[1..] == bytes[..bytes.len() - 1]);
        cache.free(heap, self.start, self.class);
    }
}

/// A heap with one thread, and its used blocks.
struct Model {
    heap: Heap,
    cache: Cache,
    blocks: Vec<Block>,
}

impl Model {
    fn new() -> Self {
        Self {
            heap: Heap::new(),
            cache: Cache::new(),
            blocks: Vec::new(),
        }
    }

    fn allocate(&mut self, size: usize, count: usize) {
        let blocks = (0..count).map(|_| Block::new(&self.heap, &mut self.cache, size));
        self.blocks.extend(blocks);
    }

    /// Keeps the blocks whose index, modulo 64, is a set bit of `kept`.
    fn retain(&mut self, mut kept: u64) {
        self.blocks.retain(|block| {
            kept = kept.rotate_right(1);
            if kept >> 63 == 0 {
                block.free(&self.heap, &mut self.cache);
            }
            kept >> 63 == 1
        });
    }

    /// Runs one pass of defragmentation. Returns the number of moved blocks.
    fn defragment(&mut self) -> usize {
        let mut moved = 0;
        self.cache.set_enabled(&self.heap, false);
        for block in &mut self.blocks {
            if self.heap.should_move(block.start.addr()) == Some(true) {
                let new = Block::new(&self.heap, &mut self.cache, block.class.size());
                std::mem::replace(block, new).free(&self.heap, &mut self.cache);
                moved += 1;
            }
        }
        self.cache.set_enabled(&self.heap, true);
        moved
    }

    /// Checks that the blocks are disjoint and that the statistics describe them exactly.
    fn check(&mut self) -> Stats {
        self.cache.flush(&self.heap);
        let range = |block: &Block| (block.start.addr(), block.start.addr() + block.class.size());
        let mut ranges: Vec<_> = self.blocks.iter().map(range).collect();
        ranges.sort_unstable();
        assert!(ranges.windows(2).all(|pair| pair[0].1 <= pair[1].0));
        let page = os::page_size();
        let pages = |&(start, end): &(usize, usize)| start / page..end.div_ceil(page);
        let active = BTreeSet::from_iter(ranges.iter().flat_map(pages)).len() * page;
        let allocated = ranges.iter().map(|(start, end)| end - start).sum();
        let stats = self.heap.stats();
        assert_eq!((stats.allocated, stats.active), (allocated, active));
        assert!(stats.resident >= active);
        stats
    }

    fn finish(mut self) {
        self.retain(0);
        self.check();
        self.heap.release(Release::All);
        assert_eq!(self.heap.stats(), Stats::default());
    }
}

#[derive(Clone, Debug)]
enum Step {
    Allocate { size: usize, bytes: usize },
    Retain(u64),
    Defragment,
    Release(Release),
    Check,
}

fn size() -> impl Strategy<Value = usize> {
    let repeated = prop::sample::select(vec![40, 1024, 1025, 5000, SIZE_MAX]);
    prop_oneof![1_usize..2000, 1..=SIZE_MAX, repeated]
}

fn step() -> impl Strategy<Value = Step> {
    let bytes = 0..SLAB_SIZE * 3 / 2;
    prop_oneof![
        3 => (size(), bytes).prop_map(|(size, bytes)| Step::Allocate { size, bytes }),
        2 => any::<u64>().prop_map(Step::Retain),
        1 => Just(Step::Retain(0)),
        1 => Just(Step::Defragment),
        2 => prop::sample::select(vec![Release::Idle, Release::All]).prop_map(Step::Release),
        1 => Just(Step::Check),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 32,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn blocks_keep_their_contents_and_statistics_are_exact(
        steps in prop::collection::vec(step(), 1..30),
    ) {
        let mut model = Model::new();
        for step in steps {
            match step {
                Step::Allocate { size, bytes } => model.allocate(size, bytes / size.max(16)),
                Step::Retain(kept) => model.retain(kept),
                Step::Defragment => _ = model.defragment(),
                Step::Release(which) => model.heap.release(which),
                Step::Check => _ = model.check(),
            }
        }
        model.check();
        model.finish();
    }

    #[test]
    fn defragmentation_leaves_little_waste(size in size(), masks: [u64; 2]) {
        let mut model = Model::new();
        model.allocate(size, 3 * SLAB_SIZE / size.max(16));
        model.retain(masks[0] & masks[1]);
        model.defragment();
        let stats = model.check();
        let allowed = stats.active / 32 + 4 * os::page_size();
        prop_assert!(stats.active - stats.allocated <= allowed, "{stats:?}");
        model.finish();
    }
}

#[test]
fn dense_slabs_stay_in_place_after_older_slabs_are_emptied() {
    let mut model = Model::new();
    model.allocate(100, 4 * (SLAB_SIZE / 100));
    for block in model.blocks.drain(..2 * (SLAB_SIZE / 100)) {
        block.free(&model.heap, &mut model.cache);
    }
    model.check();
    assert_eq!(model.defragment(), 0);
    model.finish();
}

#[test]
fn sparse_slabs_that_precede_dense_ones_are_defragmented() {
    let mut model = Model::new();
    model.allocate(100, 4 * (SLAB_SIZE / 100));
    let dense = model.blocks.split_off(2 * (SLAB_SIZE / 100));
    model.retain(0x0101_0101_0101_0101);
    model.blocks.extend(dense);
    model.check();
    model.defragment();
    let stats = model.check();
    assert!(stats.active < stats.allocated * 21 / 20, "{stats:?}");
    model.finish();
}

#[test]
fn page_is_released_only_if_it_stays_free_between_two_calls() {
    let mut model = Model::new();
    for _ in 0..2 {
        model.allocate(SIZE_MAX, 1);
        model.retain(0);
        model.heap.release(Release::Idle);
        assert_eq!(model.check().resident, SIZE_MAX);
    }
    model.heap.release(Release::Idle);
    assert_eq!(model.check().resident, 0);
}

#[test]
fn empty_slab_is_reused_by_another_class() {
    let mut model = Model::new();
    model.allocate(100, 1);
    let start = model.blocks[0].start;
    model.retain(0);
    model.check();
    model.heap.release(Release::All);
    assert_eq!(model.heap.should_move(start.addr()), None);
    model.allocate(5000, 1);
    assert_eq!(model.blocks[0].start, start);
    model.finish();
}

#[test]
fn growing_class_releases_the_free_pages_of_other_classes() {
    let bytes = 2 * DIRTY_ALLOWANCE;
    let mut model = Model::new();
    for size in [3000, 50_000, 900] {
        model.retain(0);
        model.allocate(size, bytes / size);
        let stats = model.check();
        let allowed = DIRTY_ALLOWANCE + stats.active / 16 + SLAB_SIZE;
        assert!(stats.resident - stats.active <= allowed, "{stats:?}");
    }
    model.finish();
}

#[test]
fn blocks_keep_their_contents_while_other_threads_free_and_release() {
    let (heap, done) = (&Heap::new(), &AtomicBool::new(false));
    thread::scope(|scope| {
        scope.spawn(move || {
            while !done.load(Ordering::Relaxed) {
                heap.release(Release::All);
            }
        });
        let (sender, receiver) = sync_channel::<Block>(100);
        for _ in 0..2 {
            let sender = sender.clone();
            scope.spawn(move || {
                let mut cache = Cache::new();
                for size in [40, 1000, 9000].into_iter().cycle().take(10_000) {
                    let block = Block::new(heap, &mut cache, size);
                    assert!(sender.send(block).is_ok());
                }
                cache.flush(heap);
            });
        }
        drop(sender);
        let freeing = scope.spawn(move || {
            let mut cache = Cache::new();
            for block in receiver {
                block.free(heap, &mut cache);
            }
            cache.flush(heap);
        });
        let result = freeing.join();
        done.store(true, Ordering::Relaxed);
        assert!(result.is_ok());
    });
    heap.release(Release::All);
    assert_eq!(heap.stats(), Stats::default());
}

/// This is the only test that uses the global heap.
#[test]
fn exiting_thread_returns_its_cached_blocks() {
    let class = Class::of_size(40);
    let cached = thread::spawn(move || {
        crate::free(crate::allocate(class), class);
        crate::stats().allocated
    });
    assert!(cached.join().is_ok_and(|bytes| bytes > 0));
    assert_eq!(crate::stats().allocated, 0);
}
