//! Fuzzes `cluster-auth require` between three nodes whose packets all pass through the fuzzer.
//!
//! The fuzzer has no secret. It can connect to any node, answer a node's connection, and deliver,
//! drop, reorder, replay, redirect and modify packets. These properties must hold:
//!
//! - A packet has an effect only if a node sent exactly those bytes, and at most once. A PONG on
//!   the same link is not an effect, because a node must answer before it can detect a replay.
//! - Once the fuzzer stops interfering, every node receives the other nodes' messages again.
#![no_main]

mod members;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use libfuzzer_sys::arbitrary::{self, Arbitrary, Unstructured};
use libfuzzer_sys::fuzz_target;
use shoal_gossip::wire::kind;
use shoal_gossip::{ClusterAuth, Event, Gossip, LinkChange, LinkId, Output};
use shoal_slots::Instant;

use members::{BUS_PORT, PRIMARIES as SIZE, TICK, clock, ip};

const STEPS_MAX: usize = 100;
/// The number of ticks within which the nodes must have reconnected after the last step.
const RECOVERY_TICKS: usize = 30;

#[derive(Arbitrary, Debug)]
enum Step {
    /// Advances the time by one tick.
    Tick,
    /// Publishes a message on a node.
    Publish(u8),
    /// Delivers up to this number of packets in order.
    Forward(u8),
    /// Drops the next packet.
    Drop,
    /// Opens a connection to a node, whose other end is the fuzzer.
    Connect(u8),
    /// Closes one end of a connection.
    Close(u8),
    /// Joins two ends, so that each receives the other's future packets.
    Splice(u8, u8),
    /// Delivers a packet that was sent earlier to any end. `age` 0 selects the latest packet.
    Inject { age: u8, end: u8, edit: Edit },
    /// Delivers the next packet to its recipient with a modification.
    Modify(Edit),
    /// Makes a node send with the other of the two secrets that all nodes accept.
    Rotate(u8),
}

#[derive(Arbitrary, Debug)]
enum Edit {
    None,
    Flip { at: u16, bits: u8 },
    Truncate(u16),
    Append(u8),
}

impl Edit {
    fn apply(&self, packet: &[u8]) -> Bytes {
        let mut bytes = packet.to_vec();
        match *self {
            Self::None => {}
            Self::Flip { at, bits } => bytes[usize::from(at) % packet.len()] ^= bits,
            Self::Truncate(len) => bytes.truncate(usize::from(len) % packet.len()),
            Self::Append(byte) => bytes.push(byte),
        }
        bytes.into()
    }
}

/// One end of a connection: a node and its link.
type End = (usize, LinkId);

struct Bus {
    nodes: [Gossip; SIZE],
    /// The open ends, each with the end that receives its packets.
    ends: BTreeMap<End, Option<End>>,
    in_flight: VecDeque<(End, Bytes)>,
    sent: Vec<Bytes>,
    /// The packets that have had an effect.
    applied: Vec<Bytes>,
    /// The recipient and the content of each Pub/Sub message that arrived.
    received: BTreeSet<(usize, Bytes)>,
    accepted: u64,
    now: Instant,
}

impl Bus {
    fn new() -> Self {
        let now = Instant::ORIGIN + TICK;
        let start = |node| {
            let mut config = members::config(node);
            config.auth.mode = ClusterAuth::Require;
            config.auth.secrets = vec![b"old secret".to_vec(), b"new secret".to_vec()];
            let conf = members::nodes_conf(node, SIZE);
            Gossip::restore(config, conf, node as u64, clock(now)).unwrap()
        };
        Self {
            nodes: std::array::from_fn(start),
            ends: BTreeMap::new(),
            in_flight: VecDeque::new(),
            sent: Vec::new(),
            applied: Vec::new(),
            received: BTreeSet::new(),
            accepted: 0,
            now,
        }
    }

    fn step(&mut self, step: Step) -> Option<()> {
        let node = |number: u8| usize::from(number) % SIZE;
        match step {
            Step::Tick => self.tick(),
            Step::Publish(number) => self.publish(node(number), Bytes::from_static(b"early")),
            Step::Forward(count) => self.forward(usize::from(count % 32)),
            Step::Drop => _ = self.in_flight.pop_front(),
            Step::Connect(number) => _ = self.accept(node(number), None),
            Step::Close(end) => self.close(self.end(end)?),
            Step::Splice(one, other) => {
                let (one, other) = (self.end(one)?, self.end(other)?);
                self.ends.extend([(one, Some(other)), (other, Some(one))]);
            }
            Step::Inject { age, end, edit } => {
                let age = usize::from(age).checked_rem(self.sent.len())?;
                let packet = edit.apply(&self.sent[self.sent.len() - 1 - age]);
                self.deliver(self.end(end)?, packet);
            }
            Step::Modify(edit) => {
                let (end, packet) = self.in_flight.pop_front()?;
                self.deliver(end, edit.apply(&packet));
            }
            Step::Rotate(number) => self.nodes[node(number)].config_mut().auth.secrets.reverse(),
        }
        Some(())
    }

    fn end(&self, number: u8) -> Option<End> {
        let index = usize::from(number).checked_rem(self.ends.len())?;
        self.ends.keys().nth(index).copied()
    }

    fn tick(&mut self) {
        self.now += TICK;
        for node in 0..SIZE {
            self.nodes[node].handle_timeout(clock(self.now));
            self.drain(node);
        }
    }

    fn publish(&mut self, node: usize, message: Bytes) {
        self.nodes[node].publish(clock(self.now), Bytes::from_static(b"c"), message, false);
        self.drain(node);
    }

    fn accept(&mut self, node: usize, peer: Option<End>) -> End {
        self.accepted += 1;
        let link = LinkId::inbound(self.accepted);
        self.ends.insert((node, link), peer);
        let (peer_ip, local_ip) = (ip(peer.map_or(SIZE, |(peer, _)| peer)), ip(node));
        let change = LinkChange::Accepted { peer_ip, local_ip };
        self.nodes[node].handle_link(clock(self.now), link, change);
        self.drain(node);
        (node, link)
    }

    fn close(&mut self, (node, link): End) {
        self.ends.remove(&(node, link));
        self.nodes[node].handle_link(clock(self.now), link, LinkChange::Closed);
        self.drain(node);
    }

    fn forward(&mut self, count: usize) {
        for _ in 0..count {
            let Some((end, packet)) = self.in_flight.pop_front() else {
                return;
            };
            self.deliver(end, packet);
        }
    }

    fn deliver(&mut self, (node, link): End, packet: Bytes) {
        // A trusted packet updates the time of its sender's last packet. Advance the clock, so that
        // this update is always a visible change.
        self.now += std::time::Duration::from_micros(1);
        let before = state(&self.nodes[node]);
        let result = self.nodes[node].handle_packet(clock(self.now), link, &packet);
        assert_eq!(result, Ok(()), "a modified packet reaches the parser");
        let is_harmless = |output: &Output| match output {
            // A new secret makes the node recompute its routing table at the next call.
            Output::Event(event) => matches!(event, Event::Notice(_) | Event::ViewChanged),
            Output::Transmit(it) => {
                it.link == link && it.packet[12..14] == kind::PONG.to_be_bytes()
            }
        };
        let sent_before = self.sent.len();
        let outputs = self.drain(node);
        if before != state(&self.nodes[node]) || !outputs.iter().all(is_harmless) {
            let is_authentic = self.sent[..sent_before]
                .iter()
                .rev()
                .any(|it| *it == packet);
            assert!(is_authentic, "a modified packet has an effect: {outputs:?}");
            assert!(
                !self.applied.contains(&packet),
                "a replayed packet has an effect: {outputs:?}"
            );
            self.applied.push(packet);
        }
    }

    /// Performs a node's outputs and returns them.
    fn drain(&mut self, node: usize) -> Vec<Output> {
        let mut outputs = Vec::new();
        while let Some(output) = self.nodes[node].poll_output() {
            match &output {
                Output::Transmit(transmit) => {
                    self.sent.push(transmit.packet.clone());
                    if let Some(Some(to)) = self.ends.get(&(node, transmit.link)) {
                        self.in_flight.push_back((*to, transmit.packet.clone()));
                    }
                }
                Output::Event(Event::Connect { link, port, .. }) => {
                    let peer = self.accept(usize::from(port - BUS_PORT), Some((node, *link)));
                    self.ends.insert((node, *link), Some(peer));
                    let change = LinkChange::Connected { local_ip: ip(node) };
                    self.nodes[node].handle_link(clock(self.now), *link, change);
                }
                Output::Event(Event::Close { link }) => _ = self.ends.remove(&(node, *link)),
                Output::Event(Event::Published { message, .. }) => {
                    self.received.insert((node, message.clone()));
                }
                Output::Event(_) => {}
            }
            outputs.push(output);
        }
        outputs
    }

    /// Closes all connections, and checks that the nodes can communicate over new ones.
    fn recover(&mut self) {
        while let Some(end) = self.end(0) {
            self.close(end);
        }
        self.in_flight.clear();
        self.received.clear();
        for _ in 0..RECOVERY_TICKS {
            self.tick();
            self.forward(usize::MAX);
            (0..SIZE).for_each(|node| self.publish(node, ip(node).into()));
            self.forward(usize::MAX);
            if self.received.len() == SIZE * (SIZE - 1) {
                return;
            }
        }
        panic!("the nodes do not recover: {:?}", self.received);
    }
}

/// Returns the state that only an authenticated packet may change.
fn state(gossip: &Gossip) -> impl PartialEq + use<> {
    let peers = gossip
        .nodes()
        .map(|it| (it.data_received, it.inbound, it.repl_offset));
    (gossip.nodes_conf(), peers.collect::<Vec<_>>())
}

fuzz_target!(|data: &[u8]| {
    let (mut bus, mut input) = (Bus::new(), Unstructured::new(data));
    bus.tick();
    for _ in 0..STEPS_MAX {
        let (false, Ok(step)) = (input.is_empty(), Step::arbitrary(&mut input)) else {
            break;
        };
        bus.step(step);
    }
    bus.recover();
});
