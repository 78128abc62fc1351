//! A periodic backup job.

use shoal_simworld::{Draw, SimError};
use shoal_slots::Instant;

use super::Workload;
use crate::harness::cluster::Cluster;

/// Requests snapshots from the node in focus.
#[derive(Default)]
pub(crate) struct Backups {
    next: Instant,
}

impl Workload for Backups {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        if self.next <= cluster.world.now() {
            self.next = cluster.world.now() + cluster.setup.node_timeout() * draw.below(100) / 100;
            cluster.send(cluster.focus, cluster.setup.snapshot_command());
        }
        Ok(())
    }
}
