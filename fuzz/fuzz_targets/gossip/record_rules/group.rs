//! A group of `RegisterNode`s founds a record, and decides each write although messages are lost
//! and a minority is down.

use std::iter;

use shoal_record::{InvalidRecord, Message, Outcome, Output, RegisterNode, State, WriteError};

use super::draw::Draw;
use super::model::{id, token};

struct Group {
    nodes: Vec<RegisterNode>,
    down: Option<usize>,
}

impl Group {
    /// Delivers messages until there are none, or drops the first ones. Returns their number.
    fn flush(&mut self, is_lossy: bool) -> usize {
        let mut sent: Vec<(usize, usize, Message)> = Vec::new();
        let size = self.nodes.len();
        for (from, node) in self.nodes.iter_mut().enumerate() {
            for output in iter::from_fn(|| node.poll_output()) {
                let (message, receiver) = match output {
                    Output::Send(to, message) => (message, Some(to)),
                    Output::Broadcast(message) => (message, None),
                    Output::Save | Output::Committed(_) => continue,
                };
                let receivers =
                    (0..size).filter(|to| *to != from && receiver.is_none_or(|it| it == id(*to)));
                sent.extend(receivers.map(|to| (from, to, message.clone())));
            }
        }
        let mut count = sent.len();
        for (from, to, message) in sent {
            if !is_lossy && self.down != Some(from) && self.down != Some(to) {
                self.nodes[to].handle_message(id(from), message);
                count += self.flush(false);
            }
        }
        count
    }

    /// Runs the timers of all nodes once. Returns the number of messages.
    fn tick(&mut self) -> usize {
        let mut count = 0;
        for from in (0..self.nodes.len()).filter({
            let down = self.down;
            move |it| down != Some(*it)
        }) {
            self.nodes[from].retry();
            count += self.flush(false);
            let (status, to) = (self.nodes[from].heartbeat(), (from + 1) % self.nodes.len());
            if to != from && self.down != Some(to) {
                self.nodes[to].handle_heartbeat(id(from), status);
                count += self.flush(false);
            }
        }
        count
    }
}

pub fn run(draw: &mut Draw) {
    let size = draw.pick(&[1, 3, 3, 4]);
    let nodes =
        (0..size).map(|who| RegisterNode::new(id(who), State::new(token(who)), draw.word()));
    let mut group = Group {
        nodes: nodes.collect(),
        down: None,
    };
    let ids = Vec::from_iter((0..16).map(id));
    for node in &mut group.nodes {
        assert_eq!(
            node.found(&ids[..draw.pick(&[0, 16])]),
            Err(InvalidRecord::VoterCount)
        );
        node.found(&ids[..size.min(3)]).unwrap();
        assert_eq!(node.read("a"), None);
    }
    (0..8).for_each(|_| _ = group.tick());
    assert_eq!(group.tick(), 0, "an idle group sends nothing");

    let writer = draw.below(size);
    group.down = Some(draw.below(size)).filter(|it| *it != writer);
    for value in [Some(&b"one"[..]), Some(b"two"), None] {
        let node = &mut group.nodes[writer];
        let version = node.read("a").unwrap().version;
        let write = node.compare_and_set("a", version, value).unwrap();
        group.flush(draw.flag());
        let outcome = (0..60).find_map(|_| {
            group.nodes[writer].poll_outcome().or_else(|| {
                group.tick();
                None
            })
        });
        let register = group.nodes[writer].read("a").unwrap();
        assert!(register.value.as_deref() == value && register.version > version);
        // The receipt of the last removal lasts for one version, which the writer can miss.
        let has_missed_receipt = value.is_none() && outcome == Some((write, Outcome::Unknown));
        assert!(has_missed_receipt || outcome == Some((write, Outcome::Applied(register.version))));
    }

    let node = &mut group.nodes[writer];
    for count in 0..=32 {
        let result = node.compare_and_set("b", node.read("b").unwrap().version, Some(b""));
        assert_eq!(result.err(), (count == 32).then_some(WriteError::Busy));
        while node.poll_output().is_some() {}
    }
}
