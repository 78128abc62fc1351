//! Clients with memory: they write through the simulated network as programs do, and remember what they were told.

mod connection;
mod history;
mod record;
mod write;
mod writer;

use core::time::Duration;

use bytes::Bytes;
use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_simnet::{Arrival, HostId};
use shoal_slots::Instant;

pub(crate) use history::{Group, Ledger};
pub(crate) use write::{Kind, slot_of};
pub(crate) use writer::Reach;

use writer::{Deed, Report, Writer};

/// Hosts from here on are clients.
pub(crate) const FIRST_CLIENT: u32 = 1_000_000;

/// How clients behave.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Manners {
    pub(crate) writers: usize,
    /// How long they pause at most.
    pub(crate) think: Duration,
    /// Whether they ask for the confirmation of a replica.
    pub(crate) confirm: bool,
    /// One write in so many is a `FLUSHALL`; never if zero.
    pub(crate) flush_every: u32,
}

/// All clients of a world, and what they know.
pub(crate) struct Clients {
    writers: Vec<Writer>,
    manners: Manners,
    rng: Pcg64Mcg,
    resting: bool,
    pub(crate) ledger: Ledger,
}

impl Clients {
    pub(crate) fn none() -> Self {
        let manners = Manners {
            writers: 0,
            think: Duration::ZERO,
            confirm: false,
            flush_every: 0,
        };
        Self::new(0, manners)
    }

    pub(crate) fn new(seed: u64, manners: Manners) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let writers = (FIRST_CLIENT..).zip(0..manners.writers);
        Self {
            writers: writers
                .map(|(host, number)| {
                    Writer::new(number, HostId(host), rng.next_u64(), manners.think)
                })
                .collect(),
            manners,
            rng,
            resting: false,
            ledger: Ledger::default(),
        }
    }

    /// No client begins anything while they rest.
    pub(crate) const fn rest(&mut self, resting: bool) {
        self.resting = resting;
    }

    pub(crate) fn next_timeout(&self) -> Option<Instant> {
        let running = (!self.resting).then_some(&self.writers);
        running?.iter().map(Writer::next_timeout).min()
    }

    pub(crate) fn handle_timeout(&mut self, reach: &mut Reach<'_>) {
        if self.resting {
            return;
        }
        for (number, writer) in self.writers.iter_mut().enumerate() {
            if writer.next_timeout() <= reach.now {
                writer.handle_timeout(reach);
            }
            if writer.wants_to_write(reach.now) {
                let deed = match writer.asked() {
                    Some(kind) => Deed::Write(kind, self.ledger.next_number((number, kind))),
                    None => draw(&mut self.rng, self.manners, number, &mut self.ledger),
                };
                if deed == Deed::Flush {
                    self.ledger.flush_sent(reach.now);
                }
                writer.begin(reach, deed, self.manners.confirm);
            }
        }
    }

    /// The process at a host ended: no client listens for what it said last.
    pub(crate) fn crashed(&mut self, reach: &mut Reach<'_>, host: HostId) {
        for writer in &mut self.writers {
            writer.lose(reach, host);
        }
    }

    /// Something happened to a client; what it was told.
    pub(crate) fn handle(
        &mut self,
        reach: &mut Reach<'_>,
        host: HostId,
        arrival: Arrival<Bytes>,
    ) -> Option<Report> {
        let writer = self.writers.iter_mut().find(|it| it.host() == host)?;
        match arrival {
            Arrival::Connected { conn, .. } => writer.connected(conn, reach.now),
            Arrival::Refused { conn, .. } | Arrival::Closed { conn, .. } => {
                writer.closed(reach, conn);
            }
            Arrival::Delivered { conn, payload, .. } => {
                return writer.delivered(reach, conn, &payload);
            }
            Arrival::Accepted { .. } => {}
        }
        None
    }
}

fn draw(rng: &mut Pcg64Mcg, manners: Manners, writer: usize, ledger: &mut Ledger) -> Deed {
    let (flush, kind) = (rng.next_u32(), rng.next_u32());
    if flush.checked_rem(manners.flush_every) == Some(0) {
        return Deed::Flush;
    }
    let kind = Kind::ALL[kind as usize % Kind::ALL.len()];
    Deed::Write(kind, ledger.next_number((writer, kind)))
}
