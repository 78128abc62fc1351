//! Everything that determines a run, its execution, and the minimization of a failure.

use core::fmt;
use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, Outcome, SimError, check_convergence, drop_chunks};

use super::cluster::{Cluster, Totals};
use super::run::Run;
use super::schedule::Entry;
use super::setup::Setup;
use super::workloads::Workloads;
use super::{checks, liveness, procedures, recovery};

/// The maximum number of runs that a minimization takes.
const TRIALS: u32 = 100;

/// A randomized run whose failure can be reduced to a few faults.
pub trait Minimize {
    /// Repeats the run with ever fewer faults and operator commands, as long as it fails in the same
    /// way. Returns `None` if the run does not fail.
    fn minimize(&self) -> Option<Minimized>;
}

/// The shortest failing run that [`Minimize::minimize`] has found. `Display` omits its log.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Minimized {
    /// A line for each remaining fault or command, with its time and its node.
    pub incidents: Vec<String>,
    /// The error and the log of the run.
    pub outcome: Outcome,
}

impl fmt::Display for Minimized {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for line in &self.incidents {
            writeln!(f, "{line}")?;
        }
        (self.outcome.result.as_ref().err()).map_or(Ok(()), |error| error.fmt(f))
    }
}

type StartWorkloads = dyn Fn(&mut Cluster, &mut Draw) -> Result<Workloads, SimError>;

pub(super) struct Plan {
    pub(super) seed: u64,
    pub(super) setup: Setup,
    pub(super) schedule: Vec<Entry>,
    /// The source of the choices of the clients and the operator.
    pub(super) draw: Draw,
    /// Stores the initial data, and returns the clients.
    pub(super) workloads: Box<StartWorkloads>,
    /// Further checks of the recovered cluster.
    pub(super) finish: fn(&mut Run) -> Result<(), SimError>,
}

impl Plan {
    pub(super) fn new(
        seed: u64,
        setup: Setup,
        schedule: Vec<Entry>,
        workloads: impl Fn(&mut Cluster, &mut Draw) -> Result<Workloads, SimError> + 'static,
    ) -> Self {
        Self {
            seed,
            setup,
            schedule,
            draw: Draw::new(seed ^ 0xC11E_2750_0000_0000),
            workloads: Box::new(workloads),
            finish: |_| Ok(()),
        }
    }

    pub(super) fn execute(&self) -> Totals {
        self.execute_schedule(&self.schedule)
    }

    pub(super) fn minimize(&self) -> Option<Minimized> {
        let mut smallest = self.execute();
        let kind = kind_of(&smallest.outcome)?;
        let (mut schedule, mut trials) = (self.schedule.clone(), 0..TRIALS);
        let mut fails = |shorter: &[Entry]| {
            let trial = trials.next().map(|_| self.execute_schedule(shorter));
            let same = trial.filter(|it| kind_of(&it.outcome).as_ref() == Some(&kind));
            same.map(|it| smallest = it).is_some()
        };
        while drop_chunks(&mut schedule, &mut fails) {}
        Some(Minimized {
            incidents: smallest.incidents,
            outcome: smallest.outcome,
        })
    }

    fn execute_schedule(&self, schedule: &[Entry]) -> Totals {
        let cluster = Cluster::new(self.seed, self.setup.clone());
        let mut run = Run::new(cluster, self.draw.clone());
        let result = self.simulate(&mut run, schedule);
        let (mut world, mut totals) = (run.cluster.world, run.cluster.totals);
        world.note(HostId(0), format_args!("end of {:?}", self.setup));
        totals.add("run: lossless", run.cluster.losses.is_empty().into());
        let (outcome, history) = (&mut totals.outcome, &world.clients.history);
        outcome.acknowledged += history.acknowledged;
        outcome.confirmed += history.confirmed;
        (outcome.result, outcome.elapsed) = (result, world.elapsed());
        outcome.log = core::mem::take(world.log_mut());
        totals
    }

    fn simulate(&self, run: &mut Run, schedule: &[Entry]) -> Result<(), SimError> {
        let (early, late): (Vec<Entry>, _) = schedule.iter().partition(|it| it.is_early);
        run.cluster.form(&mut run.draw)?;
        if let Some(management) = self.setup.management {
            run.is_stopped = true;
            perform(run, early)?;
            recovery::recover(run)?;
            let (found, wanted) = (run.cluster.layout.unsharded, self.setup.unsharded);
            ensure!(
                found == wanted,
                "the unsharded databases are '{found}', and not '{wanted}'"
            );
            if let Some(shards) = self.setup.stated_shards {
                run.operator.state_shards(shards);
                // A short grace period spares the run the quiet minute before the split.
                for grace in [1, management.grace.as_secs()] {
                    run.operator.insist(format!(
                        "CLUSTER CONFIG-SET cluster-autopilot-grace {grace}"
                    ));
                    recovery::recover(run)?;
                    recovery::reach_target(run)?;
                }
            }
            run.is_stopped = false;
        }
        checks::measure_baseline(&mut run.cluster)?;
        run.workloads = (self.workloads)(&mut run.cluster, &mut run.draw)?;
        perform(run, late)?;
        if self.setup.is_unattended {
            liveness::break_after_faults(run)?;
            return recovery::verify(run);
        }
        run.advance(self.setup.node_timeout())?;
        recovery::verify(run)?;
        recovery::reach_target(run)?;
        check_convergence(&mut run.cluster.world)?;
        run.cluster.run_for(Duration::ZERO)?;
        (self.finish)(run)
    }
}

fn perform(run: &mut Run, entries: Vec<Entry>) -> Result<(), SimError> {
    run.nemesis.schedule(entries, &run.cluster);
    while let Some((procedure, host, entry)) = run.next_procedure()? {
        procedures::perform(run, procedure, host, &entry)?;
    }
    Ok(())
}

/// Returns the first words of a run's error, without the numbers of nodes and keys.
fn kind_of(outcome: &Outcome) -> Option<String> {
    let text = outcome.result.as_ref().err()?.to_string();
    let letters = text.chars().filter(char::is_ascii_alphabetic);
    Some(letters.take(24).collect())
}
