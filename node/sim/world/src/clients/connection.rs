//! A simulated client's connection, which pipelines commands and decodes replies.

use bytes::{Bytes, BytesMut};
use shoal_resp::{Decoder, Frame, Limits, write_command};
use shoal_simnet::{ConnId, HostId, Network, Transport};
use shoal_slots::Instant;

use super::write::Command;
use crate::node::CLIENT_PORT;

pub(crate) struct Connection {
    conn: ConnId,
    pub(crate) to: HostId,
    established: bool,
    input: BytesMut,
    decoder: Decoder,
}

impl Connection {
    pub(crate) fn dial(
        network: &mut Network<Bytes>,
        now: Instant,
        from: HostId,
        to: HostId,
    ) -> Self {
        Self {
            conn: network.dial(now, from, to, CLIENT_PORT, Transport::Stream),
            to,
            established: false,
            input: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
        }
    }

    pub(crate) fn is(&self, conn: ConnId) -> bool {
        self.conn == conn
    }

    pub(crate) const fn is_established(&self) -> bool {
        self.established
    }

    pub(crate) const fn connected(&mut self) {
        self.established = true;
    }

    pub(crate) fn send(
        &self,
        network: &mut Network<Bytes>,
        now: Instant,
        from: HostId,
        commands: &[Command],
    ) {
        let mut out = Vec::new();
        for command in commands {
            let words: Vec<&[u8]> = command.iter().map(String::as_bytes).collect();
            write_command(&mut out, &words);
        }
        network.send(now, self.conn, from, out.into());
    }

    pub(crate) fn receive(&mut self, bytes: &[u8]) {
        self.input.extend_from_slice(bytes);
    }

    pub(crate) fn reply(&mut self) -> Option<Frame> {
        self.decoder.decode(&mut self.input).ok()?
    }

    pub(crate) fn close(&self, network: &mut Network<Bytes>, now: Instant, from: HostId) {
        network.close(now, self.conn, from);
    }
}
