//! `WAIT` and `WAITAOF`, which block a client until its writes are replicated or synced.

use core::time::Duration;

use shoal_slots::{Instant, ReplOffset};

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, NOT_AN_INTEGER};
use crate::data_plane::clients::wait::{AckKind, NO_AOF, Wait};
use crate::data_plane::clients::{Blocked, Flags};
use crate::data_plane::services::unblock;

const ON_REPLICA: &str = "ERR WAIT cannot be used with replica instances. Please also note that since Redis 4.0 \
     if a replica is configured to be writable (which is not the default) writes to replicas are just local and are not \
     propagated.";
const WAITAOF_ON_REPLICA: &str = "ERR WAITAOF cannot be used with replica instances. Please also note that writes to \
     replicas are just local and are not propagated.";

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
                kind: AckKind::Applied,
                deadline,
            };
            wait_for(plane, call.client, wait)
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
        return plane.clients.error(call.client, WAITAOF_ON_REPLICA);
    }
    if wait.needs_local_aof() && !plane.env.config.appendonly() {
        return plane.clients.error(call.client, NO_AOF);
    }
    wait_for(plane, call.client, wait)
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

fn wait_for(plane: &mut DataPlane, client: ClientId, wait: Wait) -> Flow {
    // The report of a lost write stands until the next write, and waiting cannot change it.
    let is_lost = plane.clients.get_mut(client).is_some_and(|session| {
        if core::mem::take(&mut session.has_lost_write) {
            session.write_offset = ReplOffset(u64::MAX);
        }
        session.flags.contains(Flags::ONE_SERVER) && session.write_offset == ReplOffset(u64::MAX)
    });
    let count = unblock::count_acks(plane, client, wait);
    // Within a transaction or script, the command does not block. It replies with the current
    // count.
    let waits = !plane.clients.flags_of(client).contains(Flags::MULTI)
        && !plane.executor.scripts.is_running();
    if wait.is_met(count) || !waits || is_lost {
        wait.answer(count, &mut plane.clients.reply(client));
        return Flow::Next;
    }
    plane.clients.block(client, Blocked::Wait(wait));
    plane.replication.primary.request_acks();
    plane.replication.stream.note_growth();
    Flow::Stop
}
