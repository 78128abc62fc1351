//! Measures how long a shard rejects writes after its primary is killed.

use std::error::Error;
use std::time::{Duration, Instant};

use shoal_resp::Frame;
use shoal_slots::Slot;

use super::{Measured, Scenario};
use crate::Scale;
use crate::parts::{cluster, median};
use crate::program::Program;
use crate::server::Server;

const SHARDS: usize = 3;
const MEASURES: &[&str] = &["s, median", "s, longest"];
const INTERVAL: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const BY_TIMEOUT: Scenario = Scenario {
    name: "failover, node timeout 2 s",
    measures: MEASURES,
    run: |program, scale| failovers(program, scale, "2000", &[]),
};

/// Uses refused connections to detect a dead process on a live host. Only Shoal supports this.
pub(super) const BY_REFUSALS: Scenario = Scenario {
    name: "failover by refusals",
    measures: MEASURES,
    run: |program, scale| {
        let options: &[&str] = match program {
            Program::Redis | Program::Redis8 | Program::Valkey => &[],
            Program::Shoal | Program::Other(_) => &["--cluster-refused-timeout", "400"],
        };
        failovers(program, scale, "2000", options)
    },
};

pub(super) const SHORT: Scenario = Scenario {
    name: "failover, node timeout 0.5 s",
    measures: MEASURES,
    run: |program, scale| failovers(program, scale, "500", &[]),
};

/// A primary and its replica. The roles swap with every failover.
struct Shard {
    primary: Server,
    replica: Server,
    /// A key in one of the shard's slots.
    key: String,
}

fn failovers(program: Program, scale: Scale, timeout: &str, more: &[&str]) -> Measured {
    let mut options = vec!["--cluster-node-timeout", timeout];
    options.extend(["--repl-diskless-sync-delay", "0"]);
    options.extend(more);
    let mut shards = create(program, &options)?;
    let mut times = Vec::new();
    for run in 0..scale.failovers {
        wait_until_healthy(&shards)?;
        if let Some(shard) = shards.get_mut(run % SHARDS) {
            times.push(shard.fail_over()?);
        }
    }
    let longest = times.iter().copied().fold(0.0, f64::max);
    Ok(vec![median(times.into_iter()), longest])
}

/// Creates a cluster of [`SHARDS`] shards with one replica each.
fn create(program: Program, options: &[&str]) -> Result<Vec<Shard>, Box<dyn Error>> {
    let mut primaries = cluster::create(program, options, SHARDS, SHARDS)?;
    let replicas = primaries.split_off(SHARDS);
    let shards = primaries.into_iter().zip(replicas).enumerate();
    let shards = shards.map(|(number, (primary, replica))| {
        let edge = |number: usize| 16_384 * number / SHARDS;
        let slots = edge(number)..edge(number + 1);
        let in_range = |key: &String| {
            let slot = usize::from(Slot::of_key(key.as_bytes()).get());
            slots.contains(&slot)
        };
        let key = (0..).map(|n: u32| n.to_string()).find(in_range);
        Shard {
            primary,
            replica,
            key: key.unwrap_or_default(),
        }
    });
    Ok(shards.collect())
}

fn wait_until_healthy(shards: &[Shard]) -> Result<(), Box<dyn Error>> {
    let pairs = shards.iter().map(|shard| [&shard.primary, &shard.replica]);
    let servers: Vec<&Server> = pairs.flatten().collect();
    cluster::wait_until_healthy(&servers, SHARDS)
}

impl Shard {
    /// Kills the primary, and returns the seconds until the replica accepts a write.
    fn fail_over(&mut self) -> Result<f64, Box<dyn Error>> {
        self.primary.kill();
        let killed = Instant::now();
        let mut replica = self.replica.connect()?;
        while matches!(replica.ask(&["SET", &self.key, "x"])?, Frame::Error(_)) {
            if killed.elapsed() > TIMEOUT {
                return Err("no node took over".into());
            }
            std::thread::sleep(INTERVAL);
        }
        let took = killed.elapsed().as_secs_f64();
        core::mem::swap(&mut self.primary, &mut self.replica);
        self.replica.restart();
        Ok(took)
    }
}
