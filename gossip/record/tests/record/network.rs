//! Nodes on a reliable network, for tests of one order of events.

use std::collections::VecDeque;

use shoal_record::{Agreement, Change, Epoch, Message, NodeId, Output, Record, Shard, ShardId};
use shoal_record::{SlotSet, State, Token};

pub(crate) const A: usize = 0;
pub(crate) const B: usize = 1;
pub(crate) const C: usize = 2;
pub(crate) const D: usize = 3;

pub(crate) fn id(node: usize) -> NodeId {
    NodeId::parse(&[b'a' + node as u8; 40]).unwrap()
}

pub(crate) fn index(id: NodeId) -> usize {
    usize::from(id.as_bytes()[0] - b'a')
}

pub(crate) fn shard_id(node: usize) -> ShardId {
    ShardId::parse(id(node).as_bytes()).unwrap()
}

/// Returns the token with which `node` starts.
pub(crate) const fn token(node: usize) -> Token {
    Token(node as u64)
}

/// Returns a record for `founder` to found, in which `owner` has all slots.
pub(crate) fn first_record(
    founder: &Agreement,
    size: usize,
    voters: &[usize],
    (owner, epoch): (usize, Epoch),
) -> Record {
    let shard = Shard::new(shard_id(A), epoch, SlotSet::full());
    Record::new(
        founder.next_id(founder.status().token.0),
        (0..size).map(id).collect(),
        voters.iter().map(|it| (id(*it), token(*it))).collect(),
        [(id(owner), shard)].into(),
    )
    .unwrap()
}

pub(crate) struct Network {
    pub(crate) nodes: Vec<Agreement>,
    /// The nodes that receive no messages.
    pub(crate) down: Vec<usize>,
    /// Every message that has been sent.
    pub(crate) log: Vec<Message>,
}

impl Network {
    /// Returns `size` nodes with an enabled record, in which A owns all slots with epoch 1.
    pub(crate) fn enabled(size: usize, voters: &[usize]) -> Self {
        let node = |node| Agreement::new(id(node), State::new(token(node)));
        let mut network = Self {
            nodes: (0..size).map(node).collect(),
            down: Vec::new(),
            log: Vec::new(),
        };
        let record = first_record(&network.nodes[A], size, voters, (A, Epoch(1)));
        assert!(network.nodes[A].found(record));
        network.run();
        network.commit(A, voters[0], Change::Enable);
        network
    }

    /// Proposes `change` at `node` through the voter `via`, and delivers all resulting messages.
    pub(crate) fn commit(&mut self, node: usize, via: usize, change: Change) {
        assert!(self.nodes[node].propose(id(via), Epoch(0), change));
        self.run();
    }

    pub(crate) fn record(&self, node: usize) -> &Record {
        self.nodes[node].record().unwrap()
    }

    pub(crate) fn restart(&mut self, node: usize) {
        let state = State::decode(&self.nodes[node].state().encode()).unwrap();
        self.nodes[node] = Agreement::new(id(node), state);
    }

    /// Delivers messages in order until none is left.
    pub(crate) fn run(&mut self) {
        let mut queue = VecDeque::new();
        loop {
            for from in 0..self.nodes.len() {
                while let Some(output) = self.nodes[from].poll_output() {
                    queue.extend(envelopes(from, self.nodes.len(), output));
                }
            }
            let Some((from, to, message)) = queue.pop_front() else {
                return;
            };
            self.log.push(message.clone());
            if !self.down.contains(&to) {
                self.nodes[to].handle_message(id(from), message, |_| true);
            }
        }
    }
}

/// A message with its sender and recipient.
pub(crate) type Envelope = (usize, usize, Message);

pub(crate) fn envelopes(from: usize, size: usize, output: Output) -> Vec<Envelope> {
    match output {
        Output::Send(to, message) => vec![(from, index(to), message)],
        Output::Broadcast(message) => {
            let others = (0..size).filter(|to| *to != from);
            others.map(|to| (from, to, message.clone())).collect()
        }
        Output::Save | Output::Committed(_) => Vec::new(),
    }
}
