//! A connection on which the proxy asks one node for the topology.

use rand_core::Rng;
use shoal_acl::{HandshakeStep, NodeHandshake};
use shoal_resp::{BytesMut, Decoder, Frame, Limits};
use shoal_slots::{Address, NodeId, Rejection};

use super::Topology;
use super::report::Report;
use crate::buffer::Buffer;
use crate::{Config, wire};

/// The limit for the replies to one query. A cluster of 1,000 nodes needs less than 1 MiB.
const REPLIES_MAX: usize = 16 << 20;

pub(super) struct Connection {
    pub(super) node: Address,
    /// Whether the node is the one in which the proxy runs.
    is_local: bool,
    /// The ID of that node, after the first query.
    pub(super) own_id: Option<NodeId>,
    pub(super) output: Buffer,
    /// Set until the node login is complete.
    login: Option<NodeHandshake>,
    /// The commands that are not in `output` yet.
    unsent: Vec<Vec<u8>>,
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

impl Connection {
    /// Prepares the login and the other commands that precede the first query.
    pub(super) fn new(
        node: Address,
        is_local: bool,
        config: &Config,
        random: &mut impl Rng,
    ) -> Self {
        let mut output = Buffer::default();
        let mut unsent = Vec::new();
        let mut login = None;
        if is_local {
            unsent.push(wire::command(&[b"CLUSTER", b"MYID"]));
        } else if let (Some(secret), Ok(ip)) = (&config.topology_login, node.host.parse()) {
            let handshake = NodeHandshake::new(secret.clone(), "", ip, random.next_u64());
            output.extend(&login.insert(handshake).challenge());
        } else if let Some(password) = &config.topology_password {
            let user = config.topology_user.as_deref().unwrap_or(b"default");
            unsent.push(wire::command(&[b"AUTH", user, password]));
        }
        unsent.push(wire::command(&[b"CLIENT", b"ORDERED", b"OFF"]));
        Self {
            node,
            is_local,
            own_id: None,
            output,
            login,
            unsent,
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
            is_shoal: false,
            query: None,
        }
    }

    pub(super) const fn has_query(&self) -> bool {
        self.query.is_some()
    }

    pub(super) fn start_query(&mut self, number: u64) {
        self.unsent.push(wire::command(&[b"CLUSTER", b"SHARDS"]));
        self.unsent.push(wire::command(&[b"CLUSTER", b"INFO"]));
        self.query = Some(Query {
            number,
            commands: self.unsent.len(),
            replies: Vec::new(),
            received: 0,
        });
        if self.login.is_none() {
            self.send_commands();
        }
    }

    fn send_commands(&mut self) {
        self.output
            .extend(&core::mem::take(&mut self.unsent).concat());
    }

    fn continue_login(&mut self, bytes: &[u8]) -> Result<(), String> {
        match self.login.as_mut().map(|login| login.handle_bytes(bytes)) {
            None | Some(HandshakeStep::Read) => {}
            Some(HandshakeStep::Write(request)) => self.output.extend(&request),
            Some(HandshakeStep::LoggedIn) => {
                self.login = None;
                self.send_commands();
            }
            Some(HandshakeStep::Refused(reason) | HandshakeStep::Invalid(reason)) => {
                return Err(reason);
            }
        }
        Ok(())
    }

    /// Returns the number and the result of the query, once all its replies have arrived.
    pub(super) fn read(
        &mut self,
        bytes: &[u8],
        topology: &Topology,
        config: &Config,
    ) -> Result<Option<(u64, Report)>, String> {
        if self.login.is_some() {
            return self.continue_login(bytes).map(|()| None);
        }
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
                // Without CLUSTER INFO, a node that is cut off would pass for a healthy one.
                (0, Some(error)) if config.is_inside_node => {
                    return Err(String::from_utf8_lossy(error).into_owned());
                }
                _ => {}
            }
        }
        let Some([.., shards, info]) = query.replies.get(..query.commands) else {
            return Ok(None);
        };
        if let [id, _, _, _] = &query.replies[..]
            && self.is_local
        {
            self.own_id = id.as_bytes().and_then(|id| NodeId::parse(id).ok());
        }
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
