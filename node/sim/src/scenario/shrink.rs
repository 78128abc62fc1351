//! A scenario that goes wrong is made smaller, as long as the same goes wrong.

use core::mem::discriminant;
use core::time::Duration;

use shoal_simnet::HostId;

use super::{Act, Scenario, Step};
use crate::world::Stuck;

/// What is left of a scenario.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The smallest that was found.
    pub scenario: Scenario,
    /// What goes wrong in it.
    pub stuck: Stuck,
    /// How many runs it took.
    pub runs: u32,
}

impl Shrunk {
    /// See [`Scenario::shrink`].
    pub(super) fn of(scenario: &Scenario, runs: u32) -> Option<Self> {
        let stuck = scenario.run(&mut |_| {}).outcome.result.err()?;
        let mut search = Self {
            scenario: scenario.clone(),
            stuck,
            runs: 1,
        };
        while search.drop_steps(runs) | search.simplify_steps(runs) | search.drop_nodes(runs) {}
        Some(search)
    }

    /// Takes a smaller scenario if the same goes wrong in it.
    fn take(&mut self, smaller: Scenario, runs: u32) -> bool {
        if self.runs >= runs {
            return false;
        }
        self.runs += 1;
        match smaller.run(&mut |_| {}).outcome.result {
            Err(stuck) if is_same(&stuck, &self.stuck) => {
                (self.scenario, self.stuck) = (smaller, stuck);
                true
            }
            _ => false,
        }
    }

    /// Leaves out many steps at once, then fewer, then single ones.
    fn drop_steps(&mut self, runs: u32) -> bool {
        let before = self.scenario.steps.len();
        let mut many = before.div_ceil(2);
        while many > 0 {
            let mut place = 0;
            while place < self.scenario.steps.len() {
                let mut smaller = self.scenario.clone();
                let end = (place + many).min(smaller.steps.len());
                smaller.steps.drain(place..end);
                if !self.take(smaller, runs) {
                    place += many;
                }
            }
            many /= 2;
        }
        self.scenario.steps.len() < before
    }

    /// Fewer nodes in a step, or less time.
    fn simplify_steps(&mut self, runs: u32) -> bool {
        let mut simpler = false;
        for place in 0..self.scenario.steps.len() {
            while let Some(step) = self.scenario.steps.get(place)
                && step.simpler().into_iter().any(|step| {
                    let mut smaller = self.scenario.clone();
                    smaller.steps.splice(place..=place, [step]);
                    self.take(smaller, runs)
                })
            {
                simpler = true;
            }
        }
        simpler
    }

    /// The last nodes may have nothing to do with it.
    fn drop_nodes(&mut self, runs: u32) -> bool {
        let mut fewer = false;
        loop {
            let mut smaller = self.scenario.clone();
            smaller.options.nodes -= 1;
            let last = HostId(smaller.options.nodes);
            let needed = u32::from(smaller.shards) > smaller.options.nodes
                || smaller.steps.iter().any(|step| step.names(last));
            if needed || !self.take(smaller, runs) {
                return fewer;
            }
            fewer = true;
        }
    }
}

/// Whether it is the same fault, at another time or place.
fn is_same(one: &Stuck, other: &Stuck) -> bool {
    match (one, other) {
        (Stuck::Violated(one), Stuck::Violated(other)) => discriminant(one) == discriminant(other),
        _ => discriminant(one) == discriminant(other),
    }
}

/// Less is of no interest.
const SHORT: Duration = Duration::from_millis(100);

impl Step {
    /// What could stand in its place.
    fn simpler(&self) -> Vec<Self> {
        match self {
            Self::Wait(time) if *time > SHORT => {
                let half = Duration::from_millis(time.as_millis() as u64 / 2);
                vec![Self::Wait(half)]
            }
            Self::Act(act) => {
                let fewer = match act {
                    Act::Kill(nodes, _) | Act::Start(nodes) | Act::Isolate(nodes) => nodes.halves(),
                    _ => None,
                };
                let same = |nodes| match act {
                    Act::Kill(_, loss) => Act::Kill(nodes, *loss),
                    Act::Start(_) => Act::Start(nodes),
                    _ => Act::Isolate(nodes),
                };
                let fewer = fewer.into_iter().flatten();
                fewer.map(|nodes| Self::Act(same(nodes))).collect()
            }
            _ => Vec::new(),
        }
    }

    fn names(&self, host: HostId) -> bool {
        let Self::Act(act) = self else {
            return false;
        };
        match act {
            Act::Kill(nodes, _)
            | Act::Start(nodes)
            | Act::Isolate(nodes)
            | Act::Disk(nodes, _)
            | Act::Clock(nodes, _)
            | Act::Tell(nodes, _) => nodes.names(host),
            Act::Cut(from, to) | Act::Slow(from, to, _) => from.names(host) || to.names(host),
            Act::Heal | Act::Network(_) | Act::Sync(_) => false,
        }
    }
}
