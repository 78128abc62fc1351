//! `DEBUG` on the whole dataset: `RELOAD`, `DIGEST`, `POPULATE`, and what is told to replicas.

use super::ok;
use crate::data_plane::DataPlane;
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::event::LogLevel;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::persistence::snapshots::Scheduler;
use crate::data_plane::persistence::snapshots::{Purpose, ReloadOptions};

const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";

/// `DEBUG RELOAD [NOSAVE | NOFLUSH | MERGE ...]`: saves all data and loads it again.
pub(super) fn reload(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (mut save, mut flush, mut merge) = (true, true, false);
    for at in 2..call.args.len() {
        if call.arg_is(at, "MERGE") {
            merge = true;
        } else if call.arg_is(at, "NOFLUSH") {
            flush = false;
        } else if call.arg_is(at, "NOSAVE") {
            save = false;
        } else {
            let text = "ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.";
            return plane.clients.error(call.client, text);
        }
    }
    plane.end_migrations_for_reload();
    let ticket = plane.outbox.draw_ticket();
    let options = ReloadOptions { flush, merge };
    plane.clients.block(call.client, Blocked::Job(ticket));
    match save {
        true => Scheduler::of(plane).want_snapshot(Purpose::Reload(ticket, options)),
        false => plane.reload_snapshot(ticket, options),
    }
    Flow::Stop
}

/// `DEBUG LOADAOF`: what is in the log takes the place of what is in memory.
pub(super) fn loadaof(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    plane.end_migrations_for_reload();
    let ticket = plane.outbox.draw_ticket();
    plane.clients.block(call.client, Blocked::Job(ticket));
    plane.aof.reload(ticket, &mut plane.outbox);
    plane.follow_up();
    Flow::Stop
}

/// `DEBUG DIGEST`.
pub(super) fn digest(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let digest = plane.keyspace.digest();
    plane.clients.reply(call.client).simple(&hex(&digest));
    Flow::Next
}

/// `DEBUG DIGEST-VALUE [key ...]`.
pub(super) fn digest_value(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let db = plane
        .clients
        .get(call.client)
        .map_or(0, |session| session.db);
    let keys = call.args.slice(2..);
    let digests: Vec<String> = keys
        .iter()
        .map(|key| hex(&plane.keyspace.digest_value(db, key)))
        .collect();
    let mut reply = plane.clients.reply(call.client);
    reply.array(digests.len());
    for digest in digests {
        reply.simple(&digest);
    }
    Flow::Next
}

fn hex(digest: &[u8; 20]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// `DEBUG POPULATE count [prefix] [size]`: adds keys that neither replicas nor clients are told of.
pub(super) fn populate(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (count, size) = match (positive(call, 2), positive(call, 4)) {
        (Ok(count), Ok(size)) => (count.unwrap_or_default(), size.unwrap_or_default()),
        (Err(text), _) | (_, Err(text)) => return plane.clients.error(call.client, text),
    };
    let Ok(size) = usize::try_from(size) else {
        return plane.clients.error(call.client, NOT_POSITIVE);
    };
    if size > plane.keyspace.options().string_len_max {
        let text = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
        return plane.clients.error(call.client, text);
    }
    let prefix = call.arg(3).unwrap_or(b"key");
    let db = plane
        .clients
        .get(call.client)
        .map_or(0, |session| session.db);
    plane
        .keyspace
        .populate(db, count, prefix, size, plane.outbox.now.unix());
    plane.watch_memory();
    ok(plane, call)
}

/// An argument that is not negative; `None` if there is none.
fn positive(call: &Call<'_>, at: usize) -> Result<Option<u64>, &'static str> {
    if call.arg(at).is_none() {
        return Ok(None);
    }
    let number = call.arg_i64(at).ok_or(NOT_POSITIVE)?;
    u64::try_from(number).map(Some).map_err(|_| NOT_POSITIVE)
}

/// `DEBUG CHANGE-REPL-ID`: the history gets another name, and no past.
pub(super) fn change_repl_id(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let text = "Changing replication IDs after receiving DEBUG change-repl-id";
    plane.outbox.log(LogLevel::Notice, text);
    plane.primary.start_history();
    ok(plane, call)
}

/// `DEBUG REPLICATE word ...`: replicas are told something that did not happen here.
pub(super) fn replicate(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let db = plane
        .clients
        .get(call.client)
        .map_or(0, |session| session.db);
    let words: Vec<&[u8]> = call.args.slice(2..).iter().collect();
    plane.stream.feed_replicas(db, &words, &mut plane.primary);
    ok(plane, call)
}
