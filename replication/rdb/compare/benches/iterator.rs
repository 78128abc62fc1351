//! The iterator over a file, compared with that of the `rdb` crate on the same input.
//!
//! Both sides visit every element. Only this crate verifies the checksum.

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use rdb::{RdbDecoder, RdbValue};
use shoal_rdb::listpack::{Listpack, ListpackRef};
use shoal_rdb::{Attributes, Item, ItemIter, Limits, Reader, Value, Writer, WriterConfig};

/// The number of strings, members or fields in each file.
const ELEMENTS: usize = 20_000;

fn files() -> [(&'static str, Vec<u8>); 4] {
    let attributes = Attributes::default();
    let [mut short, mut long, mut hashes, mut set] =
        [(); 4].map(|()| Writer::new(WriterConfig::default()));
    let mut hash = Listpack::new();
    for n in 0..10 {
        for text in [format!("field{n}"), format!("value{n:011}")] {
            hash.push(text.as_bytes()).expect("the listpack is small");
        }
    }
    let mut members = set.entry(&attributes, b"set").set(ELEMENTS);
    for n in 0..ELEMENTS {
        let key = format!("key:{n:012}").into_bytes();
        short.string(&attributes, &key, format!("value{n:011}").as_bytes());
        let record = |i| format!(r#"{{"user":{},"ok":true}}"#, (n + i) * 7919 % 1000);
        let text: String = (0..12).map(record).collect();
        long.string(&attributes, &key, text.as_bytes());
        members.member(&key);
        if n % 10 == 0 {
            hashes.hash_listpack(&attributes, &key, hash.as_bytes());
        }
    }
    [
        ("short strings", short.finish()),
        ("compressed strings", long.finish()),
        ("small hashes", hashes.finish()),
        ("large set", set.finish()),
    ]
}

#[inline(never)]
fn count_with_shoal(file: &[u8]) -> usize {
    let count = |item| match item {
        Item::Entry { value, .. } | Item::More { value, .. } => match black_box(&value) {
            Value::Set(members) => members.len(),
            Value::HashListpack(bytes) => {
                let list = ListpackRef::parse(bytes).expect("the listpack is valid");
                list.iter().map(black_box).count() / 2
            }
            _ => 1,
        },
        _ => 0,
    };
    let items = ItemIter::new(Reader::new(Limits::default()), file);
    items.map(|it| count(it.expect("the file is valid"))).sum()
}

#[inline(never)]
fn count_with_rdb(file: &[u8]) -> usize {
    let count = |item| match black_box(&item) {
        RdbValue::String { .. } => 1,
        RdbValue::Set { members, .. } => members.len(),
        RdbValue::Hash { values, .. } => values.len(),
        _ => 0,
    };
    let items = RdbDecoder::new(file, rdb::Simple::new()).expect("the header is valid");
    items.map(|it| count(it.expect("the file is valid"))).sum()
}

fn iterate(criterion: &mut Criterion) {
    for (name, file) in files() {
        let mut group = criterion.benchmark_group(name);
        group.throughput(Throughput::Elements(ELEMENTS as u64));
        group.bench_function("shoal-rdb", |b| {
            b.iter(|| assert_eq!(count_with_shoal(black_box(&file)), ELEMENTS));
        });
        group.bench_function("rdb", |b| {
            b.iter(|| assert_eq!(count_with_rdb(black_box(&file)), ELEMENTS));
        });
        group.finish();
    }
}

criterion_group!(benches, iterate);
criterion_main!(benches);
