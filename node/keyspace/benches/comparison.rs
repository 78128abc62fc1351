//! Benchmarks one cycle of a comparison, on the node that produces the ranges and on another.

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use shoal_keyspace::{Keyspace, KeyspaceConfig, RangeCursor, UnixMillis};

const KEYS: u64 = 100_000;

fn filled(seed: u64) -> Keyspace {
    let mut keyspace = Keyspace::new(KeyspaceConfig::standalone(1), seed);
    keyspace.populate(0, KEYS, b"key", 100, UnixMillis(0));
    keyspace
}

fn ranges(keyspace: &Keyspace) -> Vec<Vec<u8>> {
    let mut cursor = RangeCursor::default();
    let next = || (!cursor.is_finished()).then(|| keyspace.next_range(&mut cursor).0);
    core::iter::from_fn(next).collect()
}

fn cycle(c: &mut Criterion) {
    let (primary, replica) = (filled(1), filled(2));
    let mut group = c.benchmark_group("compare 100k strings");
    group.throughput(Throughput::Elements(KEYS));
    group.bench_function("primary", |b| b.iter(|| ranges(black_box(&primary))));
    let ranges = ranges(&primary);
    group.bench_function("replica", |b| {
        b.iter(|| Vec::from_iter(ranges.iter().map(|range| replica.digest_range(range))));
    });
    group.finish();
}

criterion_group!(benches, cycle);
criterion_main!(benches);
