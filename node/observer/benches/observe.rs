//! Benchmarks of reading `INFO`, and of observing a cluster whose nodes send captured replies.

use std::hint::black_box;
use std::time::Duration;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use shoal_observer::{Frame, Info, Now, Observer, Response};

const INFO: &str = include_str!("../tests/replies/redis-8/info-primary.txt");
const SHARDS: usize = 16;

fn info(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("INFO");
    group.throughput(Throughput::Bytes(INFO.len() as u64));
    group.bench_function("parse and look up", |bencher| {
        bencher.iter(|| {
            let info = Info::new(black_box(INFO));
            let used = info.number::<u64>("used_memory").expect("a number");
            (used, info.key_count(), info.application_commands())
        });
    });
    group.finish();
}

fn address(node: usize) -> String {
    format!("10.0.0.{node}:7000")
}

/// Returns the reply of the node `me` to `CLUSTER NODES`.
fn cluster_nodes(me: usize) -> Frame {
    let lines = (0..SHARDS).map(|node| {
        let (address, width) = (address(node), 16_384 / SHARDS);
        let myself = if node == me { "myself," } else { "" };
        let (first, last) = (node * width, (node + 1) * width - 1);
        format!(
            "{node:040x} {address}@17000 {myself}master - 0 0 {node} connected {first}-{last}\n"
        )
    });
    Frame::bulk(String::from_iter(lines))
}

/// Answers all requests for ten seconds of virtual time.
fn observe(views: &[(String, Frame)]) -> Observer {
    let mut now = Now::default();
    let mut observer = Observer::new(vec![address(0)], now);
    for _ in 0..100 {
        while let Some(request) = observer.poll_request(now) {
            let view = views.iter().find(|it| it.0 == request.address);
            let view = &view.expect("a known node").1;
            let frames = request.commands().map(|command| match &*command[0] {
                _ if command == ["CLUSTER", "NODES"] => view.clone(),
                "INFO" => Frame::bulk(INFO),
                _ => Frame::error("ERR unknown command"),
            });
            let (frames, took) = (frames.collect(), Duration::from_micros(100));
            observer.handle_response(now, &request, Response::Replies { frames, took });
        }
        while black_box(observer.poll_message(now)).is_some() {}
        now.instant += Duration::from_millis(100);
        now.unix_micros += 100_000;
    }
    assert!(observer.discovery_error().is_none());
    observer
}

fn cluster(criterion: &mut Criterion) {
    let views = Vec::from_iter((0..SHARDS).map(|node| (address(node), cluster_nodes(node))));
    criterion.bench_function("observe 16 nodes for 10 s", |bencher| {
        bencher.iter(|| observe(&views));
    });
}

criterion_group!(benches, info, cluster);
criterion_main!(benches);
