//! `MEMORY` subcommands, except `MEMORY USAGE`, which the keyspace executes.

mod doctor;
mod overhead;
mod stats;

use shoal_resp::{ReplyWriter, Version};

use crate::data_plane::DataPlane;
use crate::data_plane::base::{AllocatorAnswer, AllocatorRequest, Call, DataEvent, Flow, Outbox};
use crate::data_plane::clients::{Blocked, Clients};
use crate::messages::Ticket;

pub(super) use doctor::doctor;
pub(crate) use overhead::{Overhead, ratio};
pub(super) use stats::stats;

context! {
    /// The parts of the data plane needed to send a request to the memory allocator.
    pub(crate) struct AllocatorContext from DataPlane {
        mut { clients: Clients, outbox: Outbox }
    }
}

/// Asks the I/O driver to query or control the memory allocator, and blocks the client until the
/// I/O driver answers.
pub(crate) fn ask_allocator(
    cx: AllocatorContext<'_>,
    call: &Call<'_>,
    request: AllocatorRequest,
) -> Flow {
    let ticket = cx.outbox.new_ticket();
    cx.clients.block(call.client, Blocked::Driver(ticket));
    cx.outbox.push(DataEvent::Allocator { ticket, request });
    Flow::Stop
}

impl DataPlane {
    /// Handles the result of a [`DataEvent::Allocator`] request and replies to the client.
    pub fn handle_allocator_result(
        &mut self,
        now: shoal_slots::Now,
        ticket: Ticket,
        answer: Result<AllocatorAnswer, String>,
    ) {
        self.run_call(now, |plane| {
            let client = plane.clients.waiting().client_for(ticket);
            let session = client.and_then(|client| plane.clients.get(client));
            let version = session.map(|session| session.version);
            let version = version.or_else(|| plane.scripts.awaits(ticket));
            let mut reply = Vec::new();
            let mut writer = ReplyWriter::new(&mut reply, version.unwrap_or(Version::Resp2));
            match answer {
                Ok(AllocatorAnswer::Done) => writer.ok(),
                Ok(AllocatorAnswer::Number(number)) => writer.integer(number),
                Ok(AllocatorAnswer::Text(text)) => writer.bulk(&text),
                Ok(AllocatorAnswer::Report(text)) => writer.verbatim(b"txt", text.as_bytes()),
                Err(reason) => writer.error(&format!("ERR {reason}")),
            }
            plane.outbox.answer(ticket, reply);
        });
    }
}
