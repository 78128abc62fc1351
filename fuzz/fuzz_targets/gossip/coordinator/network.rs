//! The connections between the nodes, and the messages in flight.
//!
//! Unlike `shoal-simnet`, which draws faults from a seed, this network lets the fuzzer choose the
//! fate of individual messages.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use shoal_gossip::{LinkChange, LinkId};

use super::SIZE;
use super::members::ip;

/// The number of messages in flight above which no packets are duplicated.
const DUPLICATION_LIMIT: usize = 500;

/// A sender and a recipient.
type Pair = (usize, usize);

#[derive(Clone)]
pub struct Message {
    pub from: usize,
    pub to: usize,
    pub content: Content,
}

#[derive(Clone)]
pub enum Content {
    /// A request to connect the sender's link.
    Dial(LinkId),
    /// A packet for the recipient's link.
    Packet(LinkId, Bytes),
    /// The end of the stream on the recipient's link.
    Close(LinkId),
}

#[derive(Clone, Default)]
pub struct Network {
    in_flight: VecDeque<Message>,
    held: [[bool; SIZE]; SIZE],
    /// The open links of each node, with the other end while the connection is established.
    links: BTreeMap<(usize, LinkId), Option<(usize, LinkId)>>,
    accepted: u64,
}

impl Network {
    pub fn dial(&mut self, from: usize, link: LinkId, to: usize) {
        self.links.insert((from, link), None);
        self.push((from, to), Content::Dial(link));
    }

    /// Establishes the connection that `from` dialed. Returns the new link of `to` and its change.
    pub fn accept(&mut self, (from, to): Pair, link: LinkId) -> (LinkId, LinkChange) {
        self.accepted += 1;
        let inbound = LinkId::inbound(self.accepted);
        self.links.insert((from, link), Some((to, inbound)));
        self.links.insert((to, inbound), Some((from, link)));
        let (peer_ip, local_ip) = (ip(from), ip(to));
        (inbound, LinkChange::Accepted { peer_ip, local_ip })
    }

    pub fn is_open(&self, node: usize, link: LinkId) -> bool {
        self.links.contains_key(&(node, link))
    }

    /// Sends a packet and returns its recipient, or `None` if the other end is closed.
    pub fn send(&mut self, from: usize, link: LinkId, packet: Bytes) -> Option<usize> {
        let (to, link) = (*self.links.get(&(from, link))?)?;
        self.push((from, to), Content::Packet(link, packet));
        Some(to)
    }

    pub fn close(&mut self, node: usize, link: LinkId) {
        if let Some(Some((peer, link))) = self.links.remove(&(node, link)) {
            self.links.insert((peer, link), None);
            self.push((node, peer), Content::Close(link));
        }
    }

    /// Closes all links of a node. Discards the messages that name one of those links, because the
    /// node reuses their IDs after a restart.
    pub fn disconnect(&mut self, node: usize) {
        let links = self.links.keys().filter(|(owner, _)| *owner == node);
        for (_, link) in links.copied().collect::<Vec<_>>() {
            self.close(node, link);
        }
        self.in_flight.retain(|message| match message.content {
            Content::Dial(_) => message.from != node,
            Content::Packet(..) | Content::Close(_) => message.to != node,
        });
    }

    pub fn is_held(&self, (from, to): Pair) -> bool {
        self.held[from][to]
    }

    pub fn set_held(&mut self, (from, to): Pair, held: bool) {
        self.held[from][to] = held;
    }

    pub fn isolate(&mut self, node: usize) {
        for other in 0..SIZE {
            self.set_held((node, other), true);
            self.set_held((other, node), true);
        }
    }

    pub fn release_all(&mut self) {
        self.held = Default::default();
    }

    /// Removes the oldest message that is not held.
    pub fn take_next(&mut self) -> Option<Message> {
        let is_free = |message: &Message| !self.is_held((message.from, message.to));
        let index = self.in_flight.iter().position(is_free)?;
        self.in_flight.remove(index)
    }

    /// Removes the oldest or the `newest` message between a pair of nodes.
    pub fn take(&mut self, pair: Pair, newest: bool) -> Option<Message> {
        let matches = |message: &Message| (message.from, message.to) == pair;
        let index = if newest {
            self.in_flight.iter().rposition(matches)
        } else {
            self.in_flight.iter().position(matches)
        };
        self.in_flight.remove(index?)
    }

    pub fn duplicate(&mut self, pair: Pair) {
        if self.in_flight.len() < DUPLICATION_LIMIT {
            let packets = self.in_flight.iter().filter(|it| it.is_packet_of(pair));
            self.in_flight.extend(packets.cloned().collect::<Vec<_>>());
        }
    }

    pub fn drop_packets(&mut self, pair: Pair) {
        self.in_flight.retain(|message| !message.is_packet_of(pair));
    }

    fn push(&mut self, (from, to): Pair, content: Content) {
        self.in_flight.push_back(Message { from, to, content });
    }
}

impl Message {
    fn is_packet_of(&self, pair: Pair) -> bool {
        (self.from, self.to) == pair && matches!(self.content, Content::Packet(..))
    }
}
