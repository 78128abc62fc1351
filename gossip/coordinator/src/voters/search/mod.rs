//! An exhaustive search over synchronous replication and the cluster record together.
//!
//! The search runs the production `SyncNode`, `SyncSet`, `SyncTracker`, `Goal` and `Agreement` in
//! every order of events within the bounds of a [`Scenario`]. Only the driver is modeled: streams,
//! links and disks. `node/docs/internals/sync-replication.md` lists what is and is not covered.

#![allow(clippy::print_stderr, reason = "prints the size of each search")]

mod claims;
mod control;
mod data;
mod intern;
mod scenarios;
mod world;

use std::string::String;
use std::vec::Vec;
use std::{eprintln, format};

use shoal_record::Message;
use shoal_search::Search;

use data::Writes;
use world::{Action, Model, World};

const NODES_MAX: usize = 3;
/// The first primary.
const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

/// The slots with which the shard starts.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
enum Start {
    /// The slot that clients use.
    #[default]
    Owner,
    /// None. The shard may import the slot that clients use, and take another one meanwhile.
    NoSlots,
    /// Another slot, which the shard may give up while it imports.
    OtherSlot,
}

/// The maximum number of times that each kind of action occurs. Deliveries have no limit.
#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
struct Budget {
    writes: u8,
    reads: u8,
    /// Changes of the record.
    changes: u8,
    /// Proposals by replicas to replace the primary.
    elections: u8,
    /// Proposals that decide an earlier one.
    cancels: u8,
    timeouts: u8,
    connects: u8,
    closes: u8,
    /// Restarts that keep the incarnation.
    restarts: u8,
    /// Other restarts, and deletions of the data.
    losses: u8,
    /// Advances of the clocks.
    ticks: u8,
    /// Releases of a read lease.
    releases: u8,
    /// Proposals to change `sync-read-lease`.
    options: u8,
}

impl Budget {
    const UNLIMITED: Self = Self {
        writes: u8::MAX,
        reads: u8::MAX,
        changes: u8::MAX,
        elections: u8::MAX,
        cancels: u8::MAX,
        timeouts: u8::MAX,
        connects: u8::MAX,
        closes: u8::MAX,
        restarts: u8::MAX,
        losses: u8::MAX,
        ticks: u8::MAX,
        releases: u8::MAX,
        options: u8::MAX,
    };

    /// Applies the changes in `SHOAL_SYNC_BUDGET`, such as `writes+1,losses+1`.
    fn adjusted(mut self) -> Self {
        let changes = std::env::var("SHOAL_SYNC_BUDGET").unwrap_or_default();
        for change in changes.split_terminator(',') {
            let (name, amount) = change.split_at(change.find(['+', '-']).unwrap());
            let count = match name {
                "writes" => &mut self.writes,
                "reads" => &mut self.reads,
                "changes" => &mut self.changes,
                "elections" => &mut self.elections,
                "cancels" => &mut self.cancels,
                "timeouts" => &mut self.timeouts,
                "connects" => &mut self.connects,
                "closes" => &mut self.closes,
                "restarts" => &mut self.restarts,
                "losses" => &mut self.losses,
                "ticks" => &mut self.ticks,
                "releases" => &mut self.releases,
                "options" => &mut self.options,
                _ => panic!("SHOAL_SYNC_BUDGET has the unknown name {name}"),
            };
            *count = count.saturating_add_signed(amount.parse().unwrap());
        }
        self
    }
}

#[derive(Clone, Copy, Default)]
struct Scenario {
    /// The number of data nodes.
    nodes: usize,
    min_replicas: u8,
    /// The initial `sync-read-lease`.
    lease_ms: u16,
    start: Start,
    /// The actions that lead to the first state. Everything in flight is delivered after each.
    setup: &'static [Action],
    budget: Budget,
    /// Whether a full resync can occur where a partial one is possible.
    short_backlog: bool,
    /// Whether acknowledgments are delayed or lost.
    slow_acks: bool,
    /// Whether the messages between a node's control plane and data plane are delayed.
    slow_planes: bool,
    /// Whether a node syncs its data some time after applying it.
    slow_disks: bool,
}

/// A situation that a scenario must reach, which shows that its bounds are not too tight.
#[derive(Clone, Copy, Debug)]
enum Witness {
    /// Another node than A has committed a write that the first state lacks.
    WriteAfterFailover,
    /// Node A has committed such a write in a later epoch.
    WriteAfterReelection,
    /// A replaced primary withholds the reply to a stale read.
    StaleRead,
    /// The sync set is larger than in the first state.
    Joined,
    /// The sync set is smaller than in the first state.
    Removed,
    /// A member has a new incarnation in the record.
    Rejoined,
    Resigned,
    /// A member has been promoted after a full resync discarded its data.
    PromotedDuringResync,
    /// The shard has imported writes, and another node than A leads.
    FailoverAfterImport,
    /// A replaced primary still answers reads with its lease.
    LeaseAfterFailover,
    /// Another node than A has committed a write before any time has passed.
    WriteWithoutWait,
    /// The record has no lease any longer.
    LeaseEnded,
}

impl Witness {
    fn holds(self, first: &World, world: &World) -> bool {
        let Some(entry) = world.voter.entry else {
            return false;
        };
        let (old, primary) = (first.voter.entry, &world.data[entry.primary]);
        let leads = primary.leads.is_some_and(|(epoch, _)| epoch == entry.epoch);
        let has_written = leads && !first.history.starts_with(primary.committed);
        match self {
            Self::WriteAfterFailover => has_written && entry.primary != A,
            Self::WriteAfterReelection => {
                has_written && entry.primary == A && old.is_some_and(|it| it.epoch < entry.epoch)
            }
            Self::StaleRead => world.data.iter().any(|it| it.stale_reply.is_some()),
            Self::Joined => old.is_some_and(|it| it.size() < entry.size()),
            Self::Removed => old.is_some_and(|it| it.size() > entry.size()),
            Self::Rejoined => old.is_some_and(|old| {
                let mut pairs = old.members.iter().zip(&entry.members);
                pairs.any(|(old, new)| old.is_some() && new.is_some() && old != new)
            }),
            Self::LeaseAfterFailover => entry.primary != A && world.data[A].reads_locally(),
            Self::WriteWithoutWait => {
                has_written && entry.primary != A && world.budget.ticks == first.budget.ticks
            }
            Self::LeaseEnded => {
                first.data[A].reads_locally() && primary.view.shard.longest_lease.is_zero()
            }
            Self::Resigned => entry.is_vacant,
            Self::PromotedDuringResync => entry.size() > 0 && primary.is_discarded(),
            Self::FailoverAfterImport => {
                leads && entry.primary != A && world.history != Writes::NONE
            }
        }
    }
}

impl Scenario {
    /// Explores all states, breadth first.
    ///
    /// # Panics
    /// Panics with a shortest counterexample if an invariant is violated, if no state satisfies one
    /// of `witnesses`, or if the number of states within the default bounds differs from `states`.
    fn check(self, states: usize, witnesses: &[Witness]) {
        let (mut model, first) = self.set_up();
        let (mut missing, mut actions) = (witnesses.to_vec(), Vec::new());
        // A trace holds the index of each action in its list, which is smaller than the action.
        let mut search = Search::new([first]);
        while let Some(world) = search.pop() {
            if let Some(violation) = world.violation(self.min_replicas) {
                panic!(
                    "{violation}:\n{}",
                    replay(&mut model, first, &search.trace())
                );
            }
            missing.retain(|witness| !witness.holds(&first, &world));
            model.actions(&world, &mut actions);
            for (index, action) in (0..).zip(&actions) {
                if let Some(next) = model.after(&world, *action) {
                    search.push(index, next);
                }
            }
        }
        let name = std::thread::current().name().map(String::from);
        eprintln!("{}: {} states", name.unwrap_or_default(), search.states());
        assert!(missing.is_empty(), "the bounds exclude {missing:?}");
        if first.budget == self.budget {
            assert_eq!(search.states(), states, "number of states");
        }
    }

    fn set_up(self) -> (Model, World) {
        let (mut model, mut world) = Model::new(self);
        let (mut setup, mut actions) = (self.setup.iter(), Vec::new());
        loop {
            // A spent budget drops the proposals, so that a mutant cannot apply one forever.
            world.budget.changes = 1;
            model.actions(&world, &mut actions);
            let mut deliveries = actions.iter().filter(|it| it.is_delivery());
            if let Some(next) = deliveries.find_map(|it| model.after(&world, *it)) {
                world = next;
            } else if let Some(action) = setup.next() {
                world = model.after(&world, *action).unwrap();
            } else {
                world.budget = self.budget.adjusted();
                return (model, world);
            }
        }
    }
}

/// Returns the actions that `trace` selects from `world` onward, one per line.
fn replay(model: &mut Model, mut world: World, trace: &[u32]) -> String {
    let (mut lines, mut actions) = (Vec::new(), Vec::new());
    for index in trace {
        model.actions(&world, &mut actions);
        let action = actions[*index as usize];
        world = model.after(&world, action).unwrap();
        lines.push(match action {
            Action::Decide(message) => match &*message {
                Message::Propose(_, proposal) => format!("Decide({:?})", proposal.change),
                other => format!("Decide({other:?})"),
            },
            action => format!("{action:?}"),
        });
    }
    lines.join("\n")
}
