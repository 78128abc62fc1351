//! Breadth-first search of the state space, which yields the shortest trace to a violation.

use core::fmt;

use shoal_search::Search;

use crate::convergence::Convergent;
use crate::invariants;
use crate::member::Command;
use crate::scenario::Scenario;
use crate::state::State;
use crate::trace;
use crate::world::World;

/// The result of a search.
#[derive(Clone, Debug)]
pub struct Report {
    /// The name of the scenario.
    pub name: &'static str,
    /// The number of distinct cluster states.
    pub states: usize,
    /// The number of transitions tried, including those that changed nothing.
    pub events: usize,
    /// The number of distinct single-node states.
    pub members: usize,
    /// The number of single-node transitions that ran on the real state machine. All other
    /// transitions were answered from the cache of earlier results.
    pub steps: usize,
    /// The largest number of events between the initial state and a reached state.
    pub depth: usize,
    /// Whether the search was exhaustive.
    pub complete: bool,
    /// The first violation found, if any.
    pub fault: Option<Counterexample>,
}

/// An invariant violation and the trace that leads to it.
#[derive(Clone, Debug)]
pub struct Counterexample {
    /// A description of the violation.
    pub what: String,
    /// The trace, with one line per event.
    pub story: Vec<String>,
}

impl Scenario {
    /// Explores all orders of events, until the first violation or the state limit.
    #[must_use]
    pub fn search(&self) -> Report {
        let mut world = World::new(self.orders.clone());
        let first = State::first(&mut world, self);
        let mut search = Search::new([first]).with_limit(self.limits.states);
        let mut convergent = Convergent::default();
        let unique_epochs = self.has_unique_epochs();
        let (mut events, mut fault) = (0, None);
        'search: while let Some(state) = search.pop() {
            for action in state.actions(&world, self) {
                events += 1;
                let Some((next, mut result)) = state.after(&mut world, action) else {
                    continue;
                };
                if result.is_ok() && search.push(action, next).is_some() {
                    result = invariants::one_primary(next.summaries(&world), unique_epochs)
                        .and_then(|()| convergent.check(&mut world, next, &self.mortal));
                }
                if let Err(what) = result {
                    let actions = [search.trace(), vec![action]].concat();
                    let story = trace::format_trace(&mut world, first, &actions);
                    fault = Some(Counterexample { what, story });
                    break 'search;
                }
            }
        }
        let (members, steps) = world.sizes();
        Report {
            name: self.name,
            states: search.states(),
            events,
            members,
            steps,
            depth: search.depth(),
            complete: search.is_complete(),
            fault,
        }
    }

    /// Returns `true` if every new config epoch in the scenario comes from an election.
    /// `CLUSTER SETSLOT` and `CLUSTER FAILOVER TAKEOVER` take epochs without one.
    fn has_unique_epochs(&self) -> bool {
        use shoal_replication::ManualKind::Takeover;
        let elects =
            |command: &Command| matches!(command, Command::Failover(kind) if *kind != Takeover);
        self.orders.iter().all(|(_, command)| elects(command))
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.complete {
            "exhaustive"
        } else {
            "not exhaustive"
        };
        writeln!(
            f,
            "{}: {} states ({end}), {} events, depth {}; {} single-node states, {} single-node transitions",
            self.name, self.states, self.events, self.depth, self.members, self.steps
        )?;
        let Some(fault) = &self.fault else {
            return writeln!(f, "  no violation found");
        };
        writeln!(f, "  VIOLATION: {}", fault.what)?;
        for (number, line) in fault.story.iter().enumerate() {
            writeln!(f, "  {:2}. {line}", number + 1)?;
        }
        Ok(())
    }
}
