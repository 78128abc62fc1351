//! The connection on which the proxy asks a node for the topology.

use core::time::Duration;

use shoal_resp::{BytesMut, Decoder, Frame, Limits};
use shoal_slots::{Address, Instant, Rejection};

use super::Topology;
use super::report::Report;
use crate::buffer::Buffer;
use crate::id::{ConnectionId, Kind, Table};
use crate::output::Outbox;
use crate::{Config, Output, wire};

/// The intervals between two queries, with and without clients.
const BUSY_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_INTERVAL: Duration = Duration::from_secs(10);
/// The interval between two queries while commands are waiting or redirected.
const MIN_INTERVAL: Duration = Duration::from_millis(50);
const TIMEOUT: Duration = Duration::from_secs(2);
/// The limit for the replies to one query. A cluster of 1,000 nodes needs less than 1 MiB.
const REPLIES_MAX: usize = 16 << 20;

struct Connection {
    node: Address,
    output: Buffer,
    input: BytesMut,
    decoder: Decoder,
    is_shoal: bool,
    query: Option<Query>,
}

/// A query in flight.
struct Query {
    number: u64,
    /// The number of commands. The last two are `CLUSTER SHARDS` and `CLUSTER INFO`.
    commands: usize,
    replies: Vec<Frame>,
    received: usize,
}

pub(crate) struct Discovery {
    /// Contains at most the connection `current`.
    connections: Table<Connection>,
    current: ConnectionId,
    /// Selects the node for the next connection.
    turn: usize,
    /// The number and the time of the last query.
    started: u64,
    started_at: Instant,
    /// The number of the last query that has succeeded.
    answered: u64,
    /// The number of the query that sessions are waiting for.
    awaited: u64,
    /// Whether the topology is suspected to be outdated.
    is_wanted: bool,
    /// Whether to ask another node, because this one's answers have not helped.
    should_rotate: bool,
    /// Whether a session waits for a query that has succeeded.
    has_confirmed: bool,
    has_failed: bool,
    /// The number of further answers to ignore if they come from nodes that refuse clients.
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
            started: 0,
            started_at: now,
            answered: 0,
            awaited: 1,
            is_wanted: true,
            should_rotate: false,
            has_confirmed: false,
            has_failed: false,
            skips_left: 0,
            logged: String::new(),
        }
    }

    /// Asks for a query soon.
    pub(crate) const fn request(&mut self) {
        self.is_wanted = true;
    }

    /// Asks for a query to another node soon, because commands are waiting. The current node may be
    /// cut off from the others.
    pub(crate) const fn request_elsewhere(&mut self) {
        (self.is_wanted, self.should_rotate) = (true, true);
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

    /// Returns whether a query that a session may wait for has succeeded since the last call.
    #[inline]
    pub(crate) const fn take_confirmation(&mut self) -> bool {
        core::mem::replace(&mut self.has_confirmed, false)
    }

    #[inline]
    pub(crate) fn deadline(&self, has_clients: bool) -> Instant {
        let connection = self.connections.get(self.current);
        let is_awaited = self.awaited > self.answered;
        let interval = if connection.is_some_and(|it| it.query.is_some()) {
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
        outbox: &mut Outbox,
    ) {
        let connection = self.connections.get(self.current);
        if connection.is_some_and(|it| it.query.is_some()) {
            self.fail("no reply".into(), outbox);
        } else if self.should_rotate && !config.is_inside_node {
            self.disconnect(outbox);
        }
        (self.is_wanted, self.should_rotate) = (false, false);
        (self.started, self.started_at) = (self.started + 1, now);
        let mut commands = Vec::new();
        if self.connections.len() == 0 {
            self.connect(topology, config, outbox);
            if let Some(password) = &config.topology_password {
                let user = config.topology_user.as_deref().unwrap_or(b"default");
                commands.push(wire::command(&[b"AUTH", user, password]));
            }
            commands.push(wire::command(&[b"CLIENT", b"ORDERED", b"OFF"]));
        }
        commands.push(wire::command(&[b"CLUSTER", b"SHARDS"]));
        commands.push(wire::command(&[b"CLUSTER", b"INFO"]));
        let Some(connection) = self.connections.get_mut(self.current) else {
            self.has_failed = true;
            return;
        };
        connection.output.extend(&commands.concat());
        connection.query = Some(Query {
            number: self.started,
            commands: commands.len(),
            replies: Vec::new(),
            received: 0,
        });
        outbox.push_back(Output::Write(self.current));
    }

    fn connect(&mut self, topology: &Topology, config: &Config, outbox: &mut Outbox) {
        let mut nodes = Vec::from_iter(&config.seeds);
        if config.is_inside_node {
            nodes.truncate(1);
        } else {
            let members = topology.alive_nodes().map(|(_, address)| address);
            nodes.extend(members.filter(|it| !config.seeds.contains(it)));
        }
        let Some(address) = self
            .turn
            .checked_rem(nodes.len())
            .map(|at| nodes[at].clone())
        else {
            return;
        };
        self.turn += 1;
        let id = self.connections.insert_with(|_| Connection {
            node: address.clone(),
            output: Buffer::default(),
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
            is_shoal: false,
            query: None,
        });
        self.current = id;
        outbox.push_back(match config.is_inside_node {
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
        match connection.read(bytes, topology, config) {
            Ok(None) => {}
            // A removed or isolated node may have missed failovers, so ask another one first.
            Ok(Some((_, report))) if report.is_down && self.skips_left > 0 => {
                self.skips_left -= 1;
                self.request_elsewhere();
            }
            Ok(Some((number, report))) => {
                let is_first = self.answered == 0;
                self.has_confirmed |= self.awaited > self.answered;
                (self.answered, self.has_failed) = (number, false);
                // Each seed may have been removed, and stays in the rotation.
                if !report.is_down && !config.is_inside_node {
                    self.skips_left = config.seeds.len();
                }
                self.should_rotate |= report.is_down;
                topology.load(report, now);
                if is_first || !self.logged.is_empty() {
                    let (node, shards) = (&connection.node, topology.shards().len());
                    let text = format!("Proxy: read the topology from {node} (shards: {shards})");
                    outbox.push_back(Output::Notice(text));
                    self.logged.clear();
                }
            }
            Err(reason) => self.fail(reason, outbox),
        }
    }

    pub(crate) fn handle_closed(&mut self, id: ConnectionId, outbox: &mut Outbox) {
        match self.connections.get(id) {
            Some(connection) if connection.query.is_none() => self.disconnect(outbox),
            Some(_) => self.fail("the connection failed".into(), outbox),
            None => {}
        }
    }

    fn fail(&mut self, reason: String, outbox: &mut Outbox) {
        // One unreachable node is normal during a failover.
        if let Some(Connection { node, .. }) = self.connections.get(self.current)
            && (self.has_failed || self.answered == 0)
            && self.logged != reason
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

impl Connection {
    /// Returns the number and the result of the query, once all its replies have arrived.
    fn read(
        &mut self,
        bytes: &[u8],
        topology: &Topology,
        config: &Config,
    ) -> Result<Option<(u64, Report)>, String> {
        let query = self.query.as_mut().ok_or("unexpected reply")?;
        query.received += bytes.len();
        if query.received > REPLIES_MAX {
            return Err("the reply is too large".into());
        }
        self.input.extend_from_slice(bytes);
        while let Some(reply) =
            (self.decoder.decode(&mut self.input)).map_err(|it| it.to_string())?
        {
            query.replies.push(reply);
            // Only Shoal knows CLIENT ORDERED, and the user may lack the permission for CLUSTER INFO.
            let left = query.commands.saturating_sub(query.replies.len());
            let error = query.replies.last().and_then(Frame::as_error);
            // A script can start between two commands. Its error must not pass for a cluster without
            // unsharded databases.
            let is_temporary = |it: &[u8]| {
                it.starts_with(b"BUSY ") || (self.is_shoal && Rejection::parse(it).is_some())
            };
            match (left, error) {
                (_, Some(error)) if is_temporary(error) => {
                    return Err(String::from_utf8_lossy(error).into_owned());
                }
                (2, _) if !error.is_some_and(|it| it.starts_with(b"DENIED")) => {
                    self.is_shoal = error.is_none();
                }
                (1.., Some(error)) => return Err(String::from_utf8_lossy(error).into_owned()),
                _ => {}
            }
        }
        let Some([.., shards, info]) = query.replies.get(..query.commands) else {
            return Ok(None);
        };
        let mut report = Report::parse([shards, info], &self.node.host, config)?;
        report.is_shoal = self.is_shoal;
        if report.map.primaries().next().is_none() {
            return Err("no slot has an owner".into());
        }
        if !config.seeds.contains(&self.node) && !topology.overlaps(&report) {
            return Err("the node belongs to another cluster".into());
        }
        Ok(self.query.take().map(|query| (query.number, report)))
    }
}
