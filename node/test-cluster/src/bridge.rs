//! The event loop, which paces a simulated cluster by the real clock and relays its client sockets.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::{Duration, Instant};

use mio::net::TcpStream;
use mio::{Events, Interest, Poll, Token};
use shoal_sim::shoal_core::Rejected;
use shoal_sim::{Connection, HostId, Loss, World};

use crate::client::Client;
use crate::convergence::Convergence;
use crate::formation::{self, unix_time};
use crate::port::{NodePorts, Port};
use crate::setup::Setup;
use crate::topology::Topology;
use crate::{Error, Node};

/// The token of the waker. A listener's token is its node's index, and clients have higher tokens.
pub(crate) const WAKER: Token = Token(usize::MAX);
/// The most that the nodes' monotonic clocks advance at once. If the thread stalls for longer, for
/// example in a debugger or on an overloaded machine, the rest of the stall is skipped so that the
/// nodes do not flag each other as failed.
const MAX_STEP: Duration = Duration::from_millis(100);
const MAX_SLEEP: Duration = Duration::from_millis(50);
const READ_BUFFER_LEN: usize = 64 << 10;

/// A simulated cluster with the real sockets of its nodes and clients.
pub(crate) struct Bridge {
    pub(crate) world: World,
    nodes: Vec<Node>,
    /// The ports of each node, in the order of `nodes`.
    ports: Vec<NodePorts>,
    clients: BTreeMap<Token, Client>,
    next_token: usize,
    poll: Poll,
    events: Events,
    buffer: Vec<u8>,
    last_tick: Instant,
    /// Whether there may be work that no readiness event will announce.
    is_busy: bool,
}

impl Bridge {
    /// Forms a cluster, and opens its ports.
    pub(crate) fn new(poll: Poll, setup: Setup) -> Result<Self, Error> {
        let reserve = |_| NodePorts::reserve(setup.has_sentinel_port);
        let ports: io::Result<Vec<_>> = (0..setup.options.nodes).map(reserve).collect();
        let ports = ports.map_err(|error| Error::io("reserve a loopback port", &error))?;
        let (world, nodes) = formation::form(setup, &ports)?;
        let mut bridge = Self {
            world,
            nodes,
            next_token: ports.len(),
            ports,
            clients: BTreeMap::new(),
            poll,
            events: Events::with_capacity(256),
            buffer: vec![0; READ_BUFFER_LEN],
            last_tick: Instant::now(),
            is_busy: false,
        };
        for node in bridge.nodes.clone() {
            bridge.listen(node)?;
        }
        Ok(bridge)
    }

    pub(crate) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(crate) fn topology(&self) -> Topology<'_> {
        Topology::new(&self.world, &self.nodes)
    }

    pub(crate) fn convergence(&mut self) -> Convergence<'_> {
        Convergence::new(&mut self.world, &self.nodes)
    }

    /// Sleeps until a socket is ready, a node's timer is due or the waker is called, and then
    /// advances the nodes' clocks.
    pub(crate) fn wait(&mut self) -> Result<(), Error> {
        let timeout = match self.world.time_to_next_event() {
            _ if self.is_busy => Duration::ZERO,
            time => time.map_or(MAX_SLEEP, |time| time.min(MAX_SLEEP)),
        };
        match self.poll.poll(&mut self.events, Some(timeout)) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => result.map_err(|error| Error::io("poll the sockets", &error))?,
        }
        for event in &self.events {
            if let Some(ports) = self.ports.get_mut(event.token().0) {
                ports.iter_mut().for_each(|port| port.is_readable = true);
            } else if let Some(client) = self.clients.get_mut(&event.token()) {
                client.is_readable = true;
            }
        }
        self.tick()
    }

    /// Accepts connections, executes their input and writes their output, except on paused nodes.
    pub(crate) fn relay(&mut self) -> Result<(), Error> {
        self.is_busy = false;
        for index in 0..self.nodes.len() {
            let host = self.nodes[index].host;
            if self.world.is_process_suspended(host) {
                continue;
            }
            if let Some((stream, peer)) = self.ports[index].data.accept() {
                self.add_client(host, stream, |world| world.connect_from(host, peer));
            }
            let sentinel = self.ports[index].sentinel.as_mut();
            if let Some((stream, peer)) = sentinel.and_then(Port::accept) {
                self.add_client(host, stream, |world| {
                    world.connect_sentinel_from(host, peer)
                });
            }
        }
        for client in self.clients.values_mut() {
            if !self.world.is_process_suspended(client.host) {
                self.is_busy |= client.read(&mut self.world, &mut self.buffer);
            }
        }
        // This tick delivers writes to the replicas before the clients receive the replies, so a
        // test that kills a primary right after a write has a predictable result.
        self.tick()?;
        for client in self.clients.values_mut() {
            if !self.world.is_process_suspended(client.host) {
                self.is_busy |= client.write(&mut self.world);
            }
        }
        self.close_finished_sockets();
        Ok(())
    }

    /// Runs a call from another thread. The next `wait` does not sleep, because several calls may
    /// share one wakeup.
    pub(crate) fn execute(&mut self, call: impl FnOnce(&mut Self)) {
        call(self);
        self.is_busy = true;
    }

    fn tick(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        let elapsed = now - std::mem::replace(&mut self.last_tick, now);
        let result = self.world.tick(elapsed.min(MAX_STEP), unix_time());
        result.map_err(Error::simulation)
    }

    /// Connects an accepted socket to its node. Any failure closes the socket.
    fn add_client(
        &mut self,
        host: HostId,
        mut stream: TcpStream,
        connect: impl FnOnce(&mut World) -> Option<Result<Connection, Rejected>>,
    ) {
        // More connections may be queued.
        self.is_busy = true;
        let token = Token(self.next_token);
        self.next_token += 1;
        let (registry, interest) = (
            self.poll.registry(),
            Interest::READABLE | Interest::WRITABLE,
        );
        if stream.set_nodelay(true).is_err()
            || registry.register(&mut stream, token, interest).is_err()
        {
            return;
        }
        match connect(&mut self.world) {
            Some(Ok(connection)) => {
                let client = Client::new(host, stream, connection);
                self.clients.insert(token, client);
            }
            Some(Err(rejected)) => drop(stream.write(&rejected.reply)),
            None => {}
        }
    }

    /// Closes the connections that have ended, and all sockets of the nodes that have exited.
    fn close_finished_sockets(&mut self) {
        for (node, ports) in self.nodes.iter().zip(&mut self.ports) {
            if !self.world.is_running(node.host) {
                ports.iter_mut().for_each(Port::close);
            }
        }
        let is_finished =
            |client: &Client| client.is_closed() || !self.world.is_running(client.host);
        let finished = self.clients.extract_if(.., |_, client| is_finished(client));
        for (_, client) in finished.collect::<Vec<_>>() {
            client.close(&mut self.world);
        }
    }

    /// Ends a node's process, if it is running, and closes its sockets.
    pub(crate) fn kill(&mut self, node: Node) {
        self.world.crash(node.host, Loss::Nothing);
        self.close_finished_sockets();
    }

    /// Starts a node that is down.
    pub(crate) fn start(&mut self, node: Node) -> Result<(), Error> {
        self.listen(node)?;
        self.world.restart(node.host).map_err(Error::simulation)
    }

    fn listen(&mut self, node: Node) -> Result<(), Error> {
        let (registry, token) = (self.poll.registry(), Token(node.index()));
        let mut ports = self.ports[node.index()].iter_mut();
        let result = ports.try_for_each(|port| port.listen(registry, token));
        result.map_err(|error| Error::io(&format!("open the port of {node}"), &error))
    }
}
