//! `WAIT` and `WAITAOF`: a client waits until others have what it wrote.
//!
//! Replicas say how far they have come in the stream, and how much of it is on their disks. What is on our own disk is
//! known by positions in the append-only log, which moves also while no replica listens to the stream.

use core::time::Duration;

use shoal_resp::ReplyWriter;
use shoal_slots::Instant;

use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::clients::session::Flags;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::{ClientId, DataPlane};

const ON_REPLICA: &str = "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 \
     if a replica is configured to be writable (which is not the default) writes to replicas are just local and are not \
     propagated.";
const LOG_ON_REPLICA: &str = "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
     replicas are just local and are not propagated.";
const NO_LOG: &str = "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";
const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// What a client waits for; what it wrote last is known of its session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Wait {
    /// How many replicas are to have it.
    replicas: u64,
    /// Where they, and perhaps we, are to have it.
    place: Place,
    /// When it is answered anyway.
    pub(crate) deadline: Option<Instant>,
}

/// Where something is.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Place {
    /// In the data: `WAIT`.
    Data,
    /// In synced logs: `WAITAOF`.
    Log {
        /// Ours is one of them.
        ours: bool,
    },
}

/// Who has what a client wrote.
#[derive(Clone, Copy, Debug)]
struct Count {
    replicas: u64,
    ours: bool,
}

impl Wait {
    const fn is_met(&self, count: Count) -> bool {
        let ours = match self.place {
            Place::Log { ours: true } => count.ours,
            _ => true,
        };
        ours && count.replicas >= self.replicas
    }

    fn answer(&self, count: Count, writer: &mut ReplyWriter<'_>) {
        if matches!(self.place, Place::Log { .. }) {
            writer.array(2);
            writer.integer(i64::from(count.ours));
        }
        writer.integer(i64::try_from(count.replicas).unwrap_or(i64::MAX));
    }

    const fn needs_our_log(&self) -> bool {
        matches!(self.place, Place::Log { ours: true })
    }
}

/// `WAIT numreplicas timeout`.
pub(crate) fn wait(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if plane.is_replica() {
        return plane.clients.error(call.client, ON_REPLICA);
    }
    let wanted = call.arg_i64(1).ok_or(NOT_AN_INTEGER);
    match wanted.and_then(|wanted| Ok((wanted, deadline(call, 2)?))) {
        Ok((wanted, deadline)) => {
            let wait = Wait {
                replicas: u64::try_from(wanted).unwrap_or(0),
                place: Place::Data,
                deadline,
            };
            plane.wait_for(call.client, wait)
        }
        Err(text) => plane.clients.error(call.client, text),
    }
}

/// `WAITAOF numlocal numreplicas timeout`.
pub(crate) fn waitaof(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let wait = match parse_waitaof(call) {
        Ok(wait) => wait,
        Err(text) => return plane.clients.error(call.client, text),
    };
    if plane.is_replica() {
        return plane.clients.error(call.client, LOG_ON_REPLICA);
    }
    if wait.needs_our_log() && !plane.config.appendonly() {
        return plane.clients.error(call.client, NO_LOG);
    }
    plane.wait_for(call.client, wait)
}

fn parse_waitaof(call: &Call<'_>) -> Result<Wait, &'static str> {
    let ours = match call.arg_i64(1) {
        Some(0) => false,
        Some(1) => true,
        Some(_) => return Err("ERR value is out of range, value must between 0 and 1"),
        None => return Err(NOT_AN_INTEGER),
    };
    let replicas = call.arg_i64(2).ok_or(NOT_AN_INTEGER)?;
    Ok(Wait {
        replicas: u64::try_from(replicas)
            .map_err(|_| "ERR value is out of range, must be positive")?,
        place: Place::Log { ours },
        deadline: deadline(call, 3)?,
    })
}

/// The time at which a timeout, in milliseconds, is over; zero: never.
fn deadline(call: &Call<'_>, index: usize) -> Result<Option<Instant>, &'static str> {
    let millis = call
        .arg_i64(index)
        .ok_or("ERR timeout is not an integer or out of range")?;
    let millis = u64::try_from(millis).map_err(|_| "ERR timeout is negative")?;
    // The reference server adds it to the time of day.
    if millis > i64::MAX as u64 - call.now.unix_micros / 1000 {
        return Err("ERR timeout is out of range");
    }
    Ok((millis > 0).then(|| call.now.instant + Duration::from_millis(millis)))
}

impl DataPlane {
    fn wait_for(&mut self, client: ClientId, wait: Wait) -> Flow {
        let count = self.count_for(client, wait);
        // Neither a transaction nor a script ever waits.
        let waits =
            !self.clients.flags_of(client).contains(Flags::MULTI) && !self.scripts.is_running();
        if wait.is_met(count) || !waits {
            wait.answer(count, &mut self.clients.reply(client));
            return Flow::Next;
        }
        self.clients.block(client, Blocked::Wait(wait));
        self.primary.request_acks();
        self.stream.note_growth();
        Flow::Stop
    }

    fn count_for(&self, client: ClientId, wait: Wait) -> Count {
        let (offset, position) = self
            .clients
            .get(client)
            .map(|session| (session.write_offset, session.write_position))
            .unwrap_or_default();
        let replicas = match wait.place {
            Place::Data => self.primary.count_acked(offset),
            Place::Log { .. } => self.primary.count_fsynced(offset),
        };
        Count {
            replicas: replicas as u64,
            ours: self.aof.has_synced(position),
        }
    }

    /// A replica or the log has more than before: clients that waited for it go on.
    pub(crate) fn look_at_waiting(&mut self) {
        for client in self.clients.waiting().for_acks.clone() {
            let session = self.clients.get(client);
            let Some(Blocked::Wait(wait)) = session.and_then(|session| session.blocked) else {
                continue;
            };
            let count = self.count_for(client, wait);
            if wait.needs_our_log() && !self.config.appendonly() {
                self.end_wait(client, Some(NO_LOG));
            } else if wait.is_met(count) {
                self.clients.unblock(client, self.outbox.now.instant);
                self.clients.reply_late(client, &mut self.outbox, |writer| {
                    wait.answer(count, writer)
                });
            }
        }
    }

    /// Its time is over: it is told how it stands.
    pub(crate) fn wait_timed_out(&mut self, client: ClientId, wait: Wait) {
        let count = self.count_for(client, wait);
        self.clients.reply_late(client, &mut self.outbox, |writer| {
            wait.answer(count, writer)
        });
    }
}
