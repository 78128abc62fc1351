//! The machines of a run, and what the run knows about them without asking the nodes.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_core::shoal_coordinator::shoal_record::{Phase, Record};
use shoal_simnet::HostId;
use shoal_slots::{NodeId, Slot, UnixMillis};

use super::setup::{SEED_NAME, Setup};
use crate::disk::Loss;
use crate::world::{SimError, World};

/// The number of *markers*: keys that are written before the faults, and must always survive.
const MARKERS: u32 = 16;
const MARKER_TIMEOUT: Duration = Duration::from_secs(10);

/// A set of markers, with one bit for each.
pub(super) type Markers = u32;

#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    /// The ID of the node when it last ran. `None` once the disk is lost.
    pub(super) id: Option<NodeId>,
    pub(super) zone: Option<u32>,
    /// Whether the machine has been switched off for good.
    pub(super) is_gone: bool,
    /// The markers that the node has, or had when it was stopped.
    pub(super) markers: Markers,
    /// The numbers of keys and of full resyncs when `markers` was read.
    data_version: Option<(usize, u64)>,
    pub(super) started: Duration,
    /// The last time at which the node was suspended or could reach a majority of its voters.
    pub(super) had_majority: Duration,
    /// The last time at which the node was suspended or could not reach such a majority.
    pub(super) lacked_majority: Option<Duration>,
    /// The last time at which the node was down or suspended, or the network was partitioned.
    pub(super) disturbed: Duration,
}

#[derive(Default)]
pub(super) struct Fleet {
    machines: Vec<Machine>,
    markers: Vec<String>,
}

impl Fleet {
    pub(super) fn machine(&self, host: HostId) -> &Machine {
        &self.machines[host.0 as usize]
    }

    /// Returns the machines that are not gone.
    pub(super) fn machines(&self) -> impl Iterator<Item = (HostId, &Machine)> {
        let all = (0..).map(HostId).zip(&self.machines);
        all.filter(|(_, machine)| !machine.is_gone)
    }

    /// Returns the machine that has the files of the node `id`.
    pub(super) fn host_of(&self, id: NodeId) -> Option<HostId> {
        let found = self.machines().find(|(_, it)| it.id == Some(id));
        found.map(|(host, _)| host)
    }

    /// Adds a stopped machine, and registers it in DNS.
    pub(super) fn add(&mut self, world: &mut World, setup: &Setup) -> HostId {
        let host = world.add_machine();
        self.register(world, setup, host);
        host
    }

    /// Configures the next machine of `world`, and registers it in DNS.
    pub(super) fn register(&mut self, world: &mut World, setup: &Setup, host: HostId) {
        let (name, zone) = (format!("node-{}", host.0), host.0.checked_rem(setup.zones));
        if let Some(zone) = zone {
            world.append_conf(host, &format!("availability-zone zone-{zone}\n"));
        }
        if setup.has_hostnames {
            world.append_conf(host, &format!("cluster-announce-hostname {name}\n"));
        }
        self.machines.push(Machine {
            zone,
            ..Machine::default()
        });
        world.set_dns(&name, &[host]);
        self.update_seeds(world);
    }

    fn update_seeds(&self, world: &mut World) {
        world.set_dns(SEED_NAME, &Vec::from_iter(self.machines().map(|it| it.0)));
    }

    /// Starts a node, unless it is running.
    pub(super) fn start(&mut self, world: &mut World, host: HostId) -> Result<(), SimError> {
        if !world.is_running(host) {
            let (machine, now) = (&mut self.machines[host.0 as usize], world.elapsed());
            (machine.started, machine.had_majority, machine.disturbed) = (now, now, now);
            (machine.lacked_majority, machine.data_version) = (None, None);
        }
        world.restart(host)
    }

    /// Kills a node, and empties its disk.
    pub(super) fn wipe(&mut self, world: &mut World, host: HostId) {
        world.crash(host, Loss::Unsynced);
        world.replace_disk(host, None);
        let machine = &mut self.machines[host.0 as usize];
        (machine.id, machine.markers) = (None, 0);
    }

    /// Switches a machine off for good, and removes it from DNS.
    pub(super) fn remove(&mut self, world: &mut World, host: HostId) {
        self.wipe(world, host);
        self.machines[host.0 as usize].is_gone = true;
        world.set_dns(&format!("node-{}", host.0), &[]);
        self.update_seeds(world);
    }

    /// Updates what is known about each machine.
    pub(super) fn observe(&mut self, world: &World) {
        let now = world.elapsed();
        for host in world.hosts() {
            let data = world.data(host).filter(|_| world.has_loaded(host));
            let version = data.map(|it| (it.keyspace().total_keys(), world.full_resyncs(host)));
            let is_stale = version != self.machine(host).data_version;
            let markers = is_stale.then(|| self.markers_in(world, host)).flatten();
            let machine = &mut self.machines[host.0 as usize];
            machine.data_version = version;
            machine.id = world.id_of(host).or(machine.id);
            machine.markers = markers.unwrap_or(machine.markers);
            if !is_active(world, host) || world.network().is_partitioned() {
                machine.disturbed = now;
            }
        }
        for host in world.running_hosts() {
            let record = record_of(world, host).or_else(|| world.newest_record());
            let has_majority = record.is_some_and(|it| self.reaches_majority(world, host, it));
            let is_suspended = world.is_process_suspended(host);
            let machine = &mut self.machines[host.0 as usize];
            if has_majority || is_suspended || record.is_none() {
                machine.had_majority = now;
            }
            if !has_majority || is_suspended {
                machine.lacked_majority = Some(now);
            }
        }
    }

    fn reaches_majority(&self, world: &World, host: HostId, record: &Record) -> bool {
        let voters = record.voters().keys().filter_map(|id| self.host_of(*id));
        let reached =
            voters.filter(|it| is_active(world, *it) && world.network().can_communicate(host, *it));
        reached.count() * 2 > record.voters().len()
    }

    /// Returns the members that the running voters know.
    pub(super) fn members(&self, world: &World) -> BTreeSet<NodeId> {
        let voters = world.newest_record().into_iter().flat_map(Record::voters);
        self.known_to(world, voters.map(|(id, _)| *id))
    }

    /// Returns the members that any of the running `nodes` knows.
    pub(super) fn known_to(
        &self,
        world: &World,
        nodes: impl IntoIterator<Item = NodeId>,
    ) -> BTreeSet<NodeId> {
        let hosts = nodes.into_iter().filter_map(|id| self.host_of(id));
        let views = hosts.filter_map(|host| world.gossip(host));
        let peers = views.flat_map(|gossip| gossip.nodes());
        peers.filter(|it| !it.handshake).map(|it| it.id).collect()
    }

    /// Writes the markers, and runs until each is on all nodes of its shard.
    pub(super) fn write_markers(&mut self, world: &mut World) -> Result<(), SimError> {
        for key in (0..MARKERS).map(|number| format!("marker:{number}")) {
            write_marker(world, &key)?;
            self.markers.push(key);
        }
        match world.run_until(MARKER_TIMEOUT, |it| self.check_markers(it).is_ok()) {
            Err(SimError::TimedOut) => self.check_markers(world),
            other => other,
        }
    }

    /// Checks that each running node has the markers of its shard.
    pub(super) fn check_markers(&self, world: &World) -> Result<(), SimError> {
        for host in world.running_hosts() {
            let wanted = shard_of(world, host).map_or(0, |it| self.markers_of_shard(world, it));
            let missing = wanted & !self.markers_in(world, host).unwrap_or(0);
            if missing != 0 {
                let text = format!("{host} has lost marker:{}", missing.trailing_zeros());
                return Err(SimError::Wrong(text));
            }
        }
        Ok(())
    }

    /// Returns a marker that no machine has.
    pub(super) fn lost_marker(&self) -> Option<&str> {
        let held = self.machines().fold(0, |all, (_, it)| all | it.markers);
        let key = self.markers.get(held.trailing_ones() as usize);
        key.map(String::as_str)
    }

    /// Returns the markers in the slots of `primary`, according to the newest record.
    pub(super) fn markers_of_shard(&self, world: &World, primary: NodeId) -> Markers {
        let record = world.newest_record();
        self.select(|key| record.and_then(|it| it.owner(Slot::of_key(key))) == Some(primary))
    }

    /// Returns the markers that a node has, or `None` if it is down or has yet to load its files.
    fn markers_in(&self, world: &World, host: HostId) -> Option<Markers> {
        let keyspace = world
            .data(host)
            .filter(|_| world.has_loaded(host))?
            .keyspace();
        Some(self.select(|key| keyspace.contains(0, key, UnixMillis(0))))
    }

    fn select(&self, accept: impl Fn(&[u8]) -> bool) -> Markers {
        let bits = self.markers.iter().enumerate();
        let bits = bits.map(|(index, key)| Markers::from(accept(key.as_bytes())) << index);
        bits.sum()
    }
}

/// Repeats the write of a marker until it is acknowledged, because a node can still be reacting to a
/// past fault.
fn write_marker(world: &mut World, key: &str) -> Result<(), SimError> {
    let deadline = world.elapsed() + MARKER_TIMEOUT;
    while world.elapsed() < deadline {
        let owner = world.owner_of(key.as_bytes()).ok_or(SimError::TimedOut)?;
        match world.ask(owner, &["SET", key, "1"]) {
            Ok(reply) if reply.as_error().is_none() => return Ok(()),
            Ok(_) | Err(SimError::Refused(_)) => world.run_for(super::TICK)?,
            Err(error) => return Err(error),
        }
    }
    Err(SimError::TimedOut)
}

/// Returns whether a node is running and not suspended.
pub(super) fn is_active(world: &World, host: HostId) -> bool {
    world.is_running(host) && !world.is_process_suspended(host)
}

/// Returns the ID of a running node's primary, or its own ID if it is a primary.
pub(super) fn shard_of(world: &World, host: HostId) -> Option<NodeId> {
    let me = world.gossip(host)?.myself();
    Some(me.primary.unwrap_or(me.id))
}

/// Returns a running node's record, if voter mode is on there.
pub(super) fn record_of(world: &World, host: HostId) -> Option<&Record> {
    let record = world.control(host)?.voters()?.agreement().record()?;
    (record.phase() == Phase::Enabled).then_some(&**record)
}
