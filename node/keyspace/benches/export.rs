//! Benchmarks the export of a slot, and the forwarding of writes during an export.
#![allow(
    missing_docs,
    reason = "criterion's macros make undocumented functions"
)]

mod server;

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use server::{Server, million};
use shoal_keyspace::{ExportEncoding, KeyspaceConfig, SlotExporter};
use shoal_resp::write_command;
use shoal_slots::{Slot, SlotSet};

const VALUE: &[u8] = b"0123456789abcdeX";
/// Byte budget per export step.
const STEP_BYTES: usize = 64 * 1024;

/// Exports the slot of `{t}` completely.
fn export(server: &Server, encoding: ExportEncoding) -> SlotExporter {
    let mut exporter = SlotExporter::new(SlotSet::from_iter([Slot::of_key(b"t")]));
    exporter.set_encoding(encoding);
    let mut out = Vec::new();
    while exporter.has_work() {
        out.clear();
        exporter.advance(&server.keyspace, STEP_BYTES, black_box(&mut out));
    }
    exporter
}

fn slot(c: &mut Criterion) {
    let count = million() / 10;
    let [mut strings, mut hash] = [(); 2].map(|()| Server::with(KeyspaceConfig::cluster()));
    for n in 0..count {
        let name = format!("{{t}}{n:012}").into_bytes();
        strings.run(&[b"SET", &name, VALUE]);
        hash.run(&[b"HSET", b"{t}", &name, VALUE]);
    }
    for (name, server) in [("small keys", &strings), ("a large hash", &hash)] {
        let mut group = c.benchmark_group(format!("export of {name}"));
        group.throughput(Throughput::Elements(count as u64));
        for encoding in [ExportEncoding::Commands, ExportEncoding::Compact] {
            group.bench_function(format!("{encoding:?}"), |b| {
                b.iter(|| export(server, encoding));
            });
        }
    }

    let mut exporter = export(&strings, ExportEncoding::Commands);
    for (name, key) in [("exported", "{t}000000000000"), ("other", "{u}")] {
        let (mut command, mut out) = (Vec::new(), Vec::new());
        write_command(&mut command, &[b"SET", key.as_bytes(), VALUE]);
        c.bench_function(&format!("record SET/{name} slot"), |b| {
            b.iter(|| {
                out.clear();
                exporter.record(&strings.keyspace, 0, black_box(&command), &mut out);
            });
        });
    }
}

criterion_group!(benches, slot);
criterion_main!(benches);
