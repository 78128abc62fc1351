//! Benchmarks looking up, adding, removing and sampling set members, compared with plain sets.
//!
//! The keyspace timings cover whole commands on one of many keys, including key lookup, the LRU
//! clock and the reply. The plain set timings cover only the set operation.
#![allow(
    missing_docs,
    reason = "criterion's macros make undocumented functions"
)]

mod server;

use std::collections::BTreeSet;
use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use hashbrown::HashSet;
use server::{Server, million, scattered};

const BATCH: usize = 1000;

type PlainSet = HashSet<Box<[u8]>, foldhash::fast::FixedState>;

fn member(n: u64) -> Vec<u8> {
    format!("member:{n:09}").into_bytes()
}

/// Returns the name and members of each small set to benchmark.
fn shapes() -> [(&'static str, Vec<Vec<u8>>); 3] {
    let numbers = |count: u64| (0..count).map(|n| (n * 37).to_string().into_bytes());
    [
        ("10 integers", numbers(10).collect()),
        ("500 integers", numbers(500).collect()),
        ("20 texts", (0..20).map(member).collect()),
    ]
}

fn small(c: &mut Criterion) {
    let key_count = million() / 100;
    for (name, members) in shapes() {
        let mut group = c.benchmark_group(format!("set of {name}"));
        group.throughput(Throughput::Elements(BATCH as u64));
        let mut server = Server::new();
        let keys: Vec<_> = (0..key_count)
            .map(|n| format!("set:{n:012}").into_bytes())
            .collect();
        for key in &keys {
            for member in &members {
                server.run(&[b"SADD", key, member]);
            }
        }
        let mut i = 0;
        let mut run = |server: &mut Server, command: &[u8]| {
            for _ in 0..BATCH {
                i += 1;
                let key = &keys[scattered(i, key_count)];
                server.run(&[command, key, &members[i % members.len()]]);
                black_box(&server.out);
            }
        };
        group.bench_function("SISMEMBER", |b| b.iter(|| run(&mut server, b"SISMEMBER")));
        group.bench_function("SADD known", |b| b.iter(|| run(&mut server, b"SADD")));
        group.bench_function("SREM and SADD", |b| {
            b.iter(|| {
                run(&mut server, b"SREM");
                run(&mut server, b"SADD");
            });
        });
    }
}

fn large(c: &mut Criterion) {
    let mut group = c.benchmark_group("set of a million");
    group.throughput(Throughput::Elements(BATCH as u64));
    let members: Vec<_> = (0..million() as u64).map(member).collect();
    let mut server = Server::new();
    for member in &members {
        server.run(&[b"SADD", b"large", member]);
    }
    let plain: PlainSet = members
        .iter()
        .map(|member| Box::from(&member[..]))
        .collect();
    let tree: BTreeSet<Box<[u8]>> = plain.iter().cloned().collect();
    let mut i = 0;
    let mut next = || {
        i += 1;
        &members[scattered(i, members.len())][..]
    };
    group.bench_function("SISMEMBER", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                server.run(&[b"SISMEMBER", b"large", next()]);
                black_box(&server.out);
            }
        });
    });
    group.bench_function("hashbrown contains", |b| {
        b.iter(|| (0..BATCH).filter(|_| plain.contains(next())).count());
    });
    group.bench_function("btree contains", |b| {
        b.iter(|| (0..BATCH).filter(|_| tree.contains(next())).count());
    });
    group.bench_function("SRANDMEMBER", |b| {
        b.iter(|| {
            for _ in 0..BATCH {
                server.run(&[b"SRANDMEMBER", b"large"]);
            }
        });
    });
}

criterion_group!(benches, small, large);
criterion_main!(benches);
