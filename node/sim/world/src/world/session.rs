//! Operator commands whose replies are polled while the simulation continues.

use bytes::BytesMut;
use shoal_acl::NodeLogin;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_simnet::HostId;

use super::connection::encode;
use super::{Connection, World};

/// A connection with pipelined commands that await their replies.
#[doc(hidden)]
pub struct Session {
    host: HostId,
    connection: Connection,
    /// How many times the node had started when the session was opened. A different count means
    /// that the node has restarted.
    start: u64,
    /// The number of outstanding replies to `SELECT`, and to the `CLIENT CAPA cluster` that
    /// `sentinel-port` requires.
    greetings: usize,
    /// Whether the commands depend on a greeting, whose error then stands for their reply.
    has_selected: bool,
    input: BytesMut,
    decoder: Decoder,
}

impl Session {
    /// Connects and sends the commands. Returns `None` if the node is down.
    pub fn open(world: &mut World, host: HostId, commands: &[&[&str]]) -> Option<Self> {
        Self::open_in(world, host, 0, commands)
    }

    /// Connects to a managed node as `shoal-node`, as a tool does with the cluster secret.
    pub fn open_as_node(world: &mut World, host: HostId) -> Option<Self> {
        let password = world.node_password(host)?;
        let mut session = Self::open(world, host, &[&["AUTH", NodeLogin::USER, &password]])?;
        session.greetings += 1;
        Some(session)
    }

    /// Like [`Self::open`], in the database `db`.
    pub fn open_in(
        world: &mut World,
        host: HostId,
        db: usize,
        commands: &[&[&str]],
    ) -> Option<Self> {
        let connection = world.connect(host)?;
        let hides_cluster = world.data(host)?.config().sentinel_port() != 0;
        let greeting = hides_cluster.then_some(&["CLIENT", "CAPA", "cluster"][..]);
        let select = ["SELECT", &db.to_string()];
        let select = (db != 0).then_some(&select[..]);
        let pipeline = greeting.iter().chain(&select).chain(commands);
        let pipeline = Vec::from_iter(pipeline.map(|words| encode(words)));
        world.send(connection, &pipeline.concat());
        Some(Self {
            host,
            connection,
            start: world.starts_of(host)?,
            greetings: usize::from(hides_cluster) + usize::from(db != 0),
            has_selected: db != 0,
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
        })
    }

    /// Sends further commands, which are already encoded.
    pub fn send(&self, world: &mut World, bytes: &[u8]) {
        world.send(self.connection, bytes);
    }

    /// Returns whether the node has neither closed the connection nor exited.
    pub fn is_open(&self, world: &World) -> bool {
        world.is_connected(self.connection)
    }

    /// Returns whether the node has stopped reading from the connection.
    pub fn is_paused(&self, world: &World) -> bool {
        world.is_input_paused(self.connection)
    }

    pub fn poll_reply(&mut self, world: &mut World) -> Option<Frame> {
        if self.is_alive(world) {
            self.input
                .extend_from_slice(&world.receive(self.connection));
        }
        while self.greetings > 0 {
            let reply = self.decoder.decode(&mut self.input).ok()??;
            self.greetings -= 1;
            if reply.as_error().is_some() && self.has_selected {
                return Some(reply);
            }
        }
        self.decoder.decode(&mut self.input).ok()?
    }

    /// Returns whether the process that received the commands is still running.
    pub fn is_alive(&self, world: &World) -> bool {
        world.is_running(self.host) && world.starts_of(self.host) == Some(self.start)
    }

    pub fn disconnect(self, world: &mut World) {
        world.disconnect(self.connection);
    }
}
