//! Randomized commands, options and faults, checked against a standalone server.

use std::collections::BTreeSet;

use shoal_core::Extensions;
use shoal_simnet::HostId;
use shoal_slots::SyncMode;

use super::*;
use crate::harness::{checks, workloads};

/// The number of bytes at the start of a fuzzer's input that choose the setup and the faults.
const SCHEDULE_LEN: usize = 160;
/// The numbers of shards and of their nodes. Small clusters take less time to simulate, and come
/// first.
const TOPOLOGIES: [(u16, u32); 11] = [
    (1, 3),
    (1, 3),
    (1, 3),
    (1, 3),
    (1, 2),
    (1, 2),
    (1, 2),
    (2, 2),
    (2, 2),
    (2, 3),
    (3, 2),
];

/// A randomized run in which clients use the whole command table during faults and operator
/// actions. The seed determines the cluster, its options, and a subset of the workloads and faults.
///
/// The run checks that:
///
/// - Each reply equals that of a standalone server which executes the surviving commands in order.
///   With synchronous replication, all acknowledged commands survive. Without it, they survive
///   planned failovers, slot migrations and resyncs.
/// - Scripts and transactions are atomic, on primaries and on replicas.
/// - Nodes with the same replication ID and offset have the same data.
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
    mode: SyncMode,
    /// An `Option`, so that the constructor can be `const`.
    extensions: Option<Extensions>,
}

/// The result and statistics of a [`CommandRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CommandOutcome {
    /// The result of the checks. `acknowledged` counts the replies that were compared with those of
    /// the standalone server, and `moved` counts each move of a slot with keys.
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
            mode: SyncMode::Yes,
            extensions: None,
        }
    }

    /// Returns the run for the same seed with `sync-replication no`.
    #[must_use]
    pub const fn with_mode_off(mut self) -> Self {
        self.mode = SyncMode::No;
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
        let totals = self.plan().execute();
        CommandOutcome {
            replica_reads: totals.get("check: read of a replica"),
            is_lossless: totals.get("run: lossless") > 0,
            unexecuted: totals.unexecuted,
            outcome: totals.outcome,
        }
    }

    /// Runs a cluster of up to four nodes, with all choices taken from a fuzzer's `input`.
    #[must_use]
    pub fn run_bytes(input: &[u8]) -> Outcome {
        let (schedule, commands) = input.split_at(SCHEDULE_LEN.min(input.len()));
        let mut draw = Draw::from_bytes(schedule);
        let mut run = Self::from_seed(0);
        run.mode = draw.pick(&[SyncMode::Yes, SyncMode::No]);
        let mut plan = run.draw_plan(&mut draw, &TOPOLOGIES[..9]);
        plan.draw = Draw::from_bytes(commands);
        plan.execute().outcome
    }

    pub(super) fn plan(&self) -> Plan {
        let draw = &mut Draw::new(self.seed ^ 0xC033_A2D5_0000_0000);
        self.draw_plan(draw, &TOPOLOGIES)
    }

    fn draw_plan(&self, draw: &mut Draw, topologies: &[(u16, u32)]) -> Plan {
        let setup = self.draw_setup(draw, topologies);
        // Each run has only a few kinds of incidents (swarm testing), so that a sequence of
        // particular ones is far more likely than in a uniform mix.
        let planned = incidents! {
            PlannedFailover, MigrateSlot, Snapshot, FullResync, ResetReplication, KillClients,
        };
        let faults = incidents! {
            ForcedFailover, Crash, Crash, CrashShard, RestartShard, PowerLoss, Shutdown, Shutdown,
            Shutdown, LoseFiles, Forget, FailDisk, StallDisk, StallReplication, StallProcess,
            DelayControlPlane, Partition,
        };
        let mut mix = Mix::new(Vec::new(), NODE_TIMEOUT);
        mix.add_some(&planned, draw.pick(&[1, 1, 2, 3]), draw);
        mix.add_some(&faults, draw.pick(&[0, 1, 1, 2, 2, 3, 4, 8]), draw);
        if setup.has_ballast {
            mix.incidents.push(FullResync.into());
        }
        if setup.shards > 1 && draw.one_in(2) {
            mix.incidents.push(MigrateSlot.into());
        }
        use Trigger::*;
        let trigger = draw.pick(&[Loading, Empty, Disconnected, Lagging]);
        mix.triggers = vec![None, None, Some(trigger)];
        let schedule = mix.draw(4 + draw.below(6), draw);
        let mut plan = Plan::new(self.seed, setup, schedule, |cluster, draw| {
            workloads::random_commands(cluster, draw, true)
        });
        plan.finish = |run| {
            checks::find_unexecuted_commands(&mut run.cluster)?;
            checks::check_memory(&mut run.cluster)
        };
        plan
    }

    fn draw_setup(&self, draw: &mut Draw, topologies: &[(u16, u32)]) -> Setup {
        let (shards, copies) = draw.pick(topologies);
        let mut setup = Setup::draw(draw, (shards, copies));
        setup.extensions = self.extensions.clone().unwrap_or_default();
        setup.caution = Caution::Proof;
        setup.draw_options(draw);
        setup.synchronize(self.mode, draw.pick(&[0, 1, 1, copies - 1]));
        let promotes = draw.pick(&["no", "no", "no", "yes"]);
        setup.set("sync-promote-newest-copy", promotes);
        setup.set("sync-read-lease", draw.pick(&[0, 0, 100, 400]));
        setup.set("cluster-allow-replica-migration", "no");
        if !draw.one_in(4) {
            let points = draw.pick(&["2 1", "3600 1", "3600 1"]);
            setup.persist(Persistence::Snapshots(points));
        }
        if !draw.one_in(3) {
            let fsync = draw.pick(&["always", "always", "always", "always", "everysec", "no"]);
            setup.persist(Persistence::Aof(fsync));
        }
        setup.databases = draw.pick(&[1, 1, 2]);
        setup.set("cluster-databases", setup.databases);
        if shards == 1 && draw.one_in(3) {
            setup.set("sentinel-port 26379\ndatabases", setup.databases);
            // The priority 0 would leave some runs without a replica to promote.
            for number in 0..setup.options.nodes {
                let line = format!("replica-priority {}\n", 100 - number);
                setup.own_conf.push((HostId(number), line));
            }
        }
        setup.has_ballast = draw.one_in(4);
        if setup.has_ballast {
            setup.options.conf +=
                "rdbcompression no\nrdb-key-save-delay 8000\nkey-load-delay 1000\n";
        } else if !setup.has_aof() && draw.one_in(2) {
            // Loading the few keys then lasts until the cluster bus has connected.
            setup.set("key-load-delay", 30_000);
        }
        setup
    }
}
