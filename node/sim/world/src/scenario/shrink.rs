//! Minimization of failing scenarios.

use core::mem::discriminant;
use core::time::Duration;

use shoal_core::Extensions;
use shoal_simnet::HostId;

use super::{Action, Scenario, Step};
use crate::minimize::drop_chunks;
use crate::world::SimError;

/// A minimized scenario, returned by [`Scenario::shrink`].
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest failing scenario found.
    pub scenario: Scenario,
    /// The error with which the minimized scenario fails.
    pub stuck: SimError,
    /// The number of simulation runs that minimization took.
    pub runs: u32,
}

/// The settings of all runs of one minimization.
#[derive(Clone, Copy)]
struct Trials<'a> {
    extensions: &'a Extensions,
    limit: u32,
}

impl Trials<'_> {
    fn run(self, scenario: &Scenario) -> Result<(), SimError> {
        let report = scenario.run_with_extensions(self.extensions, &mut |_| {}, None, &mut |_| {});
        report.outcome.result
    }
}

impl Shrunk {
    pub(super) fn of(scenario: &Scenario, extensions: &Extensions, limit: u32) -> Option<Self> {
        let trials = Trials { extensions, limit };
        let stuck = trials.run(scenario).err()?;
        let mut search = Self {
            scenario: scenario.clone(),
            stuck,
            runs: 1,
        };
        while search.drop_steps(trials) | search.simplify_steps(trials) | search.drop_nodes(trials)
        {
        }
        Some(search)
    }

    /// Runs `smaller`, and keeps it as the best scenario so far if it fails with the same kind of
    /// error. Returns whether it was kept. Does nothing once the budget of runs is used up.
    fn take(&mut self, smaller: Scenario, trials: Trials<'_>) -> bool {
        if self.runs >= trials.limit {
            return false;
        }
        self.runs += 1;
        match trials.run(&smaller) {
            Err(stuck) if is_same(&stuck, &self.stuck) => {
                (self.scenario, self.stuck) = (smaller, stuck);
                true
            }
            _ => false,
        }
    }

    /// Removes steps that the scenario does not need in order to fail. Returns whether any were
    /// removed.
    fn drop_steps(&mut self, trials: Trials<'_>) -> bool {
        drop_chunks(&mut self.scenario.steps.clone(), |steps| {
            let steps = steps.to_vec();
            self.take(
                Scenario {
                    steps,
                    ..self.scenario.clone()
                },
                trials,
            )
        })
    }

    /// Tries to simplify each step by halving its set of nodes or its wait time. Returns whether
    /// any step was simplified.
    fn simplify_steps(&mut self, trials: Trials<'_>) -> bool {
        let mut simpler = false;
        for index in 0..self.scenario.steps.len() {
            while let Some(step) = self.scenario.steps.get(index)
                && step.simpler().into_iter().any(|step| {
                    let mut smaller = self.scenario.clone();
                    smaller.steps.splice(index..=index, [step]);
                    self.take(smaller, trials)
                })
            {
                simpler = true;
            }
        }
        simpler
    }

    fn drop_nodes(&mut self, trials: Trials<'_>) -> bool {
        let mut fewer = false;
        loop {
            let mut smaller = self.scenario.clone();
            smaller.options.nodes -= 1;
            let last = HostId(smaller.options.nodes);
            let needed = u32::from(smaller.shards) > smaller.options.nodes
                || smaller.steps.iter().any(|step| step.names(last));
            if needed || !self.take(smaller, trials) {
                return fewer;
            }
            fewer = true;
        }
    }
}

/// Returns whether two failures are of the same kind, ignoring their details.
fn is_same(one: &SimError, other: &SimError) -> bool {
    match (one, other) {
        (SimError::Violated(one), SimError::Violated(other)) => {
            discriminant(one) == discriminant(other)
        }
        _ => discriminant(one) == discriminant(other),
    }
}

/// Waits up to this length are not shortened.
const SHORT: Duration = Duration::from_millis(100);

impl Step {
    /// Returns the simpler steps to try in place of this one.
    fn simpler(&self) -> Vec<Self> {
        match self {
            Self::Wait(time) if *time > SHORT => {
                let half = Duration::from_millis(time.as_millis() as u64 / 2);
                vec![Self::Wait(half)]
            }
            Self::Act(action) => {
                let fewer = match action {
                    Action::Kill(nodes, _) | Action::Start(nodes) | Action::Isolate(nodes) => {
                        nodes.halves()
                    }
                    _ => None,
                };
                let same = |nodes| match action {
                    Action::Kill(_, loss) => Action::Kill(nodes, *loss),
                    Action::Start(_) => Action::Start(nodes),
                    _ => Action::Isolate(nodes),
                };
                let fewer = fewer.into_iter().flatten();
                fewer.map(|nodes| Self::Act(same(nodes))).collect()
            }
            _ => Vec::new(),
        }
    }

    fn names(&self, host: HostId) -> bool {
        let Self::Act(action) = self else {
            return false;
        };
        match action {
            Action::Kill(nodes, _)
            | Action::Start(nodes)
            | Action::Add(nodes)
            | Action::Voters(nodes)
            | Action::Isolate(nodes)
            | Action::Disk(nodes, _)
            | Action::Clock(nodes, _)
            | Action::Tell(nodes, _) => nodes.names(host),
            Action::Cut(from, to) | Action::Slow(from, to, _) => from.names(host) || to.names(host),
            Action::Heal
            | Action::Network(_)
            | Action::Sync(_)
            | Action::SyncReplication(_)
            | Action::Appenders(_) => false,
        }
    }
}
