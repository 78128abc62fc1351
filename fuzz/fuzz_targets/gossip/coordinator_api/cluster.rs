//! The driver. It follows each node only through its outputs, which must keep it up to date.

use std::collections::BTreeSet;
use std::iter;
use std::time::Duration;

use shoal_coordinator::{
    Command, Coordinator, DataStatus, Input, MemberEvent, Notice, Options, Output, PrimaryLink,
    RequestError, RequestId, Submitted, Timing, VoterEvent,
};
use shoal_gossip::{Config, Gossip, LinkChange};
use shoal_slots::{Instant, NodeId, Now, ReplOffset, Slot, SlotSet, SyncOptions};

use super::SIZE;
use super::members::{self, BUS_PORT, NODE_TIMEOUT, TICK, clock, id, ip};
use super::network::{Content, Message, Network};

pub fn slot(number: usize) -> Slot {
    Slot::new(number as u16).unwrap()
}

pub fn slot_set(numbers: impl IntoIterator<Item = usize>) -> SlotSet {
    numbers.into_iter().map(slot).collect()
}

#[derive(Clone)]
pub struct Node {
    pub coordinator: Coordinator,
    pub options: Options,
    /// The outputs so far, except those for connections and saves.
    pub outputs: Vec<Output>,
    pub events: Vec<VoterEvent>,
    pub offset: u64,
    pub is_down: bool,
    /// Whether the data plane no longer reports that it is responsive.
    pub is_hung: bool,
    pub is_link_down: bool,
    /// When the node last sent a packet.
    pub sent_at: Instant,
    source: Option<(NodeId, String, u16)>,
    members: BTreeSet<NodeId>,
    failed: BTreeSet<NodeId>,
}

#[derive(Clone)]
pub struct Cluster {
    pub nodes: [Node; SIZE],
    pub now: Instant,
    network: Network,
}

impl Cluster {
    pub fn new() -> Self {
        let now = Instant::ORIGIN + NODE_TIMEOUT;
        let mut options = Options::new(Timing::shoal(NODE_TIMEOUT));
        (
            options.timing.manual_timeout,
            options.timing.migration_delay,
        ) = (TICK * 6, TICK * 5);
        options.migration_barrier = SIZE;
        let node = |node| {
            let (mut config, conf, seed) = (
                members::config(node),
                members::nodes_conf(node, SIZE),
                node as u64,
            );
            (config.timing.writable_delay, config.announce.tls_port) =
                (Duration::ZERO, 8000 + node as u16);
            let gossip = Gossip::restore(config, conf, seed, clock(now)).unwrap();
            let mut coordinator = Coordinator::new(gossip, options, seed, clock(now));
            coordinator.support_voters(None, seed).unwrap();
            coordinator.support_sync_replication(SyncOptions::default());
            coordinator.watch_members();
            Node {
                coordinator,
                options,
                outputs: Vec::new(),
                events: Vec::new(),
                offset: 10,
                is_down: false,
                is_hung: false,
                is_link_down: false,
                sent_at: now,
                source: None,
                members: (0..SIZE).map(id).collect(),
                failed: BTreeSet::new(),
            }
        };
        let mut cluster = Self {
            nodes: std::array::from_fn(node),
            now,
            network: Network::default(),
        };
        cluster.run(12);
        cluster
    }

    pub fn gossip(&self, node: usize) -> &Gossip {
        self.nodes[node].coordinator.gossip()
    }

    pub fn has_voters(&self) -> bool {
        self.gossip(1).authority().voters().is_some()
    }

    /// Returns the owner of a slot, on which the running nodes must agree.
    pub fn owner(&self, number: usize) -> Option<usize> {
        let running = (0..SIZE).filter(|it| !self.nodes[*it].is_down);
        let owners =
            BTreeSet::from_iter(running.map(|it| self.gossip(it).slot_owner(slot(number))));
        assert_eq!(owners.len(), 1, "slot {number} has the owners {owners:?}");
        (0..SIZE).find(|it| owners.contains(&Some(id(*it))))
    }

    /// Returns whether a node has had an output, and removes it.
    pub fn take(&mut self, node: usize, output: &Output) -> bool {
        self.nodes[node]
            .outputs
            .extract_if(.., |it| it == output)
            .count()
            > 0
    }

    pub fn kill(&mut self, node: usize) {
        self.nodes[node].is_down = true;
        self.network.disconnect(node);
    }

    pub fn configure(&mut self, node: usize, change: impl FnOnce(&mut Config, &mut Options)) {
        let mut config = Box::new(self.gossip(node).config().clone());
        change(&mut config, &mut self.nodes[node].options);
        self.handle(node, Input::Options(config, self.nodes[node].options));
    }

    pub fn run(&mut self, ticks: usize) {
        for _ in 0..ticks {
            self.now += TICK;
            (0..SIZE).for_each(|node| self.tick(node));
            self.deliver_all();
        }
    }

    fn tick(&mut self, node: usize) {
        let (state, now) = (&self.nodes[node], self.now);
        if state.is_down {
            return;
        }
        let primary = state.source.as_ref().map(|it| it.0);
        let link = match state.is_link_down {
            true => PrimaryLink::Down { since: now },
            false => PrimaryLink::Up { last_io: now },
        };
        let status = DataStatus {
            primary,
            offset: ReplOffset(state.offset),
            link,
        };
        if !state.is_hung {
            self.handle(node, Input::DataTurned(now));
            self.handle(node, Input::Data(status));
        }
        if self.nodes[node].coordinator.poll_timeout().unwrap() <= now {
            self.handle(node, Input::Timeout);
        }
    }

    pub fn deliver_all(&mut self) {
        while let Some(Message { from, to, content }) = self.network.take_next() {
            let (node, link, change) = match content {
                Content::Dial(link) if !self.network.is_open(from, link) => continue,
                Content::Dial(link) if self.nodes[to].is_down => {
                    self.network.close(from, link);
                    (from, link, LinkChange::ConnectRefused)
                }
                Content::Dial(link) => {
                    let (inbound, change) = self.network.accept((from, to), link);
                    self.handle(
                        to,
                        Input::Link {
                            link: inbound,
                            change,
                        },
                    );
                    (from, link, LinkChange::Connected { local_ip: ip(from) })
                }
                Content::Packet(link, _) | Content::Close(link)
                    if !self.network.is_open(to, link) =>
                {
                    continue;
                }
                Content::Packet(link, packet) => {
                    self.handle(
                        to,
                        Input::Packet {
                            link,
                            packet: &packet,
                        },
                    );
                    continue;
                }
                Content::Close(link) => {
                    self.network.close(to, link);
                    (to, link, LinkChange::Closed)
                }
            };
            self.handle(node, Input::Link { link, change });
        }
    }

    pub fn handle(&mut self, node: usize, input: Input<'_>) {
        self.call(node, |it, now| it.handle(now, input)).unwrap();
    }

    /// Runs a command, and returns its final result.
    pub fn submit(&mut self, node: usize, command: Command<'_>) -> Result<(), RequestError> {
        let submitted = self.call(node, |it, now| it.submit(now, command))?;
        self.deliver_all();
        match submitted {
            Submitted::Done(_) => Ok(()),
            Submitted::Pending(request) => self.complete(node, request),
        }
    }

    /// Makes a request to the voters, and returns its final result.
    pub fn request(
        &mut self,
        node: usize,
        make: impl FnOnce(&mut Coordinator, Now) -> Result<RequestId, RequestError>,
    ) -> Result<(), RequestError> {
        let request = self.call(node, make)?;
        self.complete(node, request)
    }

    fn complete(&mut self, node: usize, request: RequestId) -> Result<(), RequestError> {
        self.wait_for(node, |event| match event {
            VoterEvent::Completed(id, result) if *id == request => Some(result.clone()),
            _ => None,
        })
    }

    /// Runs the cluster until a node reports an event, for which it has five seconds.
    pub fn wait_for<T>(&mut self, node: usize, matches: impl Fn(&VoterEvent) -> Option<T>) -> T {
        self.deliver_all();
        for _ in 0..=50 {
            if let Some(found) = self.nodes[node].events.iter().find_map(&matches) {
                return found;
            }
            self.run(1);
        }
        panic!("node {node} reports no result");
    }

    pub fn call<T>(&mut self, node: usize, action: impl FnOnce(&mut Coordinator, Now) -> T) -> T {
        let state = &mut self.nodes[node];
        let result = action(&mut state.coordinator, clock(self.now));
        while let Some(output) = state.coordinator.poll_output() {
            match output {
                Output::Transmit(transmit) => {
                    state.sent_at = self.now;
                    self.network.send(node, transmit.link, transmit.packet);
                }
                Output::Connect { link, port, .. } => {
                    self.network.dial(node, link, usize::from(port - BUS_PORT))
                }
                Output::Close { link } => self.network.close(node, link),
                Output::Save { .. } | Output::Notice(Notice::Membership(_)) => {}
                other => state.perform(other),
            }
        }
        state
            .events
            .extend(iter::from_fn(|| state.coordinator.poll_voter_event()));
        state.check();
        result
    }
}

impl Node {
    fn perform(&mut self, output: Output) {
        let is_primary = self.coordinator.gossip().myself().is_primary();
        match output {
            Output::View => assert!(!is_primary || self.source.is_none(), "a primary replicates"),
            Output::Replicate {
                primary,
                host,
                port,
            } => {
                let source = Some((primary, host, port));
                assert_ne!(std::mem::replace(&mut self.source, source.clone()), source);
            }
            Output::StopReplicating => assert!(self.source.take().is_some()),
            Output::ResumeWrites if !is_primary => assert!(self.source.is_some(), "early resume"),
            other => self.outputs.push(other),
        }
    }

    fn check(&mut self) {
        while let Some(event) = self.coordinator.poll_member_event() {
            match event {
                MemberEvent::Added(node) => assert!(self.members.insert(node)),
                MemberEvent::Removed(node) => assert!(self.members.remove(&node)),
                MemberEvent::Failed(node) => _ = self.failed.insert(node),
                MemberEvent::Recovered(node) => assert!(self.failed.remove(&node)),
                _ => {}
            }
        }
        let gossip = self.coordinator.gossip();
        assert!(
            gossip
                .nodes()
                .filter(|it| !it.handshake)
                .map(|it| &it.id)
                .eq(&self.members)
        );
        assert!(
            gossip
                .failed_ids()
                .eq(self.failed.intersection(&self.members))
        );
        let source = gossip.my_primary().and_then(|it| {
            let port = if self.options.tls_replication {
                it.address.other_port
            } else {
                it.address.port
            };
            (port > 0).then_some((it.id, it.address.ip.clone(), port))
        });
        assert_eq!(self.source, source);
    }
}
