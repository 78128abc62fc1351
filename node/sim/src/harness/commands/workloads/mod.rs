//! The clients of a run. Each workload has its own keys and its own checks.

mod client;
mod explorer;
mod lane;
mod leases;
mod pipeline;
mod queue;

use shoal_slots::Slot;

use super::cluster::{Cluster, TAGS};
use crate::draw::Draw;
use crate::world::{SimError, World};
use explorer::Explorer;
use lane::Lane;
pub(super) use lane::Model;
use leases::Leases;
use pipeline::Pipeline;
use queue::Queue;

/// The arguments of a command, including its name.
pub(super) type Args = Vec<Vec<u8>>;

pub(super) trait Workload {
    /// Checks the replies that have arrived, and sends the commands that are due.
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError>;

    /// Closes all connections.
    fn disconnect(&mut self, world: &mut World);

    /// Checks the workload's keys in the recovered cluster.
    fn verify(&mut self, _: &mut Cluster) -> Result<(), SimError> {
        Ok(())
    }
}

/// Stores the initial data, and returns a random subset of the workloads.
pub(super) fn start(
    cluster: &mut Cluster,
    draw: &mut Draw,
) -> Result<Vec<Box<dyn Workload>>, SimError> {
    let [first, second, shared] = TAGS;
    if cluster.setup.has_ballast {
        for number in 0..8 {
            let key = format!("ballast{number}{{{}}}", draw.pick(&TAGS));
            cluster.ask_owner(
                Slot::of_key(key.as_bytes()),
                &["SETRANGE", &key, "20000", "x"],
            )?;
        }
    }
    let mut workloads: Vec<Box<dyn Workload>> = Vec::new();
    // Commands such as `FLUSHALL` would invalidate the checks of the other workloads.
    if draw.one_in(10) {
        cluster.is_lossless = false;
        for tag in [first, shared, shared] {
            workloads.push(Box::new(Explorer::new(tag, true, cluster)));
        }
        return Ok(workloads);
    }
    workloads.push(Box::new(Lane::new(first, cluster, draw)?));
    if draw.one_in(8) {
        workloads.push(Box::new(Lane::new(second, cluster, draw)?));
    }
    for _ in 0..draw.pick(&[0, 0, 0, 1, 2]) {
        workloads.push(Box::new(Explorer::new(shared, false, cluster)));
    }
    if draw.one_in(2) {
        workloads.push(Box::new(Leases::new(draw.pick(&TAGS))));
    }
    if draw.one_in(4) {
        workloads.push(Box::new(Queue::new(draw.pick(&TAGS))));
    }
    if draw.one_in(8) {
        workloads.push(Box::new(Pipeline::new(draw.pick(&TAGS))));
    }
    Ok(workloads)
}

/// Splits a command at its spaces.
fn split(command: &str) -> Args {
    command.split(' ').map(Vec::from).collect()
}

fn encode(commands: &[Args]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for args in commands {
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        shoal_resp::write_command(&mut bytes, &args);
    }
    bytes
}

/// Formats a command for the event log, with long arguments shortened.
pub(super) fn describe(args: &Args) -> String {
    let words = args
        .iter()
        .map(|arg| arg[..arg.len().min(32)].escape_ascii().to_string());
    words.collect::<Vec<_>>().join(" ")
}
