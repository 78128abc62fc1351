//! `MEMORY` subcommands, except `MEMORY USAGE`, which the keyspace executes.

mod doctor;
mod overhead;
mod stats;

use crate::data_plane::base::{AllocatorRequest, Call, DataEvent, Flow, Outbox};
use crate::data_plane::clients::{Blocked, Clients};

pub(super) use doctor::doctor;
pub(crate) use overhead::{Overhead, ratio};
pub(super) use stats::stats;

/// The parts of the data plane needed to send a request to the memory allocator.
pub(crate) struct AllocatorContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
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
