//! Randomized faults in clusters that manage themselves.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_slots::SyncMode;

use crate::draw::Draw;
use crate::harness::cluster::Cluster;
use crate::harness::fault::Fault::*;
use crate::harness::operation::Operation::*;
use crate::harness::outcome::Outcome;
use crate::harness::plan::Plan;
use crate::harness::recovery::{find_problem, recover};
use crate::harness::run::Run;
use crate::harness::schedule::{Entry, Mix, Procedure::IsolateLeader, Role, incidents};
use crate::harness::setup::{Caution, Management, Persistence, Policy, Setup};
use crate::harness::workloads::{Edits, Lists, Witnesses};
use crate::world::SimError;

/// The time within which the last writes reach all disks, and the autopilot notices a change.
const SETTLING: Duration = Duration::from_millis(1500);
/// The number of grace periods for which a cluster at its target must not write to disk.
const STILL_PERIODS: u32 = 3;
/// The leader is isolated in one of this many runs.
const ISOLATION_ODDS: u64 = 7;

/// A randomized run of a cluster with the autopilot. The seed determines the options, the faults and
/// the operator's commands.
///
/// Identical nodes found a cluster, and clients log in and append to lists. Nodes and whole zones
/// are then added, drained, wiped, partitioned, suspended and killed, some of them already during
/// the founding. Meanwhile an operator edits the shared settings and the autopilot's target, takes
/// the topology lock, and changes the topology with and without it. No fault destroys the last copy
/// of a shard, or a majority of the voters. The run checks that:
///
/// - All nodes have the same cluster ID.
/// - No node destroys the last copy of a key, as in a [`CombinedRun`](crate::CombinedRun). The keys
///   that were written before the faults are served at the end.
/// - With synchronous replication, and in runs that only add and drain nodes, the history of each
///   list is linearizable.
/// - No manager forces a change, or sends a topology command long after it has lost contact with a
///   majority of the voters.
/// - No client's login is rejected, and no acknowledged edit of the settings is lost. A node that
///   restarts within reach of the voters never serves with outdated passwords.
/// - After the faults, the cluster reaches its target, and then writes nothing to disk for three
///   grace periods.
#[derive(Clone, Debug)]
pub struct ManagedRun {
    seed: u64,
}

/// The result and statistics of a [`ManagedRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ManagedOutcome {
    /// The result of the checks.
    pub outcome: Outcome,
    /// How often each fault, operator command, command of a manager and check occurred.
    pub counts: BTreeMap<String, u64>,
}

impl ManagedRun {
    /// Creates the run for `seed`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self { seed }
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> ManagedOutcome {
        let totals = self.plan().execute();
        ManagedOutcome {
            outcome: totals.outcome,
            counts: totals.counts,
        }
    }

    pub(super) fn plan(&self) -> Plan {
        let draw = &mut Draw::new(self.seed ^ 0xA070_9170);
        let (setup, grace) = draw_setup(draw);
        let is_gentle = !setup.is_synchronous() && draw.one_in(5);
        let mut mix = Mix::new(
            incidents![Crash, Crash, StallProcess, Partition, Partition],
            setup.node_timeout(),
        );
        mix.durations[3] = grace * 2;
        mix.roles = vec![Role::Itself, Role::Itself, Role::Itself, Role::Leader];
        // A founder keeps its files, because the operator may otherwise have to reset the others.
        let early = mix.draw(draw.pick(&[0, 0, 1, 3]), draw).into_iter();
        let mut schedule = Vec::from_iter(early.map(|it| Entry {
            is_early: true,
            ..it
        }));
        mix.incidents
            .extend(incidents![Wipe, Wipe, Destroy, Destroy, Wipe, Destroy]);
        mix.incidents.retain(|_| !is_gentle);
        mix.incidents.extend(incidents! {
            AddNode, AddNode, Drain, Drain, Drain, Undrain, PauseAutopilot, Retarget, Lock,
            Rebalance, MoveSlots, Promote, AddVoter, Replicate, PlannedFailover, MigrateSlot,
        });
        schedule.extend(mix.draw(6 + draw.below(9), draw));
        if self.seed.is_multiple_of(ISOLATION_ODDS) && !is_gentle {
            schedule.push(mix.entry(IsolateLeader, draw));
        }
        let mut plan = Plan::new(self.seed, setup, schedule, |cluster, draw| {
            // A fault during the founding has lost nothing.
            cluster.is_lossless = true;
            let witnesses = Witnesses::start(cluster, draw, None, false)?;
            Ok(vec![
                Box::new(witnesses),
                Box::new(Lists::logged_in(cluster, 4)?),
                Box::new(Edits::default()),
            ])
        });
        plan.finish = check_stillness;
        plan
    }
}

/// Returns a setup, and its grace period.
fn draw_setup(draw: &mut Draw) -> (Setup, Duration) {
    let (nodes, min_sync_replicas) = (
        3 + draw.below(4),
        draw.pick(&[None, None, None, Some(0), Some(1)]),
    );
    let shards = if nodes == 6 || nodes > 3 && min_sync_replicas != Some(1) {
        2
    } else {
        1
    };
    let fixed_shards = (!draw.one_in(5)).then_some(shards);
    let mut policy = Policy::draw(draw, fixed_shards);
    if fixed_shards == Some(2) && nodes < 6 {
        policy.replicas = 1;
    }
    let mut setup = Setup::draw(draw, (1, nodes));
    setup.options.node_timeout *= draw.pick(&[1, 2]);
    setup.options.faults.delay_max = setup.network_delay;
    (setup.caution, setup.tick) = (Caution::Survival, Duration::from_millis(50));
    setup.persist(draw.pick(&[
        Persistence::None,
        Persistence::Aof("everysec"),
        Persistence::Aof("always"),
    ]));
    if let Some(count) = min_sync_replicas {
        setup.synchronize(SyncMode::Yes, count);
        setup.set(
            "sync-replica-timeout 300\nsync-read-lease",
            draw.pick(&[0, 250]),
        );
    }
    setup.set(
        "cluster-allow-reads-when-down no\ncluster-require-full-coverage",
        draw.pick(&["yes", "no"]),
    );
    let (zones, has_hostnames) = (draw.pick(&[0, 3, 3]), draw.one_in(2));
    let grace = Duration::from_secs(draw.pick(&[2, 3]));
    setup.manage(Management {
        zones,
        has_hostnames,
        policy,
        fixed_shards,
        grace,
    });
    (setup, grace)
}

fn check_stillness(run: &mut Run) -> Result<(), SimError> {
    run.advance(SETTLING)?;
    // The autopilot reports the result of its last survey, which may have preceded a failover.
    if !run.cluster.world.is_settled() {
        recover(run)?;
        run.advance(SETTLING)?;
    }
    let disks = |Cluster { world, .. }: &Cluster| {
        let disk = |it| {
            (
                it,
                world.disk_changes(it),
                world.files(it),
                world.nodes_conf(it),
            )
        };
        Vec::from_iter(world.running_hosts().map(disk))
    };
    let (before, grace) = (
        disks(&run.cluster),
        run.cluster.setup.management.map(|it| it.grace),
    );
    run.advance(grace.unwrap_or_default() * STILL_PERIODS)?;
    let changed = before
        .into_iter()
        .zip(disks(&run.cluster))
        .find(|(old, new)| old != new);
    ensure!(
        changed.is_none(),
        "a node wrote to disk in an idle cluster: {changed:?}"
    );
    let problem = find_problem(run);
    ensure!(problem.is_none(), "the target was left: {problem:?}");
    Ok(())
}
