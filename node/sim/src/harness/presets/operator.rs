//! An operator reshards the cluster and changes its members, while clients write and faults occur.

use core::time::Duration;

use shoal_simworld::InjectedBug;

use super::*;
use crate::harness::workloads::{Resharded, Writers};

/// The number of writing clients. The operator migrates only the slots that these clients write to.
const WRITERS: usize = 6;

/// A randomized fault-injection run with operator activity. See [`OperatorRun::from_seed`].
///
/// The run crashes nodes, cuts links in one or both directions, and drops packets. Meanwhile an
/// operator moves slots with `SETSLOT` and `MIGRATE` like `redis-cli --cluster`, abandons some
/// migrations and fixes them later, runs `CLUSTER MIGRATESLOTS`, and starts manual failovers.
///
/// The run checks these guarantees at the end:
///
/// - Every write that the slot's owner acknowledged still exists. An uncoordinated failover may
///   lose writes, but only in slots that the old or new primary owned, was migrating or was
///   importing.
/// - Primaries hold keys only of their own slots.
/// - Every slot is served, and none is left in the migrating or importing state.
/// - Every replica has the same data as its primary.
#[derive(Clone, Debug)]
pub struct OperatorRun {
    /// The random seed.
    pub seed: u64,
    /// The configuration of the simulated cluster.
    pub options: Options,
    /// The number of shards.
    pub shards: u16,
    /// The number of tasks that the operator performs.
    pub tasks: u32,
    /// Whether faults are injected.
    pub troubled: bool,
}

impl OperatorRun {
    /// Generates a run with three shards of one or two replicas each. Two runs in three have
    /// faults.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut draw = Draw::new(seed ^ 0x0BE8_A708);
        Self {
            seed,
            options: Options {
                nodes: 6 + 3 * draw.below(2),
                node_timeout: Duration::from_millis(1000),
                disk_delay: Duration::from_micros(500),
                // Use `appendfsync always`, because the checks require acknowledged writes to
                // survive restarts.
                conf: "appendonly yes\nappendfsync always\n".into(),
                ..Options::default()
            },
            shards: 3,
            tasks: 3 + draw.below(6),
            troubled: draw.below(3) > 0,
        }
    }

    /// Returns the run with a deliberate bug, which the checks should detect.
    #[must_use]
    pub const fn with_bug(mut self, bug: InjectedBug) -> Self {
        self.options.sabotage = bug;
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> Outcome {
        self.plan().execute().outcome
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0x1C1D_E275))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let mut setup = Setup::with_options(self.options.clone(), self.shards);
        (setup.meets, setup.tick) = (true, Duration::from_millis(5));
        let tasks = incidents! {
            Reshard, Reshard, Reshard, Reshard, Reshard, FixSlots, MigrateSlot, MigrateSlot,
            CancelMigration, PlannedFailover, ResetReplica, SwapAddresses,
        };
        let tasks = Mix::new(tasks, setup.node_timeout() / 4);
        let faults = incidents![Crash, Crash, Crash, Partition, CutLink, DegradeNetwork];
        let mut faults = Mix::new(faults, setup.node_timeout());
        // A fault with a short pause interrupts the task before it.
        faults.durations.insert(0, setup.node_timeout() / 10);
        let mut schedule = Vec::new();
        for task in tasks.draw(self.tasks, draw) {
            schedule.push(task);
            schedule.extend(faults.draw(draw.below(3) * u32::from(self.troubled), draw));
        }
        schedule.push(tasks.entry(FixAllSlots, draw));
        Plan::new(self.seed, setup, schedule, |cluster, _| {
            Ok(vec![
                Box::new(Writers::start(cluster, WRITERS, 40, 0)),
                Box::new(Resharded::start(cluster, WRITERS)?),
            ])
        })
    }
}
