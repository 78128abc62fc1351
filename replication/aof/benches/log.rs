//! Benchmarks for reading and writing an AOF, with 16-byte and 1 KiB values.

use std::hint::black_box;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use shoal_aof::{AofChecksum, AofLimits, AofReader, AofWriter};
use shoal_resp::write_command;
use shoal_slots::UnixMillis;

const COMMANDS: u32 = 10_000;
/// The size in bytes of each read when a node loads an AOF.
const CHUNK_LEN: usize = 1 << 20;

/// Returns an AOF with a checksum after every `batch` commands, or without any.
fn aof(value_len: usize, batch: Option<u32>) -> Vec<u8> {
    let (mut writer, mut file, mut command) = (AofWriter::default(), Vec::new(), Vec::new());
    let mut checksum = batch.map(|_| AofChecksum::begin(&mut file));
    for n in 0..COMMANDS {
        let start = file.len();
        command.clear();
        let key = format!("key:{n:012}");
        write_command(
            &mut command,
            &[b"SET", key.as_bytes(), &vec![b'v'; value_len]],
        );
        writer.command(&mut file, UnixMillis(0), 0, &command);
        if let Some((checksum, batch)) = checksum.as_mut().zip(batch) {
            checksum.update(&file[start..]);
            if (n + 1).is_multiple_of(batch) {
                checksum.write(&mut file);
            }
        }
    }
    file
}

fn reading(c: &mut Criterion) {
    let mut group = c.benchmark_group("read a log of 10k SET");
    for (name, value_len, batch) in [
        ("values of", 16, None),
        ("values of", 1024, None),
        ("a checksum per 100 values of", 16, Some(100)),
        ("a checksum per value of", 16, Some(1)),
    ] {
        let file = aof(value_len, batch);
        group.throughput(Throughput::Bytes(file.len() as u64));
        group.bench_with_input(BenchmarkId::new(name, value_len), &file, |b, file| {
            b.iter(|| {
                let mut reader = AofReader::new(AofLimits::default());
                let mut items = 0;
                for chunk in black_box(file).chunks(CHUNK_LEN) {
                    reader.feed(chunk);
                    while let Ok(Some(item)) = reader.next() {
                        black_box(&item);
                        items += 1;
                    }
                }
                let annotations = batch.map_or(0, |batch| 1 + COMMANDS / batch);
                assert_eq!(items, COMMANDS + 1 + annotations);
            });
        });
    }
    group.finish();
}

fn writing(c: &mut Criterion) {
    let mut command = Vec::new();
    write_command(&mut command, &[b"SET", b"key:000000000000", &[b'v'; 16]]);
    let mut group = c.benchmark_group("append");
    group.throughput(Throughput::Bytes(command.len() as u64));
    for timestamps in [false, true] {
        let mut writer = AofWriter::default();
        writer.set_timestamps(timestamps);
        let mut out = Vec::with_capacity(CHUNK_LEN);
        group.bench_function(BenchmarkId::new("timestamps", timestamps), |b| {
            b.iter(|| {
                if out.len() + 2 * command.len() > out.capacity() {
                    out.clear();
                }
                writer.command(&mut out, UnixMillis(0), 0, black_box(&command));
            });
        });
    }
    group.finish();
}

criterion_group!(benches, reading, writing);
criterion_main!(benches);
