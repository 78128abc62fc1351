//! `WAIT` and `WAITAOF`, which block a client until its writes are replicated or synced.
//!
//! A replica's progress is measured by the replication offsets that it reports as applied and as
//! synced. The local AOF's progress is measured in bytes appended. The replication offset would not
//! work for that, because it does not advance on a node without a replication stream.

use core::time::Duration;

use shoal_config::Config;
use shoal_replication::Primary;
use shoal_resp::ReplyWriter;
use shoal_slots::Instant;

use super::primary_link::PrimaryLink;
use super::stream::Stream;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow};
use crate::data_plane::clients::{Blocked, Clients, Flags};
use crate::data_plane::execution::scripts::Scripting;
use crate::data_plane::persistence::aof::Aof;

const ON_REPLICA: &str = "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 \
     if a replica is configured to be writable (which is not the default) writes to replicas are just local and are not \
     propagated.";
const WAITAOF_ON_REPLICA: &str = "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
     replicas are just local and are not propagated.";
pub(crate) const NO_AOF: &str =
    "ERR WAITAOF cannot be used when numlocal is set but appendonly is disabled.";
const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// The condition for which a client is blocked in `WAIT` or `WAITAOF`. The offset of the write that
/// it waits for is stored in the client's session.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Wait {
    /// The required number of replicas.
    replicas: u64,
    kind: AckKind,
    /// When the command times out, or `None` to wait forever.
    pub(crate) deadline: Option<Instant>,
}

/// The kind of acknowledgment required.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum AckKind {
    /// Replicas must have applied the write in memory (`WAIT`).
    Applied,
    /// Replicas must have synced the write to their AOF (`WAITAOF`).
    Synced {
        /// Whether the local AOF must be synced too.
        local: bool,
    },
}

/// The progress of a client's last write: the number of replicas that have acknowledged it, and
/// whether the local AOF has synced it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Count {
    replicas: u64,
    local: bool,
}

impl Wait {
    /// Counts the replicas that have acknowledged the client's last write, and checks whether the
    /// local AOF has synced that write.
    ///
    /// With synchronous replication, no replica counts until the write is committed.
    pub(crate) fn count(
        &self,
        clients: &Clients,
        client: ClientId,
        primary: &Primary,
        aof: &Aof,
    ) -> Count {
        let session = clients.get(client);
        let written = session.map(|session| (session.write_offset, session.write_position));
        let (offset, position) = written.unwrap_or_default();
        let replicas = match self.kind {
            _ if !clients.is_committed(offset) => 0,
            AckKind::Applied => primary.count_acked(offset),
            AckKind::Synced { .. } => primary.count_fsynced(offset),
        };
        Count {
            replicas: replicas as u64,
            local: aof.has_synced(position),
        }
    }

    pub(crate) const fn is_met(&self, count: Count) -> bool {
        let local = match self.kind {
            AckKind::Synced { local: true } => count.local,
            _ => true,
        };
        local && count.replicas >= self.replicas
    }

    pub(crate) fn answer(&self, count: Count, writer: &mut ReplyWriter<'_>) {
        if matches!(self.kind, AckKind::Synced { .. }) {
            writer.array(2);
            writer.integer(i64::from(count.local));
        }
        writer.integer(i64::try_from(count.replicas).unwrap_or(i64::MAX));
    }

    pub(crate) const fn needs_local_aof(&self) -> bool {
        matches!(self.kind, AckKind::Synced { local: true })
    }
}

context! {
    /// The state that `WAIT` and `WAITAOF` need.
    pub(crate) struct WaitContext from DataPlane {
        mut { clients: Clients, primary: Primary, stream: Stream }
        ref { aof: Aof, config: Config, scripts: Scripting, upstream: Option<Box<PrimaryLink>> }
    }
}

/// `WAIT numreplicas timeout`.
pub(crate) fn wait(cx: WaitContext<'_>, call: &Call<'_>) -> Flow {
    if cx.upstream.is_some() {
        return cx.clients.error(call.client, ON_REPLICA);
    }
    let wanted = call.arg_i64(1).ok_or(NOT_AN_INTEGER);
    match wanted.and_then(|wanted| Ok((wanted, deadline(call, 2)?))) {
        Ok((wanted, deadline)) => {
            let wait = Wait {
                replicas: u64::try_from(wanted).unwrap_or(0),
                kind: AckKind::Applied,
                deadline,
            };
            cx.wait_for(call.client, wait)
        }
        Err(text) => cx.clients.error(call.client, text),
    }
}

/// `WAITAOF numlocal numreplicas timeout`.
pub(crate) fn waitaof(cx: WaitContext<'_>, call: &Call<'_>) -> Flow {
    let wait = match parse_waitaof(call) {
        Ok(wait) => wait,
        Err(text) => return cx.clients.error(call.client, text),
    };
    if cx.upstream.is_some() {
        return cx.clients.error(call.client, WAITAOF_ON_REPLICA);
    }
    if wait.needs_local_aof() && !cx.config.appendonly() {
        return cx.clients.error(call.client, NO_AOF);
    }
    cx.wait_for(call.client, wait)
}

fn parse_waitaof(call: &Call<'_>) -> Result<Wait, &'static str> {
    let local = match call.arg_i64(1) {
        Some(0) => false,
        Some(1) => true,
        Some(_) => return Err("ERR value is out of range, value must between 0 and 1"),
        None => return Err(NOT_AN_INTEGER),
    };
    let replicas = call.arg_i64(2).ok_or(NOT_AN_INTEGER)?;
    Ok(Wait {
        replicas: u64::try_from(replicas)
            .map_err(|_| "ERR value is out of range, must be positive")?,
        kind: AckKind::Synced { local },
        deadline: deadline(call, 3)?,
    })
}

/// Parses a timeout in milliseconds into a deadline. Zero means no deadline.
fn deadline(call: &Call<'_>, index: usize) -> Result<Option<Instant>, &'static str> {
    let millis = call
        .arg_i64(index)
        .ok_or("ERR timeout is not an integer or out of range")?;
    let millis = u64::try_from(millis).map_err(|_| "ERR timeout is negative")?;
    // Like Redis, reject a timeout that overflows when it is added to the current Unix time.
    if millis > i64::MAX as u64 - call.now.unix_micros / 1000 {
        return Err("ERR timeout is out of range");
    }
    Ok((millis > 0).then(|| call.now.instant + Duration::from_millis(millis)))
}

impl WaitContext<'_> {
    fn wait_for(self, client: ClientId, wait: Wait) -> Flow {
        let count = wait.count(self.clients, client, self.primary, self.aof);
        // Within a transaction or script, the command does not block. It replies with the current
        // count.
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
}
