//! A cluster of coordinators, its virtual clock and its event loop.

use core::time::Duration;
use std::collections::VecDeque;

use bytes::Bytes;
use shoal_coordinator::{
    Command, CommandError, Coordinator, Input, MemberEvent, Options, Output, Reply, Timing,
    VoterEvent,
};
use shoal_gossip::{Config, Gossip, RestoreError};
use shoal_simnet::{Faults, HostId, Network};
use shoal_slots::{Instant, NodeId, Now};

use crate::node::Node;

/// The wall-clock time at the start of a simulation, in microseconds since the Unix epoch.
const UNIX_START: u64 = 1_700_000_000_000_000;

/// Coordinators that are connected by a simulated network. See the crate documentation for an
/// example.
///
/// Methods that take a [`HostId`] panic if [`Self::add`] or [`Self::add_with`] did not return it.
///
/// ```
/// use std::time::Duration;
/// use shoal_simbus::SimCluster;
///
/// let mut cluster = SimCluster::new(42);
/// let host = cluster.add(Duration::from_secs(2));
/// let deadline = cluster.now() + Duration::from_millis(100);
/// while let Some((host, event)) = cluster.poll(deadline) {
///     println!("{host}: {event:?}");
/// }
/// cluster.crash(host);
/// assert!(!cluster.is_running(host));
/// ```
#[derive(Debug)]
pub struct SimCluster {
    network: Network<Bytes>,
    nodes: Vec<Node>,
    events: VecDeque<(HostId, Event)>,
    now: Instant,
    seed: u64,
}

impl SimCluster {
    /// Creates a cluster without nodes, on a network without faults, at [`Instant::ORIGIN`].
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            network: Network::new(seed, Faults::default()),
            nodes: Vec::new(),
            events: VecDeque::new(),
            now: Instant::ORIGIN,
            seed,
        }
    }

    /// Starts a node with [`Timing::shoal`] and otherwise default settings. The node knows no other
    /// node until [`Self::meet`] is called.
    pub fn add(&mut self, node_timeout: Duration) -> HostId {
        let mut config = Config::new(6379, 16379);
        config.node_timeout = node_timeout;
        self.add_with(config, Options::new(Timing::shoal(node_timeout)))
    }

    /// Like [`Self::add`], but with the given membership and failover settings.
    pub fn add_with(&mut self, config: Config, options: Options) -> HostId {
        let host = HostId(self.nodes.len() as u32);
        let (seed, now) = (self.next_seed(), self.clock());
        self.network.listen(host, config.announce.bus_port);
        let gossip = Gossip::new(config, seed, now);
        self.nodes.push(Node::new(host, gossip, options, seed, now));
        self.drain(host);
        host
    }

    /// Lets a node take part in voter mode, also after a restart. Call this right after adding the
    /// node; a second call has no effect.
    ///
    /// Use [`Self::call`] to choose the voters, and to pass commands to [`Coordinator::submit`]
    /// instead of [`Self::execute`].
    pub fn support_voters(&mut self, host: HostId) {
        if self.coordinator(host).voters().is_none() {
            let seed = self.next_seed();
            self.node_mut(host).support_voters(String::new(), seed);
            self.drain(host);
        }
    }

    /// Runs the cluster until a node has an event for its service, and returns that node and the
    /// event. Returns `None` once the virtual time has reached `deadline`.
    pub fn poll(&mut self, deadline: Instant) -> Option<(HostId, Event)> {
        while self.events.is_empty() && self.step(deadline) {}
        self.events.pop_front()
    }

    /// Processes one arrival or timeout. Returns `false` if none is due by `deadline`.
    fn step(&mut self, deadline: Instant) -> bool {
        let timeouts = (0..).map(HostId).zip(&self.nodes);
        let timeouts = timeouts.filter_map(|(host, node)| Some((node.poll_timeout()?, Some(host))));
        let arrival = self.network.next_arrival().map(|at| (at, None));
        let next = timeouts.chain(arrival).min();
        let Some((at, timed_out)) = next.filter(|(at, _)| *at <= deadline) else {
            self.now = self.now.max(deadline);
            return false;
        };
        self.now = self.now.max(at);
        if let Some(host) = timed_out {
            self.handle(host, Input::Timeout);
        } else if let Some(arrival) = self.network.poll(self.now) {
            let (host, now) = (arrival.host(), self.clock());
            if self.is_running(host) {
                self.node_mut(host).handle_arrival(now, arrival);
                self.drain(host);
            }
        }
        true
    }

    /// Passes an input from the service to a node's coordinator. A crashed node ignores it.
    pub fn handle(&mut self, host: HostId, input: Input<'_>) {
        if self.is_running(host) {
            let now = self.clock();
            self.node_mut(host).handle(now, input);
            self.drain(host);
        }
    }

    /// Executes an administrative command on a node. On a crashed node, the command sends and saves
    /// nothing.
    ///
    /// # Errors
    /// Returns the error of [`Coordinator::execute`].
    pub fn execute(&mut self, host: HostId, command: Command<'_>) -> Result<Reply, CommandError> {
        self.call(host, |coordinator, now| coordinator.execute(now, command))
    }

    /// Calls `method` with a node's coordinator and the current time, and then performs the
    /// coordinator's outputs. On a crashed node, the call sends and saves nothing.
    pub fn call<T>(&mut self, host: HostId, method: impl FnOnce(&mut Coordinator, Now) -> T) -> T {
        let now = self.clock();
        let result = method(&mut self.node_mut(host).coordinator, now);
        self.drain(host);
        result
    }

    /// Executes [`Command::Meet`] on `host` with the address of `other`.
    ///
    /// # Errors
    /// Returns the error of [`Coordinator::execute`].
    pub fn meet(&mut self, host: HostId, other: HostId) -> Result<Reply, CommandError> {
        let ports = &self.coordinator(other).gossip().config().announce;
        let command = Command::Meet {
            host: &other.to_string(),
            port: ports.port.into(),
            bus_port: Some(ports.bus_port.into()),
        };
        self.execute(host, command)
    }

    /// Stops a node, closes its connections and discards its pending events.
    pub fn crash(&mut self, host: HostId) {
        self.node_mut(host).running = false;
        self.network.crash(self.now, host);
        self.events.retain(|(owner, _)| *owner != host);
    }

    /// Starts a node again from the nodes.conf that it last saved. Crashes a running node first.
    ///
    /// # Errors
    /// Returns the error of [`Gossip::restore`].
    pub fn restart(&mut self, host: HostId) -> Result<(), RestoreError> {
        self.crash(host);
        let (seed, now) = (self.next_seed(), self.clock());
        let node = self.node_mut(host);
        let config = node.coordinator.gossip().config().clone();
        let bus_port = config.announce.bus_port;
        let gossip = Gossip::restore(config, node.saved.clone(), seed, now)?;
        let saved_text = node.saved_text.take();
        *node = Node::new(host, gossip, node.options, seed, now);
        if let Some(text) = saved_text {
            node.support_voters(text, seed.rotate_left(32));
        }
        self.network.listen(host, bus_port);
        self.drain(host);
        Ok(())
    }

    /// Returns the network, for injecting partitions, latency and packet loss.
    pub const fn network_mut(&mut self) -> &mut Network<Bytes> {
        &mut self.network
    }

    /// Returns the virtual time.
    #[must_use]
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// Returns a node's coordinator. For a crashed node, this is its state at the crash.
    #[must_use]
    pub fn coordinator(&self, host: HostId) -> &Coordinator {
        &self.nodes[host.0 as usize].coordinator
    }

    /// Returns a node's ID.
    #[must_use]
    pub fn id(&self, host: HostId) -> NodeId {
        self.coordinator(host).gossip().my_id()
    }

    /// Returns `false` from a node's crash until its restart.
    #[must_use]
    pub fn is_running(&self, host: HostId) -> bool {
        self.nodes[host.0 as usize].running
    }

    fn node_mut(&mut self, host: HostId) -> &mut Node {
        &mut self.nodes[host.0 as usize]
    }

    fn drain(&mut self, host: HostId) {
        let now = self.clock();
        let node = &mut self.nodes[host.0 as usize];
        while node.running
            && let Some(event) = node.poll(now, &mut self.network)
        {
            self.events.push_back((host, event));
        }
    }

    const fn clock(&self) -> Now {
        Now {
            instant: self.now,
            unix_micros: UNIX_START + self.now.as_micros(),
        }
    }

    /// Returns a seed that no other node of this cluster has. The large odd step keeps the seeds of
    /// clusters with consecutive seeds apart.
    const fn next_seed(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        self.seed
    }
}

/// An event that a node's coordinator has for its service.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Event {
    /// Any output except `Transmit`, `Connect`, `Close`, `LookUp` and `Save`, which the cluster
    /// performs itself.
    Output(Output),
    /// A membership change.
    Member(MemberEvent),
    /// An event of voter mode, after [`SimCluster::support_voters`].
    Voter(VoterEvent),
}
