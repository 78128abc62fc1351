//! Breadth-first search of the state space, which yields the shortest trace to a violation.

use core::fmt;
use core::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::convergence::Convergent;
use crate::invariants;
use crate::member::Command;
use crate::nodes::NodeName;
use crate::scenario::Scenario;
use crate::state::{Action, State};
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

/// A reached state, with the index of its predecessor and the action that led from there.
struct Reached {
    state: State,
    before: u32,
    by: Action,
    depth: u16,
}

struct Search {
    world: World,
    reached: Vec<Reached>,
    indices: HashTable<u32>,
    convergent: Convergent,
    /// Whether all new config epochs come from elections, which makes them unique.
    unique_epochs: bool,
    mortal: Vec<NodeName>,
}

impl Scenario {
    /// Explores all orders of events, until the first violation or the state limit.
    #[must_use]
    pub fn search(&self) -> Report {
        let mut search = Search::new(self);
        let mut events = 0;
        let mut next = 0;
        let mut fault = None;
        while fault.is_none()
            && next < search.reached.len()
            && search.reached.len() < self.limits.states
        {
            let state = search.reached[next].state;
            for action in state.actions(&search.world, self) {
                events += 1;
                if let Err(what) = search.expand(next, action) {
                    fault = Some(search.fault(next, action, what));
                    break;
                }
            }
            next += 1;
        }
        let (members, steps, _) = search.world.sizes();
        Report {
            name: self.name,
            states: search.reached.len(),
            events,
            members,
            steps,
            depth: search
                .reached
                .last()
                .map_or(0, |last| usize::from(last.depth)),
            complete: next == search.reached.len(),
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

impl Search {
    fn new(scenario: &Scenario) -> Self {
        let mut world = World::new(scenario.orders.clone());
        let state = State::first(&mut world, scenario);
        let mut search = Self {
            world,
            reached: Vec::new(),
            indices: HashTable::new(),
            convergent: Convergent::default(),
            unique_epochs: scenario.has_unique_epochs(),
            mortal: scenario.mortal.clone(),
        };
        search.enter(Reached {
            state,
            before: 0,
            by: Action::Command,
            depth: 0,
        });
        search
    }

    /// Applies `action` to the state at index `from`, and returns any violation as an error.
    fn expand(&mut self, from: usize, action: Action) -> Result<(), String> {
        let Some((state, violation)) = self.reached[from].state.after(&mut self.world, action)
        else {
            return Ok(());
        };
        violation?;
        let depth = self.reached[from].depth.saturating_add(1);
        let before = from as u32;
        let by = action;
        if !self.enter(Reached {
            state,
            before,
            by,
            depth,
        }) {
            return Ok(());
        }
        invariants::one_primary(state.summaries(&self.world), self.unique_epochs)?;
        self.convergent.check(&mut self.world, state, &self.mortal)
    }

    /// Adds a state. Returns `false` if it was already known.
    fn enter(&mut self, new: Reached) -> bool {
        let hash = |state: &State| FixedState::default().hash_one(state);
        let reached = &self.reached;
        let known = self.indices.find(hash(&new.state), |index| {
            reached[*index as usize].state == new.state
        });
        if known.is_some() {
            return false;
        }
        let index = self.reached.len() as u32;
        let hash_of = |index: &u32| hash(&reached[*index as usize].state);
        self.indices.insert_unique(hash(&new.state), index, hash_of);
        self.reached.push(new);
        true
    }

    fn fault(&mut self, last: usize, action: Action, what: String) -> Counterexample {
        let mut actions = vec![action];
        let mut index = last;
        while index != 0 {
            actions.push(self.reached[index].by);
            index = self.reached[index].before as usize;
        }
        actions.reverse();
        let first = self.reached[0].state;
        Counterexample {
            what,
            story: trace::format_trace(&mut self.world, first, &actions),
        }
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
