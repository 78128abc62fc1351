//! Every node that was ever met, every packet that was ever sent, and what came of bringing them together.
//!
//! A cluster has far more states than its nodes have: each node's step is taken once by the real machine, and then
//! remembered.

use std::rc::Rc;

use bytes::Bytes;
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::nodes::{SIZE, Who};
use crate::digest::digest;
use crate::member::{Happens, Member, Order};
use crate::record::{Outcome, as_answer};
use crate::invariants::Standing;

/// A node in one of its states.
pub(crate) type MemberId = u32;
/// A packet, its sender and its receiver.
pub(crate) type PacketId = u32;
/// A set of packets.
pub(crate) type MailId = u32;

type Map<K, V> = HashMap<K, V, FixedState>;

/// What can happen to a node, as a key.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Key {
    Packet(PacketId),
    /// A heartbeat of a node in this state.
    Hear(MemberId),
    Silence(Who),
    Delay,
    Order(u8),
    Told(u8),
    Crash,
    Start(bool),
    Back(Who),
}

/// What comes of it.
#[derive(Clone, Debug)]
pub(crate) struct Step {
    pub(crate) next: MemberId,
    pub(crate) sent: Rc<[PacketId]>,
    pub(crate) refused: bool,
    pub(crate) wrong: Option<Rc<str>>,
}

/// A packet on its way.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Letter {
    pub(crate) from: Who,
    pub(crate) to: Who,
    pub(crate) bytes: Bytes,
}

/// The memory of a search.
pub(crate) struct World {
    members: Vec<(Member, Standing)>,
    member_ids: Map<u128, MemberId>,
    letters: Vec<Letter>,
    letter_ids: Map<Letter, PacketId>,
    mails: Vec<Rc<[PacketId]>>,
    mail_ids: Map<Rc<[PacketId]>, MailId>,
    steps: Map<(MemberId, Key), Step>,
    heartbeats: Map<(MemberId, Who), Bytes>,
    orders: Vec<(Who, Order)>,
    /// Nodes that were taken for another because their digests are equal.
    #[cfg(test)]
    twins: Vec<(MemberId, Member)>,
}

impl World {
    pub(crate) fn new(orders: Vec<(Who, Order)>) -> Self {
        let nothing: Rc<[PacketId]> = Rc::from([]);
        let mut mail_ids = Map::default();
        mail_ids.insert(nothing.clone(), 0);
        Self {
            members: Vec::new(),
            member_ids: Map::default(),
            letters: Vec::new(),
            letter_ids: Map::default(),
            mails: vec![nothing],
            mail_ids,
            steps: Map::default(),
            heartbeats: Map::default(),
            orders,
            #[cfg(test)]
            twins: Vec::new(),
        }
    }

    pub(crate) fn member(&self, id: MemberId) -> &Member {
        &self.members[id as usize].0
    }

    pub(crate) fn standing(&self, id: MemberId) -> &Standing {
        &self.members[id as usize].1
    }

    pub(crate) fn letter(&self, id: PacketId) -> &Letter {
        &self.letters[id as usize]
    }

    pub(crate) fn mail(&self, id: MailId) -> &Rc<[PacketId]> {
        &self.mails[id as usize]
    }

    pub(crate) fn orders(&self) -> &[(Who, Order)] {
        &self.orders
    }

    /// How many states of single nodes, how many of their steps, and how many packets there are.
    pub(crate) fn sizes(&self) -> (usize, usize, usize) {
        (self.members.len(), self.steps.len(), self.letters.len())
    }

    /// The number of a node in this state.
    pub(crate) fn know(&mut self, member: Member) -> MemberId {
        let digest = digest(&member);
        if let Some(id) = self.member_ids.get(&digest) {
            #[cfg(test)]
            self.twins.push((*id, member));
            return *id;
        }
        let id = self.members.len() as MemberId;
        let standing = Standing::of(&member);
        self.members.push((member, standing));
        self.member_ids.insert(digest, id);
        id
    }

    /// These packets and some more.
    pub(crate) fn post(&mut self, mail: MailId, more: &[PacketId]) -> MailId {
        let known = self.mail(mail);
        if more
            .iter()
            .all(|packet| known.binary_search(packet).is_ok())
        {
            return mail;
        }
        let mut all: Vec<PacketId> = known.iter().chain(more).copied().collect();
        all.sort_unstable();
        all.dedup();
        let all: Rc<[PacketId]> = all.into();
        if let Some(id) = self.mail_ids.get(&all) {
            return *id;
        }
        let id = self.mails.len() as MailId;
        self.mails.push(all.clone());
        self.mail_ids.insert(all, id);
        id
    }

    /// What comes of it when this happens to a node.
    pub(crate) fn step(&mut self, id: MemberId, key: Key) -> Step {
        if let Some(step) = self.steps.get(&(id, key)) {
            return step.clone();
        }
        let (member, outcome) = self.play(id, key);
        let from = member.who;
        let sent = outcome.sent.into_iter();
        let sent: Vec<PacketId> = sent
            .map(|(to, bytes)| self.letter_id(Letter { from, to, bytes }))
            .collect();
        let step = Step {
            next: self.know(member),
            sent: sent.into(),
            refused: outcome.refused,
            wrong: outcome.wrong.map(Into::into),
        };
        self.steps.insert((id, key), step.clone());
        step
    }

    /// The same with the real machine, whether it is known or not.
    pub(crate) fn play(&mut self, id: MemberId, key: Key) -> (Member, Outcome) {
        self.play_with(self.member(id).clone(), key)
    }

    fn play_with(&mut self, mut member: Member, key: Key) -> (Member, Outcome) {
        let outcome = match key {
            Key::Packet(packet) => {
                let Letter { from, bytes, .. } = self.letter(packet);
                member.handle(Happens::Packet(*from, bytes))
            }
            Key::Hear(speaker) => {
                let from = self.member(speaker).who;
                let heartbeat = self.heartbeat(speaker, member.who);
                member.handle(Happens::Answer(from, &heartbeat))
            }
            Key::Silence(about) => member.handle(Happens::Silence(about)),
            Key::Delay => member.handle(Happens::Delay),
            Key::Order(number) => member.handle(Happens::Order(&self.order(number))),
            Key::Told(number) => member.handle(Happens::Told(&self.order(number))),
            Key::Crash => member.handle(Happens::Crash),
            Key::Start(newest) => member.handle(Happens::Start { newest }),
            Key::Back(who) => member.handle(Happens::Back(who)),
        };
        (member, outcome)
    }

    fn order(&self, number: u8) -> Order {
        self.orders[usize::from(number)].1
    }

    fn heartbeat(&mut self, speaker: MemberId, to: Who) -> Bytes {
        if let Some(bytes) = self.heartbeats.get(&(speaker, to)) {
            return bytes.clone();
        }
        let ping = self.member(speaker).heartbeat(to).unwrap_or_default();
        let answer = as_answer(&ping);
        self.heartbeats.insert((speaker, to), answer.clone());
        answer
    }

    fn letter_id(&mut self, letter: Letter) -> PacketId {
        if let Some(id) = self.letter_ids.get(&letter) {
            return *id;
        }
        let id = self.letters.len() as PacketId;
        self.letters.push(letter.clone());
        self.letter_ids.insert(letter, id);
        id
    }

    /// The living nodes that copy this one.
    pub(crate) fn replicas_of(&self, members: &[MemberId; SIZE], primary: Who) -> Vec<Who> {
        let copies = |who: &Who| self.standing(members[who.place()]).primary == Some(primary);
        Who::all().filter(copies).collect()
    }

    /// The members that live.
    pub(crate) fn living(&self, members: &[MemberId; SIZE]) -> Vec<Who> {
        let lives = |who: &Who| self.standing(members[who.place()]).alive;
        Who::all().filter(lives).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::Scenario;
    use crate::state::State;

    /// Follows a scenario for some states, and returns what was learnt.
    fn learnt(scenario: &Scenario) -> World {
        let mut world = World::new(scenario.orders.clone());
        let mut states = vec![State::first(&mut world, scenario)];
        for next in 0..600 {
            let Some(state) = states.get(next).copied() else {
                break;
            };
            for action in state.actions(&world, scenario) {
                let after = state.after(&mut world, action);
                // Few ways are enough, if they lead far.
                let new = after.filter(|(state, _)| !states.contains(state));
                states.extend(new.map(|(state, _)| state).filter(|_| states.len() < 4000));
            }
        }
        world
    }

    /// The search takes a step once and remembers it for every node with the same digest. That is right only if the
    /// digest leaves out nothing that matters.
    #[test]
    fn nodes_with_one_digest_do_the_same() {
        for scenario in [
            Scenario::election(2),
            Scenario::slot_migration_with_crashes(1),
        ] {
            let mut world = learnt(&scenario);
            let twins = std::mem::take(&mut world.twins);
            let known: Vec<(MemberId, Key)> = world.steps.keys().copied().collect();
            let mut compared = 0;
            for (id, twin) in twins.into_iter().step_by(17).take(400) {
                for (_, key) in known.iter().filter(|(of, _)| *of == id) {
                    let step = world.step(id, *key);
                    let (other, outcome) = world.play_with(twin.clone(), *key);
                    assert_eq!(digest(&other), digest(world.member(step.next)), "{key:?}");
                    assert_eq!(outcome.sent.len(), step.sent.len(), "{key:?}");
                    for ((_, bytes), packet) in outcome.sent.iter().zip(&*step.sent) {
                        assert_eq!(*bytes, world.letter(*packet).bytes, "{key:?}");
                    }
                    compared += 1;
                }
            }
            assert!(compared > 1000, "{compared}");
        }
    }
}
