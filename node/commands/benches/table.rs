//! Benchmarks command lookup, key extraction and glob patterns.

#![allow(clippy::unwrap_used, reason = "a benchmark may fail")]

use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_commands::{TABLE, glob_matches};
use shoal_resp::Args;

/// One request for each way of finding keys: an index, a range, a count, a keyword, a subcommand.
const REQUESTS: [&str; 5] = [
    "GET key",
    "MSET a 1 b 2 c 3 d 4",
    "EVAL script 2 a b argument",
    "XREAD COUNT 10 STREAMS a b 0 0",
    "OBJECT ENCODING key",
];

fn requests(c: &mut Criterion) {
    for request in REQUESTS {
        let tokens: Vec<&[u8]> = request.split(' ').map(str::as_bytes).collect();
        let (args, name) = (Args::from_slices(&tokens), tokens[0].escape_ascii());
        let command = TABLE.resolve(args).unwrap();
        c.bench_function(&format!("resolve/{name}"), |bencher| {
            bencher.iter(|| TABLE.resolve(black_box(args)).is_ok());
        });
        c.bench_function(&format!("keys/{name}"), |bencher| {
            bencher.iter(|| command.keys(black_box(args)).map(black_box).count());
        });
    }
}

fn globs(c: &mut Criterion) {
    let key = b"user:1234567:session:0123456789abcdef";
    for (name, pattern) in [
        ("prefix", "user:*"),
        ("classes", "user:[0-9]*:session:*[a-f]"),
        ("backtracking", "*1*2*3*4*5*6*x"),
    ] {
        c.bench_function(&format!("glob/{name}"), |bencher| {
            bencher.iter(|| glob_matches(black_box(pattern.as_bytes()), black_box(key)));
        });
    }
}

criterion_group!(benches, requests, globs);
criterion_main!(benches);
