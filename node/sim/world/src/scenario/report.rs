//! The result of a scenario.

use core::time::Duration;

use crate::log::Traffic;
use crate::outcome::Outcome;
use crate::world::World;

/// The result and measurements of a scenario.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The result of the checks, and the statistics of client writes.
    pub outcome: Outcome,
    /// The total time since the first step during which clients could not reach some slot, or
    /// `None` if there was no outage. During a partition, clients are on the side with the most
    /// nodes.
    pub outage: Option<Duration>,
    /// The cluster bus traffic per second while the cluster was idle, before the scenario's first
    /// step. It is summed over all nodes.
    pub idle: Traffic,
    /// The bus traffic of all nodes per second, from the first step until recovery.
    pub busy: Traffic,
}

/// Returns the average cluster bus traffic per second since the time `begin`. `before` holds the
/// traffic counters at that time.
pub(super) fn rate(world: &World, begin: Duration, before: Traffic) -> Traffic {
    let (sent, time) = (world.traffic().since(before), world.elapsed() - begin);
    let rate = |count: u64| (count as f64 / time.as_secs_f64().max(1e-3)).round() as u64;
    Traffic {
        packets: rate(sent.packets),
        bytes: rate(sent.bytes),
        dials: rate(sent.dials),
    }
}
