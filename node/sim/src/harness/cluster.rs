//! The simulated cluster, and the consequences of the faults that the checks must allow for.

use core::fmt::Display;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_config::options;
use shoal_core::Decision;
use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, Loss, NodeEvent, Outcome, SimError, World};
use shoal_slots::{DatabaseLayout, DatabaseSet, NodeId, ShardId, Slot, SlotSet, UnixMillis};

use super::damage::Damage;
use super::known::Excuse;
use super::layout::{Place, Stage};
use super::ledger::{Ledger, Set};
use super::losses::Losses;
use super::machine::Machine;
use super::memory::Memory;
use super::migration::{Migration, Step};
use super::setup::{Persistence, SEED_NAME, Setup};
use super::succession::{Rollback, Succession};
use crate::proxy::ProxyHost;

/// The hash tags of most keys. Their slots are in different shards of a cluster of three.
pub(super) const TAGS: [&str; 3] = ["a", "b", "c"];
/// The limit for each wait. It exceeds the minute for which failed AOF rewrites back off.
pub(super) const TIMEOUT: Duration = Duration::from_secs(150);
/// The time that a failover may take beyond the node timeout.
pub(super) const FAILOVER_MARGIN: Duration = Duration::from_secs(2);
/// The start of the log message with which a primary reports a difference between its copies.
const DIFFERENCE: &str = "The copies of the data differ";
pub(super) const INCARNATION_FILE: &str = "nodes.conf.incarnation";

pub(super) struct Cluster {
    pub(super) world: World,
    pub(super) setup: Setup,
    pub(super) machines: Vec<Machine>,
    pub(super) proxies: Vec<ProxyHost>,
    pub(super) ledger: Ledger,
    pub(super) losses: Losses,
    pub(super) damage: Damage,
    /// Whether a node has been given a wrong value, so that a comparison may find a difference.
    pub(super) has_wrong_value: bool,
    succession: Succession,
    pub(super) memory: Memory,
    /// The slots of the shards that have had an unclean failover.
    pub(super) abandoned: SlotSet,
    /// Slots whose keys were flushed (`true`), or may have been evicted. A workload takes them.
    pub(super) deletions: Vec<(SlotSet, bool)>,
    /// The node that the operator has to replace. A run has at most one.
    pub(super) removed: Option<Removed>,
    /// The time of the last fault that may have destroyed data.
    pub(super) last_loss: Duration,
    /// The reason for which nodes may have set data aside, if there has been one.
    pub(super) excuse_for_files: Option<Excuse>,
    /// Whether nodes may have left their shards, or the cluster.
    pub(super) has_changed_members: bool,
    /// The groups of places that workloads write to, and whose slots the operator migrates.
    pub(super) busy: Vec<Vec<Place>>,
    /// The newest layout of the databases that any node has had.
    pub(super) layout: DatabaseLayout,
    /// The version of the layout when the operator last began a conversion.
    pub(super) converted_from: Option<u64>,
    /// The times at which a database with keys was converted.
    pub(super) conversions: Vec<UnixMillis>,
    /// The last atomic migration that the operator has started.
    pub(super) migration: Option<Migration>,
    /// The time since which a listing of all keys must be complete, or `Duration::MAX`. A key-by-key
    /// migration prevents that, and so does a blank node at the address of a primary.
    pub(super) listable_since: Duration,
    /// The node that the next incident probably affects, unless it affects that node's primary.
    pub(super) focus: HostId,
    pub(super) totals: Totals,
    /// The shard of each busy slot, and the [`World::views`] from which it was read.
    owners: (BTreeMap<Slot, ShardId>, u64),
}

/// A node that has lost its nodes.conf, or that the other nodes have forgotten.
#[derive(Clone, Copy, Debug)]
pub(super) struct Removed {
    pub(super) host: HostId,
    pub(super) id: NodeId,
    pub(super) is_forgotten: bool,
}

#[derive(Debug, Default)]
pub(super) struct Totals {
    pub(super) outcome: Outcome,
    /// How often each fault, command and check has occurred.
    pub(super) counts: BTreeMap<String, u64>,
    /// The step of a migration at which the last incident was aimed.
    pub(super) step: Option<Step>,
    /// A line for each incident that has started.
    pub(super) incidents: Vec<String>,
    /// The commands that no node has executed.
    pub(super) unexecuted: BTreeSet<&'static str>,
}

impl Totals {
    pub(super) fn get(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or(0)
    }

    pub(super) fn add(&mut self, name: &str, count: u64) {
        *self.counts.entry(name.to_owned()).or_default() += count;
    }
}

impl Cluster {
    /// Creates the machines, and starts none.
    pub(super) fn new(seed: u64, setup: Setup) -> Self {
        let mut world = World::stopped(seed, setup.options.clone());
        world.has_short_turns = setup.has_short_turns;
        world.small_sizes = setup.small_sizes;
        // The cause of a wrong state can be anywhere in the run.
        world.log_mut().extra_entries = 4000;
        world.log_mut().record();
        for (host, lines) in &setup.own_conf {
            world.append_conf(*host, lines);
        }
        let mut cluster = Self {
            losses: Losses::new(setup.evicts),
            ledger: Ledger::new(&setup),
            world,
            setup,
            machines: Vec::new(),
            proxies: Vec::new(),
            damage: Damage::default(),
            has_wrong_value: false,
            succession: Succession::default(),
            abandoned: SlotSet::new(),
            deletions: Vec::new(),
            memory: Memory::default(),
            removed: None,
            last_loss: Duration::ZERO,
            excuse_for_files: None,
            has_changed_members: false,
            busy: Vec::new(),
            layout: DatabaseLayout::default(),
            converted_from: None,
            conversions: Vec::new(),
            migration: None,
            listable_since: Duration::ZERO,
            focus: HostId(0),
            totals: Totals::default(),
            owners: Default::default(),
        };
        for host in cluster.world.hosts() {
            cluster.register(host);
        }
        cluster
    }

    /// Starts the nodes, and forms the cluster unless they do that themselves.
    pub(super) fn form(&mut self, draw: &mut Draw) -> Result<(), SimError> {
        let mut hosts = self.shuffled(draw);
        if self.setup.management.is_some() {
            for host in hosts {
                self.start(host)?;
                self.run_for(Duration::from_millis(draw.pick(&[0, 0, 10, 300])))?;
            }
            return Ok(());
        }
        let (world, setup) = (&mut self.world, &self.setup);
        if setup.meets {
            world.start_empty();
            world.form_cluster(setup.shards)?;
        } else {
            world.start_with_spare_shards(setup.shards, setup.spares, DatabaseSet::default())?;
            world.run_until(TIMEOUT, World::is_fully_healthy)?;
        }
        hosts.sort_by_key(|host| Some(*host) != setup.arbiter);
        match setup.voters {
            // The target of a migration then takes its epoch without agreement.
            0 => world.allow_epoch_conflicts(),
            count => world.add_voters(&hosts[..count])?,
        }
        if setup.is_synchronous() {
            world.set_sync_replication(setup.mode)?;
        }
        world.network_mut().faults_mut().delay_max = setup.network_delay;
        self.run_for(Duration::ZERO)?;
        self.machines
            .iter_mut()
            .for_each(|it| it.may_lack_proof = false);
        Ok(())
    }

    /// Configures the next machine of the world, and registers it in DNS.
    fn register(&mut self, host: HostId) {
        let (world, name) = (&mut self.world, format!("node-{}", host.0));
        let mut machine = Machine::default();
        if let Some(management) = self.setup.management {
            machine.zone = host.0.checked_rem(management.zones);
            if let Some(zone) = machine.zone {
                world.append_conf(host, &format!("availability-zone zone-{zone}\n"));
            }
            if management.has_hostnames {
                world.append_conf(host, &format!("cluster-announce-hostname {name}\n"));
            }
        }
        world.set_extensions(host, self.setup.extensions.clone());
        world.set_dns(&name, &[host]);
        self.machines.push(machine);
        self.world.set_dns(SEED_NAME, &self.hosts());
    }

    /// Adds a stopped machine, which is large if memory is finite.
    pub(super) fn add_machine(&mut self) -> HostId {
        let host = self.world.add_machine();
        self.register(host);
        if let Some([limit, _]) = self.memory.limits {
            self.memory.limit(&mut self.world, host, limit);
        }
        host
    }

    pub(super) fn machine(&self, host: HostId) -> &Machine {
        &self.machines[host.0 as usize]
    }

    pub(super) fn machine_mut(&mut self, host: HostId) -> &mut Machine {
        &mut self.machines[host.0 as usize]
    }

    /// Returns the machines that have not been switched off for good.
    pub(super) fn hosts(&self) -> Vec<HostId> {
        self.hosts_where(|_, _| true)
    }

    pub(super) fn hosts_where(&self, accept: impl Fn(HostId, &Machine) -> bool) -> Vec<HostId> {
        let all = (0..).map(HostId).zip(&self.machines);
        let accepted = all.filter(|(host, it)| !it.is_gone && accept(*host, it));
        accepted.map(|(host, _)| host).collect()
    }

    pub(super) fn shuffled(&self, draw: &mut Draw) -> Vec<HostId> {
        let mut hosts = self.hosts();
        hosts.sort_by_cached_key(|_| draw.below(256));
        hosts
    }

    /// Returns a random running node that `accept` returns `true` for.
    pub(super) fn pick(&self, draw: &mut Draw, accept: impl Fn(HostId) -> bool) -> Option<HostId> {
        let hosts = self.hosts_where(|host, _| self.world.is_running(host) && accept(host));
        (!hosts.is_empty()).then(|| draw.pick(&hosts))
    }

    /// Returns whether a running node belongs to the cluster, and does not refuse all clients.
    pub(super) fn is_member(&self, host: HostId) -> bool {
        let field = |name| self.world.manager_field(host, name);
        self.world.is_running(host)
            && self.machine(host).shard.is_some()
            && (self.setup.management.is_none() || field("cluster_membership") == Some("member"))
            && field("cluster_refusing_clients").is_none()
    }

    /// Returns the node on which the autopilot runs, and its state.
    pub(super) fn autopilot(&self) -> Option<(HostId, &str)> {
        self.world.running_hosts().find_map(|host| {
            self.world.manager_field(host, "cluster_autopilot_detail")?;
            Some((host, self.world.manager_field(host, "cluster_autopilot")?))
        })
    }

    /// Returns whether the running members agree, their replicas are connected, no slot is being
    /// imported, and the autopilot has nothing to do.
    pub(super) fn is_settled(&self) -> bool {
        let world = &self.world;
        let members = self.hosts_where(|host, it| it.shard.is_some() && world.is_running(host));
        let slots = |host: &HostId| world.gossip(*host).map(|it| it.slots_digest());
        let is_ready = |host: &HostId| {
            let data = world.data(*host);
            let is_importing = data.is_some_and(|it| !it.keyspace().hidden_slots().is_empty());
            world.is_in_sync(*host) && !is_importing && slots(host) == slots(&members[0])
        };
        let is_idle = |(_, state)| matches!(state, "idle" | "off");
        members.iter().all(is_ready) && self.autopilot().is_none_or(is_idle)
    }

    /// Returns the machine that has the files of the node `id`.
    pub(super) fn host_of(&self, id: NodeId) -> Option<HostId> {
        let index = self.machines.iter().position(|it| it.id == Some(id));
        index.map(|it| HostId(it as u32))
    }

    /// Returns the machines in the shard of `host`, including `host` and those that are down.
    pub(super) fn shard_of(&self, host: HostId) -> Vec<HostId> {
        let shard = self.machine(host).shard;
        self.hosts_where(|other, it| other == host || shard.is_some() && it.shard == shard)
    }

    /// Returns the running node of `host`'s shard that claims slots with the greatest epoch.
    pub(super) fn primary_of(&self, host: HostId) -> Option<HostId> {
        let shard = self.shard_of(host).into_iter();
        let owners = shard.filter(|it| self.world.owns_slots(*it));
        owners.max_by_key(|host| self.world.gossip(*host).map(|it| it.myself().config_epoch))
    }

    /// Returns `host` unless it leads its shard, and otherwise one of its replicas if it has any.
    pub(super) fn replica_near(&self, host: HostId) -> HostId {
        let (primary, shard) = (self.primary_of(host), self.shard_of(host).into_iter());
        (shard.min_by_key(|it| (Some(*it) == primary, *it != host))).unwrap_or(host)
    }

    /// Advances time, updates what is known about the machines, and checks conservation.
    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), SimError> {
        self.world.run_for(time)?;
        for (_, event) in self.world.log_mut().take_recorded() {
            match event {
                NodeEvent::Decided(host, decision) => self.follow_decision(host, decision)?,
                NodeEvent::Noted(host, text) if text.starts_with(DIFFERENCE) => {
                    ensure!(self.has_wrong_value, "{host} raises a false alarm: {text}");
                }
                NodeEvent::Discards(host) if !self.setup.sets_aside => self.ledger.waive(host, !0),
                _ => {}
            }
        }
        for (host, machine) in (0..).map(HostId).zip(&mut self.machines) {
            machine.lag.poll(&mut self.world, host, self.setup.lag)?;
        }
        (0..self.machines.len() as u32).for_each(|index| self.observe(HostId(index)));
        let repairs = self.damage.check(&self.world)?;
        if repairs > 0 {
            self.totals.add("check: repair of a damaged file", repairs);
        }
        self.follow_layout();
        self.count_moves();
        self.memory.sample(&mut self.world, &self.machines)?;
        self.follow_evictions();
        self.follow_succession()?;
        for excuse in self.ledger.check(&self.world, &self.setup)? {
            self.tolerate(HostId(0), excuse);
        }
        let handovers = core::mem::take(&mut self.succession.handovers);
        (handovers.iter()).try_for_each(|(target, slots)| self.check_handover(*target, slots))
    }

    /// Checks that the replicas of a migration's target have the keys when it takes the slots.
    fn check_handover(&self, target: HostId, slots: &SlotSet) -> Result<(), SimError> {
        let (world, ledger) = (&self.world, &self.ledger);
        // The target has not waited for a replica that was down, or is outside its sync set.
        let Some(gossip) = world
            .gossip(target)
            .filter(|_| !self.setup.is_synchronous())
        else {
            return Ok(());
        };
        let since = (world.elapsed()).saturating_sub(self.setup.node_timeout() * 4);
        let imported = ledger.visible(target) & ledger.select(|slot| slots.contains(slot));
        for (replica, _) in world.replicas().filter(|(_, primary)| *primary == target) {
            let machine = self.machine(replica);
            let is_excused = machine.disturbed.max(machine.emptied) >= since
                || gossip
                    .suspected_or_failed()
                    .any(|it| Some(it.id) == machine.id);
            let missing = imported & ledger.replicated & !ledger.in_memory(replica);
            ensure!(
                missing == 0 || is_excused,
                "{target} has taken the slot of {}, which {replica} lacks",
                ledger.first_key(missing)
            );
        }
        Ok(())
    }

    fn observe(&mut self, host: HostId) {
        if !self.world.is_running(host) && self.machine(host).was_serving() {
            self.strand(host, self.ledger.visible(host) & !self.ledger.on_disk(host));
        }
        let machine = &mut self.machines[host.0 as usize];
        self.totals.outcome.promoted += u64::from(machine.observe(&self.world, host));
        // A node runs under its former ID until it reaches the damage in its data.
        if self.damage.is_watched(host) {
            (machine.id, machine.shard) = (None, None);
        }
    }

    fn follow_decision(&mut self, host: HostId, decision: Decision) -> Result<(), SimError> {
        let config = self.world.data(host).map(|data| data.config());
        let timeout = config.map_or(Duration::ZERO, |config| {
            config.read(options::CLUSTER_MANUAL_FAILOVER_TIMEOUT)
        });
        match decision {
            Decision::PlannedFailover => self.succession.note_request(host, true, timeout),
            Decision::ForcedFailover => self.succession.note_request(host, false, timeout),
            Decision::Migration if matches!(self.setup.persistence, Persistence::Snapshots(_)) => {
                if let Some(primary) = self.primary_of(host) {
                    self.ledger.leave_saving_to(primary, host);
                }
            }
            Decision::NewestCopy => {
                // The election may be over already, and have made `host` a member.
                let mut proven = self.proven_members(host);
                proven.retain(|member| *member != host);
                ensure!(
                    proven.is_empty(),
                    "{host} starts an unclean failover despite {proven:?}"
                );
                self.count("cluster: promotes the newest copy");
                self.machine_mut(host).is_unclean = true;
            }
            _ => {}
        }
        Ok(())
    }

    /// Adopts a newer layout, and counts the databases that it converts with their keys.
    fn follow_layout(&mut self) {
        let layout = self.world.newest_layout();
        if layout.version <= self.layout.version {
            return;
        }
        self.note(HostId(0), format_args!("> the layout is {layout}"));
        let old = core::mem::replace(&mut self.layout, layout);
        self.losses.unsharded = layout.unsharded;
        self.ledger.set_unsharded(layout.unsharded);
        for db in old.unsharded.symmetric_difference(&layout.unsharded).iter() {
            let has_keys = |host| {
                self.world
                    .data(host)
                    .is_some_and(|it| it.keyspace().db_size(db) > 0)
            };
            if self.hosts().into_iter().any(has_keys) {
                let verb = if old.unsharded.contains(db) {
                    "shards"
                } else {
                    "unshards"
                };
                self.count(&format!("conversion: {verb} database {db} with keys"));
                self.conversions.push(self.unix_time());
                self.succession.note_conversion();
            }
        }
    }

    /// Returns how far the members have got with the newest layout.
    pub(super) fn layout_stage(&self) -> Stage {
        let members = self.hosts_where(|it, _| self.is_member(it));
        Stage::of(&self.world, &members, &self.layout)
    }

    /// Returns the stage of the last conversion that the operator has begun.
    pub(super) fn conversion_stage(&self) -> Stage {
        match self.converted_from == Some(self.layout.version) {
            true => Stage::Checking,
            false => self.layout_stage(),
        }
    }

    /// Returns the slot that a place has now.
    pub(super) fn slot_of(&self, place: Place) -> Slot {
        place.slot(&self.layout.unsharded)
    }

    pub(super) fn owner_of(&self, db: usize, key: &str) -> Option<HostId> {
        self.world.owner_of_slot(self.slot_of(Place::of(db, key)))
    }

    /// Returns a database and a hash tag for each third of the slots, as far as keys can be there.
    pub(super) fn probes(&self) -> [(usize, &'static str); 3] {
        let [last, first, middle] = TAGS;
        match self.layout.unsharded.contains(0) && self.setup.has_unsharded() {
            true => [(3, last), (0, first), (1, middle)],
            false => TAGS.map(|tag| (0, tag)),
        }
    }

    /// Excuses the writes that a failover or a restart may have lost since the last call.
    fn follow_succession(&mut self) -> Result<(), SimError> {
        // No primary waits for a replica that it has forgotten.
        if let Some(removed) = self.removed {
            self.note_fault(&[removed.host]);
        }
        let rollbacks = self
            .succession
            .observe(&self.world, &self.machines, &self.setup);
        for host in core::mem::take(&mut self.succession.usurpers) {
            ensure!(
                self.setup.is_synchronous() || self.slots_of(host).intersects(&self.abandoned),
                "{host} is elected before it has begun to copy its shard"
            );
        }
        // Without a fault, a cluster must not fail over by itself.
        if !self.setup.is_synchronous() && self.machines.iter().any(|it| it.faulted.is_some()) {
            rollbacks
                .iter()
                .try_for_each(|rollback| self.excuse(rollback))?;
        }
        for successor in
            self.hosts_where(|it, machine| machine.is_unclean && self.world.owns_slots(it))
        {
            let [state] = self.world.peek_replication_info(successor, ["sync_state"]);
            self.machine_mut(successor).is_unclean =
                state.is_none_or(|it| it == "awaiting-promotion");
            self.excuse(&Rollback {
                slots: self.slots_of(successor),
                since: Duration::ZERO,
                successor,
                rivals: Vec::new(),
                cause: Excuse::UncleanFailover,
            })?;
        }
        Ok(())
    }

    fn excuse(&mut self, rollback: &Rollback) -> Result<(), SimError> {
        let Rollback {
            slots,
            since,
            successor,
            rivals,
            cause,
        } = rollback;
        if self.losses.excuse(slots, [*since, self.world.elapsed()]) {
            let count = slots.len();
            self.note(
                *successor,
                format_args!("> {cause:?} may undo writes to {count} slots since {since:?}"),
            );
        }
        let missing = self.ledger.missing_from(&self.world, *successor, slots);
        let undone = missing & self.ledger.acknowledged_since(*since);
        let lost = undone & self.ledger.promised;
        // The replicas learn each other's offsets within a node timeout.
        let known_at = self
            .world
            .elapsed()
            .saturating_sub(self.setup.node_timeout());
        for rival in rivals {
            let newer =
                lost & self.ledger.visible(*rival) & !self.ledger.acknowledged_since(known_at);
            ensure!(
                newer == 0,
                "{successor} is elected without {}, which {rival} has",
                self.ledger.first_key(newer)
            );
        }
        if lost != 0 {
            self.tolerate(*successor, *cause);
        }
        match self.setup.sets_aside {
            true => self.ledger.undo(undone),
            false => self.ledger.release(undone),
        }
        Ok(())
    }

    /// Excuses the keys that a node has evicted, if its policy and the run allow that.
    pub(super) fn follow_evictions(&mut self) {
        for host in self.hosts_where(|_, _| self.memory.may_overflow) {
            let keyspace = self.world.data(host).map(|it| it.keyspace());
            let evicted = keyspace.map_or(0, |it| it.stats().evicted);
            if core::mem::replace(&mut self.machine_mut(host).evicted, evicted) >= evicted {
                continue;
            }
            self.tolerate(host, Excuse::Eviction);
            let slots = self.slots_of(host);
            if self.setup.evicts {
                self.ledger
                    .release(self.ledger.missing_from(&self.world, host, &slots));
            }
            if self.setup.evicts || self.setup.evicts_volatile {
                self.losses.note_eviction(slots, self.world.elapsed());
            }
        }
    }

    /// Returns the slots of a running node's shard.
    fn slots_of(&self, host: HostId) -> SlotSet {
        let gossip = self.world.gossip(host);
        let slots = gossip.map(|it| it.slots_of(&it.myself().primary.unwrap_or(it.my_id())));
        slots.unwrap_or_default()
    }

    /// Records a fault of these machines that ends at once.
    pub(super) fn note_fault(&mut self, hosts: &[HostId]) {
        self.note_fault_until(hosts, self.world.elapsed());
    }

    pub(super) fn note_fault_until(&mut self, hosts: &[HostId], end: Duration) {
        for host in hosts {
            let faulted = &mut self.machine_mut(*host).faulted;
            *faulted = Some(end).max(*faulted);
        }
    }

    /// Returns whether no machine has a fault, and no change is under way.
    pub(super) fn is_undisturbed(&self) -> bool {
        self.machines
            .iter()
            .all(|it| it.is_undisturbed_since(self.world.elapsed()))
            && self.is_settled()
    }

    pub(super) const fn unix_time(&self) -> UnixMillis {
        UnixMillis(self.world.unix_millis() as i64)
    }

    /// Records that a check passes only with an excuse.
    pub(super) fn tolerate(&mut self, host: HostId, excuse: Excuse) {
        let name = excuse.name();
        // Its rate is that of runs, and not of occurrences.
        if self.totals.get(&name) == 0 {
            self.record(host, &name);
        }
    }

    fn count_moves(&mut self) {
        let (owners, views) = &mut self.owners;
        if core::mem::replace(views, self.world.views()) == *views && !owners.is_empty() {
            return;
        }
        for place in self.busy.iter().flatten() {
            let slot = place.slot(&self.layout.unsharded);
            let owner = self.world.owner_of_slot(slot);
            if let Some(shard) = owner.and_then(|it| self.machines[it.0 as usize].shard) {
                let has_moved = owners.insert(slot, shard).is_some_and(|old| old != shard);
                self.totals.outcome.moved += u64::from(has_moved);
            }
        }
    }

    pub(super) fn count(&mut self, name: &str) {
        self.totals.add(name, 1);
    }

    /// Counts and logs something that the run does to `host`.
    pub(super) fn record(&mut self, host: HostId, name: &str) {
        self.count(name);
        self.note(host, format_args!("> {name}"));
    }

    /// Adds a line about `host` to the event log.
    pub(super) fn note(&mut self, host: HostId, text: impl Display) {
        self.world.note(host, format_args!("{text}"));
    }

    /// Lets the operator migrate the slot of each of `places` on its own.
    pub(super) fn add_busy(&mut self, places: impl IntoIterator<Item = Place>) {
        self.busy.extend(places.into_iter().map(|it| vec![it]));
    }

    /// Delays the next `round_trips` between the planes of `host`.
    pub(super) fn delay_control_plane(&mut self, host: HostId, round_trips: u32) {
        let lag = &mut self.machines[host.0 as usize].lag;
        lag.extend(&mut self.world, host, round_trips);
    }

    pub(super) fn crash(&mut self, host: HostId, loss: Loss) {
        self.machine_mut(host).power_losses += u32::from(loss != Loss::Nothing);
        if loss == Loss::Torn {
            self.machine_mut(host).torn = self.world.elapsed();
        }
        if self.world.owns_slots(host) {
            self.strand(host, self.ledger.visible(host));
        }
        self.world.crash(host, loss);
        self.note_fault(&[host]);
        self.last_loss = self.world.elapsed();
        self.ledger.excuse(&self.world);
    }

    /// Records that an owner of slots may lose `keys`. A node that has handed them over cannot know that.
    fn strand(&mut self, owner: HostId, keys: Set) {
        let shard = self.shard_of(owner);
        for other in self.hosts_where(|other, _| !shard.contains(&other)) {
            self.ledger.strand(other, keys);
        }
    }

    /// Kills a node, and empties its disk.
    pub(super) fn wipe(&mut self, host: HostId) {
        self.crash(host, Loss::Unsynced);
        self.world.replace_disk(host, None);
        self.damage.forget(host);
        self.retire(host);
    }

    /// Records that the node of a stopped machine will never return, and accepts the loss of its files.
    pub(super) fn retire(&mut self, host: HostId) {
        self.ledger.excuse(&self.world);
        self.ledger.waive(host, !0);
        let machine = self.machine_mut(host);
        (machine.id, machine.shard, machine.may_lack_proof) = (None, None, true);
        self.has_changed_members = true;
    }

    /// Switches a machine off for good, and removes it from DNS.
    pub(super) fn switch_off(&mut self, host: HostId) {
        self.wipe(host);
        self.machine_mut(host).is_gone = true;
        self.world.set_dns(&format!("node-{}", host.0), &[]);
        self.world.set_dns(SEED_NAME, &self.hosts());
    }

    /// Starts a node if it is down. Deletes data that it has refused to load after a loss of files.
    pub(super) fn start(&mut self, host: HostId) -> Result<(), SimError> {
        let repairs_itself = self.damage.is_watched(host);
        let is_busy =
            self.world.is_running(host) || repairs_itself && self.world.is_repairing(host);
        if is_busy || self.machine(host).is_gone {
            return Ok(());
        }
        let (now, has_claim) = (self.world.elapsed(), self.has_claim(host));
        let machine = self.machine_mut(host);
        (machine.started, machine.had_majority, machine.disturbed) = (now, now, now);
        (machine.lacked_majority, machine.skips_save) = (None, false);
        machine.may_lack_proof |= !has_claim;
        let has_failed = self.world.has_failed_to_load(host) && !repairs_itself;
        if has_failed {
            self.tolerate(host, Excuse::EmptiedByHand);
            self.world.lose_files(host, |path| {
                !path.starts_with("nodes.conf") || path == INCARNATION_FILE
            });
            self.ledger.excuse(&self.world);
        }
        // A start that has failed may have generated an ID that nobody has seen.
        let has_id = self.world.nodes_conf(host).is_some() && !has_failed;
        match self.world.restart(host) {
            // Refusing to start is one way not to become a second primary.
            Err(SimError::CannotStart(_)) if self.is_removed(host) => return Ok(()),
            result => result?,
        }
        let id = self.world.id_of(host).filter(|_| has_id);
        ensure!(
            id.is_none_or(|it| self.machine(host).ids.contains(&it)),
            "{host} has restarted with a new ID, although its nodes.conf was not deleted"
        );
        self.observe(host);
        Ok(())
    }

    pub(super) fn is_removed(&self, host: HostId) -> bool {
        self.removed.is_some_and(|it| it.host == host)
    }

    /// Returns whether the incarnation file of `host` claims that the data files are complete.
    pub(super) fn has_claim(&self, host: HostId) -> bool {
        let saves = match self.setup.persistence {
            Persistence::None => false,
            // Unrestricted explorers also send `SHUTDOWN NOSAVE`. Their runs excuse all losses.
            Persistence::Snapshots(_) => self.losses.is_empty() && !self.machine(host).skips_save,
            Persistence::Aof(_) => true,
        };
        saves && (self.world.file(host, INCARNATION_FILE)).is_some_and(|it| it.ends_with(b"\n"))
    }

    /// Returns the members of the sync set of `host`'s shard that must be electable when they run.
    pub(super) fn proven_members(&self, host: HostId) -> Vec<HostId> {
        let record = self.world.newest_record();
        let mut hosts = self.shard_of(host);
        hosts.retain(|host| {
            let machine = self.machine(*host);
            let entries = record.iter().flat_map(|it| it.shards().values());
            let mut sets = entries.filter_map(|entry| entry.sync.as_ref());
            !machine.may_lack_proof
                && !self.is_removed(*host)
                && (self.world.is_running(*host) && !machine.skips_save || self.has_claim(*host))
                && sets.any(|set| machine.id.is_some_and(|id| set.members.contains_key(&id)))
        });
        hosts
    }

    /// Records the operator's consent to lose what the rest of the shard has, and `host` lacks.
    pub(super) fn accept_copy_of(&mut self, host: HostId) {
        self.note_fault(&[host]);
        self.machine_mut(host).is_unclean |= self.setup.is_synchronous();
        for other in self.shard_of(host).into_iter().filter(|it| *it != host) {
            self.ledger.waive(other, !self.ledger.in_memory(host));
        }
    }

    /// Sends an operator's command without waiting for the reply. Returns `false` if the node is
    /// down, or has refused the command at once.
    pub(super) fn send(&mut self, host: HostId, command: &str) -> bool {
        let replies = self.world.send_as_operator(host, command);
        if let Some(error) = replies.first().and_then(Frame::as_error) {
            self.note(host, format_args!("reply: {}", error.escape_ascii()));
            return false;
        }
        self.world.is_running(host)
    }

    /// Calls [`Self::send`] for each of `hosts`.
    pub(super) fn send_all(&mut self, hosts: &[HostId], command: &str) {
        hosts.iter().for_each(|host| _ = self.send(*host, command));
    }

    /// Starts an atomic migration. Returns `false` if it was refused.
    pub(super) fn migrate(&mut self, source: HostId, target: HostId, slots: &SlotSet) -> bool {
        let ranges = slots
            .ranges()
            .map(|it| format!("{} {} ", it.start(), it.end()));
        let (ranges, id) = (String::from_iter(ranges), self.world.id_of(target));
        let command = id.map(|id| format!("CLUSTER MIGRATESLOTS SLOTSRANGE {ranges}NODE {id}"));
        let is_started = command.is_some_and(|it| self.send(source, &it));
        if is_started {
            let slots = slots.iter().take(8).collect();
            self.migration = Some(Migration {
                source,
                target,
                slots,
            });
            self.memory.may_overflow = true;
        }
        is_started
    }

    /// Returns the step of the last atomic migration, unless a node withholds its state.
    pub(super) fn migration_step(&mut self) -> Option<Step> {
        self.migration.as_ref()?.step(&mut self.world)
    }

    /// Waits until the [`Self::probes`] accept writes, which failovers and atomic migrations pause.
    pub(super) fn await_writes(&mut self) -> Result<(), SimError> {
        let mut probes = self.probes().into_iter();
        probes.try_for_each(|(db, key)| self.ask_key_in(db, &format!("DEL {key}")).map(drop))
    }

    /// Calls [`Self::ask_owner`] for each shard that has slots.
    pub(super) fn ask_primaries(&mut self, words: &[&str]) -> Result<(), SimError> {
        let world = &self.world;
        let views = world.running_hosts().filter_map(|it| world.gossip(it));
        for slot in Vec::from_iter(views.filter_map(|it| it.slots_of(&it.my_id()).first())) {
            self.ask_owner(slot, words)?;
        }
        Ok(())
    }

    /// Calls [`Self::ask_owner`] for the key that is the second word of `command`.
    pub(super) fn ask_key(&mut self, command: &str) -> Result<Frame, SimError> {
        self.ask_key_in(0, command)
    }

    /// Like [`Self::ask_key`], in any database.
    pub(super) fn ask_key_in(&mut self, db: usize, command: &str) -> Result<Frame, SimError> {
        let words = Vec::from_iter(command.split(' '));
        self.ask_owner_until(db, self.slot_of(Place::of(db, words[1])), &words, |_| false)
    }

    /// Repeats an idempotent command at the owner of `slot` until it succeeds.
    pub(super) fn ask_owner(&mut self, slot: Slot, words: &[&str]) -> Result<Frame, SimError> {
        self.ask_owner_until(0, slot, words, |_| false)
    }

    /// Like [`Self::ask_owner`], but also returns an error that `is_final` accepts.
    pub(super) fn ask_owner_until(
        &mut self,
        db: usize,
        slot: Slot,
        words: &[&str],
        is_final: fn(&[u8]) -> bool,
    ) -> Result<Frame, SimError> {
        let deadline = self.world.now() + TIMEOUT;
        loop {
            let owner = self.world.owner_of_slot(slot);
            match owner.map(|host| self.world.exchange_in(host, db, words)) {
                Some(Ok(reply)) if reply.as_error().is_none_or(is_final) => return Ok(reply),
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
