//! The schedule of faults and operator actions.
//!
//! Each run enables a random subset of the faults (swarm testing), so that a sequence of particular
//! faults is far more likely than in a uniform mix. Consecutive faults tend to affect one shard.

use core::time::Duration;

use shoal_core::PrimaryLinkStatus;
use shoal_simnet::HostId;
use shoal_slots::{Instant, Slot};

use super::cluster::{Cluster, Removed, TAGS};
use super::setup::{NODE_TIMEOUT, Setup};
use crate::disk::{DiskFault, Loss};
use crate::draw::Draw;
use crate::world::SimError;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fault {
    PlannedFailover,
    MigrateSlot,
    Snapshot,
    FullResync,
    ResetReplication,
    KillClients,
    ForcedFailover,
    Crash,
    CrashShard,
    PowerLoss,
    Shutdown,
    LoseFiles,
    Forget,
    FailDisk,
    StallDisk,
    StallReplication,
    StallProcess,
    DelayControlPlane,
    Partition,
}

/// The actions that lose no acknowledged write, even without synchronous replication.
const LOSSLESS: [Fault; 6] = [
    Fault::PlannedFailover,
    Fault::MigrateSlot,
    Fault::Snapshot,
    Fault::FullResync,
    Fault::ResetReplication,
    Fault::KillClients,
];

/// The other faults. The most common ones in production are repeated.
const LOSSY: [Fault; 16] = [
    Fault::ForcedFailover,
    Fault::Crash,
    Fault::Crash,
    Fault::CrashShard,
    Fault::PowerLoss,
    Fault::Shutdown,
    Fault::Shutdown,
    Fault::Shutdown,
    Fault::LoseFiles,
    Fault::Forget,
    Fault::FailDisk,
    Fault::StallDisk,
    Fault::StallReplication,
    Fault::StallProcess,
    Fault::DelayControlPlane,
    Fault::Partition,
];

/// The faults that interrupt a node's clients, and leave its files intact.
const OUTAGES: [Fault; 10] = [
    Fault::KillClients,
    Fault::ForcedFailover,
    Fault::Crash,
    Fault::Crash,
    Fault::Shutdown,
    Fault::StallReplication,
    Fault::StallProcess,
    Fault::StallProcess,
    Fault::DelayControlPlane,
    Fault::Partition,
];

/// A short-lived state of a node, which ends the pause before the next fault.
#[derive(Clone, Copy, Debug)]
pub(super) enum Trigger {
    Loading,
    /// A node is loading, and has only its first few keys.
    Empty,
    /// A replica's link is down, as it is during a resync or an election.
    Disconnected,
    /// A script or a transaction waits, or the control plane is delayed.
    Lagging,
    Importing,
}

impl Trigger {
    /// Returns a node that is in this state.
    pub(super) fn find(self, cluster: &Cluster) -> Option<HostId> {
        let mut machines = (0..).map(HostId).zip(&cluster.machines);
        machines.find_map(|(host, machine)| {
            let data = cluster.world.data(host)?;
            let status = data.replication_status();
            let is_in_state = match self {
                Self::Loading => status.loading,
                Self::Empty => status.loading && data.keyspace().total_keys() < 4,
                Self::Disconnected => matches!(status.link, PrimaryLinkStatus::Down { .. }),
                Self::Lagging => machine.lag.is_active(),
                Self::Importing => !data.keyspace().hidden_slots().is_empty(),
            };
            is_in_state.then_some(host)
        })
    }
}

pub(super) struct Injector {
    draw: Draw,
    enabled: Vec<Fault>,
    trigger: Trigger,
    /// The state that the last fault is about to cause.
    consequence: Option<Trigger>,
    faults_left: u32,
    /// The node that the next fault probably affects, unless it affects that node's primary.
    focus: HostId,
    repairs: Vec<(Instant, HostId)>,
    /// The next run of a periodic backup job, if there is one.
    next_backup: Option<Instant>,
    /// Whether the operator restarts a whole shard to bring back one node. That tests the files of
    /// the other nodes in the states that an outage causes.
    restarts_shards: bool,
}

impl Injector {
    pub(super) fn new(mut draw: Draw, setup: &Setup) -> Self {
        let mut enabled = Vec::new();
        for _ in 0..draw.pick(&[1, 1, 2, 3]) {
            enabled.push(match draw.pick(&LOSSLESS) {
                Fault::MigrateSlot if setup.topology.shards == 1 => Fault::FullResync,
                fault => fault,
            });
        }
        for _ in 0..draw.pick(&[0, 1, 1, 2, 2, 3, 4, 8]) {
            enabled.push(draw.pick(&LOSSY));
        }
        let mut triggers = vec![
            Trigger::Loading,
            Trigger::Empty,
            Trigger::Disconnected,
            Trigger::Lagging,
        ];
        if setup.has_ballast {
            enabled.push(Fault::FullResync);
        }
        if setup.topology.shards > 1 && draw.one_in(2) {
            enabled.push(Fault::MigrateSlot);
            triggers.extend([Trigger::Importing; 2]);
        }
        Self {
            enabled,
            trigger: draw.pick(&triggers),
            consequence: None,
            faults_left: 4 + draw.below(6),
            focus: HostId(0),
            repairs: Vec::new(),
            next_backup: draw.one_in(3).then_some(Instant::ORIGIN),
            restarts_shards: draw.one_in(3),
            draw,
        }
    }

    /// Creates a short schedule of planned failovers and slot migrations, and optionally of some
    /// of the [`OUTAGES`].
    pub(super) fn for_proxies(mut draw: Draw, setup: &Setup, has_outages: bool) -> Self {
        let mut enabled = vec![Fault::PlannedFailover];
        if setup.topology.shards > 1 {
            enabled.push(Fault::MigrateSlot);
        }
        if has_outages {
            enabled.extend((0..2 + draw.below(3)).map(|_| draw.pick(&OUTAGES)));
        }
        Self {
            enabled,
            trigger: Trigger::Disconnected,
            consequence: None,
            faults_left: 2 + draw.below(4),
            focus: HostId(0),
            repairs: Vec::new(),
            next_backup: None,
            restarts_shards: false,
            draw,
        }
    }

    /// Returns the longest pause before the next fault, or `None` after the last fault.
    pub(super) fn next_pause(&mut self) -> Option<(Duration, Option<Trigger>)> {
        self.faults_left = self.faults_left.checked_sub(1)?;
        let trigger = match self.consequence {
            Some(consequence) if !self.draw.one_in(4) => Some(consequence),
            _ => self.draw.one_in(3).then_some(self.trigger),
        };
        let pause = match trigger {
            Some(_) => NODE_TIMEOUT * 3 / 2,
            None => self.duration(),
        };
        (!self.draw.is_exhausted()).then_some((pause, trigger))
    }

    /// Returns the time between a trigger and its fault.
    pub(super) fn reaction_time(&mut self) -> Duration {
        Duration::from_millis(self.draw.pick(&[0, 0, 4, 16, 60]))
    }

    /// Draws a time that is much shorter than a failover, similar, or longer.
    fn duration(&mut self) -> Duration {
        let longest = [
            NODE_TIMEOUT / 10,
            NODE_TIMEOUT,
            NODE_TIMEOUT * 2,
            NODE_TIMEOUT * 4,
        ];
        self.draw.pick(&longest) * self.draw.below(100) / 100
    }

    /// Performs the repairs and backups that are due.
    pub(super) fn run_timers(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        let now = cluster.world.now();
        for (_, host) in self.repairs.extract_if(.., |(due, _)| *due <= now) {
            cluster.world.note(host, format_args!("faults repaired"));
            cluster.world.network_mut().heal();
            if self.restarts_shards && !cluster.world.is_running(host) {
                for other in cluster.setup.topology.shard_of(host) {
                    if cluster.has_claim(other) {
                        cluster.world.crash(other, Loss::Nothing);
                        cluster.revive(other)?;
                    }
                }
            }
            cluster.revive(host)?;
        }
        if self.next_backup.is_some_and(|due| due <= now) {
            self.next_backup = Some(now + NODE_TIMEOUT * self.draw.below(100) / 100);
            snapshot(cluster, self.focus);
        }
        Ok(())
    }

    /// Injects the next fault. `triggered` is the node whose state has ended the pause.
    pub(super) fn inject(
        &mut self,
        cluster: &mut Cluster,
        triggered: Option<HostId>,
    ) -> Result<(), SimError> {
        let any = self.draw.pick(&cluster.world.hosts());
        self.focus = triggered.unwrap_or(self.draw.pick(&[self.focus, self.focus, any]));
        let primary = cluster.primary_of(self.focus).unwrap_or(self.focus);
        let host = self.draw.pick(&[self.focus, primary]);
        let mut shard = cluster.setup.topology.shard_of(host);
        shard.sort_by_key(|it| (*it == primary, *it != self.focus));
        let replica = shard[0];
        let mut choices = self.enabled.clone();
        // A triggered fault is mostly one that can interrupt the node's work.
        if triggered.is_some()
            && choices.iter().any(|it| LOSSY.contains(it))
            && !self.draw.one_in(4)
        {
            choices.retain(|it| LOSSY.contains(it));
        }
        let fault = self.draw.pick(&choices);
        cluster.is_lossless &= cluster.setup.is_synchronous || LOSSLESS.contains(&fault);
        self.consequence = match fault {
            Fault::FullResync => {
                Some(
                    self.draw
                        .pick(&[Trigger::Loading, Trigger::Empty, Trigger::Empty]),
                )
            }
            Fault::MigrateSlot => Some(Trigger::Importing),
            _ => None,
        };
        let victims = match fault {
            Fault::CrashShard => shard,
            Fault::PowerLoss if self.draw.one_in(2) => cluster.world.hosts(),
            Fault::PlannedFailover
            | Fault::ForcedFailover
            | Fault::ResetReplication
            | Fault::StallReplication => vec![replica],
            Fault::FullResync => vec![primary],
            _ => vec![host],
        };
        // The loss of a shard's last proven copy is rare, because it weakens the final checks.
        let spares_last_copy = !self.draw.one_in(6);
        for host in victims {
            let destroys_proof = match fault {
                Fault::Crash | Fault::CrashShard | Fault::PowerLoss => !cluster.has_claim(host),
                Fault::LoseFiles | Fault::Forget => true,
                _ => false,
            };
            if destroys_proof && spares_last_copy && cluster.proven_members(host) == [host] {
                continue;
            }
            cluster.world.note(host, format_args!("fault: {fault:?}"));
            self.apply(cluster, fault, host)?;
            if !LOSSLESS.contains(&fault) {
                let due = cluster.world.now() + self.duration();
                self.repairs.push((due, host));
            }
        }
        Ok(())
    }

    fn apply(&mut self, cluster: &mut Cluster, fault: Fault, host: HostId) -> Result<(), SimError> {
        let (world, draw) = (&mut cluster.world, &mut self.draw);
        match fault {
            Fault::PlannedFailover => cluster.send(host, "CLUSTER FAILOVER"),
            Fault::ForcedFailover => cluster.send(host, "CLUSTER FAILOVER FORCE"),
            Fault::MigrateSlot => migrate_slot(cluster, draw),
            Fault::Snapshot => snapshot(cluster, host),
            Fault::FullResync => {
                cluster.send(host, "DEBUG CHANGE-REPL-ID");
                cluster.send(host, "CLIENT KILL TYPE replica");
            }
            Fault::ResetReplication => world.reset_replication_link(host)?,
            Fault::KillClients => {
                let commands = ["CLIENT KILL TYPE normal", "SCRIPT KILL", "FUNCTION KILL"];
                cluster.send(host, draw.pick(&commands));
            }
            Fault::Crash | Fault::CrashShard => {
                world.crash(
                    host,
                    draw.pick(&[Loss::Nothing, Loss::Unsynced, Loss::Torn]),
                );
            }
            Fault::PowerLoss => world.lose_power(host),
            Fault::Shutdown => {
                let option = draw.pick(&["", " SAVE", " SAVE NOW", " SAVE FAILOVER"]);
                cluster.send(host, &format!("SHUTDOWN{option}"));
                // The first repair can come before the node has exited.
                self.repairs
                    .push((cluster.world.now() + NODE_TIMEOUT * 4, host));
            }
            Fault::LoseFiles => lose_files(cluster, draw, host),
            Fault::Forget => forget(cluster, host)?,
            Fault::FailDisk if draw.one_in(4) => world.fail_nodes_conf_saves(host, true),
            Fault::FailDisk => {
                let room = draw.below(4000) as usize;
                let fault = draw.pick(&[DiskFault::Broken, DiskFault::Full { room }]);
                world.set_disk_fault(host, Some(fault));
            }
            Fault::StallDisk => world.suspend_disk(host),
            Fault::StallReplication => world.suspend_replication(host),
            Fault::StallProcess if draw.one_in(2) => world.suspend_data_plane(host),
            Fault::StallProcess => world.suspend_process(host),
            Fault::DelayControlPlane => cluster.delay_control_plane(host, draw.below(200)),
            Fault::Partition => {
                let mut others = world.hosts();
                others.retain(|other| *other != host && !draw.one_in(4));
                world.network_mut().isolate(host, others);
            }
        }
        Ok(())
    }
}

fn snapshot(cluster: &mut Cluster, host: HostId) {
    let has_aof = cluster.setup.has_aof;
    cluster.send(host, if has_aof { "BGREWRITEAOF" } else { "BGSAVE" });
}

fn migrate_slot(cluster: &mut Cluster, draw: &mut Draw) {
    let slot = Slot::of_key(draw.pick(&TAGS).as_bytes());
    let distance = draw.pick(&[1, u32::from(cluster.setup.topology.shards) - 1]);
    if let Some(source) = cluster.world.owner_of_slot(slot)
        && let Some(target) = cluster.primary_of(HostId(source.0 + distance))
        && let Some(id) = cluster.world.id_of(target)
    {
        cluster.send(
            source,
            &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"),
        );
    }
}

fn is_removable(cluster: &Cluster, host: HostId) -> bool {
    cluster.removed.is_none() && cluster.setup.topology.arbiter() != Some(host)
}

/// Kills a node, and deletes a random subset of its files.
fn lose_files(cluster: &mut Cluster, draw: &mut Draw, host: HostId) {
    cluster.world.crash(host, Loss::Nothing);
    cluster.machine(host).may_lack_proof = true;
    let odds = draw.pick(&[1, 2, 4, 16]);
    for (path, _) in cluster.world.files(host) {
        if draw.one_in(odds) {
            cluster.world.remove_file(host, &path);
        }
    }
    if draw.one_in(2) && is_removable(cluster, host) {
        cluster.world.remove_nodes_conf(host);
        let id = cluster.machine(host).id;
        cluster.removed = Some(Removed {
            host,
            id,
            is_forgotten: false,
        });
    }
}

/// Kills a node, and removes it from the cluster once it has no slots. The node keeps its files.
fn forget(cluster: &mut Cluster, host: HostId) -> Result<(), SimError> {
    if !is_removable(cluster, host) || !cluster.world.is_fully_healthy() {
        return Ok(());
    }
    let id = cluster.machine(host).id;
    cluster.world.crash(host, Loss::Nothing);
    for _ in 0..30 {
        cluster.run_for(NODE_TIMEOUT / 10)?;
    }
    let Some(primary) = cluster.primary_of(host) else {
        return Ok(());
    };
    cluster.send(primary, &format!("CLUSTER DELVOTER {id}"));
    cluster.run_for(NODE_TIMEOUT / 2)?;
    let is_forgotten = cluster.world.forget_node(id)?;
    cluster.removed = Some(Removed {
        host,
        id,
        is_forgotten,
    });
    Ok(())
}
