//! The cost of a pipelined GET in the state machine: encoding, routing, decoding and ordering.

use std::hint::black_box;

use criterion::{BenchmarkId, Criterion, Throughput, criterion_group, criterion_main};
use shoal_client::{Address, ClusterClient, Config, Destination, Event, Instant, Request};

const NOW: Instant = Instant::ORIGIN;
/// A CLUSTER SLOTS reply with three primaries.
const SLOTS: &[u8] = b"*3\r\n\
    *3\r\n:0\r\n:5460\r\n*2\r\n$9\r\n127.0.0.1\r\n:7000\r\n\
    *3\r\n:5461\r\n:10922\r\n*2\r\n$9\r\n127.0.0.1\r\n:7001\r\n\
    *3\r\n:10923\r\n:16383\r\n*2\r\n$9\r\n127.0.0.1\r\n:7002\r\n";
const REQUEST_LEN: usize = b"*2\r\n$3\r\nGET\r\n$10\r\nkey:000000\r\n".len();
const REPLY: &[u8] = b"$16\r\n0123456789abcdef\r\n";

fn pipeline(c: &mut Criterion) {
    let mut group = c.benchmark_group("pipeline");
    for depth in [1, 16, 1024] {
        let keys: Vec<String> = (0..depth)
            .map(|number| format!("key:{number:06}"))
            .collect();
        let replies = REPLY.repeat(depth);
        let mut config = Config::new(Address::new("127.0.0.1", 7000));
        config.strict_order = false;
        let mut client = ClusterClient::new(config, 1, NOW);
        let Some(Event::Connect { connection, .. }) = client.poll_event() else {
            unreachable!("a new client connects to its seed node");
        };
        client.handle_written(NOW, connection, client.output(connection).len());
        client.handle_input(NOW, connection, SLOTS);
        let mut connections = vec![connection];

        let mut run = || {
            for key in &keys {
                let get = Request::new(Destination::key(key), &["GET", key]).read_only();
                client.submit(NOW, get).expect("the client is not full");
            }
            while let Some(event) = client.poll_event() {
                if let Event::Connect { connection, .. } = event {
                    connections.push(connection);
                }
            }
            for &connection in &connections {
                let len = client.output(connection).len();
                client.handle_written(NOW, connection, len);
                client.handle_input(NOW, connection, &replies[..len / REQUEST_LEN * REPLY.len()]);
            }
            let replies = std::iter::from_fn(|| black_box(client.poll_reply()));
            assert_eq!(replies.filter(|reply| reply.result.is_ok()).count(), depth);
        };
        group.throughput(Throughput::Elements(depth as u64));
        group.bench_function(BenchmarkId::from_parameter(depth), |b| b.iter(&mut run));
    }
    group.finish();
}

criterion_group!(benches, pipeline);
criterion_main!(benches);
