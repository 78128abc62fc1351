//! Benchmarks the capture of a snapshot's keys and of transactions.

#![allow(clippy::unwrap_used, reason = "a benchmark may fail")]

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use shoal_capture::{Capture, Config, Instant, ReplId};
use shoal_rdb::{Attributes, Writer, WriterConfig};

const ITEMS: usize = 1000;
const READ_LEN: usize = 16 * 1024;
const SET: &str = "*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$16\r\n0123456789abcdef\r\n";

/// Returns a server's output for a full resync with `keys` keys, followed by `stream`.
fn server_output(keys: usize, stream: &str) -> Vec<u8> {
    let mut writer = Writer::new(WriterConfig::default());
    for key in (0..keys).map(|number| format!("key:{number}")) {
        writer.string(&Attributes::default(), key.as_bytes(), b"0123456789abcdef");
    }
    let (rdb, id) = (writer.finish(), ReplId::NONE);
    let handshake = "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n";
    let header = format!("{handshake}+FULLRESYNC {id} 0\r\n${}\r\n", rdb.len());
    [header.as_bytes(), &rdb, stream.as_bytes()].concat()
}

fn count_changes(input: &[u8]) -> usize {
    let now = Instant::ORIGIN;
    let (mut capture, mut changes) = (Capture::new(Config::default(), None, now), 0);
    for read in input.chunks(READ_LEN) {
        capture.handle_bytes(now, read);
        while black_box(capture.poll_change(now).unwrap()).is_some() {
            changes += 1;
        }
    }
    changes
}

fn capture(c: &mut Criterion) {
    let multi = format!("*1\r\n$5\r\nMULTI\r\n{SET}{SET}*1\r\n$4\r\nEXEC\r\n");
    let mut group = c.benchmark_group("capture");
    group.throughput(Throughput::Elements(ITEMS as u64));
    for (name, input) in [
        ("keys", server_output(ITEMS, "")),
        ("commands", server_output(0, &SET.repeat(ITEMS))),
        ("transactions", server_output(0, &multi.repeat(ITEMS))),
    ] {
        // The two further changes are the start and the end of the snapshot.
        group.bench_function(name, |bencher| {
            bencher.iter(|| assert_eq!(count_changes(&input), ITEMS + 2));
        });
    }
    group.finish();
}

criterion_group!(benches, capture);
criterion_main!(benches);
