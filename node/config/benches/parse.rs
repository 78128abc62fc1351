//! Benchmarks of loading and rewriting a redis.conf that has comments and many options.

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use shoal_config::{Config, Host};

const OPTIONS: [&str; 12] = [
    "bind 127.0.0.1 -::1",
    "port 7000",
    "dir /var/lib/redis",
    "save 3600 1 300 100 60 10000",
    "appendonly yes",
    "maxmemory 4gb",
    "maxmemory-policy allkeys-lfu",
    "client-output-buffer-limit replica 256mb 64mb 60",
    "notify-keyspace-events KEA",
    "requirepass \"a \\\"quoted\\\" \\x70assword\"",
    "latency-tracking-info-percentiles 50 99 99.9",
    "cluster-enabled yes",
];

struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("no such file".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.into())
    }
}

fn load(text: &str) -> Config {
    let mut config = Config::new();
    let loaded = config.load(None, black_box(text.as_bytes()), &mut NoFiles);
    loaded.expect("a valid file");
    config
}

fn redis_conf(criterion: &mut Criterion) {
    let comment = "# Most lines of the file that Redis ships are comments like this one.\n";
    let options = OPTIONS.map(|it| format!("{it}\n"));
    let commented = options.join(&comment.repeat(150));
    for (name, text) in [
        ("options", options.concat().repeat(20)),
        ("comments", commented),
    ] {
        let mut group = criterion.benchmark_group(name);
        group.throughput(Throughput::Bytes(text.len() as u64));
        group.bench_function("load", |bencher| bencher.iter(|| load(&text)));
        let config = load(&text);
        group.bench_function("rewrite", |bencher| {
            bencher.iter(|| config.rewrite(black_box(text.as_bytes()), None));
        });
        group.finish();
    }
}

criterion_group!(benches, redis_conf);
criterion_main!(benches);
