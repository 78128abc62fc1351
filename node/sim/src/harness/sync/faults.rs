//! The faults and operator commands of a run.

use core::time::Duration;

use shoal_simnet::HostId;

use super::Run;
use super::copies::INCARNATION_FILE;
use super::setup::{Persistence, Topology};
use crate::disk::Loss;
use crate::node::Jump;
use crate::world::SimError;

/// The size of a value that overflows the replication backlog.
const FILLER_LEN: usize = 40_000;

impl Run {
    pub(super) fn inject_faults(&mut self) -> Result<(), SimError> {
        let delay = self.draw.pick(&[2, 10, 30]);
        let loss = self.draw.pick(&[1, 1, 3]);
        *self.world.network_mut().faults_mut() = self.draw.network_faults(delay, loss);
        self.pause(self.setup.node_timeout)?;
        for _ in 0..5 + self.draw.below(8) {
            self.inject_fault()?;
            // Short pauses make faults interrupt each other, and long ones let failovers finish.
            let timeout = self.setup.node_timeout;
            let longest = self.draw.pick(&[timeout / 20, timeout, timeout * 3]);
            self.pause(longest)?;
            // Repair often enough that the cluster keeps making progress.
            if self.draw.below(3) == 0 {
                self.world.note(HostId(0), format_args!("network healed"));
                self.world.network_mut().heal();
            }
            for host in self.world.hosts() {
                if self.draw.below(2) == 0 {
                    self.revive(host)?;
                }
            }
        }
        Ok(())
    }

    fn inject_fault(&mut self) -> Result<(), SimError> {
        if let Some(slowest) = self.setup.slowest_clock
            && self.draw.below(4) == 0
        {
            return self.inject_lease_fault(slowest);
        }
        let mut hosts = self.shuffled_hosts();
        let list = self.draw.below(self.owners.len() as u32) as usize;
        let primary = self.owners[list].host;
        if self.draw.below(3) == 0 {
            hosts.sort_by_key(|host| *host != primary);
        }
        let (host, other) = (hosts[0], hosts[1]);
        let is_sharded = matches!(self.setup.topology, Topology::Sharded { .. });
        match self.draw.below(if is_sharded { 28 } else { 22 }) {
            0..4 => self.crash(host)?,
            4 => self.cut_power(&hosts),
            5 | 6 => self.shut_down(host),
            7 | 8 => self.damage_files(host)?,
            9..14 => self.disturb_network(&hosts),
            14 => {
                self.world.note(host, format_args!("process suspended"));
                self.world.suspend_process(host);
            }
            15 => self.force_full_resync(primary),
            16..19 => {
                let option = self.draw.pick(&["", "", " FORCE", " TAKEOVER"]);
                self.send(other, &format!("CLUSTER FAILOVER{option}"));
            }
            19 => {
                let change = self.draw.pick(&["ADDVOTER", "DELVOTER"]);
                if let Some(id) = self.world.id_of(other) {
                    self.send(host, &format!("CLUSTER {change} {id}"));
                }
            }
            20 | 21 => self.disturb_node(host),
            _ => self.migrate(list)?,
        }
        Ok(())
    }

    fn crash(&mut self, host: HostId) -> Result<(), SimError> {
        if self.has_claim(host) || self.may_forfeit(host) {
            self.kill(host);
            // A node that returns before it is suspected must not resume its role.
            if self.draw.below(3) == 0 {
                self.revive(host)?;
            }
        }
        Ok(())
    }

    /// Stops all nodes at once, if that is survivable or else rarely.
    fn cut_power(&mut self, hosts: &[HostId]) {
        if self.setup.persistence == Persistence::AofAlways || self.draw.below(6) == 0 {
            hosts.iter().for_each(|host| self.kill(*host));
        }
    }

    fn kill(&mut self, host: HostId) {
        let loss = self.draw.pick(&[Loss::Nothing, Loss::Unsynced, Loss::Torn]);
        self.world.crash(host, loss);
        if !self.has_claim(host) {
            self.forfeit(host);
        }
    }

    fn shut_down(&mut self, host: HostId) {
        let option = self.draw.pick(&["", "", " NOW", " FAILOVER", " NOSAVE"]);
        let keeps_data = match self.setup.persistence {
            Persistence::None => false,
            Persistence::Rdb => option != " NOSAVE",
            Persistence::AofEverysec | Persistence::AofAlways => true,
        };
        if !keeps_data {
            if !self.may_forfeit(host) {
                return;
            }
            self.forfeit(host);
        }
        self.send(host, &format!("SHUTDOWN{option}"));
    }

    /// Stops a node, and removes or truncates its files.
    fn damage_files(&mut self, host: HostId) -> Result<(), SimError> {
        if !self.world.is_running(host) || !self.may_forfeit(host) {
            return Ok(());
        }
        self.forfeit(host);
        if self.draw.below(2) == 0 {
            self.send(host, "SHUTDOWN NOW");
            self.run_for(Duration::from_millis(200))?;
        }
        self.kill(host);
        // With this claim, losing synced bytes would amount to a broken fsync. A crash leaves it in
        // place, and so does a shutdown before the data is loaded.
        let claim = self.world.file(host, INCARNATION_FILE);
        let may_truncate = !claim.is_some_and(|it| it.ends_with(b" always\n"));
        let files = self.world.files(host);
        let victim = self.draw.below(files.len() as u32 + 1) as usize;
        match files.get(victim) {
            Some((path, len @ 1..)) if may_truncate && self.draw.below(3) > 0 => {
                let longest = self.draw.pick(&[*len, (*len).min(200)]);
                let removed = 1 + self.draw.below(longest as u32) as usize;
                self.world.truncate_file(host, path, len - removed);
            }
            Some((path, _)) => self.world.remove_file(host, path),
            None => self.remove_data_files(host),
        }
        Ok(())
    }

    /// Removes the RDB file and the AOF. The incarnation file stays, and must not count as proof.
    fn remove_data_files(&mut self, host: HostId) {
        for (path, _) in self.world.files(host) {
            if path != INCARNATION_FILE {
                self.world.remove_file(host, &path);
            }
        }
    }

    /// Resumes or restarts a node, unless it is running. Deletes data that the node cannot load.
    pub(super) fn revive(&mut self, host: HostId) -> Result<(), SimError> {
        if self.world.is_process_suspended(host) {
            self.world.note(host, format_args!("process resumed"));
        }
        self.world.resume_process(host)?;
        if self.world.is_running(host) {
            return Ok(());
        }
        if self.world.has_failed_to_load(host) {
            self.remove_data_files(host);
        }
        self.world.restart(host)
    }

    /// Cuts or slows links between nodes. Clients can still reach every node.
    fn disturb_network(&mut self, hosts: &[HostId]) {
        let (host, other) = (hosts[0], hosts[1]);
        let (some, rest) = hosts.split_at(self.draw.pick(&[1, 1, 2]));
        let delay = self.setup.node_timeout * self.draw.below(100) / 100;
        let network = self.world.network_mut();
        let text = match self.draw.below(8) {
            0..3 => {
                network.partition(&[some, rest]);
                format!("partitioned: {some:?}")
            }
            3 => {
                network.isolate(host, [other]);
                format!("links to and from {other} cut")
            }
            4 => {
                network.cut(host, other);
                format!("link to {other} cut")
            }
            5 => {
                hosts[1..].iter().for_each(|to| network.cut(host, *to));
                "outgoing links cut".into()
            }
            6 => {
                hosts[1..].iter().for_each(|from| network.cut(*from, host));
                "incoming links cut".into()
            }
            _ => {
                network.slow_down(host, other, delay);
                format!("link to {other} slowed by {delay:?}")
            }
        };
        self.world.note(host, format_args!("{text}"));
    }

    /// Disconnects the replicas of `primary`, and makes a partial resynchronization impossible.
    fn force_full_resync(&mut self, primary: HostId) {
        self.send(primary, "CLIENT KILL TYPE replica");
        if self.draw.below(2) == 0 {
            return self.send(primary, "DEBUG CHANGE-REPL-ID");
        }
        let filler = "x".repeat(FILLER_LEN);
        for list in 0..self.owners.len() {
            let key = format!("{}filler", self.world.clients.appenders.lists[list].key);
            self.world
                .send_commands(primary, &[&["SET", &key, &filler], &["DEL", &key]]);
        }
    }

    fn disturb_node(&mut self, host: HostId) {
        let by = Duration::from_secs(self.draw.pick(&[1, 60, 86_400]));
        match self.draw.below(8) {
            0 => self.world.set_clock(host, Jump::Forward(by)),
            1 => self.world.set_clock(host, Jump::Back(by)),
            2 => self.send(host, "CONFIG SET sync-eligible no"),
            3 => {
                self.world.note(host, format_args!("data plane suspended"));
                self.world.suspend_data_plane(host);
            }
            4 => {
                let minimum = self.draw.below(3);
                self.send(
                    host,
                    &format!("CLUSTER CONFIG-SET min-sync-replicas {minimum}"),
                );
            }
            5 if self.setup.persistence == Persistence::AofAlways => {
                let option = self
                    .draw
                    .pick(&["appendfsync no", "no-appendfsync-on-rewrite yes"]);
                self.send(host, &format!("CONFIG SET {option}"));
            }
            _ => match self.setup.persistence {
                Persistence::None | Persistence::Rdb => self.send(host, "BGSAVE"),
                _ => self.send(host, "BGREWRITEAOF"),
            },
        }
    }

    /// Starts to migrate the slot of a list to another shard, and sometimes interrupts that.
    fn migrate(&mut self, list: usize) -> Result<(), SimError> {
        let (source, slot) = (
            self.owners[list].host,
            self.world.clients.appenders.lists[list].slot(),
        );
        let target = self.shuffled_hosts().into_iter().find_map(|host| {
            let me = self.world.gossip(host)?.myself();
            (host != source && me.is_primary()).then_some((host, me.id))
        });
        let Some((target, id)) = target else {
            return Ok(());
        };
        self.send(
            source,
            &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"),
        );
        let longest = self.world.network_mut().faults_mut().delay_max * 20;
        self.pause(longest + self.world.disk_delay() * 10)?;
        let victim = self.draw.pick(&[source, target]);
        match self.draw.below(4) {
            0 => self.crash(victim)?,
            1 => {
                let mut hosts = self.shuffled_hosts();
                hosts.sort_by_key(|host| *host != victim);
                self.disturb_network(&hosts);
            }
            _ => {}
        }
        Ok(())
    }

    /// Runs for a random time of up to `longest`.
    fn pause(&mut self, longest: Duration) -> Result<(), SimError> {
        let time = longest * self.draw.below(1000) / 1000;
        self.run_for(time)
    }
}
