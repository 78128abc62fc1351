//! Groups of `RegisterNode`s on a network that loses, duplicates and reorders messages, with
//! crashes. `SHOAL_SEEDS` sets the number of random runs.

use std::collections::BTreeMap;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_record::{Bytes, Change, Epoch, InvalidRecord, Message, NodeId, Outcome, Output};
use shoal_record::{Register, RegisterNode, State, Token, WriteError, WriteId};

use crate::network::{A, B, C, D, envelopes, id, token};

struct Group {
    rng: Pcg64Mcg,
    nodes: Vec<RegisterNode>,
    disks: Vec<Bytes>,
    founders: Vec<NodeId>,
    in_flight: Vec<(usize, usize, Bytes)>,
    /// The nodes that neither send nor receive.
    cut_off: Vec<usize>,
}

impl Group {
    /// Starts `size` nodes, each of which tries to found a record with the first `voters` of them.
    fn new(seed: u64, size: usize, voters: usize) -> Self {
        let states = (0..size).map(|node| State::new(token(node)));
        let mut group = Self {
            rng: Pcg64Mcg::seed_from_u64(seed),
            nodes: Vec::new(),
            disks: states.map(|state| state.encode()).collect(),
            founders: (0..voters).map(id).collect(),
            in_flight: Vec::new(),
            cut_off: Vec::new(),
        };
        group.nodes = (0..size).map(|node| group.start(node)).collect();
        group
    }

    fn start(&mut self, node: usize) -> RegisterNode {
        let state = State::decode(&self.disks[node]).unwrap();
        let mut node = RegisterNode::new(id(node), state, self.rng.next_u64());
        node.found(&self.founders).unwrap();
        node
    }

    fn below(&mut self, bound: usize) -> usize {
        self.rng.next_u32() as usize % bound
    }

    /// Performs at most `limit` outputs of `node`.
    fn drain(&mut self, node: usize, limit: usize) {
        for _ in 0..limit {
            match self.nodes[node].poll_output() {
                Some(Output::Save) => self.disks[node] = self.nodes[node].state().encode(),
                Some(output) => {
                    let sent = envelopes(node, self.nodes.len(), output).into_iter();
                    self.in_flight
                        .extend(sent.map(|(from, to, it)| (from, to, it.encode())));
                }
                None => return,
            }
        }
    }

    fn links(&self, from: usize, to: usize) -> bool {
        from != to && !self.cut_off.contains(&from) && !self.cut_off.contains(&to)
    }

    fn deliver(&mut self, (from, to, bytes): (usize, usize, Bytes)) {
        if self.links(from, to) {
            self.nodes[to].handle_message(id(from), Message::decode(&bytes).unwrap());
        }
    }

    /// Sends the heartbeats of `node`, and calls its `retry`.
    fn tick(&mut self, node: usize) {
        let heartbeat = self.nodes[node].heartbeat();
        for to in 0..self.nodes.len() {
            if self.links(node, to) {
                self.nodes[to].handle_heartbeat(id(node), heartbeat);
            }
        }
        self.nodes[node].retry();
    }

    /// Ticks all nodes at the same moment, and then delivers every message.
    fn round(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.tick(node));
        loop {
            (0..self.nodes.len()).for_each(|node| self.drain(node, usize::MAX));
            if self.in_flight.is_empty() {
                return;
            }
            let envelope = self.in_flight.remove(0);
            self.deliver(envelope);
        }
    }

    fn run_until<T>(&mut self, mut result: impl FnMut(&mut Self) -> Option<T>) -> T {
        let mut results = (0..100).filter_map(|_| {
            self.round();
            result(self)
        });
        results.next().expect("the group makes progress")
    }

    fn await_record(&mut self) {
        let has_record = |node: &RegisterNode| node.read("any").is_some();
        self.run_until(|group| group.nodes.iter().all(has_record).then_some(()));
    }

    fn begin(&mut self, node: usize, value: &[u8]) -> Result<WriteId, WriteError> {
        let version = self.nodes[node].read("lock").unwrap().version;
        self.nodes[node].compare_and_set("lock", version, Some(value))
    }

    fn commit(&mut self, node: usize, value: &[u8]) {
        let write = self.begin(node, value).unwrap();
        let outcome = self.run_until(|group| group.nodes[node].poll_outcome());
        assert!(matches!(outcome, (id, Outcome::Applied(_)) if id == write));
    }

    fn value(&self, node: usize) -> Bytes {
        self.nodes[node].read("lock").unwrap().value.unwrap()
    }
}

#[test]
fn write_commits_without_the_leader_and_reaches_it_by_heartbeat() {
    let mut group = Group::new(1, 4, 3);
    group.await_record();
    group.commit(D, b"1");
    let leader = group.nodes[D]
        .agreement()
        .record()
        .unwrap()
        .leader()
        .unwrap();
    let leader = crate::network::index(leader);
    group.cut_off = vec![leader];
    group.commit(D, b"2");
    assert_eq!(group.value(leader), "1");
    group.cut_off.clear();
    group.round();
    assert_eq!(group.value(leader), "2");
    for node in &mut group.nodes {
        (0..5).for_each(|_| node.retry());
        assert_eq!(node.poll_output(), None, "an idle node sends nothing");
    }
}

#[test]
fn founding_awaits_every_voter() {
    let mut group = Group::new(1, 3, 3);
    group.cut_off = vec![C];
    (0..10).for_each(|_| group.round());
    assert_eq!(group.nodes[A].read("lock"), None);
    group.cut_off.clear();
    group.await_record();
    assert_eq!(group.nodes[A].found(&[]), Err(InvalidRecord::VoterCount));
}

#[test]
fn non_voter_founds_nothing() {
    let mut group = Group::new(1, 4, 3);
    for voter in [A, B, C] {
        group.nodes[voter] = RegisterNode::new(id(voter), State::new(token(voter)), 1);
    }
    (0..10).for_each(|_| group.round());
    assert_eq!(group.nodes[D].agreement().record(), None);
}

#[test]
fn voter_that_lost_its_state_founds_nothing_and_can_be_replaced() {
    let mut group = Group::new(1, 3, 3);
    group.await_record();
    group.commit(A, b"1");
    group.disks[C] = State::new(Token(9)).encode();
    group.nodes[C] = group.start(C);
    group.await_record();
    assert_eq!(group.value(C), "1");
    for (change, voters) in [
        (Change::RemoveVoter(id(C)), 2),
        (Change::AddVoter(id(C), Token(9)), 3),
    ] {
        assert!(
            group.nodes[A]
                .agreement_mut()
                .propose(id(A), Epoch(0), change)
        );
        group.round();
        assert_eq!(
            group.nodes[C].agreement().record().unwrap().voters().len(),
            voters
        );
    }
    group.cut_off = vec![B];
    group.commit(C, b"2");
}

#[test]
fn pending_writes_are_bounded_and_end_as_unknown_with_their_record() {
    let mut group = Group::new(1, 3, 3);
    group.await_record();
    for _ in 0..Register::MAX_COUNT {
        group.begin(A, b"1").unwrap();
    }
    assert_eq!(group.begin(A, b"1"), Err(WriteError::Busy));
    let node = &mut group.nodes[A];
    node.agreement_mut().abandon();
    node.retry();
    let outcomes: Vec<_> = std::iter::from_fn(|| node.poll_outcome())
        .map(|it| it.1)
        .collect();
    assert_eq!(outcomes, [Outcome::Unknown; Register::MAX_COUNT]);
}

/// One attempt to increment the counter, or to change another register.
struct Operation {
    /// The counter that the operation has read, or `None` for another register.
    read: Option<Vec<u8>>,
    /// The number of increments that were known to have applied when the operation began.
    known_count: usize,
    outcome: Option<Outcome>,
}

/// A counter in unary: the register lists the two-byte number of each increment, so its final value
/// is the order in which the increments took effect.
struct History {
    group: Group,
    operations: Vec<Operation>,
    pending: BTreeMap<(usize, WriteId), usize>,
    known_count: usize,
}

impl History {
    fn counter(&self, node: usize) -> Vec<u8> {
        let value = self.group.nodes[node]
            .read("counter")
            .and_then(|it| it.value);
        value.unwrap_or_default().to_vec()
    }

    fn begin(&mut self, node: usize, is_increment: bool) {
        let name = if is_increment { "counter" } else { "other" };
        let Some(register) = self.group.nodes[node].read(name) else {
            return;
        };
        let number = self.operations.len();
        let read = is_increment.then(|| self.counter(node));
        let value = match &read {
            Some(read) => Some([read, &(number as u16).to_be_bytes()[..]].concat()),
            None => register.value.is_none().then(Vec::new),
        };
        let write =
            self.group.nodes[node].compare_and_set(name, register.version, value.as_deref());
        if write == Err(WriteError::Busy) {
            return;
        }
        self.pending.insert((node, write.unwrap()), number);
        self.operations.push(Operation {
            read,
            known_count: self.known_count,
            outcome: None,
        });
    }

    fn collect_outcomes(&mut self, node: usize) {
        while let Some((write, outcome)) = self.group.nodes[node].poll_outcome() {
            let count = self.counter(node).len() / 2;
            let operation = &mut self.operations[self.pending.remove(&(node, write)).unwrap()];
            operation.outcome = Some(outcome);
            if matches!(outcome, Outcome::Applied(_)) {
                assert!(
                    count >= operation.known_count,
                    "a read after a write is stale"
                );
                self.known_count = self.known_count.max(count);
            }
        }
    }

    fn random_step(&mut self) {
        let group = &mut self.group;
        let size = group.nodes.len();
        let node = group.below(size);
        match group.below(200) {
            0 => group.cut_off = vec![node],
            1 => group.cut_off.clear(),
            kind @ 2..14 => self.begin(node, kind < 9),
            14..34 => group.tick(node),
            _ if group.in_flight.is_empty() => {}
            kind => {
                let window = if kind % 8 == 0 { usize::MAX } else { 3 };
                let index = group.below(group.in_flight.len().min(window));
                let envelope = match kind {
                    34..44 => group.in_flight[index].clone(),
                    _ => group.in_flight.remove(index),
                };
                if !(44..60).contains(&kind) {
                    group.deliver(envelope);
                }
            }
        }
        for node in 0..size {
            if self.group.below(600) == 0 {
                // The crash interrupts the outputs.
                let performed = self.group.below(3);
                self.group.drain(node, performed);
                self.group.nodes[node] = self.group.start(node);
                self.pending.retain(|(owner, _), _| *owner != node);
            }
            self.group.drain(node, usize::MAX);
            self.collect_outcomes(node);
        }
    }

    /// Ends the faults, and checks every operation against the final counter.
    fn check(&mut self) {
        self.group.cut_off.clear();
        self.group.await_record();
        for _ in 0..30 {
            self.group.round();
            (0..self.group.nodes.len()).for_each(|node| self.collect_outcomes(node));
        }
        assert!(self.pending.is_empty(), "a write has no outcome");
        let last = self.counter(A);
        assert!((0..self.group.nodes.len()).all(|node| self.counter(node) == last));
        let mut versions = BTreeMap::new();
        for (number, operation) in (0_u16..).zip(&self.operations) {
            let Some(read) = &operation.read else {
                continue;
            };
            assert!(last.starts_with(read), "a committed value is lost");
            let places = last
                .chunks(2)
                .enumerate()
                .filter(|(_, it)| *it == number.to_be_bytes());
            let places: Vec<usize> = places.map(|(place, _)| place).collect();
            let has_applied = places == [read.len() / 2];
            assert!(has_applied || places.is_empty());
            assert!(
                !has_applied || places[0] >= operation.known_count,
                "real time is violated"
            );
            match operation.outcome {
                Some(Outcome::Applied(version)) => {
                    assert!(has_applied, "an update is lost");
                    versions.insert(places[0], version);
                }
                Some(Outcome::Rejected) => assert!(!has_applied, "a rejected write has applied"),
                Some(Outcome::Unknown) | None => {}
            }
        }
        assert!(
            versions
                .values()
                .is_sorted_by(|earlier, later| earlier < later)
        );
    }
}

#[test]
#[allow(clippy::print_stdout, reason = "a failure must name its seed")]
fn counter_is_linearizable_with_loss_duplication_and_crashes() {
    let seeds = std::env::var("SHOAL_SEEDS").ok();
    let seeds = seeds.and_then(|it| it.parse().ok()).unwrap_or(20);
    let mut outcomes = Vec::new();
    for seed in 0..seeds {
        println!("seed {seed}");
        let (size, voters) = [(3, 3), (4, 3), (5, 5), (2, 1)][seed as usize % 4];
        let mut history = History {
            group: Group::new(seed, size, voters),
            operations: Vec::new(),
            pending: BTreeMap::new(),
            known_count: 0,
        };
        for step in 0..3000 {
            // A long partition lets the last node miss more writes than the record has receipts.
            if seed % 3 == 0 && step > 500 {
                history.group.cut_off = vec![size - 1];
            }
            history.random_step();
        }
        history.check();
        let increments = history.operations.iter().filter(|it| it.read.is_some());
        outcomes.extend(increments.map(|it| it.outcome));
    }
    let count =
        |is_wanted: fn(&&Option<Outcome>) -> bool| outcomes.iter().filter(is_wanted).count();
    let applied = count(|it| matches!(it, Some(Outcome::Applied(_))));
    let rejected = count(|it| **it == Some(Outcome::Rejected));
    let unknown = count(|it| **it == Some(Outcome::Unknown));
    assert!(applied > outcomes.len() / 10 && rejected > outcomes.len() / 10 && unknown > 0);
}
