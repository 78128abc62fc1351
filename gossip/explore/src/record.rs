//! The per-node state that survives a crash, and the single-node invariants checked against it.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Body, Dialect, NodeFlags, Packet};
use shoal_slots::{Epoch, Slot, SlotSet, UnixMillis};

use crate::nodes::NodeName;

/// The effects of one event on a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Outcome {
    /// The packets sent, other than heartbeats, with their recipients.
    pub(crate) sent: Vec<(NodeName, Bytes)>,
    pub(crate) violation: Option<String>,
    pub(crate) refused: bool,
    /// Annotations for the counterexample trace.
    pub(crate) notes: Vec<String>,
}

impl Outcome {
    pub(crate) fn violation(&mut self, message: String) {
        self.violation.get_or_insert(message);
    }

    pub(crate) fn note(&mut self, message: impl FnOnce() -> String) {
        self.notes.push(message());
    }

    /// Records a sent packet, unless it is a heartbeat. Heartbeats need not be stored, because the
    /// search lets any node receive another node's current heartbeat at any time.
    pub(crate) fn send(&mut self, to: NodeName, packet: Bytes) {
        if !is_heartbeat(&packet) {
            self.sent.push((to, packet));
        }
    }
}

/// Byte range of the type field in a packet header.
const KIND: core::ops::Range<usize> = 12..14;

fn is_heartbeat(packet: &[u8]) -> bool {
    matches!(packet.get(KIND), Some([0, 0..=2]))
}

pub(crate) fn as_pong(ping: &[u8]) -> Bytes {
    let mut packet = ping.to_vec();
    if let Some(kind) = packet.get_mut(KIND) {
        kind.copy_from_slice(&shoal_gossip::wire::kind::PONG.to_be_bytes());
    }
    packet.into()
}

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

/// A node's simulated disk, and the history of its votes and elections.
#[derive(Clone, Debug, Hash)]
pub(crate) struct Record {
    /// The last nodes.conf saved with fsync.
    synced: Saved,
    /// The last nodes.conf saved, which may only be in the page cache.
    last: Saved,
    votes: BTreeMap<Epoch, NodeName>,
    /// The epochs in which this node was elected.
    pub(crate) elected: BTreeSet<Epoch>,
    /// The epoch and slots of the last election that this node won.
    pub(crate) won: Option<(Epoch, SlotSet)>,
    /// Whether `CLUSTER FAILOVER TAKEOVER` made this node a primary without slots. This happens if
    /// the node knew of no slots owned by its former primary.
    pub(crate) empty: bool,
    /// The slots that an operator migrated to this node, including their keys.
    pub(crate) moved_here: BTreeSet<Slot>,
}

impl Record {
    pub(crate) fn new(conf: &NodesConf) -> Self {
        let saved = Saved::new(conf);
        Self {
            synced: saved.clone(),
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
            self.synced = self.last.clone();
        }
    }

    /// Returns the nodes.conf that the node finds when it restarts. If `newest` is set, this is the
    /// last version saved. If not, this is the last version saved with fsync.
    pub(crate) fn read_back(&mut self, newest: bool) -> NodesConf {
        if newest {
            self.synced = self.last.clone();
        } else {
            self.last = self.synced.clone();
        }
        NodesConf::parse(&self.synced.text).unwrap_or_default()
    }

    /// Checks that the packet's epochs and vote are on disk, and that no vote is cast twice.
    pub(crate) fn check_packet(&mut self, to: NodeName, packet: &[u8], outcome: &mut Outcome) {
        let Ok(Packet { header, body }) = Packet::parse(packet, Dialect::Redis72) else {
            return outcome.violation("a sent packet cannot be parsed".into());
        };
        let (current, mine) = (header.current_epoch, header.config_epoch);
        if header.flags.contains(NodeFlags::PRIMARY) && mine > self.synced.mine {
            outcome.violation(format!("configEpoch {mine} is sent before it is on disk"));
        }
        match body {
            Body::AuthRequest if current > self.synced.current => {
                outcome.violation(format!(
                    "votes are requested in epoch {current} before that epoch is on disk"
                ));
            }
            Body::AuthAck => {
                if current > self.synced.last_vote {
                    outcome.violation(format!(
                        "the vote in epoch {current} is sent before it is on disk"
                    ));
                }
                let first = *self.votes.entry(current).or_insert(to);
                outcome.note(|| format!("votes for {to} in epoch {current}"));
                if first != to {
                    outcome.violation(format!(
                        "two votes in epoch {current}: for {first} and for {to}"
                    ));
                }
            }
            _ => {}
        }
    }
}
