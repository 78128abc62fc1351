//! Breadth first through all states, so that a fault is found by the shortest way that leads to it.

use core::fmt;
use core::hash::BuildHasher;

use foldhash::fast::FixedState;
use hashbrown::HashTable;

use crate::nodes::Who;
use crate::convergence::Healthy;
use crate::member::Order;
use crate::scenario::Scenario;
use crate::state::{Action, State};
use crate::trace;
use crate::invariants;
use crate::world::World;

/// How a search ended.
#[derive(Clone, Debug)]
pub struct Report {
    /// What was tried.
    pub name: &'static str,
    /// Different states of the cluster.
    pub states: usize,
    /// Events that led from one to another, or to itself.
    pub events: usize,
    /// Different states of single nodes.
    pub members: usize,
    /// Steps that the machines took; all others were known from these.
    pub steps: usize,
    /// The longest way from the beginning.
    pub depth: usize,
    /// Whether nothing was left out.
    pub complete: bool,
    /// The first thing that went wrong.
    pub fault: Option<Fault>,
}

/// A promise that was broken, and how it came to that.
#[derive(Clone, Debug)]
pub struct Fault {
    /// What is wrong.
    pub what: String,
    /// One line for each event.
    pub story: Vec<String>,
}

/// A state that was reached, and from where.
struct Reached {
    state: State,
    before: u32,
    by: Action,
    depth: u16,
}

struct Search {
    world: World,
    reached: Vec<Reached>,
    places: HashTable<u32>,
    healthy: Healthy,
    /// All epochs are asked for.
    asked: bool,
    mortal: Vec<Who>,
}

impl Scenario {
    /// Tries everything that may happen, until something is wrong.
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
                if let Err(what) = search.visit(next, action) {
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

    /// Whether every epoch of a primary was given by votes.
    fn asks_for_epochs(&self) -> bool {
        use shoal_replication::ManualKind::Takeover;
        let asks = |order: &Order| matches!(order, Order::Failover(kind) if *kind != Takeover);
        self.orders.iter().all(|(_, order)| asks(order))
    }
}

impl Search {
    fn new(scenario: &Scenario) -> Self {
        let mut world = World::new(scenario.orders.clone());
        let state = State::first(&mut world, scenario);
        let mut search = Self {
            world,
            reached: Vec::new(),
            places: HashTable::new(),
            healthy: Healthy::default(),
            asked: scenario.asks_for_epochs(),
            mortal: scenario.mortal.clone(),
        };
        search.enter(Reached {
            state,
            before: 0,
            by: Action::Order,
            depth: 0,
        });
        search
    }

    /// Lets something happen in a state. An error if something is wrong then.
    fn visit(&mut self, from: usize, action: Action) -> Result<(), String> {
        let Some((state, wrong)) = self.reached[from].state.after(&mut self.world, action) else {
            return Ok(());
        };
        wrong?;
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
        invariants::one_primary(state.standings(&self.world), self.asked)?;
        self.healthy.check(&mut self.world, state, &self.mortal)
    }

    /// False if the state was known.
    fn enter(&mut self, new: Reached) -> bool {
        let hash = |state: &State| FixedState::default().hash_one(state);
        let reached = &self.reached;
        let known = self.places.find(hash(&new.state), |place| {
            reached[*place as usize].state == new.state
        });
        if known.is_some() {
            return false;
        }
        let place = self.reached.len() as u32;
        let hash_of = |place: &u32| hash(&reached[*place as usize].state);
        self.places.insert_unique(hash(&new.state), place, hash_of);
        self.reached.push(new);
        true
    }

    /// The way to what is wrong, told from the beginning.
    fn fault(&mut self, last: usize, action: Action, what: String) -> Fault {
        let mut actions = vec![action];
        let mut place = last;
        while place != 0 {
            actions.push(self.reached[place].by);
            place = self.reached[place].before as usize;
        }
        actions.reverse();
        let first = self.reached[0].state;
        Fault {
            what,
            story: trace::tell(&mut self.world, first, &actions),
        }
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.complete {
            "all of them"
        } else {
            "there are more"
        };
        writeln!(
            f,
            "{}: {} states ({end}), {} events, at most {} after the beginning; {} states and {} steps of single nodes",
            self.name, self.states, self.events, self.depth, self.members, self.steps
        )?;
        let Some(fault) = &self.fault else {
            return writeln!(f, "  nothing is wrong in any of them");
        };
        writeln!(f, "  WRONG: {}", fault.what)?;
        for (number, line) in fault.story.iter().enumerate() {
            writeln!(f, "  {:2}. {line}", number + 1)?;
        }
        Ok(())
    }
}
