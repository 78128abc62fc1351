//! Randomized faults in clusters with synchronous replication.

use core::time::Duration;

use shoal_simworld::EXACT;
use shoal_slots::SyncMode;

use super::*;
use crate::harness::workloads::Lists;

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
    /// The result of the checks. `moved` counts the changes of a list's shard.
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
        let totals = self.plan().execute();
        SyncOutcome {
            replica_reads: totals.get("check: read of a replica"),
            verified: totals.get("check: a linearizable list"),
            unclean_failovers: totals.get("operator: promote by hand"),
            outcome: totals.outcome,
        }
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0x5EC5_E700))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let setup = self.draw_setup(draw);
        let faults = incidents! {
            Crash, Crash, Crash, Crash, PowerLoss, Shutdown, Shutdown, LoseFiles, TruncateFile,
            Partition, Partition, CutLink, CutLink, CutLink, StallProcess, FullResync,
            PlannedFailover, PlannedFailover, ForcedFailover, AddVoter, DelVoter, JumpClock,
            Reconfigure, Snapshot,
        };
        let mut mix = Mix::new(faults, setup.node_timeout());
        mix.durations = Vec::from([1, 20, 60].map(|it| setup.node_timeout() * it / 20));
        if setup.shards > 1 {
            mix.incidents.extend(incidents![MigrateSlot].repeat(6));
            mix.triggers.push(None);
        }
        if self.slowest_clock.is_some() {
            mix.incidents
                .extend(incidents![Depose, Depose, Depose, DriftClock].repeat(2));
        }
        // A round with leases has more clients and longer faults.
        let mut schedule = Vec::new();
        for round in 0..self.slowest_clock.map_or(2, |_| 1) {
            schedule.extend((round > 0).then(|| mix.entry(Verify, draw)));
            schedule.push(mix.entry(DegradeNetwork, draw));
            schedule.extend(mix.draw(5 + draw.below(8), draw));
        }
        Plan::new(self.seed, setup, schedule, |cluster, draw| {
            if cluster.setup.slowest_clock.is_some() {
                (cluster.world).set_wake_delay(Duration::from_millis(draw.below(2).into()));
            }
            Ok(vec![Box::new(Lists::busy(cluster, draw, true))])
        })
    }

    fn draw_setup(&self, draw: &mut Draw) -> Setup {
        let single = [(1, 3), (1, 3), (1, 3), (1, 2), (1, 2)];
        let sharded = [(2, 2), (2, 2), (2, 3)];
        let (shards, copies) = draw.pick(&[&single[..], &sharded].concat());
        let mut setup = Setup::draw(draw, (shards, copies));
        if shards > 1 && draw.one_in(2) {
            (setup.spares, setup.options.nodes) = (1, 3 * copies);
        }
        setup.options.node_timeout *= draw.pick(&[1, 2]);
        (setup.caution, setup.slowest_clock) = (Caution::Proof, self.slowest_clock);
        setup.tick = Duration::from_millis(10);
        setup.draw_options(draw);
        let (always, everysec) = (Persistence::Aof("always"), Persistence::Aof("everysec"));
        let snapshots = Persistence::Snapshots("3 1");
        setup.persist(draw.pick(&[Persistence::None, snapshots, everysec, always, always]));
        let mut mode = draw.pick(&[SyncMode::Yes, SyncMode::Yes, SyncMode::Yes, SyncMode::OptIn]);
        if !self.is_synchronous {
            mode = SyncMode::No;
        }
        setup.synchronize(mode, draw.pick(&[0, 0, 1, 1, 1, copies - 1]));
        setup.set("repl-diskless-sync-delay", draw.pick(&[0, 0, 1]));
        let migrates = draw.pick(&["yes", "no", "no"]);
        setup.set("cluster-allow-replica-migration", migrates);
        if self.slowest_clock.is_some() {
            // A lease above the node timeout outlasts a failover.
            let lease = setup.node_timeout().as_millis() * draw.pick(&[1, 2, 2, 4, 6]) / 4;
            setup.set("sync-read-lease", lease);
        }
        setup
    }
}
