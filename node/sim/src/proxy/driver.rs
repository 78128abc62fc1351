//! The sockets of a running proxy. Reads and writes are often partial.

use core::cell::RefCell;
use core::net::{Ipv4Addr, SocketAddr};
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use shoal_proxy::{Address, Config, ConnectionId, Output, Proxy, Stats};
use shoal_simnet::{Arrival, ConnId, HostId, Transport};
use shoal_simworld::{Connection, Draw, SimError, World};
use shoal_slots::Instant;

use super::Pipe;
use super::served::Served;

/// The number of timeouts at one instant from which a proxy counts as spinning.
const TIMEOUTS_MAX: u32 = 100;

pub(super) struct Driver {
    host: HostId,
    proxy: Proxy,
    hides_ordered: bool,
    sockets: BTreeMap<ConnectionId, Socket>,
    backlog: Vec<Rc<RefCell<Pipe>>>,
    pub(super) served: Served,
    /// Set whenever a connection to a node is closed.
    pub(super) has_closed_link: bool,
    pub(super) is_stopping: bool,
}

enum Peer {
    Client(Rc<RefCell<Pipe>>),
    Node(ConnId),
    Home(Connection),
}

struct Socket {
    peer: Peer,
    unread: Vec<u8>,
    is_connected: bool,
    /// Whether the peer has closed the connection, behind the unread bytes.
    has_ended: bool,
    /// Whether the proxy has been given the end of the input.
    is_drained: bool,
    is_paused: bool,
    /// Whether the proxy has asked for its output to be written.
    wants_write: bool,
    /// Whether the next read or write fails.
    is_doomed: bool,
}

impl Socket {
    const fn new(peer: Peer) -> Self {
        Self {
            is_connected: !matches!(peer, Peer::Node(_)),
            peer,
            unread: Vec::new(),
            has_ended: false,
            is_drained: false,
            is_paused: false,
            wants_write: false,
            is_doomed: false,
        }
    }

    fn close(self, world: &mut World, host: HostId) {
        let now = world.now();
        match self.peer {
            Peer::Client(pipe) => pipe.borrow_mut().is_closed = true,
            Peer::Node(conn) => world.network_mut().close(now, conn, host),
            Peer::Home(connection) => world.disconnect(connection),
        }
    }
}

impl Driver {
    pub(super) fn new(
        host: HostId,
        config: Config,
        hides_ordered: bool,
        now: Instant,
        seed: u64,
    ) -> Self {
        Self {
            host,
            proxy: Proxy::new(config, now, seed),
            hides_ordered,
            sockets: BTreeMap::new(),
            backlog: Vec::new(),
            served: Served::default(),
            has_closed_link: false,
            is_stopping: false,
        }
    }

    pub(super) fn stats(&self) -> Stats {
        self.proxy.stats()
    }

    pub(super) const fn refresh_topology(&mut self) {
        self.proxy.refresh_topology();
    }

    pub(super) fn connect(&mut self) -> Rc<RefCell<Pipe>> {
        let pipe = Rc::default();
        self.backlog.push(Rc::clone(&pipe));
        pipe
    }

    pub(super) fn stop(&mut self, now: Instant) {
        self.is_stopping = true;
        self.proxy.shut_down(now);
        let accepted = self
            .sockets
            .values()
            .filter_map(|socket| match &socket.peer {
                Peer::Client(pipe) => Some(pipe),
                Peer::Node(_) | Peer::Home(_) => None,
            });
        for pipe in accepted.chain(&self.backlog).chain(self.served.pipes()) {
            pipe.borrow_mut().is_stopping = true;
        }
    }

    pub(super) fn doom_link(&mut self, draw: &mut Draw) {
        let sockets = self.sockets.values_mut();
        let mut links = Vec::from_iter(sockets.filter(|it| matches!(it.peer, Peer::Node(_))));
        if !links.is_empty() {
            let index = draw.below(links.len() as u32);
            links[index as usize].is_doomed = true;
        }
    }

    pub(super) fn spare_links(&mut self) {
        for socket in self.sockets.values_mut() {
            socket.is_doomed = false;
        }
    }

    pub(super) fn has_clients(&self) -> bool {
        self.stats().clients > 0 || self.served.pipes().next().is_some()
    }

    pub(super) fn close_all(self, world: &mut World) {
        self.served.close_all(world);
        let waiting = self.backlog.into_iter().map(Peer::Client).map(Socket::new);
        for socket in self.sockets.into_values().chain(waiting) {
            socket.close(world, self.host);
        }
    }

    /// Reads all sockets, runs the timers, and then writes.
    pub(super) fn step(
        &mut self,
        world: &mut World,
        draw: &mut Draw,
        now: Instant,
    ) -> Result<(), SimError> {
        let (home, peer) = (self.home(), SocketAddr::from((Ipv4Addr::LOCALHOST, 50000)));
        for pipe in self.backlog.drain(..) {
            if !home.is_some_and(|home| self.served.offer(world, (home, peer), &pipe)) {
                let id = self.proxy.accept(now, peer);
                self.sockets.insert(id, Socket::new(Peer::Client(pipe)));
            }
        }
        if let Some(home) = home.filter(|_| self.is_stopping) {
            world.dismiss_proxy_port(home);
        }
        for (pipe, departure) in self.served.step(world, draw) {
            let id = self.proxy.adopt(now, departure);
            self.sockets.insert(id, Socket::new(Peer::Client(pipe)));
        }
        self.receive(world);
        for (id, socket) in &mut self.sockets {
            if !socket.is_paused && !socket.is_drained {
                read(&mut self.proxy, *id, socket, draw, now);
            }
        }
        let mut timeouts = 0;
        while self.proxy.deadline() <= now {
            self.proxy.handle_timeout(now);
            timeouts += 1;
            if timeouts == TIMEOUTS_MAX {
                return Err(SimError::Spins);
            }
        }
        self.perform_outputs(world, now);
        let writable = (self.sockets.iter()).filter(|(_, it)| it.wants_write && it.is_connected);
        for id in Vec::from_iter(writable.map(|it| *it.0)) {
            self.write(world, draw, id, now);
        }
        self.perform_outputs(world, now);
        Ok(())
    }

    /// Moves everything that has arrived to the sockets.
    fn receive(&mut self, world: &mut World) {
        for arrival in world.take_arrivals(self.host) {
            let is_receiver =
                |it: &&mut Socket| matches!(it.peer, Peer::Node(conn) if conn == arrival.conn());
            match (self.sockets.values_mut().find(is_receiver), arrival) {
                (None, _) | (_, Arrival::Accepted { .. }) => {}
                (Some(it), Arrival::Connected { .. }) => it.is_connected = true,
                (Some(it), Arrival::Delivered { payload, .. }) => {
                    it.unread.extend_from_slice(&payload);
                }
                (Some(it), Arrival::Refused { .. } | Arrival::Closed { .. }) => it.has_ended = true,
            }
        }
        for socket in self.sockets.values_mut() {
            match &socket.peer {
                Peer::Client(pipe) => {
                    let mut pipe = pipe.borrow_mut();
                    socket.unread.append(&mut pipe.requests);
                    socket.has_ended = pipe.is_closed;
                }
                Peer::Home(connection) => {
                    socket.unread.append(&mut world.receive(*connection));
                    socket.has_ended = !world.is_connected(*connection);
                }
                Peer::Node(_) => {}
            }
        }
    }

    fn perform_outputs(&mut self, world: &mut World, now: Instant) {
        while let Some(output) = self.proxy.poll_output() {
            match output {
                Output::Connect { id, address } if self.is_home(world, &address) => {
                    let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
                    let connection = self
                        .home()
                        .and_then(|it| world.connect_from(it, peer)?.ok());
                    self.add(now, id, connection.map(Peer::Home));
                }
                Output::Connect { id, address } => {
                    let (at, port) = (world.now(), address.port);
                    let conn = HostId::from_ip(&address.host).map(|to| {
                        (world.network_mut()).dial(at, self.host, to, port, Transport::Stream)
                    });
                    self.add(now, id, conn.map(Peer::Node));
                }
                Output::ConnectLocal(id) => {
                    let connection = self.home().and_then(|it| world.connect_internal(it));
                    self.add(now, id, connection.map(Peer::Home));
                }
                Output::Write(id) => self.update(id, |it| it.wants_write = true),
                Output::Pause(id) => self.update(id, |it| it.is_paused = true),
                Output::Resume(id) => self.update(id, |it| it.is_paused = false),
                Output::Close(id) => {
                    self.has_closed_link |= !id.is_client();
                    if let Some(socket) = self.sockets.remove(&id) {
                        socket.close(world, self.host);
                    }
                }
                Output::Notice(text) | Output::Warning(text) => {
                    world.note(self.host, format_args!("{text}"));
                }
                _ => {}
            }
        }
    }

    /// Returns the node in which the proxy runs.
    fn home(&self) -> Option<HostId> {
        let config = self.proxy.config();
        HostId::from_ip(&config.seeds.first().filter(|_| config.is_inside_node)?.host)
    }

    /// Returns whether a link to `address` is an in-memory pipe.
    fn is_home(&self, world: &World, address: &Address) -> bool {
        let home = self.home().and_then(|it| world.data(it));
        home.is_some_and(|it| self.proxy.node_at(address) == Some(it.view().me().id))
    }

    fn add(&mut self, now: Instant, id: ConnectionId, peer: Option<Peer>) {
        match peer {
            Some(peer) => _ = self.sockets.insert(id, Socket::new(peer)),
            None => self.proxy.handle_closed(now, id),
        }
    }

    fn update(&mut self, id: ConnectionId, change: fn(&mut Socket)) {
        self.sockets.get_mut(&id).into_iter().for_each(change);
    }

    fn write(&mut self, world: &mut World, draw: &mut Draw, id: ConnectionId, now: Instant) {
        let Some(socket) = self.sockets.get_mut(&id) else {
            return;
        };
        let mut bytes = self.proxy.output(id).to_vec();
        if self.hides_ordered && !id.is_client() {
            misspell_ordered(&mut bytes);
        }
        let count = transfer_size(bytes.len(), draw);
        socket.wants_write = count < bytes.len();
        self.proxy.consume_output(now, id, count);
        // A reset can discard bytes that the kernel has accepted.
        bytes.truncate(match socket.is_doomed {
            true => transfer_size(count, draw),
            false => count,
        });
        world.log_mut().digest_output(&bytes);
        match &socket.peer {
            _ if bytes.is_empty() => {}
            Peer::Client(pipe) if pipe.borrow().is_closed => self.proxy.handle_closed(now, id),
            Peer::Client(pipe) => pipe.borrow_mut().replies.append(&mut bytes),
            Peer::Home(connection) => world.send(*connection, &bytes),
            Peer::Node(conn) => {
                let at = world.now();
                (world.network_mut()).send(at, *conn, self.host, Bytes::from(bytes));
            }
        }
        if socket.is_doomed && draw.one_in(2) {
            self.proxy.handle_closed(now, id);
        } else if socket.is_doomed {
            // Later bytes must not follow a gap. The reset shows at the next read.
            (socket.is_connected, socket.has_ended) = (false, true);
        }
    }
}

fn read(proxy: &mut Proxy, id: ConnectionId, socket: &mut Socket, draw: &mut Draw, now: Instant) {
    if !socket.unread.is_empty() {
        let count = transfer_size(socket.unread.len(), draw).min(proxy.read_limit(id));
        if count > 0 {
            proxy.handle_input(now, id, socket.unread.drain(..count).as_slice());
        }
        if socket.is_doomed {
            proxy.handle_closed(now, id);
        }
    } else if socket.has_ended {
        socket.is_drained = true;
        match socket.peer {
            Peer::Client(_) => proxy.handle_end_of_input(now, id),
            _ => proxy.handle_closed(now, id),
        }
    }
}

/// Returns how many of `available` bytes one system call transfers.
pub(super) fn transfer_size(available: usize, draw: &mut Draw) -> usize {
    match draw.one_in(4) {
        true => draw.below(available as u32 + 1) as usize,
        false => available,
    }
}

/// Turns `CLIENT ORDERED` into an unknown subcommand. Only the first letter changes, so that a
/// partial write can end inside the word.
fn misspell_ordered(requests: &mut [u8]) {
    for at in 0..requests.len() {
        if requests[at] == b'O' && requests[at..].starts_with(b"ORDERED") {
            requests[at] = b'X';
        }
    }
}
