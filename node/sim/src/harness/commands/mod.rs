//! Randomized commands, options and faults, checked against a standalone server.

mod checks;
mod cluster;
mod faults;
mod generator;
mod lag;
mod proxy;
mod recovery;
mod setup;
mod workloads;

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_core::Extensions;
use shoal_simnet::HostId;

pub use proxy::{ProxyOutcome, ProxyRun};

use super::Outcome;
use crate::draw::Draw;
use crate::world::SimError;
use cluster::Cluster;
use faults::{Injector, Trigger};
use setup::Setup;
use workloads::Workload;

/// The interval at which the clients run and the triggers are evaluated.
const TICK: Duration = Duration::from_millis(2);
/// The number of bytes at the start of a fuzzer's input that choose the setup and the faults.
const SCHEDULE_LEN: usize = 160;

/// A randomized run in which clients use the whole command table during faults and operator
/// actions. The seed determines the cluster, its options, and a subset of the workloads and faults.
///
/// The run checks that:
///
/// - Each reply equals that of a standalone server which executes the surviving commands in order.
///   With synchronous replication, all acknowledged commands survive. Without it, they survive
///   planned failovers, slot migrations and resyncs.
/// - Scripts and transactions are atomic, on primaries and on replicas.
/// - Nodes with the same replication ID and offset have the same digest.
/// - The memory of a busy connection is bounded, and each node's memory returns to its baseline.
/// - A node keeps its ID unless its nodes.conf is deleted, and never becomes a second primary.
/// - The cluster recovers. It may need `CLUSTER FAILOVER UNCLEAN` only if the faults have affected
///   the copy of every member of a sync set.
///
/// ```
/// let report = shoal_sim::CommandRun::from_seed(1).run();
/// assert_eq!(report.outcome.result, Ok(()));
/// ```
#[derive(Clone, Debug)]
pub struct CommandRun {
    seed: u64,
    is_synchronous: bool,
    /// An `Option`, so that the constructor can be `const`.
    extensions: Option<Extensions>,
}

/// The result and statistics of a [`CommandRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CommandOutcome {
    /// The result of the checks. `acknowledged` counts the replies that were compared with those of
    /// the standalone server, and `moved` counts the slots that ended in another shard.
    pub outcome: Outcome,
    /// The number of states that were read from replicas and checked.
    pub replica_reads: u64,
    /// Whether the run required every acknowledged write to survive until its end.
    pub is_lossless: bool,
    /// The commands that are in no node's `INFO commandstats` at the end, such as `config|rewrite`.
    pub unexecuted: BTreeSet<&'static str>,
}

impl CommandRun {
    /// Creates the run for `seed`, with `sync-replication yes`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self {
            seed,
            is_synchronous: true,
            extensions: None,
        }
    }

    /// Returns the run for the same seed with `sync-replication no`.
    #[must_use]
    pub const fn with_mode_off(mut self) -> Self {
        self.is_synchronous = false;
        self
    }

    /// Returns a run whose nodes have `extensions`, and whose clients also send their commands. The
    /// seed selects the same cluster as without them, but other commands.
    ///
    /// Each extension gets its own keys. The arguments of a command follow from its syntax, except
    /// for the `JSON.*` and `BF.*` commands, which have templates. Replies and effects must depend
    /// only on the arguments and the keys.
    #[must_use]
    pub fn with_extensions(mut self, extensions: Extensions) -> Self {
        self.extensions = Some(extensions);
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> CommandOutcome {
        // With two streams, a different reply to a client does not change the choice of faults.
        let mut schedule = Draw::new(self.seed ^ 0xC033_A2D5_0000_0000);
        let commands = Draw::new(self.seed ^ 0xC11E_2750_0000_0000);
        let setup = Setup::draw(&mut schedule, self.is_synchronous, &setup::TOPOLOGIES);
        let extensions = self.extensions.clone().unwrap_or_default();
        let cluster = Cluster::new(self.seed, setup, extensions);
        Run::new(cluster, schedule, commands).finish()
    }

    /// Runs a cluster of up to four nodes, with all choices taken from a fuzzer's `input`.
    #[must_use]
    pub fn run_bytes(input: &[u8]) -> Outcome {
        let (schedule, commands) = input.split_at(SCHEDULE_LEN.min(input.len()));
        let mut schedule = Draw::from_bytes(schedule);
        let is_synchronous = schedule.one_in(2);
        let mut topologies = setup::TOPOLOGIES.to_vec();
        topologies.retain(|topology| topology.nodes() <= 4);
        let setup = Setup::draw(&mut schedule, is_synchronous, &topologies);
        let cluster = Cluster::new(0, setup, Extensions::default());
        let run = Run::new(cluster, schedule, Draw::from_bytes(commands));
        run.finish().outcome
    }
}

struct Run {
    cluster: Cluster,
    injector: Injector,
    workloads: Vec<Box<dyn Workload>>,
    /// The source of the clients' choices.
    draw: Draw,
}

impl Run {
    fn new(cluster: Cluster, schedule: Draw, commands: Draw) -> Self {
        Self {
            injector: Injector::new(schedule, &cluster.setup),
            cluster,
            workloads: Vec::new(),
            draw: commands,
        }
    }

    fn finish(mut self) -> CommandOutcome {
        let result = self.simulate();
        let Cluster {
            mut world,
            setup,
            totals,
            is_lossless,
            ..
        } = self.cluster;
        world.note(HostId(0), format_args!("end of {setup:?}"));
        CommandOutcome {
            outcome: Outcome {
                result,
                log: core::mem::take(world.log_mut()),
                elapsed: world.elapsed(),
                ..totals.outcome
            },
            is_lossless,
            ..totals
        }
    }

    fn simulate(&mut self) -> Result<(), SimError> {
        self.cluster.start()?;
        let baseline = checks::memory_baseline(&mut self.cluster)?;
        self.workloads = workloads::start(&mut self.cluster, &mut self.draw)?;
        self.run_clients(Duration::from_millis(200), None)?;
        while let Some((pause, trigger)) = self.injector.next_pause() {
            let triggered = self.run_clients(pause, trigger)?;
            if triggered.is_some() {
                let time = self.injector.reaction_time();
                self.run_clients(time, None)?;
            }
            checks::check_digests(&mut self.cluster)?;
            self.injector.inject(&mut self.cluster, triggered)?;
        }
        self.run_clients(setup::NODE_TIMEOUT, None)?;
        for workload in &mut self.workloads {
            workload.disconnect(&mut self.cluster.world);
        }
        recovery::recover(&mut self.cluster)?;
        for workload in &mut self.workloads {
            workload.verify(&mut self.cluster)?;
        }
        checks::check_convergence(&mut self.cluster)?;
        self.cluster.totals.outcome.moved = self.cluster.moved_slots();
        self.cluster.totals.unexecuted = checks::unexecuted_commands(&mut self.cluster)?;
        checks::check_memory(&mut self.cluster, baseline)
    }

    /// Runs the clients for `time`. Returns early with a node that is in the state of `trigger`.
    fn run_clients(
        &mut self,
        time: Duration,
        trigger: Option<Trigger>,
    ) -> Result<Option<HostId>, SimError> {
        let end = self.cluster.world.now() + time;
        while self.cluster.world.now() < end {
            for workload in &mut self.workloads {
                workload.step(&mut self.cluster, &mut self.draw)?;
            }
            self.cluster.run_for(TICK)?;
            self.injector.run_timers(&mut self.cluster)?;
            if let Some(host) = trigger.and_then(|it| it.find(&self.cluster)) {
                return Ok(Some(host));
            }
        }
        Ok(None)
    }
}

/// Returns [`SimError::Wrong`] with a formatted text from the enclosing function, unless a condition
/// holds.
macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            return Err($crate::world::SimError::Wrong(format!($($text)+)));
        }
    };
}
use ensure;
