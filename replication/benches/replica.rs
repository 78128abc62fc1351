//! Benchmarks a replica that receives a snapshot, and one that applies the replication stream.

use std::hint::black_box;

use bytes::BytesMut;
use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use shoal_replication::{History, Replica, ReplicaConfig, ReplicaEvent};
use shoal_slots::{Now, ReplId, ReplOffset};

const HANDSHAKE: &str = "+PONG\r\n+OK\r\n+OK\r\n";
const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$16\r\n0123456789abcdef\r\n";
const COMMANDS: usize = 1000;
const SNAPSHOT_LEN: usize = 1024 * 1024;
const READ_LEN: usize = 16 * 1024;

/// Returns a replica that has completed its handshake, and received `reply` to its PSYNC.
fn connect(reply: &str) -> Replica {
    let history = History {
        replid: ReplId::NONE,
        offset: ReplOffset(0),
    };
    let now = Now::default();
    let mut replica = Replica::new(ReplicaConfig::new(7000), Some(history), now);
    replica.handle_connected(now);
    replica.handle_bytes(now, &mut format!("{HANDSHAKE}{reply}").as_str().into());
    while replica.poll_event().is_some() {}
    replica
}

fn snapshot(c: &mut Criterion) {
    let (id, mark) = (ReplId::NONE, "m".repeat(40));
    let mut group = c.benchmark_group("snapshot");
    group.throughput(Throughput::Bytes(SNAPSHOT_LEN as u64));
    for (name, header, trailer) in [
        ("length", SNAPSHOT_LEN.to_string(), ""),
        ("eof_marker", format!("EOF:{mark}"), mark.as_str()),
    ] {
        let reply = format!("+FULLRESYNC {id} 0\r\n${header}\r\n");
        let payload = [&vec![b'x'; SNAPSHOT_LEN], trailer.as_bytes()].concat();
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                let (mut replica, mut is_done) = (connect(&reply), false);
                for read in payload.chunks(READ_LEN) {
                    replica.handle_bytes(Now::default(), &mut BytesMut::from(read));
                    while let Some(event) = replica.poll_event() {
                        is_done |= matches!(black_box(event), ReplicaEvent::SnapshotDone);
                    }
                }
                assert!(is_done);
            });
        });
    }
    group.finish();
}

fn stream(c: &mut Criterion) {
    let (stream, now) = (SET.repeat(COMMANDS), Now::default());
    let mut replica = connect("+CONTINUE\r\n");
    let mut group = c.benchmark_group("stream");
    group.throughput(Throughput::Elements(COMMANDS as u64));
    group.bench_function("set", |bencher| {
        bencher.iter(|| {
            let end = replica.offset().advance(stream.len() as u64);
            for read in stream.chunks(READ_LEN) {
                replica.handle_bytes(now, &mut BytesMut::from(read));
                while black_box(replica.next_command(now)).is_some() {
                    replica.applied();
                }
                black_box(replica.poll_stream());
            }
            assert_eq!(replica.offset(), end);
        });
    });
    group.finish();
}

criterion_group!(benches, snapshot, stream);
criterion_main!(benches);
