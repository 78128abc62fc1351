//! Randomized faults in clusters with synchronous replication.

mod copies;
mod faults;
mod leases;
mod setup;

use core::time::Duration;

use shoal_simnet::{Faults, HostId};
use shoal_slots::{ShardId, SlotSet, SyncMode};

use super::{Outcome, check_replicas_converge};
use crate::clients::{List, Workload};
use crate::draw::Draw;
use crate::node::EXACT;
use crate::world::{SimError, World};
use copies::Machine;
use setup::{Setup, Topology};

const ROUNDS: u32 = 2;
/// The maximum pause between two operations of a client.
const THINK: Duration = Duration::from_millis(120);
/// The time that the cluster has to serve all slots again after the last repair.
const RECOVERY: Duration = Duration::from_secs(30);
/// The time after which the operator gives up on a shard without a provable copy.
const UNCLEAN_DELAY: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A randomized run of a cluster with synchronous replication. The seed determines the cluster, its
/// persistence, the clients and all faults.
///
/// Clients append to lists and read them while nodes crash, lose power, restart with missing or
/// truncated files, freeze, resynchronize and fail over, and while the network, the clocks, the
/// voters and the owners of slots change. The run checks that:
///
/// - The history of each list is linearizable, including a read after all faults are repaired.
/// - A command that was refused has had no effect.
/// - Everything that a replica has returned survives.
/// - Every shard serves again, unless the faults have destroyed the proof of every member of its
///   sync set. In that case the run recovers with `CLUSTER FAILOVER UNCLEAN`, and starts new
///   histories for the lists of that shard.
#[derive(Clone, Debug)]
pub struct SyncRun {
    seed: u64,
    is_synchronous: bool,
    slowest_clock: Option<u32>,
}

/// The result and statistics of a [`SyncRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SyncOutcome {
    /// The result of the checks. `promoted` counts changes of a list's primary within its shard,
    /// and `moved` counts changes of its shard.
    pub outcome: Outcome,
    /// The number of reads on `READONLY` connections.
    pub replica_reads: u64,
    /// The number of times that a list was read back after a round of faults.
    pub verified: u64,
    /// The number of times that a shard had no provable copy.
    pub unclean_failovers: u64,
}

impl SyncRun {
    /// Creates the run for `seed`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self {
            seed,
            is_synchronous: true,
            slowest_clock: None,
        }
    }

    /// Returns the same run with `sync-replication no`, in which the checks often fail.
    #[must_use]
    pub const fn with_mode_off(mut self) -> Self {
        self.is_synchronous = false;
        self
    }

    /// Returns the run with `sync-read-lease`, and with machines that sleep. Each node's clocks run up
    /// to `drift_percent` slower than the true time, and at least at 1% of it. Above a drift of 10,
    /// reads can be stale, but writes must still survive.
    #[must_use]
    pub fn with_read_leases(mut self, drift_percent: u32) -> Self {
        self.slowest_clock = Some(EXACT.saturating_sub(drift_percent).max(1));
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> SyncOutcome {
        let mut draw = Draw::new(self.seed ^ 0x5EC5_E700);
        let mut setup = Setup::draw(&mut draw);
        if !self.is_synchronous {
            setup.mode = SyncMode::No;
        }
        setup.slowest_clock = self.slowest_clock;
        let options = setup.options(&mut draw);
        let mut run = Run {
            machines: vec![Machine::default(); options.nodes as usize],
            world: World::stopped(self.seed, options),
            draw,
            setup,
            owners: Vec::new(),
            totals: SyncOutcome::default(),
        };
        let result = run.simulate();
        run.world.note(HostId(0), format_args!("end of {setup:?}"));
        let Run {
            world, mut totals, ..
        } = run;
        world
            .clients
            .appenders
            .lists
            .iter()
            .for_each(|list| totals.count(list));
        totals.outcome = Outcome {
            acknowledged: totals.outcome.acknowledged,
            promoted: totals.outcome.promoted,
            moved: totals.outcome.moved,
            ..Outcome::of(&world, result)
        };
        totals
    }
}

impl SyncOutcome {
    const fn count(&mut self, list: &List) {
        self.outcome.acknowledged += list.acknowledged();
        self.replica_reads += list.stale_reads;
    }
}

#[derive(Clone, Copy)]
struct Owner {
    host: HostId,
    shard: ShardId,
}

impl Owner {
    /// Returns the primary of a list according to the newest record, unless that node is down.
    fn of(world: &World, list: &List) -> Option<Self> {
        let record = world.newest_record()?;
        let id = record.owner(list.slot())?;
        let mut hosts = world.hosts().into_iter();
        Some(Self {
            host: hosts.find(|host| world.id_of(*host) == Some(id))?,
            shard: record.shards().get(&id)?.id,
        })
    }
}

struct Run {
    world: World,
    draw: Draw,
    setup: Setup,
    machines: Vec<Machine>,
    /// The last known primary of each list.
    owners: Vec<Owner>,
    totals: SyncOutcome,
}

impl Run {
    fn simulate(&mut self) -> Result<(), SimError> {
        self.start_cluster()?;
        self.start_clients();
        // A round with leases has more clients and longer faults.
        for _ in 0..self.setup.slowest_clock.map_or(ROUNDS, |_| 1) {
            self.world.clients.appenders.resume();
            self.inject_faults()?;
            self.repair()?;
            let abandoned = self.await_service()?;
            self.check_lists(&abandoned)?;
        }
        check_replicas_converge(&mut self.world)
    }

    fn start_cluster(&mut self) -> Result<(), SimError> {
        if self.setup.topology == Topology::Arbiter {
            self.world.append_conf(HostId(1), "cluster-arbiter yes\n");
        }
        let (shards, spares) = self.setup.primaries();
        self.world.start_with_spare_shards(shards, spares)?;
        self.world.run_until(RECOVERY, World::is_fully_healthy)?;
        let mut voters = self.shuffled_hosts();
        voters.truncate(3);
        self.world.add_voters(&voters)?;
        if let Some(slowest) = self.setup.slowest_clock {
            self.world
                .set_wake_delay(Duration::from_millis(self.draw.below(2).into()));
            let lease = self.draw_lease().to_string();
            self.world.set_cluster_option("sync-read-lease", &lease)?;
            for host in self.world.hosts() {
                self.draw_clock_rate(host, slowest);
            }
        }
        self.world.set_sync_replication(self.setup.mode)
    }

    fn start_clients(&mut self) {
        let waiting = match self.setup.mode {
            SyncMode::OptIn => Workload::OptedIn,
            _ => Workload::Mixed,
        };
        let (other, reader) = match self.setup.mode {
            SyncMode::No => (waiting, Workload::ReplicaReads),
            SyncMode::OptIn => (Workload::OptedOut, Workload::OptedInReplicaReads),
            _ => (
                self.draw.pick(&[waiting, Workload::OptedOut]),
                Workload::ReplicaReads,
            ),
        };
        for list in 0..self.setup.primaries().0 {
            for workload in [waiting, waiting, other, reader] {
                self.world.add_appender(list.into(), workload, THINK);
            }
        }
        if self.setup.slowest_clock.is_some() {
            self.start_lease_clients();
        }
        let lists = self.world.clients.appenders.lists.iter();
        self.owners = lists.filter_map(|it| Owner::of(&self.world, it)).collect();
    }

    /// Repairs all faults, and makes all replicas eligible again.
    fn repair(&mut self) -> Result<(), SimError> {
        self.world
            .note(HostId(0), format_args!("all faults are repaired"));
        *self.world.network_mut().faults_mut() = Faults::default();
        self.world.network_mut().heal();
        self.separate_clients(None);
        for host in self.world.hosts() {
            if self.setup.slowest_clock.is_some() {
                self.world.set_clock_rate(host, EXACT);
            }
            self.revive(host)?;
        }
        // Let pending shutdowns complete.
        self.run_for(Duration::from_millis(1200))?;
        for host in self.world.hosts() {
            self.world.send_commands(host, &[&["SHUTDOWN", "ABORT"]]);
            self.revive(host)?;
            self.world
                .send_commands(host, &[&["CONFIG", "SET", "sync-eligible", "yes"]]);
        }
        Ok(())
    }

    /// Runs until all shards serve. Returns the slots whose data had to be abandoned for that.
    fn await_service(&mut self) -> Result<SlotSet, SimError> {
        let mut abandoned = SlotSet::new();
        let start = self.world.elapsed();
        while let Some(problem) = self.find_problem() {
            if self.world.elapsed() > start + RECOVERY {
                let text = format!("the cluster has not recovered: {problem}");
                return Err(SimError::Wrong(text));
            }
            self.run_for(POLL_INTERVAL)?;
            for host in self.world.hosts() {
                self.revive(host)?;
            }
            if self.has_changed_minimum() {
                let minimum = self.feasible_minimum();
                let command = format!("CLUSTER CONFIG-SET min-sync-replicas {minimum}");
                self.send(HostId(0), &command);
            }
            if self.world.elapsed() > start + UNCLEAN_DELAY
                && let Some((slots, survivor)) = self.find_shard_without_proof()
            {
                // Clients must not see the state that the unclean failover restores.
                self.world.stop_appenders();
                self.totals.unclean_failovers += u64::from(!slots.is_subset(&abandoned));
                abandoned.union_with(&slots);
                self.send(survivor, "CLUSTER FAILOVER UNCLEAN");
                self.run_for(Duration::from_secs(1))?;
            }
        }
        Ok(abandoned)
    }

    /// Returns the reason why the cluster does not count as recovered.
    fn find_problem(&mut self) -> Option<String> {
        if self.has_changed_minimum() {
            return Some("min-sync-replicas is not restored".into());
        }
        for host in self.world.hosts() {
            let state = self.world.replication_info(host, "sync_state");
            if let Some(state) = state.filter(|it| it != "ok" && self.world.owns_slots(host)) {
                return Some(format!("{host} has sync_state:{state}"));
            }
            if !self.world.is_in_sync(host) {
                return Some(format!("{host} is down or disconnected from its primary"));
            }
        }
        (!self.world.is_healthy()).then(|| "the nodes disagree, or a slot is not served".into())
    }

    fn has_changed_minimum(&self) -> bool {
        let options = self.world.newest_record().map(|it| it.sync_options());
        options.is_some_and(|it| u32::from(it.min_replicas) != self.feasible_minimum())
    }

    /// Returns the run's `min-sync-replicas`, unless a shard with fewer replicas has received slots
    /// while the option was lower.
    fn feasible_minimum(&self) -> u32 {
        let hosts = self.world.hosts();
        let nodes = hosts.iter().filter_map(|host| self.world.gossip(*host));
        let shards: Vec<ShardId> = nodes.map(|gossip| gossip.my_shard()).collect();
        let size = |id: ShardId| shards.iter().filter(|it| **it == id).count() as u32;
        let record = self.world.newest_record();
        let entries = record.iter().flat_map(|it| it.shards().values());
        entries
            .map(|entry| size(entry.id).saturating_sub(1))
            .fold(self.setup.min_replicas, u32::min)
    }

    fn check_lists(&mut self, abandoned: &SlotSet) -> Result<(), SimError> {
        self.world.stop_appenders();
        // A lost write is the worse fault, so a stale read of one list must not hide it in another.
        let mut anomaly = Ok(());
        for index in 0..self.owners.len() {
            let list = &mut self.world.clients.appenders.lists[index];
            if abandoned.contains(list.slot()) {
                anomaly = anomaly.and(list.check());
                self.totals.count(list);
                // The hash tag keeps the new key in the same slot.
                *list = List::new(format!("{}+", list.key));
                continue;
            }
            let lost = self.world.find_lost_entries(index)?;
            let list = &self.world.clients.appenders.lists[index];
            if !lost.is_empty() {
                let text = format!("{} lost the acknowledged entries {lost:?}", list.key);
                return Err(SimError::Wrong(text));
            }
            anomaly = anomaly.and(list.check());
            self.totals.verified += 1;
        }
        anomaly.map_err(SimError::Wrong)
    }

    /// Advances time, and then counts failovers and migrations.
    fn run_for(&mut self, time: Duration) -> Result<(), SimError> {
        self.world.run_for(time)?;
        self.observe_machines();
        let lists = &self.world.clients.appenders.lists;
        for (list, known) in lists.iter().zip(&mut self.owners) {
            let Some(owner) = Owner::of(&self.world, list) else {
                continue;
            };
            if owner.shard != known.shard {
                self.totals.outcome.moved += 1;
            } else if owner.host != known.host {
                self.totals.outcome.promoted += 1;
            }
            *known = owner;
        }
        Ok(())
    }

    fn shuffled_hosts(&mut self) -> Vec<HostId> {
        let mut hosts = self.world.hosts();
        hosts.sort_by_cached_key(|_| self.draw.below(u32::MAX));
        hosts
    }

    fn send(&mut self, host: HostId, command: &str) {
        self.world.send_as_operator(host, command);
    }
}
