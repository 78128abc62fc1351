//! Measures the CPU use of an idle node, which adds up on hosts that run many nodes.

use std::thread;
use std::time::{Duration, Instant};

use super::Scenario;
use crate::parts::{cluster, median};

/// The number of primaries, each with one replica.
const SHARDS: usize = 10;
/// The node timeout determines the heartbeat rate.
const OPTIONS: &[&str] = &["--cluster-node-timeout", "3000"];
const TIME: Duration = Duration::from_secs(20);

pub(super) const IN_A_CLUSTER: Scenario = Scenario {
    name: "idle, 20 nodes",
    measures: &["CPU ms/s, primary", "CPU ms/s, replica"],
    run: |program, scale| {
        let shards = SHARDS.min(scale.connections / 5);
        let servers = cluster::create(program, OPTIONS, shards, shards)?;
        // Wait for the activity after startup to subside.
        thread::sleep(scale.settle_time / 2);
        let spent = || -> std::io::Result<Vec<u64>> {
            servers.iter().map(|server| server.cpu_nanos()).collect()
        };
        let (before, began) = (spent()?, Instant::now());
        thread::sleep(TIME.mul_f64(scale.time));
        let (after, took) = (spent()?, began.elapsed().as_secs_f64());
        let costs = before.iter().zip(&after);
        let costs = costs.map(|(before, after)| (after - before) as f64 / 1e6 / took);
        let (primaries, replicas) = (costs.clone().take(shards), costs.skip(shards));
        Ok(vec![median(primaries), median(replicas)])
    },
};
