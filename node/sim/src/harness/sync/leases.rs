//! The part of a run that tests read leases: clocks that drift, and a deposed primary that still has
//! readers.

use core::time::Duration;

use shoal_simnet::HostId;

use super::{Run, THINK};
use crate::clients::Workload;
use crate::node::EXACT;
use crate::world::SimError;

impl Run {
    /// Adds a second list per shard, whose reader and writer a fault can separate.
    pub(super) fn start_lease_clients(&mut self) {
        let shards = usize::from(self.setup.primaries().0);
        for list in shards..2 * shards {
            self.world.add_appender(list, Workload::Reads, THINK);
            self.world.add_appender(list, Workload::OptedIn, THINK);
        }
    }

    /// Ties the readers of those lists to `deposed`, and keeps their writers from it.
    pub(super) fn separate_clients(&mut self, deposed: Option<HostId>) {
        let lists = self.world.clients.appenders.lists.iter_mut();
        lists
            .skip(self.setup.primaries().0.into())
            .for_each(|list| list.deposed = deposed);
    }

    /// Returns a value for `sync-read-lease`. One above the node timeout outlasts a failover.
    pub(super) fn draw_lease(&mut self) -> u32 {
        let timeout = self.setup.node_timeout.as_millis() as u32;
        timeout * self.draw.pick(&[1, 2, 2, 4, 6]) / 4
    }

    pub(super) fn draw_clock_rate(&mut self, host: HostId, slowest: u32) {
        let between = slowest + self.draw.below(EXACT - slowest + 1);
        let percent = self.draw.pick(&[slowest, EXACT, between]);
        self.world.set_clock_rate(host, percent);
    }

    pub(super) fn inject_lease_fault(&mut self, slowest: u32) -> Result<(), SimError> {
        let hosts = self.shuffled_hosts();
        let list = self.draw.below(self.owners.len() as u32) as usize;
        let primary = self.owners[list].host;
        let others: Vec<HostId> = hosts.iter().copied().filter(|it| *it != primary).collect();
        self.separate_clients(Some(primary));
        // Let the last write on the primary commit.
        self.run_for(THINK)?;
        match self.draw.below(8) {
            0 => self.draw_clock_rate(hosts[0], slowest),
            1 => {
                let lease = self.draw_lease() * self.draw.below(2);
                self.send(
                    hosts[0],
                    &format!("CLUSTER CONFIG-SET sync-read-lease {lease}"),
                );
            }
            2 => {
                self.world.note(primary, format_args!("machine suspended"));
                self.world.suspend_machine(primary);
                self.world.network_mut().partition(&[&[primary], &others]);
                self.run_for(self.setup.node_timeout * 3)?;
                self.revive(primary)?;
            }
            _ => self.depose(primary, &others, slowest)?,
        }
        Ok(())
    }

    /// Cuts off a primary with the slowest clock, and often replaces it before it is suspected.
    fn depose(&mut self, primary: HostId, others: &[HostId], slowest: u32) -> Result<(), SimError> {
        self.world.set_clock_rate(primary, slowest);
        if self.draw.below(4) == 0 {
            self.send(others[0], "CLUSTER FAILOVER");
            let delay = Duration::from_millis(self.draw.below(40).into());
            self.run_for(delay)?;
        }
        self.world.note(primary, format_args!("cut off"));
        self.world.network_mut().partition(&[&[primary], others]);
        if self.draw.below(4) == 0 {
            self.send(others[0], "CLUSTER CONFIG-SET sync-read-lease 0");
        }
        if self.draw.below(3) > 0 {
            others
                .iter()
                .for_each(|host| self.send(*host, "CLUSTER FAILOVER FORCE"));
        }
        self.run_for(self.setup.node_timeout)
    }
}
