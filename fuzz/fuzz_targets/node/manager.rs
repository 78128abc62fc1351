//! Fuzzes the manager of a node with commands, register values, facts and bytes from peers.
//!
//! The node is real, but alone: the script adds peers to its facts, and plays their part. Once the
//! script has ended and all peers are unreachable, every command of a client that is still connected
//! must get a reply. No command may get two.
//!
//! Each line is a step: a letter, a digit `n`, and after a space a text. In the text, `$` followed by
//! a digit at the end of a word is the ID of that peer, `$m` is this node's ID, and `\n` is the end of a RESP line.
//!
//! | Step | Effect |
//! | --- | --- |
//! | `V` | The node becomes the only voter. |
//! | `cn words` | Client `n` sends a command. Odd clients are logged in as nodes. |
//! | `kn` | Client `n` disconnects. |
//! | `rn value` | Register `n` gets the value, or is removed. |
//! | `fn` | The facts get distortion `n`, or lose it. |
//! | `ln` | Connection `n` to a peer is established, and its login succeeds. |
//! | `bn bytes` | The peer of connection `n` sends bytes. |
//! | `xn` | That peer closes the connection. |
//! | `sn` | Saves fail for an odd `n`, and otherwise succeed. |
//! | `tn` | `n` + 1 half seconds pass. |
#![no_main]

use core::net::{IpAddr, Ipv4Addr, SocketAddr};
use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use libfuzzer_sys::fuzz_target;
use shoal_acl::{NodeClaim, NodeLogin};
use shoal_config::{Config, Host};
use shoal_core::management::{FromManager, NodeFacts, RegisterWrite, ToManager};
use shoal_core::{ClientId, ControlEvent, ControlPlane, DataEvent, DataPlane, LinkInput, PeerInfo};
use shoal_manager::{Id, Manager, Output};
use shoal_resp::{Decoder, Frame, Limits, write_command};
use shoal_slots::{ClusterView, NodeId, Now, ViewNode};

const SECRET: &str = "0123456789abcdef0123456789abcdef";
const REGISTERS: [&str; 4] = ["cluster", "settings", "lock", "drain"];
const STEPS_MAX: usize = 64;
const TICK: Duration = Duration::from_millis(500);
/// The number of ticks in which the last commands must get their replies.
const SETTLING_TICKS: usize = 600;

fuzz_target!(|data: &[u8]| {
    let mut node = Node::start();
    for line in data.split(|byte| *byte == b'\n').take(STEPS_MAX) {
        let number = line.get(1).map_or(0, |digit| digit.wrapping_sub(b'0') % 10);
        let text = node.expand(line.get(3..).unwrap_or_default());
        node.step(line.first().copied(), number, &text);
        node.drain();
    }
    node.settle();
});

/// The ways in which the manager's facts differ from the node's.
#[derive(Clone, Copy)]
enum Distortion {
    TwoPeers,
    FailedPeer,
    PeerWithoutAddress,
    NoRecord,
    NoMajority,
    Forgotten,
}

struct Node {
    now: Now,
    data: DataPlane,
    control: ControlPlane,
    manager: Manager,
    facts: Option<Arc<NodeFacts>>,
    /// One bit per [`Distortion`].
    distortions: u16,
    do_saves_fail: bool,
    clients: BTreeMap<u8, ClientId>,
    local_links: BTreeMap<Id, ClientId>,
    peer_links: Vec<PeerLink>,
    /// The client of each command that awaits its reply, by ticket. `None` if the client has left.
    unanswered: BTreeMap<u64, Option<ClientId>>,
}

struct PeerLink {
    id: Id,
    address: SocketAddr,
    is_connected: bool,
    written: BytesMut,
}

impl Node {
    fn start() -> Self {
        let text = format!(
            "cluster-enabled yes\ncluster-name orders\ncluster-auth require\ncluster-managed yes\n\
             cluster-auth-secret {SECRET}\ncluster-announce-ip 10.0.0.100\nprotected-mode no\n\
             cluster-autopilot yes\ncluster-node-timeout 2000"
        );
        let (mut config, now) = (Config::new(), Now::default());
        config.load(None, text.as_bytes(), &mut NoFiles).unwrap();
        let mut node = Self {
            now,
            data: DataPlane::new(config.clone(), 1, now),
            control: ControlPlane::new(config.clone(), None, 1, now).unwrap(),
            manager: Manager::new(config, |_| Ok(None), 1).unwrap(),
            facts: None,
            distortions: 0,
            do_saves_fail: false,
            clients: BTreeMap::new(),
            local_links: BTreeMap::new(),
            peer_links: Vec::new(),
            unanswered: BTreeMap::new(),
        };
        node.tick();
        node
    }

    fn step(&mut self, letter: Option<u8>, number: u8, text: &[u8]) {
        let (now, index) = (self.now, usize::from(number));
        let link = self.peer_links.get(index).map(|it| it.id);
        match (letter, link) {
            (Some(b'V'), _) => {
                let id = self.control.my_id();
                self.send(9, &[b"CLUSTER", b"ADDVOTER", id.as_bytes()]);
                (0..2).for_each(|_| self.tick());
            }
            (Some(b'c'), _) => {
                // Other commands have their own targets, and some would stop the node.
                let words = Vec::from_iter(text.split(|byte| *byte == b' '));
                if matches!(words[0], b"CLUSTER" | b"ACL" | b"FUNCTION") {
                    self.send(number, &words);
                }
            }
            (Some(b'k'), _) => {
                if let Some(client) = self.clients.remove(&number) {
                    self.data.handle_closed(now, client);
                }
            }
            (Some(b'r'), _) => {
                let name = REGISTERS[index % REGISTERS.len()];
                if let Some(register) = self.facts.as_ref().and_then(|it| it.register(name)) {
                    let value = (!text.is_empty()).then(|| Bytes::copy_from_slice(text));
                    let write = RegisterWrite::new(u64::MAX, name, register.version, value);
                    self.data.handle_manager(now, FromManager::Write(write));
                }
            }
            (Some(b'f'), _) => {
                self.distortions ^= 1 << number;
                self.report_facts();
            }
            (Some(b'l'), Some(_)) => self.log_in(index),
            (Some(b'b'), Some(_)) => self.receive(index, text),
            (Some(b'x'), Some(link)) => {
                self.peer_links.remove(index);
                (self.manager).handle_link(now.instant, link, LinkInput::Closed);
            }
            (Some(b's'), _) => self.do_saves_fail = number % 2 == 1,
            (Some(b't'), _) => (0..=number).for_each(|_| self.tick()),
            _ => {}
        }
    }

    /// Ends the faults, and checks that all commands get their replies.
    fn settle(&mut self) {
        self.do_saves_fail = false;
        for _ in 0..SETTLING_TICKS {
            if self.unanswered.values().all(Option::is_none) {
                return;
            }
            for link in core::mem::take(&mut self.peer_links) {
                (self.manager).handle_link(self.now.instant, link.id, LinkInput::Closed);
            }
            self.tick();
        }
        panic!("no reply to {:?}", self.unanswered);
    }

    fn expand(&self, mut text: &[u8]) -> Vec<u8> {
        let mut expanded = Vec::new();
        loop {
            text = match text {
                [b'$', b'm', rest @ ..] => {
                    expanded.extend(self.control.my_id().as_bytes());
                    rest
                }
                [b'$', digit @ b'0'..=b'9', rest @ ..]
                    if rest.first().is_none_or(|it| *it == b' ') =>
                {
                    expanded.extend(peer_id(digit - b'0').as_bytes());
                    rest
                }
                [b'\\', b'n', rest @ ..] => {
                    expanded.extend(b"\r\n");
                    rest
                }
                [byte, rest @ ..] => {
                    expanded.push(*byte);
                    rest
                }
                [] => return expanded,
            };
        }
    }

    fn send(&mut self, number: u8, words: &[&[u8]]) {
        let mut bytes = Vec::new();
        let client = *self.clients.entry(number).or_insert_with(|| {
            if number % 2 == 1 {
                let password = NodeLogin::new(SECRET.as_bytes()).sign(NodeClaim::Password(None));
                let user = NodeLogin::USER.as_bytes();
                write_command(&mut bytes, &[b"AUTH", user, password.as_bytes()]);
            }
            self.data.connect(self.now, PeerInfo::default()).unwrap()
        });
        write_command(&mut bytes, words);
        self.data.handle_input(self.now, client, &bytes);
        self.drain();
    }

    /// Answers `CLUSTER IDENTIFY` and `AUTH` as a member does.
    fn log_in(&mut self, index: usize) {
        self.receive(index, b"");
        let Some(link) = self.peer_links.get_mut(index) else {
            return;
        };
        let request = Decoder::new(Limits::default()).decode(&mut link.written);
        let request = request.unwrap().unwrap_or(Frame::Null);
        let (Some([.., nonce, _]), IpAddr::V4(ip)) = (request.as_items(), link.address.ip()) else {
            return;
        };
        let (id, nonce) = (peer_id(ip.octets()[3] % 10), nonce.as_bytes().unwrap());
        let claim = NodeClaim::Identity(ip.into(), nonce, id.as_bytes());
        let proof = NodeLogin::new(SECRET.as_bytes()).sign(claim);
        let mut replies = Vec::new();
        write_command(&mut replies, &[id.as_bytes(), proof.as_bytes()]);
        replies.extend(b"+OK\r\n");
        self.receive(index, &replies);
    }

    fn receive(&mut self, index: usize, bytes: &[u8]) {
        let (link, now) = (&mut self.peer_links[index], self.now.instant);
        if !core::mem::replace(&mut link.is_connected, true) {
            self.manager.handle_link(now, link.id, LinkInput::Connected);
        }
        (self.manager).handle_link(now, link.id, LinkInput::Bytes(bytes));
        self.drain();
    }

    fn report_facts(&mut self) {
        let Some(mut facts) = self.facts.as_deref().cloned() else {
            return;
        };
        let has = |distortion: Distortion| self.distortions & (1 << distortion as u8) != 0;
        if has(Distortion::TwoPeers) {
            let mut view = ClusterView::builder(facts.view.me().clone());
            for number in [1, 2] {
                let mut peer = ViewNode::new(peer_id(number), format!("10.0.0.{number}"), 6379);
                peer.failing = number == 1 && has(Distortion::FailedPeer);
                if number == 2 && has(Distortion::PeerWithoutAddress) {
                    (peer.ip, peer.port) = (String::new(), 0);
                }
                view.add(peer);
            }
            facts.view = Arc::new(view.build());
        }
        facts.record.take_if(|_| has(Distortion::NoRecord));
        if has(Distortion::NoRecord) || has(Distortion::NoMajority) {
            facts.online_voters.clear();
        }
        facts.is_forgotten |= has(Distortion::Forgotten);
        (self.manager).handle_node(self.now.instant, ToManager::Facts(Arc::new(facts)));
    }

    fn tick(&mut self) {
        self.now.instant += TICK;
        self.now.unix_micros += TICK.as_micros() as u64;
        self.control.record_data_heartbeat(self.now.instant);
        self.control.handle_timeout(self.now);
        self.data.handle_timeout(self.now);
        self.manager.handle_timeout(self.now.instant);
        self.drain();
    }

    /// Passes messages between the three state machines until none has an output.
    fn drain(&mut self) {
        let now = self.now;
        for _ in 0..100_000 {
            if let Some(message) = self.data.poll_to_control() {
                self.control.handle_data(now, message);
            } else if let Some(message) = self.control.poll_to_data() {
                self.data.handle_control(now, message);
            } else if let Some(event) = self.control.poll_event() {
                if let ControlEvent::Save { generation, .. } = event {
                    self.control.saved(now, generation);
                }
            } else if let Some(event) = self.data.poll_event() {
                self.handle_event(event);
            } else if let Some(output) = self.manager.poll_output() {
                self.perform(output);
            } else if self.control.poll_transmit().is_none() && !self.deliver_replies() {
                return;
            }
        }
        panic!("the manager never rests");
    }

    /// Returns whether a connection of the manager had a reply.
    fn deliver_replies(&mut self) -> bool {
        for client in self.clients.values() {
            while self.data.take_output(*client, usize::MAX).is_some() {}
        }
        self.local_links.iter().any(|(link, client)| {
            let bytes = self.data.take_output(*client, usize::MAX);
            let input = bytes.as_deref().map(LinkInput::Bytes);
            let handled = input.map(|it| self.manager.handle_link(self.now.instant, *link, it));
            handled.is_some()
        })
    }

    fn handle_event(&mut self, event: DataEvent) {
        match event {
            DataEvent::Manager(ToManager::Facts(facts)) => {
                self.facts = Some(facts);
                self.report_facts();
            }
            DataEvent::Manager(message) => {
                if let ToManager::Command(command) = &message {
                    (self.unanswered).insert(command.ticket.0, Some(command.client));
                } else if let ToManager::Closed(client) = &message {
                    for waiting in self.unanswered.values_mut() {
                        waiting.take_if(|it| it == client);
                    }
                }
                self.manager.handle_node(self.now.instant, message);
            }
            DataEvent::Close(client) => {
                self.clients.retain(|_, it| *it != client);
                for (link, _) in self.local_links.extract_if(.., |_, it| *it == client) {
                    (self.manager).handle_link(self.now.instant, link, LinkInput::Closed);
                }
                self.data.handle_closed(self.now, client);
            }
            _ => {}
        }
    }

    fn perform(&mut self, output: Output) {
        let now = self.now;
        match output {
            Output::Node(message) => {
                if let FromManager::Reply(ticket, _) = &message {
                    let command = self.unanswered.remove(&ticket.0);
                    assert!(command.is_some(), "a second reply to {ticket:?}");
                }
                self.data.handle_manager(now, message);
            }
            Output::Connect { link, peer: None } => {
                (self.local_links).insert(link, self.data.connect_manager(now).unwrap());
                (self.manager).handle_link(now.instant, link, LinkInput::Connected);
            }
            Output::Connect {
                link,
                peer: Some(address),
            } => self.peer_links.push(PeerLink {
                id: link,
                address,
                is_connected: false,
                written: BytesMut::new(),
            }),
            Output::Write(link, bytes) => match self.local_links.get(&link) {
                Some(client) => self.data.handle_input(now, *client, &bytes),
                None => {
                    let peer = self.peer_links.iter_mut().find(|it| it.id == link);
                    peer.into_iter().for_each(|it| it.written.extend(&bytes));
                }
            },
            Output::Close(link) => match self.local_links.remove(&link) {
                Some(client) => self.data.handle_closed(now, client),
                None => self.peer_links.retain(|it| it.id != link),
            },
            Output::LookUp(id, _) => {
                let ips = vec![Ipv4Addr::new(10, 0, 0, 1).into()];
                self.manager.handle_lookup(now.instant, id, ips);
            }
            Output::Save { id, .. } => {
                let error = self.do_saves_fail.then(|| "the disk is full".into());
                (self.manager).handle_saved(now.instant, id, error.map_or(Ok(()), Err));
            }
            _ => {}
        }
    }
}

fn peer_id(number: u8) -> NodeId {
    NodeId::parse(&[b'0' + number; 40]).unwrap()
}

struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("no such file".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.to_vec())
    }
}
