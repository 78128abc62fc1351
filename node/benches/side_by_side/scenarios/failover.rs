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
const SYNC_REPLICATION: &str = "--sync-replication";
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

pub(super) const SYNCHRONOUS: Scenario = Scenario {
    name: "synchronous failover",
    measures: MEASURES,
    run: |program, scale| synchronous_failovers(program, scale, "0"),
};

/// Uses a lease of half the node timeout.
pub(super) const WITH_READ_LEASE: Scenario = Scenario {
    name: "synchronous failover, read lease",
    measures: MEASURES,
    run: |program, scale| synchronous_failovers(program, scale, "1000"),
};

/// Only Shoal has synchronous replication, so the peers fail over as usual.
fn synchronous_failovers(program: Program, scale: Scale, lease: &str) -> Measured {
    let sync = [
        SYNC_REPLICATION,
        "yes",
        "--min-sync-replicas",
        "0",
        "--sync-read-lease",
        lease,
    ];
    let options = if program == Program::Shoal {
        &sync[..]
    } else {
        &[]
    };
    failovers(program, scale, "2000", options)
}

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
    let is_synchronous = more.contains(&SYNC_REPLICATION);
    if is_synchronous {
        add_voters(&shards)?;
    }
    let mut times = Vec::new();
    for run in 0..scale.failovers {
        wait_until_healthy(&shards)?;
        for shard in shards.iter().filter(|_| is_synchronous) {
            shard
                .replica
                .wait_until("a member of the sync set", |admin| {
                    Ok(admin.info("replication", "sync_state")? == "member")
                })?;
        }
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

fn add_voters(shards: &[Shard]) -> Result<(), Box<dyn Error>> {
    let ids = shards.iter().map(|shard| shard.primary.node_id());
    let ids = ids.collect::<Result<Vec<_>, _>>()?;
    let mut command = vec!["CLUSTER", "ADDVOTER"];
    command.extend(ids.iter().map(String::as_str));
    let primary = &shards[0].primary;
    primary.wait_until("the voters", |admin| {
        Ok(admin.ask(&command)?.as_error().is_none())
    })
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
