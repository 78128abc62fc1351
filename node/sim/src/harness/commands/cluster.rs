//! The simulated cluster, and the consequences of the faults that the checks must allow for.

use core::time::Duration;

use shoal_core::Extensions;
use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_slots::{NodeId, SLOT_COUNT, Slot, SyncMode};

use super::lag::Lag;
use super::setup::Setup;
use super::{CommandOutcome, ensure};
use crate::log::NodeEvent;
use crate::world::{SimError, World};

/// The hash tags of all keys. Their slots are in different shards at the start.
pub(super) const TAGS: [&str; 3] = ["a", "b", "c"];
/// The voters of a cluster that has any.
pub(super) const VOTERS: [HostId; 3] = [HostId(0), HostId(1), HostId(2)];
/// The limit for each wait. It exceeds the minute for which failed AOF rewrites back off.
pub(super) const TIMEOUT: Duration = Duration::from_secs(100);

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) setup: Setup,
    /// The extensions of every node.
    pub(super) extensions: Extensions,
    pub(super) machines: Vec<Machine>,
    /// Whether every acknowledged write must still exist.
    pub(super) is_lossless: bool,
    /// The node that has to be replaced. A run has at most one, so that the voters keep a majority.
    pub(super) removed: Option<Removed>,
    pub(super) totals: CommandOutcome,
    first_owners: [Option<HostId>; TAGS.len()],
}

/// A node that has lost its nodes.conf, or that the other nodes have forgotten.
#[derive(Clone, Copy, Debug)]
pub(super) struct Removed {
    pub(super) host: HostId,
    pub(super) id: NodeId,
    pub(super) is_forgotten: bool,
}

#[derive(Clone, Debug)]
pub(super) struct Machine {
    /// The ID of the machine's first node.
    pub(super) id: NodeId,
    /// Whether the node may have lost its data or its incarnation since it was last seen as a member.
    pub(super) may_lack_proof: bool,
    pub(super) lag: Lag,
    owns_slots: bool,
    full_resyncs: u64,
}

impl Cluster {
    pub(super) fn new(seed: u64, setup: Setup, extensions: Extensions) -> Self {
        let mut world = World::stopped(seed, setup.options());
        for host in world.hosts() {
            world.set_extensions(host, extensions.clone());
        }
        Self {
            world,
            setup,
            extensions,
            machines: Vec::new(),
            is_lossless: true,
            removed: None,
            totals: CommandOutcome::default(),
            first_owners: [None; TAGS.len()],
        }
    }

    pub(super) fn start(&mut self) -> Result<(), SimError> {
        let (world, topology) = (&mut self.world, self.setup.topology);
        // The cause of a wrong state can be anywhere in the run.
        world.log_mut().extra_entries = 4000;
        world.log_mut().record();
        if let Some(arbiter) = topology.arbiter() {
            world.append_conf(arbiter, "cluster-arbiter yes\n");
        }
        if self.setup.has_sentinel_port {
            // The priority 0 would leave some runs without a replica to promote.
            for host in world.hosts() {
                world.append_conf(host, &format!("replica-priority {}\n", 100 - host.0));
            }
        }
        world.start_with_spare_shards(topology.shards, topology.arbiter().is_some().into())?;
        world.run_until(TIMEOUT, World::is_fully_healthy)?;
        if self.setup.has_voters {
            world.add_voters(&VOTERS)?;
        } else {
            // The target of a migration then takes its epoch without agreement.
            world.allow_epoch_conflicts();
        }
        if self.setup.is_synchronous {
            world.set_sync_replication(SyncMode::Yes)?;
        }
        world.network_mut().faults_mut().delay_max = self.setup.network_delay;
        let machines = world.hosts().into_iter().filter_map(|host| {
            Some(Machine {
                id: world.id_of(host)?,
                may_lack_proof: false,
                lag: Lag::default(),
                owns_slots: world.owns_slots(host),
                full_resyncs: world.full_resyncs(host),
            })
        });
        self.machines = machines.collect();
        self.first_owners = TAGS.map(|tag| world.owner_of(tag.as_bytes()));
        Ok(())
    }

    pub(super) fn machine(&mut self, host: HostId) -> &mut Machine {
        &mut self.machines[host.0 as usize]
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), SimError> {
        self.world.run_for(time)?;
        for (_, event) in self.world.log_mut().take_recorded() {
            if let NodeEvent::Noted(host, text) = event
                && text.contains("Promoting the newest copy")
            {
                let proven = self.proven_members(host);
                ensure!(
                    proven.is_empty(),
                    "{host} starts an unclean failover despite {proven:?}"
                );
                self.is_lossless = false;
            }
        }
        for (host, machine) in (0..).map(HostId).zip(&mut self.machines) {
            machine.lag.poll(&mut self.world, host, self.setup.lag)?;
            let resyncs = self.world.full_resyncs(host);
            machine.may_lack_proof |= resyncs != machine.full_resyncs;
            machine.full_resyncs = resyncs;
            if self.world.is_running(host) {
                let owns_slots = self.world.owns_slots(host);
                self.totals.outcome.promoted += u64::from(owns_slots && !machine.owns_slots);
                // A demotion can abort a script that has written.
                machine.may_lack_proof |= machine.owns_slots && !owns_slots;
                machine.owns_slots = owns_slots;
            }
        }
        Ok(())
    }

    /// Delays the next `round_trips` between the planes of `host`.
    pub(super) fn delay_control_plane(&mut self, host: HostId, round_trips: u32) {
        let lag = &mut self.machines[host.0 as usize].lag;
        lag.extend(&mut self.world, host, round_trips);
    }

    /// Ends the faults of one node, and starts it if it is down. Deletes data that the node has
    /// refused to load after a loss of files.
    pub(super) fn revive(&mut self, host: HostId) -> Result<(), SimError> {
        self.world.resume_process(host)?;
        self.world.resume_disk(host)?;
        self.world.resume_replication(host)?;
        self.world.set_disk_fault(host, None);
        if self.world.is_running(host) {
            return Ok(());
        }
        self.machine(host).may_lack_proof |= !self.has_claim(host);
        if self.world.has_failed_to_load(host) {
            self.world.lose_files(host, |path| path != "nodes.conf");
        }
        let started = self.world.restart(host);
        if self.removed.is_some_and(|it| it.host == host) {
            // Refusing to start is one way not to become a second primary.
            return started.or_else(|error| match error {
                SimError::CannotStart(_) => Ok(()),
                other => Err(other),
            });
        }
        started?;
        let id = self.machine(host).id;
        ensure!(
            self.world.id_of(host).is_none_or(|it| it == id),
            "{host} has restarted with a new ID, although its nodes.conf was not deleted"
        );
        Ok(())
    }

    /// Returns whether the incarnation file of `host` claims that the data files are complete.
    pub(super) fn has_claim(&self, host: HostId) -> bool {
        let file = self.world.file(host, "nodes.conf.incarnation");
        // A shutdown that saves nothing leaves a claim which no file proves. Only unrestricted
        // explorers send `NOSAVE`, and their runs are not lossless.
        let saves = self.setup.has_aof || self.setup.has_save_points && self.is_lossless;
        saves && file.is_some_and(|bytes| bytes.ends_with(b"\n"))
    }

    /// Returns the members of the sync set of `host`'s shard that must be electable when they run.
    pub(super) fn proven_members(&self, host: HostId) -> Vec<HostId> {
        let record = self.world.newest_record();
        let mut hosts = self.setup.topology.shard_of(host);
        hosts.retain(|host| {
            let machine = &self.machines[host.0 as usize];
            let entries = record.iter().flat_map(|it| it.shards().values());
            let mut sets = entries.filter_map(|entry| entry.sync.as_ref());
            !machine.may_lack_proof
                && self.removed.is_none_or(|it| it.host != *host)
                && (self.world.is_running(*host) || self.has_claim(*host))
                && sets.any(|set| set.members.contains_key(&machine.id))
        });
        hosts
    }

    /// Returns the running node of `host`'s shard that claims slots with the greatest epoch.
    pub(super) fn primary_of(&self, host: HostId) -> Option<HostId> {
        let hosts = self.setup.topology.shard_of(host).into_iter();
        hosts
            .filter(|host| self.world.owns_slots(*host))
            .max_by_key(|host| self.world.gossip(*host).map(|it| it.myself().config_epoch))
    }

    pub(super) fn moved_slots(&self) -> u64 {
        let shard = |owner: Option<HostId>| owner.map(|it| self.setup.topology.shard_of(it));
        let owners = TAGS.map(|tag| self.world.owner_of(tag.as_bytes()));
        let pairs = owners.into_iter().zip(self.first_owners);
        pairs
            .filter(|(last, first)| shard(*last) != shard(*first))
            .count() as u64
    }

    /// Sends an operator's command without waiting for the reply.
    pub(super) fn send(&mut self, host: HostId, command: &str) {
        self.try_send(host, command);
    }

    /// Like [`Self::send`]. Returns `false` if the node has refused the command at once.
    pub(super) fn try_send(&mut self, host: HostId, command: &str) -> bool {
        let replies = self.world.send_as_operator(host, command);
        if let Some(error) = replies.first().and_then(Frame::as_error) {
            self.world
                .note(host, format_args!("reply: {}", error.escape_ascii()));
            return false;
        }
        true
    }

    /// Calls [`Self::ask_owner`] for each shard.
    pub(super) fn ask_primaries(&mut self, words: &[&str]) -> Result<(), SimError> {
        let shards = self.setup.topology.shards;
        let mut slots = (0..shards).filter_map(|shard| Slot::new(SLOT_COUNT / shards * shard + 1));
        slots.try_for_each(|slot| self.ask_owner(slot, words).map(drop))
    }

    /// Repeats an idempotent command at the owner of `slot` until it succeeds.
    pub(super) fn ask_owner(&mut self, slot: Slot, words: &[&str]) -> Result<Frame, SimError> {
        let deadline = self.world.now() + TIMEOUT;
        loop {
            let owner = self.world.owner_of_slot(slot);
            match owner.map(|host| self.world.ask(host, words)) {
                Some(Ok(reply)) if reply.as_error().is_none() => return Ok(reply),
                Some(Err(error)) if !matches!(error, SimError::Refused(_)) => return Err(error),
                last => ensure!(
                    self.world.now() < deadline,
                    "slot {slot} is not served: {last:?}"
                ),
            }
            self.run_for(Duration::from_millis(100))?;
        }
    }
}
