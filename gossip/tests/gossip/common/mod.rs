//! A test cluster of `Gossip` state machines on the simulated network.
//!
//! The driver delivers packets, opens the requested connections and stores nodes.conf. It also runs
//! a minimal but safe election, because the real election state machines are in another crate.

#![allow(
    dead_code,
    unreachable_pub,
    reason = "each test file uses only some of these helpers"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Dialect, IpText, NodeFlags, Packet};
use shoal_gossip::{Config, Event, Gossip, LinkChange, LinkId, Output, Peer, SetSlot};
use shoal_simnet::{Arrival, ConnId, Faults, HostId, Network, Transport};
use shoal_slots::{ClusterState, Epoch, Instant, NodeId, Now, Slot, SlotSet};

/// The node timeout of all tests.
pub const T: Duration = Duration::from_secs(2);

const PORT: u16 = 6379;
const BUS: u16 = 16379;
/// The wall-clock time at the start of virtual time, in Unix microseconds.
const UNIX_START: u64 = 1_700_000_000_000_000;

pub struct Node {
    pub gossip: Gossip,
    pub host: HostId,
    pub alive: bool,
    /// The last saved text of nodes.conf.
    pub saved: String,
    pub events: Vec<(Instant, Event)>,
    /// The number of times that the node's timer has fired.
    pub wakes: u64,
    conns: BTreeMap<LinkId, ConnId>,
    links: BTreeMap<ConnId, LinkId>,
    votes: usize,
    election: Option<(Instant, Epoch)>,
    highest: Epoch,
    generation: u64,
}

pub struct Cluster {
    pub net: Network<Bytes>,
    pub nodes: Vec<Node>,
    pub now: Instant,
    /// Whether the driver runs elections.
    pub elections: bool,
    /// A simulated TCP relay. Connections to the first host are forwarded, unmodified, to the
    /// second.
    pub relay: Option<(HostId, HostId)>,
    relayed: BTreeSet<ConnId>,
    pub transport: Transport,
    /// The simulated DNS records.
    pub names: BTreeMap<String, Vec<HostId>>,
    seed: u64,
    inbound: u64,
    steps: u64,
    /// The node whose incoming packets are appended to `recorded`.
    recording: Option<usize>,
    recorded: Vec<(LinkId, Bytes)>,
}

pub fn config() -> Config {
    let mut config = Config::new(PORT, BUS);
    config.node_timeout = T;
    config
}

pub fn lossy(loss_percent: u8) -> Faults {
    Faults {
        loss_percent,
        delay_max: Duration::from_millis(50),
        ..Faults::default()
    }
}

impl Cluster {
    /// Creates `count` nodes that do not know each other.
    pub fn unconnected(seed: u64, count: u32, faults: Faults) -> Self {
        let mut cluster = Self {
            net: Network::new(seed, faults),
            nodes: Vec::new(),
            now: Instant::ORIGIN,
            elections: false,
            relay: None,
            relayed: BTreeSet::new(),
            transport: Transport::Messages,
            names: BTreeMap::new(),
            seed,
            inbound: 0,
            steps: 0,
            recording: None,
            recorded: Vec::new(),
        };
        for _ in 0..count {
            cluster.add_node(config());
        }
        cluster
    }

    /// Creates a running cluster of `count` primaries, which have distinct config epochs and split
    /// all slots evenly. The network `faults` apply only after the cluster has formed.
    pub fn of_primaries(seed: u64, count: u32, faults: Faults) -> Self {
        let mut cluster = Self::unconnected(seed, count, Faults::default());
        cluster.share_slots(count);
        cluster.meet_all();
        cluster.run_until("formed", Self::is_formed);
        cluster.run_for(T);
        *cluster.net.faults_mut() = faults;
        cluster
    }

    /// Like [`Self::of_primaries`], plus replicas: node `primaries + n` replicates node `n`.
    pub fn with_replicas(seed: u64, primaries: u32, faults: Faults) -> Self {
        let mut cluster = Self::of_primaries(seed, primaries, Faults::default());
        for n in 0..primaries as usize {
            let replica = cluster.add_node(config());
            cluster.meet(replica, 0);
            let primary = cluster.id(n);
            cluster.run_until("joined", |c| c.knows_all(replica));
            cluster.command(replica, |g, now| g.replicate(now, primary.as_str(), false));
        }
        let expected: Vec<_> = (0..primaries as usize)
            .map(|n| (cluster.id(n), 1))
            .collect();
        cluster.run_until("replicas known", |c| {
            c.all(|c, n| {
                c.knows_all(n)
                    && expected.iter().all(|(id, replicas)| {
                        c.gossip(n)
                            .node(id)
                            .is_some_and(|peer| peer.replicas.len() == *replicas)
                    })
            })
        });
        *cluster.net.faults_mut() = faults;
        cluster
    }

    pub fn share_slots(&mut self, count: u32) {
        for n in 0..count {
            let slots: Vec<_> = slots_of_share(n, count).iter().collect();
            self.command(n as usize, |g, now| g.add_slots(now, &slots));
            self.command(n as usize, |g, now| {
                g.set_config_epoch(now, i64::from(n) + 1)
            });
        }
    }

    pub fn add_node(&mut self, config: Config) -> usize {
        let n = self.nodes.len();
        let host = HostId(n as u32);
        let gossip = Gossip::new(
            config,
            self.seed.wrapping_mul(1000) + n as u64,
            self.clock(),
        );
        self.net.listen(host, BUS);
        self.nodes.push(Node::new(gossip, host));
        self.drain(n);
        n
    }

    pub fn clock(&self) -> Now {
        Now {
            instant: self.now,
            unix_micros: UNIX_START + self.now.as_micros(),
        }
    }

    pub fn gossip(&self, n: usize) -> &Gossip {
        &self.nodes[n].gossip
    }

    pub fn id(&self, n: usize) -> NodeId {
        self.gossip(n).my_id()
    }

    /// Returns the entry of node `about` in the table of node `n`.
    pub fn peer(&self, n: usize, about: usize) -> &Peer {
        self.gossip(n).node(&self.id(about)).expect("a known node")
    }

    pub fn first_slot(&self, n: usize) -> Slot {
        self.gossip(n).slots_of(&self.id(n)).first().unwrap()
    }

    pub fn state(&self, n: usize) -> ClusterState {
        self.gossip(n).state()
    }

    pub fn all(&self, check: impl Fn(&Self, usize) -> bool) -> bool {
        (0..self.nodes.len())
            .filter(|&n| self.nodes[n].alive)
            .all(|n| check(self, n))
    }

    /// Whether every live node is connected to all others and reports `cluster_state:ok`.
    pub fn is_formed(&self) -> bool {
        self.is_ok() && self.is_meshed()
    }

    /// Whether every live node reports `cluster_state:ok`.
    pub fn is_ok(&self) -> bool {
        self.all(|c, n| c.state(n) == ClusterState::Ok)
    }

    /// Whether every live node is connected to all others.
    pub fn is_meshed(&self) -> bool {
        self.all(Self::knows_all)
    }

    /// Whether every live node has assigned `slot` to node `owner`.
    pub fn agrees_on_owner(&self, slot: Slot, owner: usize) -> bool {
        self.all(|c, n| c.gossip(n).slot_owner(slot) == Some(c.id(owner)))
    }

    #[track_caller]
    pub fn assert_owner(&self, slot: Slot, owner: usize) {
        assert!(self.agrees_on_owner(slot, owner), "{}", self.dump_nodes());
    }

    pub fn knows_all(&self, n: usize) -> bool {
        let known = |other: usize| {
            let peer = self.gossip(n).node(&self.id(other));
            peer.is_some_and(|peer| n == other || (!peer.handshake && peer.outbound.is_some()))
        };
        (0..self.nodes.len())
            .filter(|&other| self.nodes[other].alive)
            .all(known)
    }

    /// Whether node `n` has marked node `about` FAIL.
    pub fn sees_fail(&self, n: usize, about: usize) -> bool {
        self.gossip(n)
            .node(&self.id(about))
            .is_some_and(|peer| peer.is_failed())
    }

    /// Starts recording every packet that node `n` receives.
    pub fn record(&mut self, n: usize) {
        self.recording = Some(n);
    }

    pub fn recorded(&self) -> Vec<(LinkId, Bytes)> {
        self.recorded.clone()
    }

    /// Runs `call` on node `n` and handles the resulting outputs.
    pub fn call<R>(&mut self, n: usize, call: impl FnOnce(&mut Gossip, Now) -> R) -> R {
        let now = self.clock();
        let result = call(&mut self.nodes[n].gossip, now);
        self.drain(n);
        result
    }

    /// Like [`Self::call`], for an operator command that must succeed.
    #[track_caller]
    pub fn command<R, E: Debug>(
        &mut self,
        n: usize,
        call: impl FnOnce(&mut Gossip, Now) -> Result<R, E>,
    ) -> R {
        self.call(n, call).unwrap()
    }

    pub fn set_slot(&mut self, n: usize, slot: Slot, action: SetSlot<'_>) {
        self.command(n, |g, now| g.set_slot(now, slot, action));
    }

    /// Sends `SETSLOT NODE` to node `at`, to assign `slot` to node `to`.
    pub fn set_owner(&mut self, slot: Slot, at: usize, to: usize) {
        let id = &self.id(to).to_string();
        self.set_slot(at, slot, SetSlot::Node { id, keys_here: 0 });
    }

    /// Promotes replica `n` in a new epoch, without an election.
    pub fn promote(&mut self, n: usize) {
        self.call(n, |g, now| {
            let epoch = g.raise_current_epoch();
            g.promote_self(now, epoch)
        });
    }

    pub fn configure_all(&mut self, change: impl Fn(&mut Config)) {
        for node in &mut self.nodes {
            change(node.gossip.config_mut());
        }
    }

    /// Adds a node, and runs until it is connected to all others.
    pub fn join(&mut self, config: Config) -> usize {
        let n = self.add_node(config);
        self.meet(n, 0);
        self.run_until("joined", Self::is_meshed);
        n
    }

    /// Makes every other node meet node 0.
    pub fn meet_all(&mut self) {
        for n in 1..self.nodes.len() {
            self.meet(n, 0);
        }
    }

    pub fn meet(&mut self, from: usize, to: usize) {
        let ip = self.nodes[to].host.to_string();
        self.command(from, |g, now| g.meet(now, &ip, i64::from(PORT), None));
    }

    /// Cuts node `n` off from the network, while it keeps running.
    pub fn isolate(&mut self, n: usize) {
        let hosts: Vec<_> = self.nodes.iter().map(|node| node.host).collect();
        self.net.isolate(self.nodes[n].host, hosts);
    }

    /// Blocks the traffic between two nodes in both directions.
    pub fn separate(&mut self, a: usize, b: usize) {
        self.net.cut(self.nodes[a].host, self.nodes[b].host);
        self.net.cut(self.nodes[b].host, self.nodes[a].host);
    }

    pub fn heal(&mut self) {
        self.net.heal();
    }

    /// Crashes node `n`.
    pub fn kill(&mut self, n: usize) {
        self.net.crash(self.now, self.nodes[n].host);
        let node = &mut self.nodes[n];
        node.alive = false;
        node.conns.clear();
        node.links.clear();
    }

    /// Saves a nodes.conf for node `n` in which node `lost` has no address and the extra `flags`.
    pub fn erase_saved_address(&mut self, n: usize, lost: usize, flags: NodeFlags) {
        let (mut conf, id) = (self.gossip(n).nodes_conf(), self.id(lost));
        let line = conf.nodes.iter_mut().find(|line| line.id == id).unwrap();
        (line.ip, line.port, line.cport) = (IpText::EMPTY, 0, 0);
        line.flags.insert(flags);
        self.nodes[n].saved = conf.to_string();
    }

    /// Restarts node `n` from its nodes.conf at `host`.
    pub fn restart_at(&mut self, n: usize, host: HostId) {
        let conf = NodesConf::parse(&self.nodes[n].saved).unwrap();
        let now = self.clock();
        let node = &mut self.nodes[n];
        node.generation += 1;
        let seed = self.seed.wrapping_mul(7919) + node.generation;
        let config = node.gossip.config().clone();
        let mut gossip = Gossip::restore(config, conf, seed, now).unwrap();
        gossip.set_offset(node.gossip.myself().repl_offset);
        node.gossip = gossip;
        node.host = host;
        node.alive = true;
        self.net.listen(host, BUS);
        self.drain(n);
    }

    pub fn restart(&mut self, n: usize) {
        self.restart_at(n, self.nodes[n].host);
    }

    pub fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        while self.step(end) {}
    }

    /// Runs until `done` holds and returns the elapsed time. Panics after 100 virtual seconds.
    pub fn run_until(&mut self, what: &str, mut done: impl FnMut(&Self) -> bool) -> Duration {
        let start = self.now;
        let end = start + Duration::from_secs(100);
        while !done(self) {
            assert!(
                self.step(end),
                "condition `{what}` not reached after 100 s, seed {}:\n{}",
                self.seed,
                self.dump_nodes()
            );
        }
        self.now - start
    }

    /// Processes the next event. If none is due by `end`, advances to `end` and returns `false`.
    pub fn step(&mut self, end: Instant) -> bool {
        let timeouts = self
            .nodes
            .iter()
            .filter(|node| node.alive)
            .filter_map(Node::next);
        let next = timeouts.chain(self.net.next_arrival()).min();
        let Some(at) = next.filter(|&at| at <= end) else {
            self.now = self.now.max(end);
            return false;
        };
        self.now = self.now.max(at);
        if let Some(arrival) = self.net.poll(self.now) {
            self.arrive(arrival);
        } else {
            for n in 0..self.nodes.len() {
                if self.nodes[n].alive && self.nodes[n].next().is_some_and(|next| next <= self.now)
                {
                    self.wake(n);
                }
            }
        }
        self.steps += 1;
        if self.steps.is_multiple_of(64) {
            self.check();
        }
        true
    }

    fn wake(&mut self, n: usize) {
        self.nodes[n].wakes += 1;
        self.call(n, |g, now| g.handle_timeout(now));
        let Some((at, epoch)) = self.nodes[n].election else {
            return;
        };
        if at > self.now {
            return;
        }
        self.nodes[n].election = None;
        if epoch == Epoch(0) {
            let epoch = self.call(n, |g, _| g.raise_current_epoch());
            self.nodes[n].votes = 0;
            // Retry if this election fails.
            self.nodes[n].election = Some((self.now + 4 * T, Epoch(0)));
            self.call(n, |g, now| g.broadcast_vote_request(now, epoch, false));
        }
    }

    fn node_at(&self, host: HostId) -> Option<usize> {
        self.nodes
            .iter()
            .position(|node| node.host == host && node.alive)
    }

    fn arrive(&mut self, arrival: Arrival<Bytes>) {
        let now = self.clock();
        let (Arrival::Accepted { host, .. }
        | Arrival::Connected { host, .. }
        | Arrival::Refused { host, .. }
        | Arrival::Delivered { host, .. }
        | Arrival::Closed { host, .. }) = arrival;
        let Some(n) = self.node_at(host) else { return };
        let local_ip = host.to_string();
        let node = &mut self.nodes[n];
        match arrival {
            Arrival::Accepted { conn, from, .. } => {
                let between = self.relay.filter(|_| self.relayed.contains(&conn));
                let from = between.map_or(from, |(relay, _)| relay);
                self.inbound += 1;
                let link = LinkId::inbound(self.inbound);
                node.bind(link, conn);
                node.gossip.handle_link(
                    now,
                    link,
                    LinkChange::Accepted {
                        peer_ip: from.to_string(),
                        local_ip,
                    },
                );
            }
            Arrival::Connected { conn, .. } => {
                if let Some(&link) = node.links.get(&conn) {
                    node.gossip
                        .handle_link(now, link, LinkChange::Connected { local_ip });
                }
            }
            Arrival::Refused { conn, .. } => node.lose(now, conn, LinkChange::ConnectRefused),
            Arrival::Closed { conn, .. } => node.lose(now, conn, LinkChange::Closed),
            Arrival::Delivered { conn, payload, .. } => {
                if let Some(&link) = node.links.get(&conn) {
                    node.gossip.handle_packet(now, link, &payload).unwrap();
                    if self.recording == Some(n) {
                        self.recorded.push((link, payload));
                    }
                }
            }
        }
        self.drain(n);
    }

    fn drain(&mut self, n: usize) {
        while let Some(output) = self.nodes[n].gossip.poll_output() {
            match output {
                Output::Transmit(transmit) => {
                    let node = &self.nodes[n];
                    if let Some(&conn) = node.conns.get(&transmit.link) {
                        self.net.send(self.now, conn, node.host, transmit.packet);
                    }
                }
                Output::Event(event) => self.handle_event(n, event),
            }
        }
    }

    fn handle_event(&mut self, n: usize, event: Event) {
        self.nodes[n].events.push((self.now, event.clone()));
        match event {
            Event::Connect { link, ip, port } => match HostId::from_ip(&ip) {
                Some(to) => {
                    let relay = self.relay.filter(|(relay, _)| *relay == to);
                    let to = relay.map_or(to, |(_, behind)| behind);
                    let conn =
                        self.net
                            .dial(self.now, self.nodes[n].host, to, port, self.transport);
                    if relay.is_some() {
                        self.relayed.insert(conn);
                    }
                    self.nodes[n].bind(link, conn);
                }
                None => {
                    let now = self.clock();
                    self.nodes[n]
                        .gossip
                        .handle_link(now, link, LinkChange::ConnectFailed);
                }
            },
            Event::Close { link } => {
                let host = self.nodes[n].host;
                if let Some(conn) = self.nodes[n].conns.remove(&link) {
                    self.nodes[n].links.remove(&conn);
                    self.net.close(self.now, conn, host);
                }
            }
            Event::LookUp(place) => {
                let hosts = self.names.get(&place.host).into_iter().flatten();
                let ips: Vec<_> = hosts
                    .map(|host| host.to_string().parse().unwrap())
                    .collect();
                let now = self.clock();
                self.nodes[n].gossip.handle_dns_result(now, &place, &ips);
            }
            Event::ConfigChanged { .. } => {
                self.nodes[n].saved = self.nodes[n].gossip.nodes_conf().to_text(Dialect::Redis72);
            }
            Event::NodeFailed(id) if self.elections => self.schedule_election(n, id),
            Event::VoteRequested(request) if self.elections => self.vote(n, &request),
            Event::VoteReceived { epoch, .. } if self.elections => self.count_vote(n, epoch),
            _ => {}
        }
    }

    /// Schedules an election on node `n` if `failed` is its primary. Nodes with a higher index wait
    /// longer, so that elections do not start simultaneously.
    fn schedule_election(&mut self, n: usize, failed: NodeId) {
        if self
            .gossip(n)
            .my_primary()
            .is_some_and(|primary| primary.id == failed)
        {
            let delay = Duration::from_millis(500 + 100 * n as u64);
            self.nodes[n].election = Some((self.now + delay, Epoch(0)));
        }
    }

    fn vote(&mut self, n: usize, request: &shoal_gossip::VoteRequest) {
        let g = self.gossip(n);
        let primary = g
            .node(&request.from)
            .and_then(|peer| g.node(&peer.primary?));
        let grant = g.is_voter(&g.my_id())
            && request.current_epoch >= g.current_epoch()
            && g.last_vote_epoch() != g.current_epoch()
            && primary.is_some_and(|primary| primary.is_failed())
            && g.claim_conflict(&request.slots, request.config_epoch)
                .is_none();
        if grant {
            let (now, to) = (self.clock(), request.from);
            self.nodes[n].gossip.send_vote(now, to);
        }
    }

    fn count_vote(&mut self, n: usize, epoch: Epoch) {
        if epoch < self.gossip(n).current_epoch() || self.gossip(n).myself().is_primary() {
            return;
        }
        self.nodes[n].votes += 1;
        if self.nodes[n].votes >= self.gossip(n).quorum() {
            let (now, epoch) = (self.clock(), self.gossip(n).current_epoch());
            self.nodes[n].election = None;
            self.nodes[n].gossip.promote_self(now, epoch);
        }
    }

    /// Asserts that no node's currentEpoch has decreased, and that no two primaries claim the same
    /// slot range with the same config epoch.
    fn check(&mut self) {
        let mut claims: BTreeMap<(Epoch, u16), NodeId> = BTreeMap::new();
        for node in self.nodes.iter_mut().filter(|node| node.alive) {
            let epoch = node.gossip.current_epoch();
            assert!(
                epoch >= node.highest || epoch == Epoch(0),
                "currentEpoch must not decrease, seed {}",
                self.seed
            );
            node.highest = epoch;
        }
        for node in self
            .nodes
            .iter()
            .filter(|node| node.alive && node.gossip.myself().is_primary())
        {
            let (id, epoch) = (node.gossip.my_id(), node.gossip.config_epoch());
            for range in node.gossip.slots_of(&id).ranges() {
                let other = claims.insert((epoch, range.start().get()), id);
                assert!(
                    other.is_none(),
                    "two owners of {range:?} at epoch {epoch}, seed {}",
                    self.seed
                );
            }
        }
    }

    /// Returns `CLUSTER NODES` of every node, for failure messages.
    pub fn dump_nodes(&self) -> String {
        let mut text = String::new();
        for (n, node) in self.nodes.iter().enumerate() {
            text += &format!("node {n} alive {} {:?}\n", node.alive, node.gossip.state());
            for peer in node.gossip.nodes() {
                let line = node.gossip.node_line(peer);
                text += &format!(
                    "  {}\n",
                    line.display(shoal_gossip::nodes_conf::LineForm::ClusterNodes)
                );
            }
        }
        text
    }

    /// Returns the events and the saved nodes.conf of every node as text.
    pub fn log(&self) -> String {
        let mut lines = String::new();
        for (n, node) in self.nodes.iter().enumerate() {
            for (at, event) in &node.events {
                lines += &format!("{n} {} {event:?}\n", at.as_micros());
            }
            lines += &node.saved;
        }
        lines
    }
}

impl Node {
    fn new(gossip: Gossip, host: HostId) -> Self {
        Self {
            gossip,
            host,
            alive: true,
            saved: String::new(),
            events: Vec::new(),
            wakes: 0,
            conns: BTreeMap::new(),
            links: BTreeMap::new(),
            votes: 0,
            election: None,
            highest: Epoch(0),
            generation: 0,
        }
    }

    fn next(&self) -> Option<Instant> {
        self.gossip
            .poll_timeout()
            .into_iter()
            .chain(self.election.map(|(at, _)| at))
            .min()
    }

    fn bind(&mut self, link: LinkId, conn: ConnId) {
        self.conns.insert(link, conn);
        self.links.insert(conn, link);
    }

    fn lose(&mut self, now: Now, conn: ConnId, change: LinkChange) {
        if let Some(link) = self.links.remove(&conn) {
            self.conns.remove(&link);
            self.gossip.handle_link(now, link, change);
        }
    }

    pub fn has_flagged_fail(&self) -> bool {
        self.happened(|event| matches!(event, Event::NodeFailed(_)))
    }

    pub fn happened(&self, wanted: impl Fn(&Event) -> bool) -> bool {
        self.events.iter().any(|(_, event)| wanted(event))
    }
}

/// Returns the slots of primary `n` when `count` primaries split them evenly.
pub fn slots_of_share(n: u32, count: u32) -> SlotSet {
    let start = 16384 * n / count;
    let end = 16384 * (n + 1) / count - 1;
    format!("{start}-{end}").parse().unwrap()
}

pub fn slot(n: u16) -> Slot {
    Slot::new(n).unwrap()
}

/// Reports an inbound connection from `peer_ip` to the address of node 0.
pub fn accept(gossip: &mut Gossip, now: Now, link: LinkId, peer_ip: &str) {
    let (peer_ip, local_ip) = (peer_ip.into(), "10.0.0.1".into());
    gossip.handle_link(now, link, LinkChange::Accepted { peer_ip, local_ip });
}

pub fn take_outputs(gossip: &mut Gossip) -> Vec<Output> {
    std::iter::from_fn(|| gossip.poll_output()).collect()
}

pub fn events(outputs: &[Output]) -> impl Iterator<Item = &Event> {
    outputs.iter().filter_map(|output| match output {
        Output::Event(event) => Some(event),
        Output::Transmit(_) => None,
    })
}

pub fn first_packet(outputs: &[Output], dialect: Dialect) -> Option<Packet> {
    outputs.iter().find_map(|output| match output {
        Output::Transmit(transmit) => Packet::parse(&transmit.packet, dialect).ok(),
        Output::Event(_) => None,
    })
}
