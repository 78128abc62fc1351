//! Measures the CPU time that a process spends per command with `shoal-client-tokio`, with the async
//! client of `redis`, and with `fred`.
//!
//! ```sh
//! cargo run --release -- local          # in another terminal
//! cargo run --release --manifest-path examples/compare/Cargo.toml -- 127.0.0.1:7000 [threads]
//! ```
//!
//! Each task alternates SET and GET, fails on an error reply, and checks every value. All tasks
//! share one client. The clients take turns, so that a change in the machine's load affects all of
//! them. The runtime has one thread, unless `threads` is given.

use std::sync::Arc;

use fred::prelude::{ClientLike, KeysInterface};
use futures_util::future::{try_join, try_join_all};
use redis::AsyncCommands;
use rustix::time::{ClockId, clock_gettime};
use tokio::runtime;
use tokio::task::JoinSet;

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

const KEYS: usize = 20_000;
const VALUE: &[u8] = b"0123456789abcdef";
/// The number of tasks, and the number of commands per pipeline. A depth of 1 means no pipeline.
const WORKLOADS: [(usize, usize); 5] = [(100, 1), (1, 16), (1, 100), (100, 16), (100, 100)];
const ROUNDS: usize = 9;

fn main() -> Outcome<()> {
    let mut args = std::env::args().skip(1);
    let seed = args.next().ok_or("expected the host:port of a node")?;
    let runtime = match args.next() {
        None => runtime::Builder::new_current_thread().enable_all().build(),
        Some(threads) => runtime::Builder::new_multi_thread()
            .worker_threads(threads.parse()?)
            .enable_all()
            .build(),
    };
    runtime?.block_on(compare(&seed))
}

async fn compare(seed: &str) -> Outcome<()> {
    let redis = redis::cluster::ClusterClient::new([format!("redis://{seed}")])?;
    let config = fred::prelude::Config::from_url(&format!("redis-cluster://{seed}"))?;
    let fred = fred::prelude::Builder::from_config(config)
        .with_connection_config(|config| config.tcp.nodelay = Some(true))
        .build()?;
    fred.init().await?;
    let clients = [
        Client::Shoal(shoal_client_tokio::Client::connect(seed).await?),
        Client::Redis(redis.get_async_connection().await?),
        Client::FredPipeline(fred.clone()),
        Client::FredConcurrent(fred),
    ];

    let keys: Arc<[String]> = (0..KEYS).map(|it| format!("compare:{it}")).collect();
    println!("CPU time per command, median of {ROUNDS} rounds");
    for (tasks, depth) in WORKLOADS {
        let mut samples = vec![Vec::new(); clients.len()];
        for _ in 0..ROUNDS {
            for (client, samples) in clients.iter().zip(&mut samples) {
                samples.push(client.measure(&keys, tasks, depth).await?);
            }
        }
        let medians: Vec<f64> = samples.into_iter().map(median).collect();
        println!("Tasks: {tasks}, commands per pipeline: {depth}");
        for (client, nanos) in clients.iter().zip(&medians) {
            let (name, ratio) = (client.name(), medians[0] / nanos);
            println!("  {name:18} {nanos:6.0} ns   shoal takes {ratio:.2} of this");
        }
    }
    Ok(())
}

#[derive(Clone)]
enum Client {
    Shoal(shoal_client_tokio::Client),
    Redis(redis::cluster_async::ClusterConnection),
    FredPipeline(fred::clients::Client),
    FredConcurrent(fred::clients::Client),
}

impl Client {
    fn name(&self) -> &'static str {
        match self {
            Self::Shoal(_) => "shoal-client-tokio",
            Self::Redis(_) => "redis",
            Self::FredPipeline(_) => "fred, pipeline",
            Self::FredConcurrent(_) => "fred, concurrent",
        }
    }

    /// Sends SET, waits, and sends GET. Returns the value.
    async fn one_by_one(&mut self, key: &str) -> Outcome<Vec<u8>> {
        Ok(match self {
            Self::Shoal(client) => {
                let () = client.query(("SET", key, VALUE)).await?;
                client.query(("GET", key)).await?
            }
            Self::Redis(connection) => {
                let () = connection.set(key, VALUE).await?;
                connection.get(key).await?
            }
            Self::FredPipeline(client) | Self::FredConcurrent(client) => {
                let () = client.set(key, VALUE, None, None, false).await?;
                client.get(key).await?
            }
        })
    }

    /// Sends SET and GET for each key in one pipeline. Returns the number of correct values.
    async fn pipeline(&mut self, keys: &[String]) -> Outcome<usize> {
        match self {
            Self::Shoal(client) => {
                let mut pipeline = client.pipeline().ordered_per_key();
                for key in keys {
                    pipeline.add(("SET", key, VALUE)).add(("GET", key));
                }
                let replies: Vec<((), shoal_client_tokio::Bytes)> = pipeline.query().await?;
                Ok(replies.iter().filter(|(_, value)| value == VALUE).count())
            }
            // An async pipeline must stay within one slot, so there is one for each key. The
            // connection multiplexes them.
            Self::Redis(connection) => {
                let pipelines = keys.iter().map(|key| {
                    let (mut pipeline, mut connection) = (redis::pipe(), connection.clone());
                    pipeline.set(key, VALUE).get(key);
                    async move { pipeline.query_async(&mut connection).await }
                });
                let replies: Vec<((), Vec<u8>)> = try_join_all(pipelines).await?;
                Ok(replies.iter().filter(|(_, value)| value == VALUE).count())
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

    /// Writes and reads each key once.
    async fn run(mut self, keys: &[String], depth: usize) -> Outcome<()> {
        for keys in keys.chunks(depth.div_ceil(2)) {
            let is_correct = match depth {
                1 => self.one_by_one(&keys[0]).await? == VALUE,
                _ => self.pipeline(keys).await? == keys.len(),
            };
            if !is_correct {
                return Err("wrong reply".into());
            }
        }
        Ok(())
    }

    /// Returns the CPU time per command in nanoseconds.
    async fn measure(&self, keys: &Arc<[String]>, tasks: usize, depth: usize) -> Outcome<f64> {
        let (start, share, mut running) = (cpu_nanos(), KEYS / tasks, JoinSet::new());
        for task in 0..tasks {
            let (client, keys) = (self.clone(), keys.clone());
            running.spawn(async move { client.run(&keys[task * share..][..share], depth).await });
        }
        running.join_all().await.into_iter().try_for_each(|it| it)?;
        Ok((cpu_nanos() - start) / (2 * KEYS) as f64)
    }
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
