//! Benchmarks snapshots of a million small keys, and writes during a snapshot.
#![allow(
    missing_docs,
    reason = "criterion's macros make undocumented functions"
)]

mod server;

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use server::{NOW, Server, million, scattered};
use shoal_keyspace::{CommandWriter, SnapshotOptions, SnapshotWriter};
use shoal_rdb::{Writer, WriterConfig};

const BATCH: usize = 1000;
/// Byte budget per snapshot step.
const STEP_BYTES: usize = 64 * 1024;

fn key(n: usize) -> Vec<u8> {
    format!("key:{n:012}").into_bytes()
}

fn filled() -> Server {
    let mut server = Server::new();
    for n in 0..million() {
        server.run(&[b"SET", &key(n), b"0123456789abcdeX"]);
    }
    server
}

fn rdb() -> SnapshotWriter {
    SnapshotWriter::Rdb(Writer::new(WriterConfig::default()))
}

fn begin(server: &mut Server, writer: SnapshotWriter) {
    let begun = server
        .keyspace
        .begin_snapshot(writer, SnapshotOptions::new(NOW));
    assert!(begun.is_ok(), "another snapshot is in progress");
}

/// Takes a complete snapshot and returns its size in bytes.
fn snapshot(server: &mut Server, writer: SnapshotWriter) -> usize {
    begin(server, writer);
    let mut bytes = 0;
    while server.keyspace.advance_snapshot(NOW, STEP_BYTES) {
        bytes += server.keyspace.take_snapshot_bytes().len();
    }
    bytes
        + server
            .keyspace
            .finish_snapshot()
            .map_or(0, |last| last.len())
}

fn whole(c: &mut Criterion) {
    let mut server = filled();
    let mut group = c.benchmark_group("snapshot of a million keys");
    group
        .sample_size(10)
        .throughput(Throughput::Elements(million() as u64));
    group.bench_function("RDB", |b| {
        b.iter(|| black_box(snapshot(&mut server, rdb())))
    });
    group.bench_function("commands", |b| {
        b.iter(|| {
            let writer = SnapshotWriter::Commands(CommandWriter::new());
            black_box(snapshot(&mut server, writer))
        });
    });
}

fn writes(c: &mut Criterion) {
    let mut server = filled();
    let count = million();
    let keys: Vec<_> = (0..count).map(|i| key(scattered(i, count))).collect();
    let mut group = c.benchmark_group("SET over");
    group.throughput(Throughput::Elements(BATCH as u64));
    let mut i = 0;
    let mut set_some = |server: &mut Server| {
        for _ in 0..BATCH {
            i = (i + 1) % count;
            server.run(&[b"SET", &keys[i], b"0123456789abcdeY"]);
        }
    };
    group.bench_function("without a snapshot", |b| b.iter(|| set_some(&mut server)));
    let mut batches = 0;
    group.bench_function("ahead of a snapshot", |b| {
        b.iter(|| {
            if batches % (count / BATCH) == 0 {
                // By now, a write has made the snapshot save every key. Restart the snapshot, so
                // that each measured write again has to save the old value.
                server.keyspace.abort_snapshot();
                begin(&mut server, rdb());
            }
            batches += 1;
            set_some(&mut server);
            black_box(server.keyspace.take_snapshot_bytes());
        });
    });
    while server.keyspace.advance_snapshot(NOW, STEP_BYTES) {}
    group.bench_function("behind a snapshot", |b| b.iter(|| set_some(&mut server)));
}

criterion_group!(benches, whole, writes);
criterion_main!(benches);
