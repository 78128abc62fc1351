//! Interned node states and packets, and the cache of node transitions.
//!
//! The states of the whole cluster are combinations of far fewer single-node states. Each
//! single-node transition therefore runs only once on the real state machine, and its result is
//! cached.

use std::rc::Rc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use shoal_search::Interner;

use crate::digest::digest;
use crate::invariants::Summary;
use crate::member::{Command, Event, Member};
use crate::nodes::{NodeName, SIZE};
use crate::record::{Outcome, as_pong};

/// The index of an interned node state.
pub(crate) type MemberId = u32;
/// The index of an interned [`Envelope`].
pub(crate) type PacketId = u32;
/// The index of an interned set of packets.
pub(crate) type PacketSetId = u32;

type Map<K, V> = HashMap<K, V, FixedState>;

/// A hashable form of [`Event`], for the transition cache.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Key {
    Packet(PacketId),
    /// The node receives a heartbeat. The `MemberId` identifies the sender's state, from which the
    /// heartbeat is built.
    Heartbeat(MemberId),
    PeerTimeout(NodeName),
    Delay,
    Command(u8),
    Replicated(u8),
    Crash,
    Start(bool),
    PeerRestarted(NodeName),
}

/// The cached result of a node transition.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) next: MemberId,
    pub(crate) sent: Rc<[PacketId]>,
    pub(crate) refused: bool,
    pub(crate) violation: Option<Rc<str>>,
}

/// A packet with its sender and recipient.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Envelope {
    pub(crate) from: NodeName,
    pub(crate) to: NodeName,
    pub(crate) bytes: Bytes,
}

/// The interning tables and caches of one search.
#[derive(Default)]
pub(crate) struct World {
    members: Vec<(Member, Summary)>,
    /// The digests of `members`, in the same order.
    digests: Interner<u128>,
    envelopes: Interner<Envelope>,
    packet_sets: Interner<Rc<[PacketId]>>,
    steps: Map<(MemberId, Key), Step>,
    heartbeats: Map<(MemberId, NodeName), Bytes>,
    commands: Vec<(NodeName, Command)>,
    /// The node states that were discarded because a state with the same hash was already interned.
    /// A test checks that both behave identically.
    #[cfg(test)]
    duplicates: Vec<(MemberId, Member)>,
}

impl World {
    pub(crate) fn new(commands: Vec<(NodeName, Command)>) -> Self {
        let mut world = Self {
            commands,
            ..Self::default()
        };
        // The empty set has the ID 0.
        world.packet_sets.intern(Rc::from([]));
        world
    }

    pub(crate) fn member(&self, id: MemberId) -> &Member {
        &self.members[id as usize].0
    }

    pub(crate) fn summary(&self, id: MemberId) -> &Summary {
        &self.members[id as usize].1
    }

    pub(crate) fn envelope(&self, id: PacketId) -> &Envelope {
        self.envelopes.get(id)
    }

    pub(crate) fn in_flight(&self, id: PacketSetId) -> &Rc<[PacketId]> {
        self.packet_sets.get(id)
    }

    pub(crate) fn commands(&self) -> &[(NodeName, Command)] {
        &self.commands
    }

    /// Returns the numbers of node states and node transitions.
    pub(crate) fn sizes(&self) -> (usize, usize) {
        (self.members.len(), self.steps.len())
    }

    /// Returns the ID of this node state, adding the state if it is new.
    pub(crate) fn intern(&mut self, member: Member) -> MemberId {
        let id = self.digests.intern(digest(&member));
        if id as usize == self.members.len() {
            let summary = Summary::of(&member);
            self.members.push((member, summary));
        } else {
            #[cfg(test)]
            self.duplicates.push((id, member));
        }
        id
    }

    /// Returns the ID of the union of the packet set `in_flight` and `more`.
    pub(crate) fn add_packets(&mut self, in_flight: PacketSetId, more: &[PacketId]) -> PacketSetId {
        self.packet_sets.union(in_flight, more)
    }

    /// Returns the result of applying the event `key` to the node state `id`, from the cache if
    /// possible.
    pub(crate) fn step(&mut self, id: MemberId, key: Key) -> Step {
        if let Some(step) = self.steps.get(&(id, key)) {
            return step.clone();
        }
        let (member, outcome) = self.execute(id, key);
        let from = member.node;
        let sent = outcome.sent.into_iter();
        let sent: Vec<PacketId> = sent
            .map(|(to, bytes)| self.envelopes.intern(Envelope { from, to, bytes }))
            .collect();
        let step = Step {
            next: self.intern(member),
            sent: sent.into(),
            refused: outcome.refused,
            violation: outcome.violation.map(Into::into),
        };
        self.steps.insert((id, key), step.clone());
        step
    }

    /// Applies the event `key` to a copy of the node state `id` by running the real state machine,
    /// bypassing the cache.
    pub(crate) fn execute(&mut self, id: MemberId, key: Key) -> (Member, Outcome) {
        self.execute_on(self.member(id).clone(), key)
    }

    fn execute_on(&mut self, mut member: Member, key: Key) -> (Member, Outcome) {
        let outcome = match key {
            Key::Packet(packet) => {
                let Envelope { from, bytes, .. } = self.envelope(packet);
                member.handle(Event::Packet(*from, bytes))
            }
            Key::Heartbeat(sender) => {
                let from = self.member(sender).node;
                let heartbeat = self.heartbeat(sender, member.node);
                member.handle(Event::Pong(from, &heartbeat))
            }
            Key::PeerTimeout(about) => member.handle(Event::PeerTimeout(about)),
            Key::Delay => member.handle(Event::Delay),
            Key::Command(number) => member.handle(Event::Command(&self.command(number))),
            Key::Replicated(number) => member.handle(Event::Replicated(&self.command(number))),
            Key::Crash => member.handle(Event::Crash),
            Key::Start(newest) => member.handle(Event::Start { newest }),
            Key::PeerRestarted(node) => member.handle(Event::PeerRestarted(node)),
        };
        (member, outcome)
    }

    fn command(&self, number: u8) -> Command {
        self.commands[usize::from(number)].1
    }

    fn heartbeat(&mut self, sender: MemberId, to: NodeName) -> Bytes {
        if let Some(bytes) = self.heartbeats.get(&(sender, to)) {
            return bytes.clone();
        }
        let ping = self.member(sender).heartbeat(to).unwrap_or_default();
        let answer = as_pong(&ping);
        self.heartbeats.insert((sender, to), answer.clone());
        answer
    }

    pub(crate) fn replicas_of(
        &self,
        members: &[MemberId; SIZE],
        primary: NodeName,
    ) -> Vec<NodeName> {
        let copies = |node: &NodeName| self.summary(members[node.index()]).primary == Some(primary);
        NodeName::all().filter(copies).collect()
    }

    pub(crate) fn living(&self, members: &[MemberId; SIZE]) -> Vec<NodeName> {
        let lives = |node: &NodeName| self.summary(members[node.index()]).alive;
        NodeName::all().filter(lives).collect()
    }
}

#[cfg(test)]
mod tests {
    use shoal_search::Search;

    use super::*;
    use crate::scenario::Scenario;
    use crate::state::State;

    /// Explores up to 600 cluster states of a scenario, and returns the `World` that has cached
    /// their transitions.
    fn explored_world(scenario: &Scenario) -> World {
        let mut world = World::new(scenario.orders.clone());
        let mut search = Search::new([State::first(&mut world, scenario)]);
        // The test needs varied node states, not an exhaustive search.
        for _ in 0..600 {
            let Some(state) = search.pop() else { break };
            for action in state.actions(&world, scenario) {
                if let Some((next, _)) = state.after(&mut world, action) {
                    search.push(action, next);
                }
            }
        }
        world
    }

    /// The model checker treats node states with equal hashes as one state. That is correct only if
    /// the hash covers everything that affects a node's behavior.
    #[test]
    fn node_states_with_the_same_hash_react_identically_to_the_same_event() {
        for scenario in [
            Scenario::election(2),
            Scenario::slot_migration_with_crashes(1),
        ] {
            let mut world = explored_world(&scenario);
            let duplicates = std::mem::take(&mut world.duplicates);
            let known: Vec<(MemberId, Key)> = world.steps.keys().copied().collect();
            let mut compared = 0;
            for (id, duplicate) in duplicates.into_iter().step_by(17).take(400) {
                for (_, key) in known.iter().filter(|(of, _)| *of == id) {
                    let step = world.step(id, *key);
                    let (other, outcome) = world.execute_on(duplicate.clone(), *key);
                    assert_eq!(digest(&other), digest(world.member(step.next)), "{key:?}");
                    assert_eq!(outcome.sent.len(), step.sent.len(), "{key:?}");
                    for ((_, bytes), packet) in outcome.sent.iter().zip(&*step.sent) {
                        assert_eq!(*bytes, world.envelope(*packet).bytes, "{key:?}");
                    }
                    compared += 1;
                }
            }
            assert!(compared > 1000, "{compared}");
        }
    }
}
