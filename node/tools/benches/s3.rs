//! Benchmarks of the parsers of S3 replies and credentials files, which are private to the crate.
#![allow(
    dead_code,
    reason = "the benchmarks use only a part of the included files"
)]

#[path = "../src/store/s3/listing.rs"]
mod listing;
#[path = "../src/store/s3/profile.rs"]
mod profile;
#[path = "../src/store/s3/xml.rs"]
mod xml;

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};

fn list_objects(criterion: &mut Criterion) {
    let entries = String::from_iter((0..1000).map(|number| {
        format!(
            "<Contents><Key>archive/segment/{number:09}</Key><ETag>&quot;{number:032x}&quot;</ETag>\
             <LastModified>2027-01-01T00:00:00.000Z</LastModified><Size>2097152</Size></Contents>"
        )
    }));
    let body =
        format!("<ListBucketResult><IsTruncated>false</IsTruncated>{entries}</ListBucketResult>");
    let mut group = criterion.benchmark_group("listing");
    group.throughput(Throughput::Bytes(body.len() as u64));
    group.bench_function("page of 1,000 objects", |bencher| {
        bencher.iter(|| {
            let mut entries = Vec::new();
            let page = listing::read_page(black_box(body.as_bytes()), "archive/", &mut entries);
            page.expect("a valid page");
            entries
        });
    });
    group.finish();
}

/// The client reads the file for every request.
fn credentials(criterion: &mut Criterion) {
    let text = String::from_iter((0..20).map(|it| {
        format!("[p{it}]\naws_access_key_id = {it:020}\naws_secret_access_key = {it:040}\n\n")
    }));
    criterion.bench_function("last of 20 profiles", |bencher| {
        bencher.iter(|| profile::Keys::parse(black_box(&text), "p19").expect("a profile"));
    });
}

criterion_group!(benches, list_objects, credentials);
criterion_main!(benches);
