//! Clients on the simulated network that write increasing numbers to their own keys.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;

use super::Workload;
use crate::clients::{ClientOptions, Group, slot_of};
use crate::draw::Draw;
use crate::harness::cluster::Cluster;
use crate::world::SimError;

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
        cluster.add_busy_slots((0..writers).map(slot_of));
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

/// Parses the reply to a read of a key group, and returns the sequence number of the last write.
/// Fails if the reply shows a partially applied write.
pub(crate) fn number_in(host: HostId, group: Group, reply: &Frame) -> Result<u64, SimError> {
    let (_, kind) = group;
    kind.number_in(reply).map_err(|values| {
        SimError::Wrong(format!(
            "{host} holds a partial write of key group {group:?}: {values}"
        ))
    })
}
