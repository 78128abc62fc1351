//! Benchmarks reading, overwriting and adding 16-byte keys and values, compared with plain maps.
//!
//! The keyspace timings cover whole commands, including the expiry check, the LRU clock and the
//! reply. A million keys are read in scattered order, so that each access misses the CPU caches as
//! it would in a real server.
#![allow(clippy::print_stderr)]
#![allow(
    missing_docs,
    reason = "criterion's macros make undocumented functions"
)]

mod server;

use std::collections::BTreeMap;
use std::hint::black_box;

use criterion::{BatchSize, Criterion, Throughput, criterion_group, criterion_main};
use hashbrown::HashMap;
use server::{Server, million, scattered};
use shoal_keyspace::KeyspaceConfig;
use shoal_slots::Slot;

const BATCH: u64 = 1000;

type Map = HashMap<Box<[u8]>, Box<[u8]>, foldhash::fast::FixedState>;

fn key(n: u64) -> [u8; 16] {
    let mut key = *b"key:000000000000";
    let digits = format!("{n:012}");
    key[4..].copy_from_slice(digits.as_bytes());
    key
}

fn filled(config: KeyspaceConfig, count: u64) -> Server {
    let mut server = Server::with(config);
    for n in 0..count {
        server.run(&[b"SET", &key(n), b"0123456789abcdeX"]);
    }
    server
}

/// All keys in a scattered order.
fn scattered_keys(count: usize) -> Vec<[u8; 16]> {
    (0..count)
        .map(|i| key(scattered(i, count) as u64))
        .collect()
}

fn keyspace(c: &mut Criterion) {
    for (name, config) in [
        ("cluster", KeyspaceConfig::cluster()),
        ("standalone", KeyspaceConfig::standalone(1)),
    ] {
        let mut group = c.benchmark_group(name);
        group.throughput(Throughput::Elements(BATCH));
        let count = million();
        let mut server = filled(config.clone(), count as u64);
        eprintln!(
            "{name}: {} bytes per key according to memory_used",
            server.keyspace.memory_used() / count
        );
        let keys = scattered_keys(million());
        let slots: Vec<_> = keys.iter().map(|key| Slot::of_key(key)).collect();
        let mut i = 0;
        group.bench_function("get", |b| {
            b.iter(|| {
                for _ in 0..BATCH {
                    i = (i + 1) % keys.len();
                    server.run_in(Some(slots[i]), &[b"GET", &keys[i]]);
                    black_box(&server.out);
                }
            });
        });
        group.bench_function("set over", |b| {
            b.iter(|| {
                for _ in 0..BATCH {
                    i = (i + 1) % keys.len();
                    server.run_in(Some(slots[i]), &[b"SET", &keys[i], b"0123456789abcdeY"]);
                }
            });
        });
        drop(server);
        group
            .sample_size(10)
            .throughput(Throughput::Elements(keys.len() as u64));
        group.bench_function("set a million new", |b| {
            b.iter_batched_ref(
                || Server::with(config.clone()),
                |server| {
                    for (key, slot) in keys.iter().zip(&slots) {
                        server.run_in(Some(*slot), &[b"SET", key, b"0123456789abcdeX"]);
                    }
                },
                BatchSize::PerIteration,
            );
        });
    }
}

fn maps(c: &mut Criterion) {
    let mut group = c.benchmark_group("maps");
    group.throughput(Throughput::Elements(BATCH));
    let keys = scattered_keys(million());
    let pairs = || {
        keys.iter()
            .map(|key| (Box::from(&key[..]), Box::from(&b"0123456789abcdeX"[..])))
    };
    let hash_map: Map = pairs().collect();
    let tree: BTreeMap<Box<[u8]>, Box<[u8]>> = pairs().collect();
    let (mut i, mut sum) = (0, 0);
    group.bench_function("hashbrown get", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                i = (i + 1) % keys.len();
                sum += hash_map
                    .get(&keys[i][..])
                    .map_or(0, |value| usize::from(value[0]));
            }
        });
    });
    group.bench_function("btree get", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                i = (i + 1) % keys.len();
                sum += tree
                    .get(&keys[i][..])
                    .map_or(0, |value| usize::from(value[0]));
            }
        });
    });
    black_box(sum);
    drop((hash_map, tree));
    group
        .sample_size(10)
        .throughput(Throughput::Elements(keys.len() as u64));
    group.bench_function("hashbrown insert a million", |b| {
        b.iter_batched_ref(
            Map::default,
            |map| map.extend(pairs()),
            BatchSize::PerIteration,
        );
    });
}

criterion_group!(benches, keyspace, maps);
criterion_main!(benches);
