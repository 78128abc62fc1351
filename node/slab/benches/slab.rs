//! Compares the slabs with the system allocator.

#![allow(missing_docs, reason = "criterion's macros define public items")]

use std::alloc::System;
use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_slab::SlabAllocator;

#[global_allocator]
static ALLOCATOR: SlabAllocator<System> = SlabAllocator::new(System);

/// The bytes of live blocks in each benchmark.
const POOL: usize = 16 << 20;

/// Replaces blocks in a scattered order. The alignment of `T` selects the allocator.
fn replace<T>(criterion: &mut Criterion, allocator: &str) {
    for size in [40, 1048, 20_000] {
        let block = || Vec::<T>::with_capacity(size / size_of::<T>());
        criterion.bench_function(&format!("replace/{allocator}/{size}"), |bencher| {
            let mut blocks: Vec<_> = (0..POOL / size).map(|_| block()).collect();
            let mut at = 0;
            bencher.iter(|| {
                at = (at + 7919) % blocks.len();
                blocks[at] = black_box(block());
            });
        });
    }
}

fn allocators(criterion: &mut Criterion) {
    replace::<u32>(criterion, "slabs");
    replace::<u64>(criterion, "system");
}

criterion_group!(benches, allocators);
criterion_main!(benches);
