//! Measures the CPU time that a process spends per pipelined command with the tokio driver of
//! `shoal-client`, with the async and blocking clients of `redis`, and with `fred`.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal
//! cargo run --release --manifest-path examples/compare/Cargo.toml -- 127.0.0.1:7000
//! ```
//!
//! All clients run on one thread. Each builds its pipelines from the same keys, fails on an error
//! reply, and checks every value. The clients take turns, so that a change in the machine's load
//! affects all of them.

// Including the file avoids a release build of everything that the other examples depend on.
#[allow(dead_code, reason = "the benchmark uses only pipelines")]
#[path = "../../src/cluster.rs"]
mod cluster;

use fred::prelude::{ClientLike, KeysInterface};
use futures_util::future::{try_join, try_join_all};
use rustix::time::{ClockId, clock_gettime};
use shoal_client::{Address, Destination, Frame, Request};

use cluster::Outcome;

const KEYS: usize = 10_000;
const VALUE: &[u8] = b"0123456789abcdef";
/// The numbers of commands per pipeline. Each pipeline has a SET and a GET for each of its keys.
const DEPTHS: [usize; 3] = [16, 100, 1000];
/// The number of pipelines in one measurement.
const PIPELINES: usize = 100;
const ROUNDS: usize = 9;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome<()> {
    let seed = std::env::args().nth(1).unwrap_or_default();
    let (host, port) = seed
        .rsplit_once(':')
        .ok_or("expected the host:port of a node")?;
    let shoal = cluster::Client::connect(Address::new(host, port.parse()?)).await?;
    let redis = redis::cluster::ClusterClient::new([format!("redis://{seed}")])?;
    let config = fred::prelude::Config::from_url(&format!("redis-cluster://{seed}"))?;
    let mut fred = fred::prelude::Builder::from_config(config);
    let fred = fred
        .with_connection_config(|config| config.tcp.nodelay = Some(true))
        .build()?;
    fred.init().await?;
    let mut clients = [
        Client::Shoal(Box::new(shoal)),
        Client::RedisAsync(redis.get_async_connection().await?),
        Client::FredPipeline(fred.clone()),
        Client::FredConcurrent(fred),
        Client::RedisBlocking(Box::new(redis.get_connection()?)),
    ];

    let keys: Vec<String> = (0..KEYS)
        .map(|number| format!("compare:{number}"))
        .collect();
    println!("CPU time per command, median of {ROUNDS} rounds");
    for depth in DEPTHS {
        let mut samples = vec![Vec::new(); clients.len()];
        for _ in 0..ROUNDS {
            for (client, samples) in clients.iter_mut().zip(&mut samples) {
                samples.push(client.measure(&keys, depth).await?);
            }
        }
        let medians: Vec<f64> = samples.into_iter().map(median).collect();
        println!("Pipeline depth {depth}");
        for (client, nanos) in clients.iter().zip(&medians) {
            let (name, ratio) = (client.name(), medians[0] / nanos);
            println!("  {name:16} {nanos:6.0} ns   shoal-client takes {ratio:.2} of this");
        }
    }
    Ok(())
}

enum Client {
    Shoal(Box<cluster::Client>),
    RedisAsync(redis::cluster_async::ClusterConnection),
    FredPipeline(fred::clients::Client),
    FredConcurrent(fred::clients::Client),
    RedisBlocking(Box<redis::cluster::ClusterConnection>),
}

impl Client {
    fn name(&self) -> &'static str {
        match self {
            Self::Shoal(_) => "shoal-client",
            Self::RedisAsync(_) => "redis, async",
            Self::FredPipeline(_) => "fred, pipeline",
            Self::FredConcurrent(_) => "fred, concurrent",
            Self::RedisBlocking(_) => "redis, blocking",
        }
    }

    /// Sends one pipeline, and returns the number of keys whose replies are correct.
    async fn pipeline(&mut self, keys: &[String]) -> Outcome<usize> {
        match self {
            Self::Shoal(client) => {
                let requests = keys.iter().map(String::as_bytes).flat_map(|key| {
                    let set = Request::new(Destination::key(key), &[b"SET", key, VALUE]);
                    let get = Request::new(Destination::key(key), &[b"GET", key]).read_only();
                    [set, get]
                });
                let replies = client.pipeline(requests).await;
                let is_correct = |pair: &&[Result<Frame, _>]| matches!(pair, [Ok(Frame::Simple(_)), Ok(Frame::Bulk(value))] if value == VALUE);
                Ok(replies.chunks(2).filter(is_correct).count())
            }
            Self::RedisBlocking(connection) => {
                let mut pipeline = redis::cluster::ClusterPipeline::with_capacity(keys.len() * 2);
                for key in keys {
                    pipeline.set(key, VALUE).get(key);
                }
                let replies: Vec<redis::Value> = pipeline.query(connection)?;
                Ok(replies.iter().filter(|reply| is_value(reply)).count())
            }
            // An async pipeline must stay within one slot, so there is one for each key. The
            // connection multiplexes them.
            Self::RedisAsync(connection) => {
                let pipelines = keys.iter().map(|key| {
                    let (mut pipeline, mut connection) = (redis::pipe(), connection.clone());
                    pipeline.set(key, VALUE).get(key);
                    async move { pipeline.query_async(&mut connection).await }
                });
                let replies: Vec<(redis::Value, redis::Value)> = try_join_all(pipelines).await?;
                Ok(replies.iter().filter(|(_, reply)| is_value(reply)).count())
            }
            Self::FredPipeline(client) => {
                let pipeline = client.pipeline();
                for key in keys {
                    let () = pipeline.set(key, VALUE, None, None, false).await?;
                    let () = pipeline.get(key).await?;
                }
                let replies: Vec<fred::types::Value> = pipeline.all().await?;
                let values = replies.iter().filter_map(fred::types::Value::as_bytes);
                Ok(values.filter(|&value| value == VALUE).count())
            }
            // The client pipelines concurrent commands automatically.
            Self::FredConcurrent(client) => {
                let pairs = keys.iter().map(|key| {
                    try_join(client.set(key, VALUE, None, None, false), client.get(key))
                });
                let replies: Vec<((), fred::types::Value)> = try_join_all(pairs).await?;
                let values = replies.iter().filter_map(|(_, reply)| reply.as_bytes());
                Ok(values.filter(|&value| value == VALUE).count())
            }
        }
    }

    /// Returns the CPU time per command in nanoseconds.
    async fn measure(&mut self, keys: &[String], depth: usize) -> Outcome<f64> {
        let start = cpu_nanos();
        for keys in keys.chunks(depth / 2).cycle().take(PIPELINES) {
            if self.pipeline(keys).await? != keys.len() {
                return Err("wrong reply".into());
            }
        }
        Ok((cpu_nanos() - start) / (PIPELINES * depth) as f64)
    }
}

fn is_value(reply: &redis::Value) -> bool {
    matches!(reply, redis::Value::BulkString(value) if value == VALUE)
}

fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

/// Returns the user and system time of this process.
fn cpu_nanos() -> f64 {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
}
