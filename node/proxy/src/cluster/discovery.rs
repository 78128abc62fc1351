//! Decides when to ask for the topology, which node to ask, and whether to trust its answer.

use core::time::Duration;

use rand_core::Rng;
use shoal_slots::{Address, Instant, NodeId};

use super::Topology;
use super::query::Connection;
use crate::buffer::Buffer;
use crate::id::{ConnectionId, Kind, Table};
use crate::output::Outbox;
use crate::{Config, Output};

/// The intervals between two queries, with and without clients.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between two queries while commands are waiting or redirected.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Discovery {
    /// Contains at most the connection `current`.
    connections: Table<Connection>,
    current: ConnectionId,
    /// Selects the node for the next connection.
    turn: usize,
    /// Whether the last connection was to the node in which the proxy runs.
    is_local: bool,
    /// The ID of that node, which the topology lists at another address than the first seed.
    own_id: Option<NodeId>,
    /// The number and the time of the last query.
    started: u64,
    started_at: Instant,
    /// The number of the last query that has succeeded.
    answered: u64,
    /// The number of the last query that was answered by a node that is not cut off.
    confirmed: u64,
    /// The time of the first answer since then, all of which came from nodes that are cut off.
    cut_off_since: Option<Instant>,
    /// The number of the query that sessions are waiting for.
    awaited: u64,
    /// Whether the topology is suspected to be outdated.
    is_wanted: bool,
    /// Whether to ask another node, because this one's answers have not helped.
    should_rotate: bool,
    /// Whether to ask the proxy's own node again, because its view has changed.
    should_return: bool,
    /// Whether a session waits for a query that has succeeded.
    has_news: bool,
    has_failed: bool,
    /// The number of further answers to ignore if they come from nodes that are cut off.
    skips_left: usize,
    /// The last reason for a failure that was logged.
    logged: String,
}

impl Discovery {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            connections: Table::new(Kind::Discovery),
            current: ConnectionId::NONE,
            turn: 0,
            is_local: false,
            own_id: None,
            started: 0,
            started_at: now,
            answered: 0,
            confirmed: 0,
            cut_off_since: None,
            awaited: 1,
            is_wanted: true,
            should_rotate: false,
            should_return: false,
            has_news: false,
            has_failed: false,
            skips_left: 0,
            logged: String::new(),
        }
    }

    /// Asks for a query soon.
    pub(crate) const fn request(&mut self) {
        self.is_wanted = true;
    }

    /// Asks for a query soon, which goes to the proxy's own node if it has one.
    pub(crate) const fn request_from_own_node(&mut self) {
        self.is_wanted = true;
        self.should_return |= self.own_id.is_some() && !self.is_local;
    }

    /// Asks for a query to another node soon, because commands are waiting. The current node may be
    /// cut off from the others.
    ///
    /// A proxy inside a node changes nodes only on evidence. Its own node announces a failover at
    /// once, whereas a query to the failed primary would delay the commands by [`TIMEOUT`].
    pub(crate) const fn request_elsewhere(&mut self) {
        self.is_wanted = true;
        self.should_rotate |= self.own_id.is_none();
    }

    /// Asks for a query that starts after this call. Returns its number.
    pub(crate) const fn confirm(&mut self) -> u64 {
        self.awaited = self.started + 1;
        self.awaited
    }

    /// Like [`Self::confirm`], unless the last query has started since `time`, or has failed.
    pub(crate) fn confirm_since(&mut self, time: Instant) -> u64 {
        match self.started_at >= time {
            _ if self.has_failed => 0,
            true => {
                self.awaited = self.awaited.max(self.started);
                self.started
            }
            false => self.confirm(),
        }
    }

    pub(crate) const fn has_failed(&self) -> bool {
        self.has_failed
    }

    pub(crate) const fn has_answered(&self, query: u64) -> bool {
        self.answered >= query
    }

    /// Like [`Self::has_answered`], but counts no node that is cut off.
    pub(crate) const fn has_confirmed(&self, query: u64) -> bool {
        self.confirmed >= query
    }

    /// Returns the time since which all answers have come from nodes that are cut off.
    pub(crate) const fn cut_off_since(&self) -> Option<Instant> {
        self.cut_off_since
    }

    /// Returns whether a query that a session may wait for has succeeded since the last call.
    #[inline]
    pub(crate) const fn take_confirmation(&mut self) -> bool {
        core::mem::replace(&mut self.has_news, false)
    }

    #[inline]
    pub(crate) fn deadline(&self, has_clients: bool) -> Instant {
        let connection = self.connections.get(self.current);
        let is_awaited = self.awaited > self.answered;
        let interval = if connection.is_some_and(Connection::has_query) && !self.should_return {
            TIMEOUT
        } else if is_awaited && !self.has_failed {
            Duration::ZERO
        } else if self.is_wanted || is_awaited {
            // Slow down if no node has answered for many queries.
            MIN_INTERVAL * (self.started - self.answered).clamp(1, 20) as u32
        } else if has_clients {
            BUSY_INTERVAL
        } else {
            IDLE_INTERVAL
        };
        self.started_at + interval
    }

    /// Starts a query, or gives up on the one in flight. Call this at the deadline.
    pub(crate) fn handle_timeout(
        &mut self,
        now: Instant,
        topology: &Topology,
        config: &Config,
        random: &mut impl Rng,
        outbox: &mut Outbox,
    ) {
        let connection = self.connections.get(self.current);
        if connection.is_some_and(Connection::has_query) && !self.should_return {
            self.fail("no reply".into(), config, outbox);
        } else if self.should_rotate || self.should_return {
            self.disconnect(outbox);
        }
        if core::mem::take(&mut self.should_return) {
            self.turn = 0;
        }
        (self.is_wanted, self.should_rotate) = (false, false);
        (self.started, self.started_at) = (self.started + 1, now);
        if self.connections.len() == 0 {
            self.connect(topology, config, random, outbox);
        }
        let Some(connection) = self.connections.get_mut(self.current) else {
            self.has_failed = true;
            return;
        };
        connection.start_query(self.started);
        outbox.push_back(Output::Write(self.current));
    }

    /// Connects to the next node. The seeds come first, and then the other working nodes.
    fn connect(
        &mut self,
        topology: &Topology,
        config: &Config,
        random: &mut impl Rng,
        outbox: &mut Outbox,
    ) {
        let mut nodes = config.seeds.clone();
        for member in topology.members() {
            let is_own = member.id.is_some() && member.id == self.own_id;
            if !is_own && !config.seeds.contains(member.address) {
                // The node login is bound to the IP address that was dialed.
                nodes.push(
                    match member.ip.filter(|_| config.topology_login.is_some()) {
                        Some(ip) => Address::new(ip.to_string(), member.address.port),
                        None => member.address.clone(),
                    },
                );
            }
        }
        let Some(index) = self.turn.checked_rem(nodes.len()) else {
            return;
        };
        self.turn = index + 1;
        self.is_local = config.is_inside_node && index == 0;
        let address = nodes.swap_remove(index);
        let connection = Connection::new(address.clone(), self.is_local, config, random);
        let id = self.connections.insert_with(|_| connection);
        self.current = id;
        outbox.push_back(match self.is_local {
            true => Output::ConnectLocal(id),
            false => Output::Connect { id, address },
        });
    }

    pub(crate) fn handle_input(
        &mut self,
        (id, now): (ConnectionId, Instant),
        bytes: &[u8],
        topology: &mut Topology,
        config: &Config,
        outbox: &mut Outbox,
    ) {
        let Some(connection) = self.connections.get_mut(id) else {
            return;
        };
        let was_written = connection.output.is_empty();
        let (number, report) = match connection.read(bytes, topology, config) {
            Ok(Some(answer)) => answer,
            // The next step of a login.
            Ok(None) if was_written && !connection.output.is_empty() => {
                return outbox.push_back(Output::Write(id));
            }
            Ok(None) => return,
            Err(reason) => return self.fail(reason, config, outbox),
        };
        self.own_id = connection.own_id.or(self.own_id);
        if report.is_cut_off {
            self.cut_off_since.get_or_insert(now);
            self.should_rotate = true;
            // A removed or isolated node may have missed failovers, so ask another one first.
            if let Some(left) = self.skips_left.checked_sub(1) {
                self.skips_left = left;
                return self.request();
            }
        } else {
            self.confirmed = number;
            self.cut_off_since = None;
            // Each seed may have been removed, and stays in the rotation.
            self.skips_left = config.seeds.len();
        }
        let should_log = self.answered == 0 || (!self.logged.is_empty() && !report.is_cut_off);
        self.has_news |= self.awaited > self.answered;
        (self.answered, self.has_failed) = (number, false);
        topology.load(report, now);
        if should_log {
            let (node, shards) = (&connection.node, topology.shards().len());
            let text = format!("Proxy: read the topology from {node} (shards: {shards})");
            outbox.push_back(Output::Notice(text));
            self.logged.clear();
        }
    }

    pub(crate) fn handle_closed(&mut self, id: ConnectionId, config: &Config, outbox: &mut Outbox) {
        match self.connections.get(id).map(Connection::has_query) {
            Some(true) => self.fail("the connection failed".into(), config, outbox),
            Some(false) => {
                // Closing an idle connection, as `CLIENT KILL` does, is no fault of the own node.
                self.should_return |= self.is_local && !self.should_rotate;
                self.disconnect(outbox);
            }
            None => {}
        }
    }

    fn fail(&mut self, reason: String, config: &Config, outbox: &mut Outbox) {
        // One unreachable node is normal during a failover. Different reasons of the other nodes
        // would fill the log, because the queries go round.
        if let Some(Connection { node, .. }) = self.connections.get(self.current)
            && (self.has_failed || self.answered == 0)
            && (self.logged.is_empty() || (self.logged != reason && config.seeds.contains(node)))
        {
            let text = format!("Proxy: cannot read the topology from {node}: {reason}");
            outbox.push_back(Output::Warning(text));
            self.logged = reason;
        }
        (self.has_failed, self.is_wanted) = (true, true);
        self.disconnect(outbox);
    }

    fn disconnect(&mut self, outbox: &mut Outbox) {
        if self.connections.remove(self.current).is_some() {
            outbox.push_back(Output::Close(self.current));
        }
    }

    pub(crate) fn output(&self, id: ConnectionId) -> Option<&Buffer> {
        self.connections.get(id).map(|it| &it.output)
    }

    pub(crate) fn consume_output(&mut self, id: ConnectionId, count: usize) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.output.consume(count);
        }
    }

    pub(crate) fn release(&mut self, id: ConnectionId) {
        self.connections.release(id);
    }
}
