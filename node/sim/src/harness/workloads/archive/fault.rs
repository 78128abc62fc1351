//! The faults that a restore or an import meets.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError};

use super::target::Target;
use crate::harness::cluster::Cluster;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    /// The tool is killed, and started again.
    Interruption,
    /// A replica that has none of the writes takes over.
    Failover,
    /// A primary loses power, and restarts.
    Restart,
    ClosedConnections,
    Migration,
    Eviction,
    /// A primary refuses writes until the tool has ended.
    FullMemory,
}

impl Fault {
    pub(super) const ALL: [Self; 7] = [
        Self::Interruption,
        Self::Failover,
        Self::Restart,
        Self::ClosedConnections,
        Self::Migration,
        Self::Eviction,
        Self::FullMemory,
    ];
}

/// The shard that a fault hits.
pub(super) struct Victim {
    pub(super) replica: HostId,
    primary: HostId,
    /// The primary's `maxmemory` without a fault.
    limit: u64,
}

impl Victim {
    pub(super) fn of(target: &Target) -> Result<Self, SimError> {
        let no_replica = || SimError::Wrong("the target has no replica".into());
        let (replica, primary) = target.world.replicas().next().ok_or_else(no_replica)?;
        let data = target.world.data(primary);
        Ok(Self {
            replica,
            primary,
            limit: data.map_or(0, |data| data.config().maxmemory()),
        })
    }

    /// Causes `fault`, unless it concerns the tool.
    pub(super) fn inject(
        &self,
        fault: Fault,
        target: &mut Target,
        cluster: &Cluster,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        let world = &mut target.world;
        match fault {
            Fault::Interruption => {}
            Fault::Failover => {
                world.command(self.replica, &["CLUSTER", "FAILOVER", "TAKEOVER"]);
                world.run_for(Duration::from_millis(draw.pick(&[0, 100])))?;
                world.resume_replication(self.replica)?;
            }
            Fault::Restart => {
                world.lose_power(self.primary);
                world.restart(self.primary)?;
            }
            Fault::ClosedConnections => {
                _ = world.command(self.primary, &["CLIENT", "KILL", "TYPE", "normal"])
            }
            Fault::Migration => _ = target.move_slot(cluster, draw),
            Fault::Eviction => {
                self.configure(target, "maxmemory-policy allkeys-random maxmemory 1");
                self.restore_memory(target);
            }
            Fault::FullMemory => self.configure(target, "maxmemory-policy noeviction maxmemory 1"),
        }
        Ok(())
    }

    pub(super) fn restore_memory(&self, target: &mut Target) {
        self.configure(target, &format!("maxmemory {}", self.limit));
    }

    fn configure(&self, target: &mut Target, options: &str) {
        let words = ["CONFIG", "SET"].into_iter().chain(options.split(' '));
        target.world.command(self.primary, &Vec::from_iter(words));
    }
}
