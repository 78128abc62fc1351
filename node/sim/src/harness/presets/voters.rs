//! Randomized faults in clusters of one to three shards with voters.

use core::time::Duration;

use super::*;
use crate::harness::workloads::Writers;

/// A randomized run of a cluster with voters. The seed determines the cluster and all faults.
///
/// The run starts and ends with a *timed* round, which fails a minority of the voters and checks
/// that all slots are served again within the node timeout and two seconds. In between, it mixes any
/// faults with changes of the voters, and checks only the invariants and the eventual recovery.
#[derive(Clone, Debug)]
pub struct VoterRun {
    seed: u64,
}

impl VoterRun {
    /// Creates the run for `seed`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self { seed }
    }

    /// Runs the simulation. [`Outcome::promoted`] counts the failovers in timed rounds.
    #[must_use]
    pub fn run(&self) -> Outcome {
        let totals = self.plan().execute();
        Outcome {
            promoted: totals.get("check: failover time"),
            ..totals.outcome
        }
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0x707E_4500))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let (shards, copies) = (draw.pick(&[1, 2, 3]), draw.pick(&[2, 3]));
        let mut setup = Setup::draw(draw, (shards, copies));
        if shards > 1 && copies == 2 && draw.one_in(2) {
            setup.add_arbiter();
        }
        let timeout = Duration::from_secs(draw.pick(&[1, 1, 2, 5]));
        (setup.options.node_timeout, setup.tick) = (timeout, timeout / 100);
        setup.options.disk_delay = Duration::from_millis(3);
        setup.network_delay = setup.options.faults.delay_max;
        setup.voters = match setup.options.nodes {
            ..=4 => 3,
            _ => draw.pick(&[3, 5]),
        };
        let snapshots = Persistence::Snapshots("3600 1");
        setup.persist(draw.pick(&[snapshots, Persistence::Aof("everysec")]));
        let faults = incidents! {
            Crash, Crash, Partition, CutLink, PlannedFailover, ForcedFailover, AddVoter, AddVoter,
            DelVoter, DelAllVoters, LoseRecord,
        };
        let mut mix = Mix::new(faults, timeout);
        mix.durations = vec![timeout / 20, timeout * 2];
        let mut schedule = vec![mix.entry(FailMinority, draw)];
        schedule.push(mix.entry(DegradeNetwork, draw));
        schedule.extend(mix.draw(5 + draw.below(8), draw));
        schedule.push(mix.entry(FailMinority, draw));
        Plan::new(self.seed, setup, schedule, |cluster, _| {
            Ok(vec![Box::new(Writers::start(cluster, 2, 200, 0))])
        })
    }
}
