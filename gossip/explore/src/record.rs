//! What a node has written and done: what outlives a crash, and what the invariants of one node are about.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Body, Dialect, NodeFlags, Packet};
use shoal_slots::{Epoch, Slot, SlotSet, UnixMillis};

use crate::nodes::Who;

/// What came of one call.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outcome {
    /// Packets that nothing but their arrival can replace, and to whom they go.
    pub(crate) sent: Vec<(Who, Bytes)>,
    /// An invariant that does not hold.
    pub(crate) wrong: Option<String>,
    /// An order was refused.
    pub(crate) refused: bool,
    /// What is worth telling.
    pub(crate) notes: Vec<String>,
}

impl Outcome {
    pub(crate) fn wrong(&mut self, what: String) {
        self.wrong.get_or_insert(what);
    }

    pub(crate) fn note(&mut self, what: impl FnOnce() -> String) {
        self.notes.push(what());
    }

    /// Heartbeats are not kept: what they say can be heard at any time.
    pub(crate) fn send(&mut self, to: Who, packet: Bytes) {
        if !is_heartbeat(&packet) {
            self.sent.push((to, packet));
        }
    }
}

/// Where the type of a packet stands.
const KIND: core::ops::Range<usize> = 12..14;

fn is_heartbeat(packet: &[u8]) -> bool {
    matches!(packet.get(KIND), Some([0, 0..=2]))
}

/// A PING as the PONG that says the same.
pub(crate) fn as_answer(ping: &[u8]) -> Bytes {
    let mut packet = ping.to_vec();
    if let Some(kind) = packet.get_mut(KIND) {
        kind.copy_from_slice(&shoal_gossip::wire::kind::PONG.to_be_bytes());
    }
    packet.into()
}

/// A nodes.conf that was written.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
struct Saved {
    text: Rc<str>,
    last_vote: Epoch,
    current: Epoch,
    mine: Epoch,
}

impl Saved {
    fn new(conf: &NodesConf) -> Self {
        let mut conf = conf.clone();
        for line in &mut conf.nodes {
            (line.ping_sent, line.pong_received) = (UnixMillis(0), UnixMillis(0));
            line.connected = false;
        }
        Self {
            text: conf.to_string().into(),
            last_vote: conf.last_vote_epoch,
            current: conf.current_epoch,
            mine: conf.myself().map_or(Epoch(0), |line| line.config_epoch),
        }
    }
}

/// The disk of a node, and its deeds.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Record {
    /// The last file that was brought to disk before anything else happened.
    sure: Saved,
    /// The last file; perhaps only the page cache has it.
    last: Saved,
    votes: BTreeMap<Epoch, Who>,
    /// The epochs in which it was elected.
    pub(crate) elected: BTreeSet<Epoch>,
    /// The slots that it was elected for last, and the epoch.
    pub(crate) won: Option<(Epoch, SlotSet)>,
    /// An operator made it a primary of nothing: its own primary had no slots yet, as far as it knew.
    pub(crate) empty: bool,
    /// The slots that an operator has moved here, keys and all.
    pub(crate) moved_here: BTreeSet<Slot>,
}

impl Record {
    pub(crate) fn new(conf: &NodesConf) -> Self {
        let saved = Saved::new(conf);
        Self {
            sure: saved.clone(),
            last: saved,
            votes: BTreeMap::new(),
            elected: BTreeSet::new(),
            won: None,
            empty: false,
            moved_here: BTreeSet::new(),
        }
    }

    pub(crate) fn save(&mut self, conf: &NodesConf, fsync: bool) {
        self.last = Saved::new(conf);
        if fsync {
            self.sure = self.last.clone();
        }
    }

    /// The file as a start finds it.
    pub(crate) fn read_back(&mut self, newest: bool) -> NodesConf {
        if newest {
            self.sure = self.last.clone();
        } else {
            self.last = self.sure.clone();
        }
        NodesConf::parse(&self.sure.text).unwrap_or_default()
    }

    /// What a packet promises is on disk, and no vote is given twice.
    pub(crate) fn check_packet(&mut self, to: Who, packet: &[u8], outcome: &mut Outcome) {
        let Ok(Packet { header, body }) = Packet::parse(packet, Dialect::Redis72) else {
            return outcome.wrong("a packet cannot be read".into());
        };
        let (current, mine) = (header.current_epoch, header.config_epoch);
        if header.flags.contains(NodeFlags::PRIMARY) && mine > self.sure.mine {
            outcome.wrong(format!("configEpoch {mine} is sent before it is on disk"));
        }
        match body {
            Body::AuthRequest if current > self.sure.current => {
                outcome.wrong(format!("epoch {current} is stood for before it is on disk"));
            }
            Body::AuthAck => {
                if current > self.sure.last_vote {
                    outcome.wrong(format!(
                        "the vote of epoch {current} is sent before it is on disk"
                    ));
                }
                let first = *self.votes.entry(current).or_insert(to);
                outcome.note(|| format!("votes for {to} in epoch {current}"));
                if first != to {
                    outcome.wrong(format!(
                        "two votes in epoch {current}: for {first} and for {to}"
                    ));
                }
            }
            _ => {}
        }
    }
}
