//! The driver of the coordinators, with a model of each node's disk and replication link.

use shoal_coordinator::{
    ClusterOption, Command, Coordinator, DataStatus, Input, ManualKind, Notice, Options, Output,
    PrimaryLink, Timing, VoterEvent,
};
use shoal_gossip::nodes_conf::NodesConf;
use shoal_gossip::wire::{Dialect, Packet};
use shoal_gossip::{Gossip, LinkChange, LinkId};
use shoal_slots::{Instant, Now, ReplOffset, SyncMode, SyncOptions};

use super::SIZE;
use super::checks::{self, Effects, History, SLOT, View};
use super::data::{DataPlane, Recovery};
use super::members::{self, BUS_PORT, NODE_TIMEOUT, TICK, clock, id, ip};
use super::network::{Content, Message, Network};
use super::voter_checks::{Nodes, VoterHistory};

/// The replication offset that every node with data announces. No rule depends on the ranking.
const OFFSET: ReplOffset = ReplOffset(1);

#[derive(Clone)]
pub struct Cluster {
    pub network: Network,
    nodes: [Node; SIZE],
    history: History,
    voter_history: VoterHistory,
    /// The number of processes that have started.
    starts: u64,
    options: Options,
    now: Instant,
}

#[derive(Clone)]
struct Node {
    /// `None` while the node is down.
    coordinator: Option<Coordinator>,
    /// The last nodes.conf that the node wrote, and the last one that it synced to disk.
    written: String,
    synced: String,
    /// The node table in `synced`.
    synced_table: NodesConf,
    /// The replication link, which a restart resets to `Never`.
    link: PrimaryLink,
    data: DataPlane,
}

fn parts(nodes: &[Node; SIZE]) -> Nodes<'_> {
    (nodes.each_ref()).map(|node| (node.coordinator.as_ref(), &node.data))
}

impl Cluster {
    pub fn new() -> Self {
        let node = |node| Node {
            coordinator: None,
            written: members::nodes_conf(node, SIZE).to_string(),
            synced: members::nodes_conf(node, SIZE).to_string(),
            synced_table: members::nodes_conf(node, SIZE),
            link: PrimaryLink::Never,
            data: DataPlane::default(),
        };
        let mut cluster = Self {
            network: Network::default(),
            nodes: std::array::from_fn(node),
            history: History::default(),
            voter_history: VoterHistory::default(),
            starts: 0,
            options: Options::new(Timing::shoal(NODE_TIMEOUT)),
            now: Instant::ORIGIN + NODE_TIMEOUT,
        };
        cluster.set_timing(cluster.options.timing);
        cluster.repair();
        cluster
    }

    pub fn set_timing(&mut self, mut timing: Timing) {
        timing.manual_timeout = checks::MANUAL_TIMEOUT;
        self.options = Options::new(timing);
        // The checks assume that only one shard has replicas, so no replica may migrate.
        self.options.migration_barrier = SIZE;
        for node in 0..SIZE {
            let config = Box::new(members::config(node));
            self.handle(node, Input::Options(config, self.options));
        }
    }

    /// Releases all held messages and starts the nodes that are down.
    pub fn repair(&mut self) {
        self.network.release_all();
        for node in 0..SIZE {
            if self.gossip(node).is_none() {
                self.restart(node, false, Recovery::Nothing);
            }
        }
        self.deliver_all();
    }

    /// Returns an error if the nodes, which must all be running, do not agree on the primaries.
    pub fn agreement(&self) -> Result<(), String> {
        let views = std::array::from_fn(|node| self.gossip(node).unwrap());
        self.history.agreement(views)?;
        self.voter_history.agreement(&parts(&self.nodes))
    }

    /// Advances the time by one tick, and delivers all messages that are not held.
    pub fn tick(&mut self) {
        self.now += TICK;
        for node in 0..SIZE {
            self.handle(node, Input::DataTurned(self.now));
            self.replicate(node);
            let coordinator = self.nodes[node].coordinator.as_ref();
            let deadline = coordinator.and_then(Coordinator::poll_timeout);
            if deadline.is_some_and(|deadline| deadline <= self.now) {
                self.handle(node, Input::Timeout);
            }
            self.history.check_manual_deadline(node, self.now);
        }
        self.deliver_all();
    }

    /// Updates a replica's replication link, which is up while its primary is reachable.
    fn replicate(&mut self, node: usize) {
        let Some(primary) = self.gossip(node).and_then(|it| it.myself().primary) else {
            return;
        };
        let source = (0..SIZE).find(|other| id(*other) == primary).unwrap();
        let is_up = self.gossip(source).is_some() && !self.network.is_held((source, node));
        let link = match self.nodes[node].link {
            _ if is_up => PrimaryLink::Up { last_io: self.now },
            PrimaryLink::Up { .. } => PrimaryLink::Down { since: self.now },
            unchanged => unchanged,
        };
        self.nodes[node].link = link;
        let has_data = link != PrimaryLink::Never;
        let status = DataStatus {
            primary: Some(primary),
            offset: if has_data { OFFSET } else { ReplOffset(0) },
            link,
        };
        self.handle(node, Input::Data(status));
        if self.nodes[node].data.driver.is_some() {
            self.feed(node, is_up.then_some(source));
        }
    }

    /// Sends the stream of `source` to a replica, and closes the replica's links to other nodes.
    fn feed(&mut self, replica: usize, source: Option<usize>) {
        for other in (0..SIZE).filter(|other| Some(*other) != source) {
            self.nodes[other].data.disconnect(self.now, &id(replica));
        }
        if let Some(source) = source {
            let [primary, follower] = self.nodes.get_disjoint_mut([source, replica]).unwrap();
            primary.data.feed(self.now, &mut follower.data);
            self.drain(source);
            self.drain(replica);
        }
    }

    pub fn deliver_all(&mut self) {
        while let Some(message) = self.network.take_next() {
            self.deliver(message);
        }
    }

    pub fn deliver(&mut self, Message { from, to, content }: Message) {
        match content {
            Content::Dial(link) if self.network.is_open(from, link) => {
                if self.gossip(to).is_none() {
                    self.network.close(from, link);
                    return self.change_link(from, link, LinkChange::ConnectRefused);
                }
                let (inbound, accepted) = self.network.accept((from, to), link);
                self.change_link(to, inbound, accepted);
                self.change_link(from, link, LinkChange::Connected { local_ip: ip(from) });
            }
            Content::Packet(link, bytes) if self.network.is_open(to, link) => {
                let before = View::of(self.gossip(to).unwrap());
                let packet = &bytes;
                let effects = self.handle(to, Input::Packet { link, packet });
                let packet = Packet::parse(packet, Dialect::Redis72).unwrap();
                let gossip = self.gossip(to).unwrap();
                checks::vote_request(&packet, &before, gossip, &effects);
                self.history.check_view(&packet, &before, gossip, self.now);
            }
            Content::Close(link) if self.network.is_open(to, link) => {
                self.network.close(to, link);
                self.change_link(to, link, LinkChange::Closed);
            }
            _ => {}
        }
    }

    pub fn kill(&mut self, node: usize) {
        self.nodes[node].coordinator = None;
        self.network.disconnect(node);
        self.history.note_crash(node);
    }

    /// Restarts a node. A `power_failure` loses the writes to nodes.conf that were not synced.
    pub fn restart(&mut self, node: usize, power_failure: bool, recovery: Recovery) {
        self.kill(node);
        let state = &mut self.nodes[node];
        if power_failure {
            state.written = state.synced.clone();
        }
        let conf = NodesConf::parse(&state.written).unwrap();
        let (seed, now) = (self.now.as_micros() + node as u64, clock(self.now));
        let gossip = Gossip::restore(members::config(node), conf, seed, now).unwrap();
        let mut coordinator = Coordinator::new(gossip, self.options, seed, now);
        self.starts += 1;
        coordinator
            .support_voters(Some(&state.written), self.starts)
            .unwrap();
        coordinator.support_sync_replication(SyncOptions::default());
        state.coordinator = Some(coordinator);
        state.data.restart(recovery);
        state.link = PrimaryLink::Never;
        self.handle(node, Input::Timeout);
    }

    pub fn fail_over(&mut self, node: usize, kind: ManualKind) {
        self.command(node, |it, now| it.submit(now, Command::Failover(kind)));
    }

    pub fn fail_over_unclean(&mut self, node: usize) {
        self.voter_history.clients.accept_loss = true;
        self.command(node, Coordinator::fail_over_unclean);
    }

    pub fn add_voters(&mut self, node: usize, voters: &[usize]) {
        let ids: Vec<_> = voters.iter().copied().map(id).collect();
        let names: Vec<_> = ids.iter().map(|id| id.as_str()).collect();
        self.command(node, |it, now| it.add_voters(now, &names));
    }

    pub fn remove_voter(&mut self, node: usize, voter: usize) {
        self.command(node, |it, now| it.remove_voter(now, id(voter).as_str()));
    }

    pub fn set_option(&mut self, node: usize, option: ClusterOption) {
        let ends_guarantee = option == ClusterOption::SyncReplication(SyncMode::No);
        self.voter_history.clients.accept_loss |= ends_guarantee;
        self.command(node, |it, now| it.set_cluster_option(now, option));
    }

    pub fn promote_newest_copies(&mut self) {
        for node in 0..SIZE {
            self.nodes[node].data.promotes_newest_copy = true;
            self.drain(node);
        }
    }

    /// Executes a read or a write if the node considers itself the owner of [`SLOT`].
    pub fn execute_on_slot(&mut self, node: usize, is_write: bool) {
        if self.gossip(node).and_then(|it| it.slot_owner(SLOT)) == Some(id(node)) {
            let clients = &mut self.voter_history.clients;
            self.nodes[node].data.execute(clients, is_write);
            self.drain(node);
        }
    }

    pub fn bump_epoch(&mut self, node: usize) {
        if self.gossip(node).is_some_and(|it| !checks::has_voters(it)) {
            self.history.note_epoch_without_election();
        }
        self.command(node, |it, now| it.submit(now, Command::BumpEpoch));
    }

    pub fn report_primary_shutdown(&mut self, node: usize) {
        let is_replica = self.gossip(node).is_some_and(|it| it.myself().is_replica());
        if is_replica {
            let notices = self.handle(node, Input::PrimaryEnds).notices;
            assert!(
                notices.contains(&Notice::InheritanceAccepted),
                "replica {node} ignores the shutdown of its primary"
            );
        }
    }

    fn gossip(&self, node: usize) -> Option<&Gossip> {
        self.nodes[node].coordinator.as_ref().map(|it| it.gossip())
    }

    fn change_link(&mut self, node: usize, link: LinkId, change: LinkChange) {
        self.handle(node, Input::Link { link, change });
    }

    fn command<T>(&mut self, node: usize, command: impl FnOnce(&mut Coordinator, Now) -> T) {
        if let Some(coordinator) = &mut self.nodes[node].coordinator {
            // A command that does not suit the node's role is rejected, and has no effect.
            command(coordinator, clock(self.now));
        }
        self.drain(node);
    }

    fn handle(&mut self, node: usize, input: Input<'_>) -> Effects {
        if let Some(coordinator) = &mut self.nodes[node].coordinator {
            coordinator.handle(clock(self.now), input).unwrap();
        }
        self.drain(node)
    }

    /// Runs a node's coordinator and data plane until neither has work, and checks the result.
    fn drain(&mut self, node: usize) -> Effects {
        let mut effects = Effects::default();
        while self.gossip(node).is_some() {
            self.perform_outputs(node, &mut effects);
            let state = &mut self.nodes[node];
            let coordinator = state.coordinator.as_mut().unwrap();
            let events: Vec<_> = std::iter::from_fn(|| coordinator.poll_voter_event()).collect();
            let clients = &mut self.voter_history.clients;
            let has_input = state.data.advance(clock(self.now), coordinator, clients);
            let nodes = parts(&self.nodes);
            if events.contains(&VoterEvent::NewestCopyChosen) {
                self.voter_history.check_newest_copy(node, &nodes);
            }
            self.voter_history.check(node, &nodes);
            if !has_input {
                break;
            }
        }
        effects
    }

    fn perform_outputs(&mut self, node: usize, effects: &mut Effects) {
        let state = &mut self.nodes[node];
        let coordinator = state.coordinator.as_mut().unwrap();
        while let Some(output) = coordinator.poll_output() {
            match output {
                Output::Transmit(transmit) => {
                    let packet = Packet::parse(&transmit.packet, Dialect::Redis72).unwrap();
                    let to = self.network.send(node, transmit.link, transmit.packet);
                    self.history
                        .check_sent(node, to, &packet, &state.synced_table);
                    effects.sent.push(packet.body);
                }
                Output::Connect { link, port, .. } => {
                    self.network.dial(node, link, usize::from(port - BUS_PORT));
                }
                Output::Close { link } => self.network.close(node, link),
                Output::Save { fsync } => {
                    state.written = coordinator.text_to_save(Dialect::Redis72);
                    if fsync {
                        state.synced = state.written.clone();
                        state.synced_table = coordinator.gossip().nodes_conf();
                    }
                }
                Output::PauseWrites { .. } => {
                    let paused = Input::WritesPaused(OFFSET);
                    coordinator.handle(clock(self.now), paused).unwrap();
                }
                Output::Notice(notice) => {
                    self.history
                        .check_notice((node, coordinator), &notice, state.link, self.now);
                    effects.notices.push(notice);
                }
                _ => {}
            }
        }
        self.history.check_state(node, coordinator.gossip());
    }
}
