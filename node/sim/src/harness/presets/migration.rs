//! Interrupts an atomic slot migration under writes, and checks the data afterward.

use core::time::Duration;

use super::*;
use crate::harness::migration::Step;
use crate::harness::workloads::Migrated;

/// A randomized fault-injection run that interrupts one `CLUSTER MIGRATESLOTS` under writes.
///
/// The slots have keys of every type in several databases, including large values and TTLs. At a
/// random step of the protocol, the run injects one fault into the shard of the source or the
/// target: a cancellation, a flush, memory pressure, `CLUSTER SETSLOT`, a crash, a restart, a
/// failover or a partition. It then repairs the fault, and usually migrates the slots once more.
///
/// The run checks these guarantees:
///
/// - A write or deletion that `WAIT` has confirmed on all replicas is never undone.
/// - Without a crash, a partition or a forced failover, no acknowledged write is undone.
/// - No write is applied twice, and TTLs are preserved.
/// - No node keeps keys of a slot that its shard does not own.
/// - No slot stays open, hidden or paused, and every migration reaches a final state.
/// - The second migration succeeds.
/// - At the end, every replica has the same data as its primary.
#[derive(Clone, Debug)]
pub struct MigrationRun {
    seed: u64,
    has_voters: bool,
}

/// The result of a [`MigrationRun`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MigrationOutcome {
    /// The result and statistics. [`Outcome::moved`] counts the slots of both migrations.
    pub outcome: Outcome,
    /// The name of the protocol step at which the fault was injected, for statistics.
    pub step: String,
    /// The name of the fault, for statistics.
    pub fault: String,
}

impl MigrationRun {
    /// Generates a run with three shards. The source and the target have one or two replicas.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self {
            seed,
            has_voters: false,
        }
    }

    /// Runs the migration in a cluster with three voters.
    #[must_use]
    pub const fn with_voters(mut self) -> Self {
        self.has_voters = true;
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> MigrationOutcome {
        let plan = self.plan();
        let totals = plan.execute();
        MigrationOutcome {
            outcome: totals.outcome,
            step: String::from_iter(totals.step.map(|step| format!("{step:?}"))),
            fault: String::from_iter(plan.schedule.last().map(|it| format!("{:?}", it.incident))),
        }
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0x5107_3167))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let options = Options {
            nodes: 2 + 3 * draw.pick(&[1, 1, 1, 2]),
            node_timeout: Duration::from_secs(1),
            disk_delay: Duration::from_micros(500),
            conf: "cluster-allow-replica-migration no\nsave \"\"\n".into(),
            ..Options::default()
        };
        let mut setup = Setup::with_options(options, 3);
        setup.voters = if self.has_voters { 3 } else { 0 };
        setup.set("cluster-databases", Migrated::DATABASES);
        setup.set("aof-use-rdb-preamble", draw.pick(&["yes", "no"]));
        // Without save points or an AOF, the nodes restart from the snapshots below, or empty.
        let persistence = draw.below(5);
        let (has_aof, saves) = (persistence < 2, persistence < 4);
        if has_aof {
            setup.persist(Persistence::Aof("always"));
        }
        let lossless = incidents! {
            CancelMigration, Flush, SqueezeMemory, SetSlot, PlannedFailover,
        };
        let lossy = incidents! {
            Crash, Crash, Crash, Crash, Shutdown, ForcedFailover, Partition, Partition, CutLink,
        };
        let mut mix = Mix::new([&lossless[..], &lossy].concat(), setup.node_timeout());
        mix.durations = Vec::from([20, 500, 2000, 5000].map(Duration::from_millis));
        mix.roles = vec![Role::Primary, Role::Primary, Role::Itself];
        let (mut fault, step) = (mix.draw(1, draw)[0], draw.pick(&Step::TARGETED));
        let longest = match step {
            Step::Snapshotting => 1000,
            Step::Connecting | Step::Streaming | Step::Paused => 100,
            _ => 1,
        };
        fault.trigger = Some(Trigger::Migration(step));
        fault.pause = Duration::from_micros(draw.below(longest).into());
        // These are replicas of the source and of the target.
        fault.focus = draw.pick(&[3, 4]);
        // On the way, all nodes save or rewrite their files, which then contain a partial migration.
        let mut save = mix.entry(SnapshotAll, draw);
        let saved_at = draw.pick(&Step::TARGETED[..6]);
        (save.trigger, save.pause, save.focus) =
            (Some(Trigger::Migration(saved_at)), Duration::ZERO, 0);
        let mut schedule = Vec::from_iter((saves && saved_at <= step).then_some(save));
        schedule.push(fault);
        let is_lossless = lossless.contains(&fault.incident);
        let has_fillers = step == Step::Deleting && draw.one_in(3);
        Plan::new(self.seed, setup, schedule, move |cluster, draw| {
            let workload = Migrated::start(cluster, draw, is_lossless, has_fillers)?;
            Ok(vec![Box::new(workload)])
        })
    }
}
