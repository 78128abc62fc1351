//! `MEMORY`, but for `MEMORY USAGE`, which is about a key.

mod doctor;
mod overhead;
mod stats;

pub(super) use doctor::doctor;
pub(crate) use overhead::{Overhead, ratio};
pub(super) use stats::stats;

use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::event::{AllocatorAnswer, AllocatorRequest};
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::{DataEvent, DataPlane};
use crate::messages::Ticket;

/// The shell has the allocator, so the client waits for it.
pub(crate) fn ask_allocator(
    plane: &mut DataPlane,
    call: &Call<'_>,
    request: AllocatorRequest,
) -> Flow {
    let ticket = plane.outbox.draw_ticket();
    plane.clients.block(call.client, Blocked::Shell(ticket));
    plane.outbox.push(DataEvent::Allocator { ticket, request });
    Flow::Stop
}

impl DataPlane {
    /// The allocator did what [`DataEvent::Allocator`] asked of it, or could not.
    pub fn allocator_answered(
        &mut self,
        now: shoal_slots::Now,
        ticket: Ticket,
        answer: Result<AllocatorAnswer, String>,
    ) {
        self.turn(now, |plane| {
            let mut reply = Vec::new();
            let mut writer = shoal_resp::ReplyWriter::new(&mut reply, plane.version_of(ticket));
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

    fn version_of(&self, ticket: Ticket) -> shoal_resp::Version {
        let client = self.clients.waiting().holder(ticket);
        let session = client.and_then(|client| self.clients.get(client));
        let version = session.map(|session| session.version);
        let version = version.or_else(|| self.scripts.awaits(ticket));
        version.unwrap_or(shoal_resp::Version::Resp2)
    }
}
