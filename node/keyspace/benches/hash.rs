//! Benchmarks reading, overwriting and adding hash fields, compared with plain maps.
//!
//! The keyspace timings cover whole commands on one of many keys, including key lookup, the LRU
//! clock and the reply. The map timings cover only the map operation.
#![allow(
    missing_docs,
    reason = "criterion's macros make undocumented functions"
)]

mod server;

use std::collections::BTreeMap;
use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use hashbrown::HashMap;
use server::{Server, million, scattered};

const BATCH: usize = 1000;
const VALUE: &[u8] = b"value-of-16-byte";

type PlainMap = HashMap<Box<[u8]>, Box<[u8]>, foldhash::fast::FixedState>;

fn field(n: u64) -> Vec<u8> {
    format!("field:{n:02}").into_bytes()
}

fn small(c: &mut Criterion) {
    let key_count = million() / 100;
    for count in [5, 20, 100] {
        let mut group = c.benchmark_group(format!("hash of {count}"));
        group.throughput(Throughput::Elements(BATCH as u64));
        let mut server = Server::new();
        let keys: Vec<_> = (0..key_count)
            .map(|n| format!("hash:{n:011}").into_bytes())
            .collect();
        let fields: Vec<_> = (0..count).map(field).collect();
        for key in &keys {
            for field in &fields {
                server.run(&[b"HSET", key, field, VALUE]);
            }
        }
        let mut i = 0;
        let mut run = |server: &mut Server, command: &[u8], value: &[&[u8]]| {
            for _ in 0..BATCH {
                i += 1;
                let key = &keys[scattered(i, key_count)];
                let args = [&[command, key, &fields[i % fields.len()]], value].concat();
                server.run(&args);
                black_box(&server.out);
            }
        };
        group.bench_function("HGET", |b| b.iter(|| run(&mut server, b"HGET", &[])));
        group.bench_function("HSET", |b| b.iter(|| run(&mut server, b"HSET", &[VALUE])));
        group.bench_function("HDEL and HSET", |b| {
            b.iter(|| {
                run(&mut server, b"HDEL", &[]);
                run(&mut server, b"HSET", &[VALUE]);
            });
        });
        group.bench_function("HGETALL", |b| {
            b.iter(|| {
                for key in keys.iter().take(BATCH) {
                    server.run(&[b"HGETALL", key]);
                    black_box(&server.out);
                }
            });
        });
    }
}

fn large(c: &mut Criterion) {
    let mut group = c.benchmark_group("hash of a million");
    group.throughput(Throughput::Elements(BATCH as u64));
    let fields: Vec<_> = (0..million() as u64).map(field).collect();
    let mut server = Server::new();
    for field in &fields {
        server.run(&[b"HSET", b"large", field, VALUE]);
    }
    let pairs = || fields.iter().map(|field| (field[..].into(), VALUE.into()));
    let mut plain: PlainMap = pairs().collect();
    let mut tree: BTreeMap<Box<[u8]>, Box<[u8]>> = pairs().collect();
    let mut i = 0;
    let mut next = || {
        i += 1;
        &fields[scattered(i, fields.len())][..]
    };
    group.bench_function("HGET", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                server.run(&[b"HGET", b"large", next()]);
                black_box(&server.out);
            }
        });
    });
    group.bench_function("HSET", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                server.run(&[b"HSET", b"large", next(), VALUE]);
                black_box(&server.out);
            }
        });
    });
    group.bench_function("hashbrown overwrite", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                plain.insert(next().into(), VALUE.into());
            }
        });
    });
    group.bench_function("btree overwrite", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                tree.insert(next().into(), VALUE.into());
            }
        });
    });
}

criterion_group!(benches, small, large);
criterion_main!(benches);
