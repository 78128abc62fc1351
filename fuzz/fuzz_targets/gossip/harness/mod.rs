//! One node under test, in a generated cluster whose other members the target plays.
//!
//! Every input passes through [`Node::call`], which checks the rules of `outputs` and `queries`.
//! The targets add the rules for particular inputs.
#![allow(dead_code, reason = "each target uses only some of the items")]

#[path = "../../shared/draw.rs"]
pub mod draw;
mod handler;
mod outputs;
pub mod packets;
mod queries;
pub mod state;

use std::collections::BTreeSet;
use std::mem;
use std::time::Duration;

use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Body, Dialect, Header, Heartbeat, Packet};
use shoal_gossip::{
    ClusterView, Config, Event, Gossip, Instant, LinkChange, LinkId, NodeId, Now, Output, Peer,
    Stats,
};

use draw::Draw;
use state::{ME, State};

/// The period of the node's timer.
pub const TICK: Duration = Duration::from_millis(100);

/// A packet that the node has sent.
#[derive(Debug)]
pub struct Sent {
    pub link: LinkId,
    /// The member at the other end of the link, if the node knows it.
    pub to: Option<usize>,
    pub packet: Packet,
}

pub struct Node {
    pub draw: Draw,
    pub gossip: Gossip,
    pub now: Now,
    /// The IDs of the nodes by number, including those that are not members.
    pub ids: Vec<NodeId>,
    pub state: State,
    /// The events of the last call.
    pub events: Vec<Event>,
    /// The packets of the last call.
    pub sent: Vec<Sent>,
    /// The view as of the last `ViewChanged`.
    pub view: ClusterView,
    /// nodes.conf as of the last `ConfigChanged`.
    pub file: String,
    pub stats: Stats,
    /// The established connections.
    open: BTreeSet<LinkId>,
    accepted: u64,
}

/// Returns a configuration with a node timeout of a few ticks, under which a few slots suffice.
pub fn config(draw: &mut Draw) -> Config {
    let mut config = Config::new(7000, 17000);
    config.node_timeout = Duration::from_millis(draw.pick(&[400, 600, 650, 800]));
    config.require_full_coverage = false;
    config
}

impl Node {
    /// Restores a node that knows `state`, and has no connections yet.
    pub fn restore(mut draw: Draw, state: State, config: Config) -> Self {
        let id = |who| {
            let prefix: String = (0..4).map(|_| char::from(draw.pick(b"09afgz"))).collect();
            format!("{prefix}{who:036}").parse().unwrap()
        };
        let ids: Vec<NodeId> = (0..state.members.len()).map(id).collect();
        let now = Now {
            instant: Instant::ORIGIN + Duration::from_secs(1000),
            unix_micros: 1_700_000_000_000_000,
        };
        let file = state.to_file(&ids);
        let conf = NodesConf::parse(&file).unwrap();
        let gossip = Gossip::restore(config, conf, draw.word(), now).unwrap();
        let mut node = Self {
            state: State::read(&gossip, &ids),
            view: gossip.view(),
            draw,
            gossip,
            now,
            ids,
            events: Vec::new(),
            sent: Vec::new(),
            file,
            stats: Stats::default(),
            open: BTreeSet::new(),
            accepted: 0,
        };
        assert_eq!(node.state, state);
        while node.gossip.poll_output().is_some() {}
        node
    }

    /// Restores a node, and lets every member accept its connection and answer its first PING.
    pub fn connected(draw: Draw, state: State, config: Config) -> Self {
        let mut node = Self::restore(draw, state, config);
        node.call(Gossip::handle_timeout);
        for who in node.state.others() {
            node.establish(node.outbound(who));
            node.pong(who);
        }
        node
    }

    /// Starts a connected node in a generated cluster with `size` members.
    pub fn generate(mut draw: Draw, size: usize, configure: impl FnOnce(&mut Config)) -> Self {
        let (state, mut config) = (State::generate(&mut draw, size), config(&mut draw));
        configure(&mut config);
        Self::connected(draw, state, config)
    }

    /// Like [`Self::generate`], but each member is a primary with one slot.
    pub fn among_primaries(
        mut draw: Draw,
        size: usize,
        configure: impl FnOnce(&mut Config),
    ) -> Self {
        let mut config = config(&mut draw);
        configure(&mut config);
        Self::connected(draw, State::of_primaries(size), config)
    }

    /// Makes one call, collects its outputs, and checks the rules that hold for every call.
    pub fn call<T>(&mut self, action: impl FnOnce(&mut Gossip, Now) -> T) -> T {
        let result = action(&mut self.gossip, self.now);
        self.ids[ME] = self.gossip.my_id();
        let before = mem::replace(&mut self.state, State::read(&self.gossip, &self.ids));
        self.events.clear();
        self.sent.clear();
        while self.gossip.has_output() {
            let output = self.gossip.poll_output().unwrap();
            self.collect(output);
        }
        outputs::check(self, &before);
        if before != self.state || self.draw.one_in(16) {
            queries::check(self);
        }
        result
    }

    fn collect(&mut self, output: Output) {
        let event = match output {
            Output::Event(event) => handler::dispatched(event),
            Output::Transmit(transmit) => {
                let link = transmit.link;
                assert!(self.open.contains(&link), "{link:?} is not established");
                let packet = Packet::parse(&transmit.packet, Dialect::Valkey9).unwrap();
                count(&mut self.stats.sent, &packet.body);
                let has_link = |it: &Peer| [it.outbound, it.inbound].contains(&Some(link));
                let mut peers = self.ids.iter().map(|id| self.gossip.node(id));
                let to = peers.position(|it| it.is_some_and(has_link));
                return self.sent.push(Sent { link, to, packet });
            }
        };
        match event {
            Event::ConfigChanged { .. } => {
                assert!(self.events.is_empty() && self.sent.is_empty(), "late save");
                self.file = self.gossip.text_to_save(Dialect::Valkey9);
            }
            Event::ViewChanged => self.view = self.gossip.view(),
            Event::Close { link } => _ = self.open.remove(&link),
            _ => {}
        }
        self.events.push(event);
    }

    /// Changes the configuration.
    pub fn configure(&mut self, change: impl FnOnce(&mut Config)) {
        change(self.gossip.config_mut());
        self.call(Gossip::options_changed);
    }

    /// Advances the clock without running the node's timer.
    pub fn wait(&mut self, time: Duration) {
        self.now.instant += time;
        self.now.unix_micros += time.as_micros() as u64;
    }

    /// Advances the clock by a tick. Runs the timer only if the node has asked for that, so that a
    /// late deadline shows. Returns whether it ran.
    pub fn tick(&mut self) -> bool {
        self.wait(TICK);
        let is_due = self.gossip.poll_timeout().unwrap() <= self.now.instant;
        if is_due {
            self.call(Gossip::handle_timeout);
        } else {
            self.events.clear();
            self.sent.clear();
        }
        is_due
    }

    pub fn since(&self, at: Instant) -> Duration {
        self.now.instant.since(at)
    }

    pub fn timeout(&self) -> Duration {
        self.gossip.config().node_timeout
    }

    pub fn peer(&self, who: usize) -> &Peer {
        self.gossip.node(&self.ids[who]).unwrap()
    }

    pub fn outbound(&self, who: usize) -> LinkId {
        self.peer(who).outbound.unwrap()
    }

    /// Returns the connection from a member, which connects first if necessary.
    pub fn inbound(&mut self, who: usize) -> LinkId {
        let link = self.gossip.node(&self.ids[who]).and_then(|it| it.inbound);
        link.unwrap_or_else(|| self.accept(&state::address(who).ip, &state::address(ME).ip))
    }

    pub fn accept(&mut self, peer_ip: &str, local_ip: &str) -> LinkId {
        self.accepted += 1;
        let link = LinkId::inbound(self.accepted);
        let (peer_ip, local_ip) = (peer_ip.into(), local_ip.into());
        self.open.insert(link);
        self.change_link(link, LinkChange::Accepted { peer_ip, local_ip });
        link
    }

    pub fn establish(&mut self, link: LinkId) {
        let local_ip = state::address(ME).ip;
        self.open.insert(link);
        self.change_link(link, LinkChange::Connected { local_ip });
    }

    pub fn change_link(&mut self, link: LinkId, change: LinkChange) {
        if change == LinkChange::Closed {
            self.open.remove(&link);
        }
        self.call(|it, now| it.handle_link(now, link, change));
    }

    pub fn receive(&mut self, link: LinkId, header: Header, body: Body) {
        count(&mut self.stats.received, &body);
        let bytes = Packet { header, body }.encode();
        self.call(|it, now| it.handle_packet(now, link, &bytes))
            .unwrap();
    }

    /// Delivers a packet on the connection from `who`, with a header that changes nothing.
    pub fn receive_from(&mut self, who: usize, body: Body) {
        let link = self.inbound(who);
        self.receive(link, self.header(who), body);
    }

    /// Delivers the answer of `who` to a PING.
    pub fn pong(&mut self, who: usize) {
        let body = Body::Pong(Heartbeat::new());
        self.receive(self.outbound(who), self.header(who), body);
    }

    /// Returns the members to which the last call sent packets of a type on outbound connections.
    pub fn receivers(&self, kind: u16) -> Vec<usize> {
        let is_wanted = |it: &&Sent| it.packet.body.kind() == kind && !it.link.is_inbound();
        let mut receivers =
            Vec::from_iter(self.sent.iter().filter(is_wanted).filter_map(|it| it.to));
        receivers.sort_unstable();
        receivers
    }

    /// Returns the connection that the last call has requested to the address of `who`.
    pub fn dialed(&self, who: usize) -> Option<LinkId> {
        let address = state::address(who);
        self.events.iter().find_map(|event| match event {
            Event::Connect { link, ip, port } if (ip, *port) == (&address.ip, address.bus_port) => {
                Some(*link)
            }
            _ => None,
        })
    }

    pub fn has_synced(&self) -> bool {
        self.events.contains(&Event::ConfigChanged { fsync: true })
    }

    /// Checks that a restart from the last saved file loses nothing, and returns the new node.
    pub fn check_restart(&self) -> Gossip {
        let conf = NodesConf::parse(&self.file).unwrap();
        let mut gossip = Gossip::restore(self.gossip.config().clone(), conf, 0, self.now).unwrap();
        gossip.restore_client_info(&self.file);
        gossip.restore_database_layout(&self.file).unwrap();
        let state = State::read(&gossip, &self.ids);
        assert_eq!(state.saved(), self.state.saved(), "{}", self.file);
        assert!(
            gossip
                .nodes()
                .all(|it| it.config_epoch <= gossip.current_epoch())
        );
        gossip
    }
}

fn count(counters: &mut [u64], body: &Body) {
    if let Some(counter) = counters.get_mut(usize::from(body.kind())) {
        *counter += 1;
    }
}
