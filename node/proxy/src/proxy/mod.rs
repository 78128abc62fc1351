//! The interface to the driver.

mod clients;
mod links;
mod outage;
mod relief;
mod sweep;

use core::fmt;
use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;

use shoal_relay::Departure;
use shoal_slots::{Address, Instant, NodeId};

use crate::client::Client;
use crate::context::{Context, Errand, NOTICES_MAX, OUTPUT_MAX, Pressure};
use crate::id::{ClientId, Kind, Table};
use crate::link::Owner;
use crate::session::Session;
use crate::{Config, ConnectionId, Output, Stats, wire};

/// The interval of the periodic work, during which the proxy has connections.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// The most connections for which debug builds check the invariants, which takes linear time.
const CHECKED_CONNECTIONS_MAX: usize = 64;

/// A proxy, with all its connections to clients and nodes.
///
/// After any call that takes the time, call [`poll_output`](Self::poll_output) until it returns
/// `None`, and read the [`deadline`](Self::deadline) again. Calls with the ID of a closed connection
/// have no effect.
pub struct Proxy {
    cx: Context,
    clients: Clients,
    sweep_at: Instant,
    /// The earliest time for closing idle links in favor of new ones.
    reclaim_at: Instant,
}

/// The clients, and those among them that have something to do.
struct Clients {
    table: Table<Client>,
    queue: VecDeque<ClientId>,
}

impl Clients {
    /// Returns a client, which will run before the current call ends.
    #[inline]
    fn touch(&mut self, id: ClientId) -> Option<&mut Client> {
        let client = self.table.get_mut(id)?;
        if !core::mem::replace(&mut client.is_queued, true) {
            self.queue.push_back(id);
        }
        Some(client)
    }

    #[inline]
    fn session(&mut self, id: ClientId) -> Option<&mut Session> {
        self.touch(id).map(|it| &mut it.session)
    }

    fn ids(&self) -> Vec<ClientId> {
        self.table.iter().map(|it| it.0).collect()
    }
}

impl Proxy {
    /// Creates a proxy, which starts by asking a seed for the topology. `seed` determines its
    /// random choices.
    #[must_use]
    pub fn new(config: Config, now: Instant, seed: u64) -> Self {
        let mut proxy = Self {
            cx: Context::new(config, now, seed),
            clients: Clients {
                table: Table::new(Kind::Client),
                queue: VecDeque::new(),
            },
            sweep_at: now,
            reclaim_at: now,
        };
        proxy.run();
        proxy
    }

    /// Returns the options.
    #[must_use]
    pub const fn config(&self) -> &Config {
        &self.cx.config
    }

    /// Changes the options. They apply from the next command or connection.
    ///
    /// The [catalog](Config::catalog) stays the same, because commands in flight depend on it.
    pub fn set_config(&mut self, mut config: Config) {
        config.catalog = self.cx.config.catalog.clone();
        self.cx.streamed_sizes = config.streamed_sizes();
        self.cx.config = config;
        self.cx.scripts.shrink_to(self.cx.config.scripts_max());
        self.cx.update_pressure();
    }

    /// Registers the connection of a client at the address `peer`.
    pub fn accept(&mut self, now: Instant, peer: SocketAddr) -> ConnectionId {
        let id = self.add_client(now, peer);
        self.run();
        id
    }

    /// Registers the connection of a client that the proxy's own node has served so far.
    #[doc(hidden)]
    pub fn adopt(&mut self, now: Instant, departure: Departure) -> ConnectionId {
        // An unknown address must not pass for a local one.
        let unknown = SocketAddr::from(([0; 4], 0));
        let id = self.add_client(now, departure.state.address.parse().unwrap_or(unknown));
        if let Some(client) = self.clients.touch(id) {
            client.adopt(&self.cx, departure);
        }
        self.run();
        id
    }

    fn add_client(&mut self, now: Instant, peer: SocketAddr) -> ConnectionId {
        let cx = &mut self.cx;
        cx.now = now;
        let is_full = self.clients.table.len() >= cx.config.max_clients;
        let id = self
            .clients
            .table
            .insert_with(|id| Client::new(cx, id, peer));
        cx.counters().clients += 1;
        if let Some(session) = self.clients.session(id).filter(|_| is_full) {
            cx.counters().refused_connections += 1;
            session.close_with(wire::error("ERR max number of clients reached"));
        }
        id
    }

    /// Sets the address to which a client has connected, for `laddr` in `CLIENT LIST` and its filter.
    pub fn set_local_address(&mut self, id: ConnectionId, address: SocketAddr) {
        if let Some(client) = self.clients.table.get_mut(id).filter(|_| id.is_client()) {
            client.session.set_local_address(address);
        }
    }

    /// Returns whether [`read_limit`](Self::read_limit) limits the reads of any connection.
    #[inline]
    #[must_use]
    pub fn limits_reads(&self) -> bool {
        self.cx.pressure >= Pressure::Tight
    }

    /// Returns the most bytes to read from a connection at once, which is never 0. The proxy accepts
    /// more, but may then have to close clients that could have waited.
    #[must_use]
    pub fn read_limit(&self, id: ConnectionId) -> usize {
        match id.kind() {
            Kind::Client if self.limits_reads() => {
                let grant = self.clients.table.get(id).map_or(0, |it| it.intake.grant());
                grant.max(self.cx.allowance())
            }
            Kind::Link if self.cx.pressure == Pressure::Short => {
                // A reply that is being dropped needs no memory, and others wait behind it.
                let link = self
                    .cx
                    .links
                    .get(id)
                    .filter(|it| it.owner == Owner::Retired);
                let client = link.and_then(|it| self.clients.table.get(it.clients().next()?));
                match client.is_some_and(|it| !it.session.exchange.awaits(id)) {
                    true => OUTPUT_MAX,
                    false => self.cx.reply_allowance(),
                }
            }
            _ => usize::MAX,
        }
    }

    /// Handles bytes that were read from a connection.
    pub fn handle_input(&mut self, now: Instant, id: ConnectionId, bytes: &[u8]) {
        let cx = &mut self.cx;
        cx.now = now;
        match id.kind() {
            Kind::Client => {
                if let Some(client) = self.clients.touch(id) {
                    client.session.traffic().bytes_received += bytes.len() as u64;
                    client.handle_input(cx, bytes);
                }
            }
            Kind::Link => self.read_link(id, bytes),
            _ => cx.discovery.handle_input(
                (id, now),
                bytes,
                &mut cx.topology,
                &cx.config,
                &mut cx.outbox,
            ),
        }
        self.run();
    }

    /// Handles the end of a connection's input. A client still gets the replies to the commands that
    /// it has sent, unless they would have to wait. Stop reading from the connection.
    pub fn handle_end_of_input(&mut self, now: Instant, id: ConnectionId) {
        self.handle_end(now, id, false);
    }

    /// Handles a connection that could not be opened, read or written.
    pub fn handle_closed(&mut self, now: Instant, id: ConnectionId) {
        self.handle_end(now, id, true);
    }

    fn handle_end(&mut self, now: Instant, id: ConnectionId, is_disconnected: bool) {
        self.cx.now = now;
        match id.kind() {
            Kind::Client => {
                if let Some(client) = self.clients.touch(id) {
                    client.leave(&mut self.cx, is_disconnected);
                }
            }
            Kind::Link => self.lose_link(id),
            _ => (self.cx.discovery).handle_closed(id, &self.cx.config, &mut self.cx.outbox),
        }
        self.run();
    }

    /// Returns the bytes to write to a connection.
    #[must_use]
    pub fn output(&self, id: ConnectionId) -> &[u8] {
        let buffer = match id.kind() {
            Kind::Client => self
                .clients
                .table
                .get(id)
                .map(|it| &it.session.exchange.output),
            Kind::Link => self.cx.links.get(id).map(|it| it.output()),
            _ => self.cx.discovery.output(id),
        };
        buffer.map_or(&[], |it| it.as_slice())
    }

    /// Removes `count` bytes from the start of a connection's output.
    ///
    /// The proxy assumes that a node has received none of the bytes that are not consumed, and may
    /// send them elsewhere. Report every write before any other call, and a write whose result is
    /// unknown as complete. Consume nothing before the connection is established.
    pub fn consume_output(&mut self, now: Instant, id: ConnectionId, count: usize) {
        let cx = &mut self.cx;
        cx.now = now;
        match id.kind() {
            Kind::Client => {
                if let Some(client) = self.clients.touch(id) {
                    client.session.traffic().bytes_sent += count as u64;
                    client.consume_output(cx, count);
                    self.run_clients();
                }
            }
            Kind::Link => {
                let memory = (cx.config.memory_limit(), cx.pressure >= Pressure::Tight);
                cx.links.consume_output(id, count, memory, &mut cx.outbox);
                if count > 0 {
                    outage::note_write(cx, id);
                }
                if let Some(client) = cx.links.get(id).and_then(|it| it.uploader()) {
                    self.clients.touch(client);
                    self.run_clients();
                }
            }
            _ => cx.discovery.consume_output(id, count),
        }
        self.check_invariants();
    }

    /// Returns the next action for the driver.
    pub fn poll_output(&mut self) -> Option<Output> {
        let output = self.cx.outbox.pop_front()?;
        if let Output::Close(id) = output {
            match id.kind() {
                Kind::Client => self.clients.table.release(id),
                Kind::Link => self.cx.links.release(id),
                _ => self.cx.discovery.release(id),
            }
        }
        Some(output)
    }

    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout).
    #[must_use]
    pub fn deadline(&self) -> Instant {
        let (cx, has_clients) = (&self.cx, self.clients.table.len() > 0);
        let others = [
            cx.waiting.first().map(|it| it.0),
            cx.flush_at,
            cx.tick_at,
            (has_clients || cx.links.len() > 0).then_some(self.sweep_at),
        ];
        (others.into_iter().flatten()).fold(cx.discovery.deadline(has_clients), Instant::min)
    }

    /// Does the work that is due.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.cx.now = now;
        self.wake_until(now);
        if self.cx.flush_at.take_if(|at| *at <= now).is_some() {
            for id in self.cx.unflushed.drain(..) {
                self.clients.touch(id).into_iter().for_each(Client::flush);
            }
        }
        if self.cx.tick_at.take_if(|at| *at <= now).is_some() {
            self.cx.update_pressure();
            self.tick();
        }
        if now >= self.sweep_at {
            (self.sweep_at, self.cx.notices_left) = (now + SWEEP_INTERVAL, NOTICES_MAX);
            let clients = self.clients.table.iter_mut();
            let due = clients.filter_map(|(id, client)| client.sweep(&mut self.cx).then_some(id));
            for id in Vec::from_iter(due) {
                self.clients.touch(id);
            }
            // The probes come first, because a handshake that times out delays new links to its node.
            self.probe_primaries();
            self.sweep_links();
            self.dismiss_unserved_clients();
        }
        self.run();
    }

    /// Asks a node for the topology soon. A driver inside a node calls this when the node's own
    /// view of the cluster has changed.
    pub const fn refresh_topology(&mut self) {
        self.cx.discovery.request_from_own_node();
    }

    /// Returns the ID of the working node at `address`, if it is known. A driver inside that node
    /// can carry out [`Output::Connect`] without a socket.
    #[must_use]
    pub fn node_at(&self, address: &Address) -> Option<NodeId> {
        self.cx.topology.id_at(address)
    }

    /// Starts a graceful shutdown. Every client is closed once its commands in flight are answered.
    /// The nodes are asked to end blocking commands as if they had timed out. The shutdown is
    /// complete when [`Stats::clients`] is 0. Limit its time, because a node may refuse that request.
    pub fn shut_down(&mut self, now: Instant) {
        (self.cx.now, self.cx.is_shutting_down) = (now, true);
        for id in self.clients.ids() {
            self.clients.touch(id);
        }
        self.run();
    }

    /// Returns the current figures.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.cx.stats()
    }

    /// Carries out everything that the current call has made possible.
    fn run(&mut self) {
        loop {
            self.run_clients();
            if self.cx.topology.take_change() {
                for id in self.clients.ids() {
                    if let Some(session) = self.clients.session(id) {
                        session.handle_new_map(&mut self.cx);
                        session.reach_all_primaries(&mut self.cx);
                    }
                }
                self.close_links_of_gone_nodes();
            } else if self.cx.discovery.take_confirmation() {
                self.wake_until(Instant::from_micros(u64::MAX));
            } else if self.cx.is_within_limit() || !self.evict() {
                break;
            }
        }
        let cx = &mut self.cx;
        if cx.now >= cx.discovery.deadline(self.clients.table.len() > 0) {
            let (topology, config) = (&cx.topology, &cx.config);
            (cx.discovery).handle_timeout(cx.now, topology, config, &mut cx.random, &mut cx.outbox);
        }
        self.check_invariants();
    }

    #[inline]
    fn run_clients(&mut self) {
        loop {
            self.run_queue();
            match self.cx.errands.pop() {
                Some(Errand::Query(client)) => self.answer_query(client),
                Some(Errand::Abandon(link)) => self.close_abandoned_link(link),
                Some(Errand::Close(link)) => self.close_link(link),
                Some(Errand::Reclaim) => self.reclaim_links(),
                None if self.cx.admission.has_waiters() && self.wake_waiter() => {}
                None if self.cx.turns.has_waiters() && self.wake_link() => {}
                None => return,
            }
        }
    }

    /// Lets the next link complete its push. Returns `false` if it must wait.
    #[cold]
    fn wake_link(&mut self) -> bool {
        let cx = &mut self.cx;
        let has_room = cx.memory() < cx.config.max_memory / 4 * 3;
        let is_due = has_room && !cx.turns.is_taken(&cx.links);
        if is_due {
            cx.turns.advance(&mut cx.links, &mut cx.outbox);
        }
        is_due
    }

    /// Lets the next waiter take its grant. Returns `false` if there is no room for one.
    #[cold]
    fn wake_waiter(&mut self) -> bool {
        let next = self.cx.admission.next(self.cx.memory(), &self.cx.config);
        next.and_then(|it| self.clients.touch(it.0)).is_some()
    }

    #[inline]
    fn run_queue(&mut self) {
        let cx = &mut self.cx;
        while let Some(id) = self.clients.queue.pop_front() {
            let Some(client) = self.clients.table.get_mut(id) else {
                continue;
            };
            client.is_queued = false;
            if client.run(cx) {
                cx.client_memory -= client.accounted;
                cx.counters().tls_memory -= client.tls_memory;
                cx.counters().clients -= 1;
                cx.outbox.push_back(Output::Close(id));
                self.clients.table.remove(id);
            }
            cx.update_pressure();
        }
    }

    /// Ends the pauses that last at most until `time`.
    fn wake_until(&mut self, time: Instant) {
        while self.cx.waiting.first().is_some_and(|it| it.0 <= time)
            && let Some((_, id)) = self.cx.waiting.pop_first()
        {
            if let Some(session) = self.clients.session(id) {
                session.exchange.wake(&mut self.cx);
            }
        }
    }

    /// In debug builds, panics if a count or an index differs from the state that it summarizes.
    fn check_invariants(&self) {
        let (cx, clients) = (&self.cx, &self.clients.table);
        if !cfg!(debug_assertions) || clients.len() + cx.links.len() > CHECKED_CONNECTIONS_MAX {
            return;
        }
        let (mut count, mut memory) = (0, 0);
        for (id, client) in clients.iter() {
            client.check_invariants(cx);
            let wake_at = client.session.exchange.job.hold.wake_at;
            assert!(wake_at.is_none_or(|at| cx.waiting.contains(&(at, id))));
            (count, memory) = (count + 1, memory + client.accounted);
        }
        assert_eq!((count, memory), (clients.len(), cx.client_memory));
        assert_eq!(count as u64, cx.stats().clients);
        assert!(cx.waiting.len() <= count && self.clients.queue.is_empty());
        assert_eq!(cx.unflushed.is_empty(), cx.flush_at.is_none());
        let intakes = clients.iter().map(|(id, it)| (id, it.intake.state()));
        cx.admission.check_invariants(intakes);
        cx.links.check_invariants();
        cx.scripts.check_invariants();
    }
}

/// Omits all buffers, which contain keys, values and passwords.
impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (f.debug_struct("Proxy").field("stats", &self.stats())).finish_non_exhaustive()
    }
}
