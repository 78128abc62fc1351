//! Commands of an operator whose answers are picked up while the world goes on, and things fail.

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_simnet::HostId;

use super::connection::encode;
use super::{Connection, World};

/// Commands that were given at a machine, and what has been answered.
pub(crate) struct Session {
    host: HostId,
    connection: Connection,
    /// Which start of the process it belongs to: another process knows nothing of it.
    start: u64,
    input: BytesMut,
    decoder: Decoder,
}

impl Session {
    /// Gives commands at a machine; `None` if no process runs there.
    pub(crate) fn open(world: &mut World, host: HostId, commands: &[&[&str]]) -> Option<Self> {
        let connection = world.connect(host)?;
        let pipeline = commands.iter().flat_map(|words| encode(words));
        world.send(connection, &pipeline.collect::<Vec<u8>>());
        Some(Self {
            host,
            connection,
            start: starts_of(world, host)?,
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
        })
    }

    /// The next answer, if it has come.
    pub(crate) fn hear(&mut self, world: &mut World) -> Option<Frame> {
        if self.is_alive(world) {
            self.input.extend(world.receive(self.connection));
        }
        self.decoder.decode(&mut self.input).ok()?
    }

    /// Whether an answer can still come.
    pub(crate) fn is_alive(&self, world: &World) -> bool {
        world.is_running(self.host) && starts_of(world, self.host) == Some(self.start)
    }

    /// No answer is waited for any more.
    pub(crate) fn hang_up(self, world: &mut World) {
        world.disconnect(self.connection);
    }
}

fn starts_of(world: &World, host: HostId) -> Option<u64> {
    Some(world.node(host)?.starts)
}
