//! Clients on the simulated network that write increasing numbers to their own keys.

use core::time::Duration;

use shoal_simworld::{ClientOptions, Draw, SimError, slot_of};

use super::Workload;
use crate::harness::cluster::Cluster;
use crate::harness::layout::Place;

/// Starts and stops the clients. Other workloads check their history, and must come after this one.
pub(crate) struct Writers;

impl Writers {
    /// `think_millis` is the longest pause between two writes of a client. On average, one in
    /// `flush_every` writes is a `FLUSHALL`, unless that is 0.
    pub(crate) fn start(
        cluster: &mut Cluster,
        writers: usize,
        think_millis: u64,
        flush_every: u32,
    ) -> Self {
        let think = Duration::from_millis(think_millis);
        cluster.world.add_clients(ClientOptions {
            writers,
            think,
            confirm: false,
            flush_every,
        });
        cluster.add_busy((0..writers).map(slot_of).map(Place::of_slot));
        Self
    }
}

impl Workload for Writers {
    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        cluster.world.clients.set_paused(true);
        // Let commands in flight complete.
        cluster.run_for(Duration::from_secs(2))
    }
}
