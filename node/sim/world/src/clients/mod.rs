//! Simulated clients that write over the network and record the replies.

mod appender;
mod appenders;
mod connection;
mod history;
mod list;
mod record;
mod write;
mod writer;

use core::time::Duration;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_simnet::{Arrival, HostId};
use shoal_slots::Instant;

pub use appender::{LOGIN, Workload};
pub use history::Group;
pub(crate) use history::WriteHistory;
pub use list::List;
pub use write::{Kind, slot_of};
pub(crate) use writer::ClientContext;

use appenders::Appenders;
use writer::{Operation, Report, Writer};

/// The host number of the first simulated client. Lower host numbers belong to cluster nodes.
pub(crate) const FIRST_CLIENT: u32 = 1_000_000;

#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct ClientOptions {
    pub writers: usize,
    /// The maximum pause between two writes of a client.
    pub think: Duration,
    /// Whether each write is followed by `WAIT 1`.
    pub confirm: bool,
    /// On average, one in this many writes is a `FLUSHALL`. Zero disables flushes.
    pub flush_every: u32,
}

#[doc(hidden)]
pub struct Clients {
    writers: Vec<Writer>,
    client_options: ClientOptions,
    rng: Pcg64Mcg,
    is_paused: bool,
    pub history: WriteHistory,
    pub appenders: Appenders,
}

impl Clients {
    pub(crate) fn none() -> Self {
        let client_options = ClientOptions {
            writers: 0,
            think: Duration::ZERO,
            confirm: false,
            flush_every: 0,
        };
        Self::new(0, client_options)
    }

    pub(crate) fn new(seed: u64, client_options: ClientOptions) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let writers = (FIRST_CLIENT..).zip(0..client_options.writers);
        Self {
            writers: writers
                .map(|(host, number)| {
                    Writer::new(number, HostId(host), rng.next_u64(), client_options.think)
                })
                .collect(),
            client_options,
            rng,
            is_paused: false,
            history: WriteHistory::default(),
            appenders: Appenders::default(),
        }
    }

    /// Pauses or resumes the writers. Paused writers still receive replies.
    pub const fn set_paused(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let running = (!self.is_paused).then_some(&self.writers);
        let writers = running.into_iter().flatten().map(Writer::next_timeout);
        writers.chain(self.appenders.next_timeout()).min()
    }

    pub(crate) fn handle_timeout(&mut self, context: &mut ClientContext<'_>) {
        self.appenders.handle_timeout(context);
        if self.is_paused {
            return;
        }
        for (number, writer) in self.writers.iter_mut().enumerate() {
            if writer.next_timeout() <= context.now {
                writer.handle_timeout(context);
            }
            if writer.wants_to_write(context.now) {
                let operation = match writer.asked() {
                    Some(kind) => Operation::Write(kind, self.history.next_number((number, kind))),
                    None => draw(
                        &mut self.rng,
                        self.client_options,
                        number,
                        &mut self.history,
                    ),
                };
                if operation == Operation::Flush {
                    self.history.flush_sent(context.now);
                }
                writer.begin(context, operation, self.client_options.confirm);
            }
        }
    }

    /// Closes all connections to a crashed node, discarding replies in flight.
    pub(crate) fn crashed(&mut self, context: &mut ClientContext<'_>, host: HostId) {
        for writer in &mut self.writers {
            writer.lose(context, host);
        }
    }

    /// Handles a network event for a client, and returns the result if a write completed.
    pub(crate) fn handle(
        &mut self,
        context: &mut ClientContext<'_>,
        host: HostId,
        arrival: Arrival<Bytes>,
    ) -> Option<Report> {
        let Some(writer) = self.writers.iter_mut().find(|it| it.host() == host) else {
            self.appenders.handle(context, arrival);
            return None;
        };
        match arrival {
            Arrival::Connected { conn, .. } => writer.connected(conn, context.now),
            Arrival::Refused { conn, .. } | Arrival::Closed { conn, .. } => {
                writer.closed(context, conn);
            }
            Arrival::Delivered { conn, payload, .. } => {
                return writer.delivered(context, conn, &payload);
            }
            Arrival::Accepted { .. } => {}
        }
        None
    }
}

fn draw(
    rng: &mut Pcg64Mcg,
    client_options: ClientOptions,
    writer: usize,
    history: &mut WriteHistory,
) -> Operation {
    let (flush, kind) = (rng.next_u32(), rng.next_u32());
    if flush.checked_rem(client_options.flush_every) == Some(0) {
        return Operation::Flush;
    }
    let kind = Kind::ALL[kind as usize % Kind::ALL.len()];
    Operation::Write(kind, history.next_number((writer, kind)))
}
