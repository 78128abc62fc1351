//! The schedule of a run, which is drawn before the run starts.
//!
//! An entry names no node by its role, and no instant. It describes both relative to the state that
//! the earlier entries leave, so it keeps its meaning when some of those are deleted.

use core::time::Duration;

use shoal_simworld::Draw;

use super::fault::Fault;
use super::layout::Stage;
use super::migration::Step;
use super::operation::Operation;
use super::workloads::Action;

/// Something that a run does to its cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Incident {
    Fault(Fault),
    Operation(Operation),
    Procedure(Procedure),
    Action(Action),
}

/// An incident with several steps, between which the clients run. One runs at a time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Procedure {
    /// Migrates slots key by key, as `redis-cli --cluster reshard` does.
    Reshard,
    /// Closes the slots that are still open, as `redis-cli --cluster fix` does.
    FixSlots,
    /// Repairs all faults, and then closes every open slot.
    FixAllSlots,
    /// Resets a replica, makes the other nodes forget it, and adds it again.
    ResetReplica,
    /// Restarts two replicas at each other's address, as can happen to containers.
    SwapAddresses,
    /// Kills a node, and removes it from the cluster once it has no slots. It keeps its files.
    Forget,
    Flush,
    /// Sets `maxmemory` below the memory in use, for a moment.
    SqueezeMemory,
    /// Tries to open or reassign a slot of an atomic migration, and later closes it.
    SetSlot,
    ToggleAof,
    /// Cuts off a primary that has readers, and often replaces it before it is suspected.
    Depose,
    /// Fails a minority of the voters in a healthy cluster, and checks how long the failover takes.
    FailMinority,
    /// Kills most voters of a managed cluster, and runs `shoal failover --reset-voters`.
    LoseMajority,
    /// Cuts the autopilot's node off from all others for a long time.
    IsolateLeader,
    /// Repairs all faults, and checks the workloads, before further faults follow.
    Verify,
}

/// A state that ends the pause before an incident.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Trigger {
    /// The previous incident has had its effect, and the cluster has just settled.
    Success,
    /// No node has been disturbed for two node timeouts.
    Stable,
    Loading,
    /// A node is loading, and has only its first few keys.
    Empty,
    /// A replica's link is down, as it is during a resync or an election.
    Disconnected,
    /// A script or a transaction waits, or the control plane is delayed.
    Lagging,
    /// The last atomic migration is in this step, or beyond it.
    Migration(Step),
    /// The last conversion is at this stage, or beyond it.
    Conversion(Stage),
    /// All nodes run, and no database is closed.
    Open,
    /// A node has the first keys of an atomic migration, which may be the autopilot's.
    Importing,
}

/// The node of an incident, relative to the run's focus.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Role {
    Itself,
    Primary,
    /// Another replica of the same shard.
    Sibling,
    /// The autopilot's node.
    Leader,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    /// Whether the incident happens while a managed cluster is being founded.
    pub(super) is_early: bool,
    /// The state to wait for, for a limited time.
    pub(super) trigger: Option<Trigger>,
    /// The time between the trigger, or else the previous incident, and this one.
    pub(super) pause: Duration,
    pub(super) incident: Incident,
    /// The number of the machine in focus. If it equals that of the previous entry, the focus stays
    /// where that incident has left it, such as on a node that it has added or promoted.
    pub(super) focus: u32,
    pub(super) role: Role,
    /// The time until a fault is repaired.
    pub(super) lasts: Duration,
    /// The seed of the incident's other choices.
    pub(super) seed: u32,
}

/// The distribution from which a schedule is drawn. Repeated elements are more likely.
#[derive(Clone, Debug)]
pub(super) struct Mix {
    pub(super) incidents: Vec<Incident>,
    /// Incidents that follow most operations, in the same shard.
    pub(super) follow_ups: Vec<Incident>,
    pub(super) triggers: Vec<Option<Trigger>>,
    /// The upper bounds of pauses and of the durations of faults.
    pub(super) durations: Vec<Duration>,
    pub(super) roles: Vec<Role>,
}

/// Returns a `Vec<Incident>` of faults, operations and procedures.
macro_rules! incidents {
    ($($incident:expr),* $(,)?) => { vec![$($crate::harness::schedule::Incident::from($incident)),*] };
}
pub(super) use incidents;

impl Mix {
    /// Returns a mix without triggers. Its times are much shorter than a failover, similar, or
    /// longer, so that some incidents interrupt each other and others let the cluster react.
    pub(super) fn new(incidents: Vec<Incident>, node_timeout: Duration) -> Self {
        Self {
            incidents,
            follow_ups: Vec::new(),
            triggers: vec![None],
            durations: Vec::from([1, 10, 20, 40].map(|tenths| node_timeout * tenths / 10)),
            roles: vec![Role::Itself, Role::Primary],
        }
    }

    /// Adds `count` random incidents from `pool`.
    pub(super) fn add_some(&mut self, pool: &[Incident], count: u32, draw: &mut Draw) {
        self.incidents.extend((0..count).map(|_| draw.pick(pool)));
    }

    /// Draws `len` entries, or fewer if the input of a fuzzer ends.
    pub(super) fn draw(&self, len: u32, draw: &mut Draw) -> Vec<Entry> {
        let mut entries: Vec<Entry> = Vec::new();
        while entries.len() < len as usize && !draw.is_exhausted() {
            let previous = entries.last();
            let follows = !self.follow_ups.is_empty()
                && previous.is_some_and(|it| matches!(it.incident, Incident::Operation(_)))
                && !draw.one_in(3);
            let pool = match follows {
                true => &self.follow_ups,
                false => &self.incidents,
            };
            let incident = draw.pick(pool);
            let usual = previous.and_then(|it| sequel(it.incident));
            let usual = usual.filter(|_| follows && draw.one_in(2));
            let mut entry = self.entry(usual.unwrap_or(incident), draw);
            if let Some(previous) = previous {
                if follows || !draw.one_in(3) {
                    entry.focus = previous.focus;
                }
                if follows {
                    entry.trigger = Some(Trigger::Success);
                } else if self.triggers.len() > 1 && !draw.one_in(4) {
                    entry.trigger = consequence(previous.incident, draw).or(entry.trigger);
                }
            }
            match entry.trigger {
                None => {}
                Some(Trigger::Success) => {
                    entry.pause = below(draw.pick(&self.durations[..2]), draw)
                }
                Some(_) => entry.pause = Duration::from_millis(draw.pick(&[0, 0, 4, 16, 60])),
            }
            entries.push(entry);
        }
        entries
    }

    /// Draws the other fields of an entry.
    pub(super) fn entry(&self, incident: impl Into<Incident>, draw: &mut Draw) -> Entry {
        let incident = incident.into();
        Entry {
            is_early: false,
            trigger: match incident {
                // Most runs allow these faults only in a healthy cluster.
                Incident::Fault(Fault::Wipe | Fault::Destroy) if draw.one_in(2) => {
                    Some(Trigger::Stable)
                }
                _ => draw.pick(&self.triggers),
            },
            pause: below(draw.pick(&self.durations), draw),
            incident,
            focus: draw.below(256),
            role: draw.pick(&self.roles),
            lasts: below(draw.pick(&self.durations), draw),
            seed: draw.below(1 << 24),
        }
    }
}

/// Returns what operators often do next: they reuse a removed node, and promote an added one.
fn sequel(incident: Incident) -> Option<Incident> {
    use Operation::{AddNode, PlannedFailover, RemoveReplica, RemoveShard};
    match incident {
        Incident::Operation(RemoveShard | RemoveReplica) => Some(AddNode.into()),
        Incident::Operation(AddNode) => Some(PlannedFailover.into()),
        _ => None,
    }
}

/// Returns a short-lived state that `incident` is about to cause.
pub(super) fn consequence(incident: Incident, draw: &mut Draw) -> Option<Trigger> {
    match incident {
        Incident::Operation(Operation::FullResync) => {
            Some(draw.pick(&[Trigger::Loading, Trigger::Empty, Trigger::Empty]))
        }
        Incident::Operation(Operation::MigrateSlot) => {
            Some(Trigger::Migration(draw.pick(&Step::TARGETED)))
        }
        _ => None,
    }
}

fn below(longest: Duration, draw: &mut Draw) -> Duration {
    longest * draw.below(100) / 100
}

impl From<Fault> for Incident {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<Operation> for Incident {
    fn from(operation: Operation) -> Self {
        Self::Operation(operation)
    }
}

impl From<Procedure> for Incident {
    fn from(procedure: Procedure) -> Self {
        Self::Procedure(procedure)
    }
}

impl From<Action> for Incident {
    fn from(action: Action) -> Self {
        Self::Action(action)
    }
}
