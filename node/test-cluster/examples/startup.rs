//! Measures the time from `TestCluster::start(3, 1)` until all three shards have served a write.

#![allow(clippy::print_stdout, reason = "prints the measurement")]

use std::error::Error;
use std::time::Instant;

use redis::Commands;
use redis::cluster::ClusterClient;
use shoal_test_cluster::TestCluster;

const RUNS: usize = 50;

fn main() -> Result<(), Box<dyn Error>> {
    let mut times = Vec::new();
    for _ in 0..RUNS {
        let start = Instant::now();
        let cluster = TestCluster::start(3, 1)?;
        let mut redis = ClusterClient::new(cluster.urls())?.get_connection()?;
        // Each of these keys belongs to a different shard.
        for key in ["a", "b", "c"] {
            let () = redis.set(key, 1)?;
        }
        times.push(start.elapsed());
    }
    times.sort();
    let (median, max) = (times[RUNS / 2], times[RUNS - 1]);
    println!("{RUNS} runs: median {median:.1?}, maximum {max:.1?}");
    Ok(())
}
