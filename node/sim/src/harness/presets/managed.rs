//! Randomized faults in clusters that manage themselves.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_slots::SyncMode;

use super::rounds::insert_actions;
use super::*;
use crate::harness::cluster::Cluster;
use crate::harness::recovery::{find_problem, recover};
use crate::harness::run::Run;
use crate::harness::workloads::{Edits, Lists, Revocations, Witnesses};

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
/// - A node that was frozen during a revocation serves no request of the revoked login.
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
        self.draw_plan(&mut Draw::new(self.seed ^ 0xA070_9170))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let (setup, grace) = draw_setup(draw);
        let is_gentle = !setup.is_synchronous() && draw.one_in(5);
        let faults = incidents![Crash, Crash, StallProcess, Partition, Partition];
        let mut mix = Mix::new(faults, setup.node_timeout());
        mix.durations[3] = grace * 2;
        mix.roles = vec![Role::Itself, Role::Itself, Role::Itself, Role::Leader];
        // A founder keeps its files, because the operator may otherwise have to reset the others.
        let mut schedule = mix.draw(draw.pick(&[0, 0, 1, 3]), draw);
        schedule.iter_mut().for_each(|it| it.is_early = true);
        mix.incidents
            .extend(incidents![Wipe, Wipe, Destroy, Destroy, Wipe, Destroy]);
        mix.incidents.retain(|_| !is_gentle);
        mix.incidents.extend(incidents! {
            AddNode, AddNode, Drain, Drain, Drain, Undrain, PauseAutopilot, Retarget, Lock,
            Rebalance, MoveSlots, Promote, AddVoter, Replicate, PlannedFailover, MigrateSlot,
        });
        schedule.extend(mix.draw(6 + draw.below(9), draw));
        insert_actions(&mut schedule, &setup, draw);
        if self.seed.is_multiple_of(ISOLATION_ODDS) && !is_gentle {
            schedule.push(mix.entry(IsolateLeader, draw));
        }
        let mut plan = Plan::new(self.seed, setup, schedule, |cluster, draw| {
            let witnesses = Witnesses::start(cluster, draw, None, false)?;
            Ok(vec![
                Box::new(witnesses),
                Box::new(Lists::logged_in(cluster, 4)?),
                Box::new(Edits::default()),
                Box::new(Revocations::default()),
            ])
        });
        plan.finish = check_stillness;
        plan
    }
}

/// Returns a setup, and its grace period.
fn draw_setup(draw: &mut Draw) -> (Setup, Duration) {
    let nodes = 3 + draw.below(4);
    let min_sync_replicas = draw.pick(&[None, None, None, Some(0), Some(1)]);
    let fits_two = nodes == 6 || nodes > 3 && min_sync_replicas != Some(1);
    let shards = if fits_two { 2 } else { 1 };
    let fixed_shards = (!draw.one_in(5)).then_some(shards);
    let mut policy = Policy::draw(draw, fixed_shards);
    if fixed_shards == Some(2) && nodes < 6 {
        policy.replicas = 1;
    }
    let mut setup = Setup::draw(draw, (1, nodes));
    setup.options.node_timeout *= draw.pick(&[1, 2]);
    setup.options.faults.delay_max = setup.network_delay;
    (setup.caution, setup.tick) = (Caution::Survival, Duration::from_millis(50));
    let (always, everysec) = (Persistence::Aof("always"), Persistence::Aof("everysec"));
    setup.persist(draw.pick(&[Persistence::None, everysec, always]));
    if let Some(count) = min_sync_replicas {
        setup.synchronize(SyncMode::Yes, count);
        setup.set("sync-replica-timeout", 300);
        setup.set("sync-read-lease", draw.pick(&[0, 250]));
    }
    setup.set("cluster-allow-reads-when-down", "no");
    setup.set("cluster-require-full-coverage", draw.pick(&["yes", "no"]));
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
    run.advance(run.cluster.setup.settling_time())?;
    // The autopilot reports the result of its last survey, which may have preceded a failover.
    if !run.cluster.world.is_settled() {
        recover(run)?;
        run.advance(run.cluster.setup.settling_time())?;
    }
    let disks = |Cluster { world, .. }: &Cluster| {
        let files = |it| (world.files(it), world.nodes_conf(it));
        let disk = |it| (it, world.disk_changes(it), files(it));
        Vec::from_iter(world.running_hosts().map(disk))
    };
    let before = disks(&run.cluster);
    let grace = run.cluster.setup.management.map(|it| it.grace);
    run.advance(grace.unwrap_or_default() * STILL_PERIODS)?;
    let mut pairs = before.into_iter().zip(disks(&run.cluster));
    let changed = pairs.find(|(old, new)| old != new);
    ensure!(
        changed.is_none(),
        "a node wrote to disk in an idle cluster: {changed:?}"
    );
    let problem = find_problem(run);
    ensure!(problem.is_none(), "the target was left: {problem:?}");
    Ok(())
}
