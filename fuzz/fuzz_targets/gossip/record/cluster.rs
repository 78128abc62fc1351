//! The driver of the agreements, with a model of each node's disk.

use shoal_record::shoal_slots::Incarnation;
use shoal_record::{Agreement, Change, Epoch, Message, NodeId, Output, Phase, Record};
use shoal_record::{Shard, ShardId, Slot, State, Token};

use super::network::{IN_FLIGHT_MAX, Network, Pair};
use super::record_history::RecordHistory;
use super::writes::Writes;
use super::{SIZE, SLOTS};

pub fn id(node: usize) -> NodeId {
    NodeId::parse(&[b'a' + node as u8; 40]).unwrap()
}

pub fn shard_id(node: usize) -> ShardId {
    ShardId::parse(id(node).as_bytes()).unwrap()
}

#[derive(Clone)]
pub struct Cluster {
    pub network: Network,
    nodes: [Node; SIZE],
    /// `None` once a node has received a corrupted message.
    history: Option<RecordHistory>,
    writes: Writes,
    /// The last token or nonce.
    last_number: u64,
}

#[derive(Clone)]
struct Node {
    id: NodeId,
    agreement: Agreement,
    disk: State,
    incarnation: Incarnation,
    refuses_records: bool,
}

impl Cluster {
    /// Returns a cluster without a record.
    pub fn new() -> Self {
        let node = |node| {
            let state = State::new(Token(node as u64));
            Node {
                id: id(node),
                disk: state.clone(),
                agreement: Agreement::new(id(node), state),
                incarnation: Incarnation(0),
                refuses_records: false,
            }
        };
        Self {
            network: Network::default(),
            nodes: std::array::from_fn(node),
            history: Some(RecordHistory::default()),
            writes: Writes::default(),
            last_number: SIZE as u64,
        }
    }

    pub fn agreement(&self, node: usize) -> &Agreement {
        &self.nodes[node].agreement
    }

    pub fn incarnation(&self, node: usize) -> Incarnation {
        self.nodes[node].incarnation
    }

    pub fn renew(&mut self, node: usize) {
        self.nodes[node].incarnation.0 += 1;
    }

    pub fn refuse_records(&mut self, node: usize) {
        self.nodes[node].refuses_records = true;
    }

    /// Founds a record in which node 0 owns all slots.
    pub fn found(&mut self, node: usize, last_voter: usize) {
        self.last_number += 1;
        let record_id = self.agreement(node).next_id(self.last_number);
        let voters = (0..=last_voter).map(|it| (id(it), self.agreement(it).status().token));
        let slots = (0..SLOTS).filter_map(Slot::new).collect();
        let shards = [(id(0), Shard::new(shard_id(0), Epoch(1), slots))].into();
        let members = (0..SIZE).map(id).collect();
        let record = Record::new(record_id, members, voters.collect(), shards).unwrap();
        self.input(node, |it| _ = it.found(record));
    }

    pub fn propose(&mut self, node: usize, voter: usize, change: Change) {
        self.input(node, |it| _ = it.propose(id(voter), Epoch(0), change));
    }

    pub fn write(&mut self, node: usize, voter: usize, name: &'static str, is_removal: bool) {
        let record = self.nodes[node].agreement.record();
        if let Some(write) = record.and_then(|it| self.writes.begin(node, it, name, is_removal)) {
            self.input(node, |it| it.send_write(id(voter), &write));
        }
    }

    pub fn repeat_write(&mut self, node: usize, voter: usize) {
        if let Some(write) = self.writes.last_of(node) {
            self.input(node, |it| it.send_write(id(voter), &write));
        }
    }

    pub fn retry(&mut self, node: usize) {
        self.input(node, Agreement::retry);
    }

    pub fn probe(&mut self, (from, to): Pair) {
        if from != to {
            self.input(from, |it| it.probe(id(to)));
        }
    }

    pub fn send_heartbeat(&mut self, (from, to): Pair) {
        let status = Some(self.agreement(from).status()).filter(|it| it.is_active);
        if from != to {
            self.input(to, |it| it.handle_heartbeat(id(from), status));
        }
    }

    pub fn restart(&mut self, node: usize) {
        let disk = &self.nodes[node].disk;
        let state = State::decode(&disk.encode()).unwrap();
        assert_eq!(state, *disk);
        self.input(node, |it| *it = Agreement::new(id(node), state));
    }

    pub fn lose_state(&mut self, node: usize) {
        self.note_forgetful(node);
        self.last_number += 1;
        self.nodes[node].disk = State::new(Token(self.last_number));
        self.restart(node);
    }

    pub fn abandon(&mut self, node: usize) {
        self.note_forgetful(node);
        self.input(node, |it| _ = it.abandon());
    }

    /// Delivers the messages that are not held. The limit ends an endless exchange, which a
    /// corrupted message can start.
    pub fn deliver_all(&mut self) {
        for _ in 0..IN_FLIGHT_MAX {
            let Some((pair, message)) = self.network.take_next() else {
                return;
            };
            self.deliver(pair, message);
        }
    }

    /// Returns `false` if no message is in flight between the pair.
    pub fn deliver_one(&mut self, pair: Pair, newest: bool) -> bool {
        let message = self.network.take(pair, newest);
        message.map(|it| self.deliver(pair, it)).is_some()
    }

    pub fn exchange(&mut self, (one, other): Pair) {
        if one != other {
            while self.deliver_one((one, other), false) {}
            while self.deliver_one((other, one), false) {}
        }
    }

    pub fn corrupt(&mut self, pair: Pair, offset: usize, mask: u8) {
        let Some(message) = self.network.take(pair, false) else {
            return;
        };
        let mut bytes = message.encode().to_vec();
        let index = offset % bytes.len();
        bytes[index] ^= mask;
        if let Ok(changed) = Message::decode(&bytes) {
            check_round_trip(&changed);
            self.history.take_if(|_| changed != message);
            self.deliver(pair, changed);
        }
    }

    fn deliver(&mut self, (from, to): Pair, message: Message) {
        let refuses = self.nodes[to].refuses_records;
        let accept = |record: &Record| record.phase() != Phase::Enabling || !refuses;
        self.input(to, |it| it.handle_message(id(from), message, accept));
    }

    fn note_forgetful(&mut self, node: usize) {
        if let Some(history) = &mut self.history {
            history.forgetful.insert(id(node));
        }
    }

    /// Passes an input to a node, performs the outputs, and checks the result.
    fn input(&mut self, node: usize, input: impl FnOnce(&mut Agreement)) {
        input(&mut self.nodes[node].agreement);
        while let Some(output) = self.nodes[node].agreement.poll_output() {
            match output {
                Output::Save => self.nodes[node].disk = self.agreement(node).state().clone(),
                Output::Send(to, message) => {
                    check_round_trip(&message);
                    // A corrupted record can name an unknown node.
                    if let Some(to) = self.nodes.iter().position(|it| it.id == to) {
                        self.network.send((node, to), message);
                    }
                }
                Output::Broadcast(message) => {
                    check_round_trip(&message);
                    for to in (0..SIZE).filter(|to| *to != node) {
                        self.network.send((node, to), message.clone());
                    }
                }
                Output::Committed(record) => {
                    if let Some(history) = &mut self.history {
                        history.note_committed(&record);
                        self.writes.note_committed(&record);
                    }
                }
            }
        }
        if let Some(history) = &mut self.history {
            history.check_members(&self.nodes.each_ref().map(|it| (it.id, &it.agreement)));
        }
    }
}

fn check_round_trip(message: &Message) {
    assert_eq!(Message::decode(&message.encode()).as_ref(), Ok(message));
}
