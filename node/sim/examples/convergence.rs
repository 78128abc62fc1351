//! Measures recovery from primary crashes by cluster size and packet loss: the time until every
//! slot is served again, and the time until all nodes agree.
//!
//! ```sh
//! # The table in node/docs/measurements.md:
//! cargo run --release -p shoal-sim --example convergence
//! # Arguments: nodes, primaries to kill, seeds, packet loss in percent.
//! cargo run --release -p shoal-sim --example convergence -- 1000 240 10 0
//! ```
#![forbid(unsafe_code)]
#![allow(clippy::print_stdout, reason = "a program that prints")]

use core::time::Duration;
use std::error::Error;

use shoal_sim::{Faults, HostId, Loss, Options, SimError, World};
use shoal_slots::{SLOT_COUNT, SlotSet};

/// Pairs of cluster size and number of seeds.
const SIZES: [(u32, u64); 5] = [(6, 40), (10, 40), (30, 40), (100, 20), (300, 5)];
const LOSSES: [u8; 3] = [0, 2, 5];

const TIMEOUT: Duration = Duration::from_secs(120);

/// Recovery times, measured from the crash.
#[derive(Clone, Copy, Debug)]
struct Times {
    served: Duration,
    agreed: Duration,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<u32> = std::env::args()
        .skip(1)
        .map(|arg| arg.parse())
        .collect::<Result<_, _>>()?;
    match *args {
        [] => table()?,
        [nodes, killed, seeds, loss] => {
            for seed in 0..u64::from(seeds) {
                let Times { served, agreed } = measure(seed, nodes, killed, loss.try_into()?)?;
                println!("seed {seed}: served after {served:.2?}, agreed after {agreed:.2?}");
            }
        }
        _ => return Err("usage: convergence [NODES KILLED SEEDS LOSS_PERCENT]".into()),
    }
    Ok(())
}

fn table() -> Result<(), SimError> {
    println!("| nodes | seeds | no packet loss | 2% loss | 5% loss |");
    println!("| --- | --- | --- | --- | --- |");
    for (nodes, seeds) in SIZES {
        let mut row = format!("| {nodes} | {seeds} |");
        for loss in LOSSES {
            let times = (0..seeds).map(|seed| measure(seed, nodes, 1, loss));
            let times: Vec<Times> = times.collect::<Result<_, _>>()?;
            let served = summary(times.iter().map(|times| times.served));
            let agreed = summary(times.iter().map(|times| times.agreed));
            row += &format!(" {served}; {agreed} |");
        }
        println!("{row}");
    }
    Ok(())
}

/// Formats the median and the maximum, in seconds.
fn summary(times: impl Iterator<Item = Duration>) -> String {
    let mut seconds: Vec<f64> = times.map(|time| time.as_secs_f64()).collect();
    seconds.sort_by(f64::total_cmp);
    let median = seconds.get(seconds.len() / 2).copied().unwrap_or_default();
    let worst = seconds.last().copied().unwrap_or_default();
    format!("{median:.1} ({worst:.1})")
}

/// Crashes the first `killed` primaries of a cluster with one replica per primary.
fn measure(seed: u64, nodes: u32, killed: u32, loss: u8) -> Result<Times, SimError> {
    let options = Options {
        nodes,
        faults: Faults {
            loss_percent: loss,
            ..Faults::default()
        },
        conf: "hz 1\n".into(),
        ..Options::default()
    };
    let shards = u16::try_from(nodes / 2).unwrap_or(u16::MAX);
    let mut world = World::preconfigured(seed, options, shards)?;
    world.run_until(TIMEOUT, World::is_fully_healthy)?;
    // Vary the time of the crash relative to the ping interval.
    world.run_for(Duration::from_millis(5000 + seed * 137 % 1000))?;
    let begin = world.elapsed();
    (0..killed).for_each(|number| world.crash(HostId(number), Loss::Nothing));
    world.run_until(TIMEOUT, is_served)?;
    let served = world.elapsed() - begin;
    world.run_until(TIMEOUT, World::is_healthy)?;
    let agreed = world.elapsed() - begin;
    Ok(Times { served, agreed })
}

fn is_served(world: &World) -> bool {
    let mut served = SlotSet::new();
    let hosts = world.hosts().into_iter();
    for gossip in hosts.filter_map(|host| world.gossip(host)) {
        if gossip.myself().is_primary() {
            served.union_with(&gossip.slots_of(&gossip.my_id()));
        }
    }
    served.len() == usize::from(SLOT_COUNT)
}
