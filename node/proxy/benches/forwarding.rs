//! The proxy's own work per request, without sockets. Each iteration passes the requests of 50
//! clients to the proxy, answers them with recorded replies, and consumes the clients' output.
//!
//! Measure with `cargo bench -p shoal-proxy`. Add `-- --test` to run each benchmark only once.

#![allow(missing_docs)]
#![allow(clippy::unwrap_used, clippy::panic, reason = "a benchmark may fail")]

#[allow(dead_code, unused_imports, reason = "the tests use the rest")]
#[path = "../tests/proxy/harness/mod.rs"]
mod harness;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use harness::{Cluster, Driver, State, encode};
use shoal_proxy::{ConnectionId, Instant, Output, Proxy};

const CLIENTS: usize = 50;

/// The input of each connection in one iteration.
type Inputs = Vec<(ConnectionId, Vec<u8>)>;

/// Returns the requests that `pipeline` builds from 16 keys per client, and the nodes' replies.
fn record(net: &mut Driver, pipeline: fn(&[String]) -> String) -> [Inputs; 2] {
    let requests = Vec::from_iter((0..CLIENTS).map(|client| {
        let keys = Vec::from_iter((0..16).map(|it| format!("key:{client:06}:{it:05}")));
        (net.client(), encode(&pipeline(&keys)))
    }));
    for node in &mut net.cluster.nodes {
        node.state = State::Frozen;
    }
    for (id, bytes) in &requests {
        net.send_bytes(*id, bytes);
    }
    net.settle();
    let mut replies = Vec::new();
    for (id, link) in net.links.iter_mut() {
        if link.serve(&mut net.cluster) {
            replies.push((*id, core::mem::take(&mut link.output)));
        }
    }
    exchange(&mut net.proxy, &replies);
    [requests, replies]
}

/// Passes `inputs` to the proxy, and consumes its output. Returns the number of connections written.
fn exchange(proxy: &mut Proxy, inputs: &Inputs) -> usize {
    for (id, bytes) in inputs {
        proxy.handle_input(Instant::ORIGIN, *id, bytes);
    }
    let mut writes = 0;
    while let Some(output) = proxy.poll_output() {
        let Output::Write(id) = output else {
            panic!("unexpected {output:?}");
        };
        proxy.consume_output(Instant::ORIGIN, id, proxy.output(id).len());
        writes += 1;
    }
    writes
}

fn forwarding(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("forwarding");
    let mut measure = |name: &str, commands: usize, pipeline: fn(&[String]) -> String| {
        let mut net = Driver::new(Cluster::new(3, true), |_| {});
        let [requests, replies] = record(&mut net, pipeline);
        group.throughput(Throughput::Elements((CLIENTS * commands) as u64));
        group.bench_function(name, |bencher| {
            bencher.iter(|| {
                exchange(&mut net.proxy, &requests);
                assert_eq!(exchange(&mut net.proxy, &replies), CLIENTS);
            });
        });
    };
    measure("get", 1, |keys| format!("GET {}", keys[0]));
    measure("get_pipeline_16", 16, |keys| {
        format!("GET {}", keys.join("; GET "))
    });
    measure("mget_16_slots", 1, |keys| {
        format!("MGET {}", keys.join(" "))
    });
    group.finish();
}

criterion_group!(benches, forwarding);
criterion_main!(benches);
