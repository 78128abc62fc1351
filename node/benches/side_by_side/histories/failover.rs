//! A primary is killed: how long no node takes writes for its slots.

use std::error::Error;
use std::time::{Duration, Instant};

use shoal_resp::Frame;
use shoal_slots::Slot;

use super::{History, Measured};
use crate::Scale;
use crate::parts::{cluster, median};
use crate::program::Program;
use crate::server::Server;

const SHARDS: usize = 3;
const MEASURES: &[&str] = &["s, median", "s, longest"];
const BETWEEN: Duration = Duration::from_millis(1);
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) const BY_TIMEOUT: History = History {
    name: "failover, node timeout 2 s",
    measures: MEASURES,
    run: |program, scale| failovers(program, scale, "2000", &[]),
};

/// Only here it is noticed that the process is gone, and not the whole machine.
pub(super) const BY_REFUSALS: History = History {
    name: "failover by refusals",
    measures: MEASURES,
    run: |program, scale| {
        let options: &[&str] = match program {
            Program::Redis | Program::Redis8 | Program::Valkey => &[],
            Program::Shoal | Program::Other => &["--cluster-refused-timeout", "400"],
        };
        failovers(program, scale, "2000", options)
    },
};

pub(super) const SHORT: History = History {
    name: "failover, node timeout 0.5 s",
    measures: MEASURES,
    run: |program, scale| failovers(program, scale, "500", &[]),
};

/// Three primaries with a replica each; who is what changes with every failover.
struct Shard {
    primary: Server,
    replica: Server,
    /// A key of its first slot.
    key: String,
}

fn failovers(program: Program, scale: Scale, timeout: &str, more: &[&str]) -> Measured {
    let mut options = vec!["--cluster-node-timeout", timeout];
    options.extend(["--repl-diskless-sync-delay", "0"]);
    options.extend(more);
    let mut shards = found(program, &options)?;
    let mut times = Vec::new();
    for run in 0..scale.failovers {
        wait_until_whole(&shards)?;
        if let Some(shard) = shards.get_mut(run % SHARDS) {
            times.push(shard.fail_over()?);
        }
    }
    let longest = times.iter().copied().fold(0.0, f64::max);
    Ok(vec![median(times.into_iter()), longest])
}

/// Makes the cluster.
fn found(program: Program, options: &[&str]) -> Result<Vec<Shard>, Box<dyn Error>> {
    let mut primaries = cluster::found(program, options, SHARDS, SHARDS)?;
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

fn wait_until_whole(shards: &[Shard]) -> Result<(), Box<dyn Error>> {
    let pairs = shards.iter().map(|shard| [&shard.primary, &shard.replica]);
    let servers: Vec<&Server> = pairs.flatten().collect();
    cluster::wait_until_whole(&servers, SHARDS)
}

impl Shard {
    /// Kills the primary; returns for how many seconds the shard took no writes.
    fn fail_over(&mut self) -> Result<f64, Box<dyn Error>> {
        self.primary.kill()?;
        let killed = Instant::now();
        let mut heir = self.replica.connect()?;
        while matches!(heir.ask(&["SET", &self.key, "x"])?, Frame::Error(_)) {
            if killed.elapsed() > PATIENCE {
                return Err("no node took over".into());
            }
            std::thread::sleep(BETWEEN);
        }
        let took = killed.elapsed().as_secs_f64();
        core::mem::swap(&mut self.primary, &mut self.replica);
        self.replica.start_again()?;
        Ok(took)
    }
}
