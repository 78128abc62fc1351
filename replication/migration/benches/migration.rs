//! Benchmarks for the work that a migration adds to each forwarded write, message and snapshot.

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_migration::{
    Args, Bytes, Export, Import, Journal, Message, MigrationConfig, MigrationId, NodeId, Now, Plan,
    SlotSet, SourceStatus,
};
use shoal_slots::Slot;

const SET: &[u8] = b"*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000001\r\n$5\r\nvalue\r\n";

fn id() -> MigrationId {
    MigrationId::parse(&[b'a'; 40]).expect("valid name")
}

/// Returns an `ESTABLISH` for every second slot, which has the maximum number of ranges.
fn establish() -> Message {
    let mut slots = Box::new(SlotSet::new());
    for slot in (0..16384).step_by(2).filter_map(Slot::new) {
        slots.insert(slot);
    }
    let (id, source) = (id(), NodeId::ZERO);
    Message::Establish { id, source, slots }
}

fn export(c: &mut Criterion) {
    let (now, status) = (Now::default(), SourceStatus::default());
    let plan = Plan::new(id(), NodeId::ZERO, NodeId::ZERO, SlotSet::full());
    let mut export = Export::new(now, plan, MigrationConfig::default());
    let (mut replies, mut progress) = (b"+OK\r\n".to_vec(), Vec::new());
    Message::Capa { extensions: true }.encode(&mut replies);
    Message::Processed(1 << 30).encode(&mut progress);
    export.handle_connected(None, None);
    export.handle_bytes(now, &replies);
    export.advance(now, status);

    c.bench_function("export/forward a write", |b| {
        b.iter(|| {
            export.send_changes(black_box(Bytes::from_static(SET)));
            export.advance(now, status);
            while let Some(bytes) = export.poll_transmit() {
                export.handle_written(bytes.len());
            }
        });
    });
    c.bench_function("export/receive PROCESSED", |b| {
        b.iter(|| export.handle_bytes(now, black_box(&progress)));
    });
    assert!(export.wants_changes());
}

fn import(c: &mut Criterion) {
    let now = Now::default();
    let mut import = Import::new(now, MigrationConfig::default());
    import.handle_message(now, &Message::Ack);
    import.handle_message(now, &Message::Capa { extensions: true });
    c.bench_function("import/count a command", |b| {
        b.iter(|| {
            import.handle_processed(black_box(SET.len()));
            import.advance(now, true);
            import.poll_event()
        });
    });
    assert!(import.accepts_data());
}

fn ranges(c: &mut Criterion) {
    let args = establish().to_args();
    let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
    let mut journal = Journal::default();
    journal.apply(&establish());

    let mut group = c.benchmark_group("8192 slot ranges");
    group.bench_function("parse ESTABLISH", |b| {
        b.iter(|| Message::parse(Args::from_slices(black_box(&args))).expect("valid message"));
    });
    group.bench_function("encode the journal", |b| {
        b.iter(|| black_box(&journal).encode())
    });
    group.bench_function("find the copies", |b| {
        b.iter(|| black_box(&journal).copies(&SlotSet::full()));
    });
}

criterion_group!(benches, export, import, ranges);
criterion_main!(benches);
