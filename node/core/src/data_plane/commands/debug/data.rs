//! `DEBUG` subcommands for the whole dataset and for replication.

use shoal_keyspace::Keyspace;
use shoal_replication::Primary;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, LogLevel, Outbox, Outcome, ReloadOptions, Reply};
use crate::data_plane::clients::{Blocked, Clients};
use crate::data_plane::execution::end_unit_of;
use crate::data_plane::persistence::snapshots::Purpose;
use crate::data_plane::replication::stream::Stream;
use crate::data_plane::services::{check_maxmemory, scheduler};
use crate::data_plane::workflows::{follow_up, reload_snapshot};
use crate::messages::Ticket;

const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";

/// `DEBUG RELOAD [NOSAVE | NOFLUSH | MERGE ...]`: saves all data and loads it again.
pub(super) fn reload(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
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
            return Err(text.into());
        }
    }
    let Some(ticket) = begin_reload(plane, call)? else {
        return Flow::Hold.into();
    };
    let options = ReloadOptions { flush, merge };
    if save {
        scheduler::want_snapshot(plane, Purpose::Reload(ticket, options));
    } else {
        reload_snapshot(plane, ticket, options);
    }
    Flow::Stop.into()
}

/// `DEBUG LOADAOF`: replaces the dataset with the contents of the AOF.
pub(super) fn loadaof(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let Some(ticket) = begin_reload(plane, call)? else {
        return Flow::Hold.into();
    };
    plane.persistence.aof.reload(ticket, &mut plane.outbox);
    follow_up(plane);
    Flow::Stop.into()
}

/// Blocks the client and closes the gate, so that no write falls between the file and its load.
/// Returns `None` while another reload is running.
fn begin_reload(plane: &mut DataPlane, call: &Call<'_>) -> Result<Option<Ticket>, &'static str> {
    if plane.gate.is_reloading() {
        return Ok(None);
    }
    if plane.is_loading() || plane.replication.is_resyncing() {
        return Err("ERR Cannot reload the dataset during a load or a full resync");
    }
    // The command splits a transaction, whose earlier writes must reach the AOF first.
    end_unit_of(plane, call.client, plane.replication.primary.offset());
    plane.resharding.slot_migrations.fail_for_reload(call.now);
    let ticket = plane.outbox.new_ticket();
    plane.clients.block(call.client, Blocked::Job(ticket));
    plane.gate.begin_reload(ticket, call.now.instant);
    Ok(Some(ticket))
}

/// Handles `DEBUG DIGEST`: returns a digest of the whole dataset.
pub(super) fn digest(keyspace: &Keyspace) -> Outcome {
    Ok(Reply::Simple(hex(&keyspace.digest())))
}

/// `DEBUG DIGEST-VALUE [key ...]`.
pub(super) fn digest_value(keyspace: &Keyspace, clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let (db, keys) = (clients.db_of(call.client), call.args.slice(2..));
    let mut reply = clients.reply(call.client);
    reply.array(keys.len());
    for key in keys.iter() {
        reply.simple(&hex(&keyspace.digest_value(db, key)));
    }
    Flow::Next.into()
}

fn hex(digest: &[u8; 20]) -> String {
    digest.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// `DEBUG POPULATE count [prefix] [size]`: adds keys without propagating them or notifying clients.
pub(super) fn populate(plane: &mut DataPlane, db: usize, call: &Call<'_>) -> Outcome {
    let (count, size) = (unsigned(call, 2)?, unsigned(call, 4)?);
    if size > plane.keyspace.options().string_len_max {
        return Err("ERR string exceeds maximum allowed size (proto-max-bulk-len)".into());
    }
    let (prefix, now) = (call.arg(3).unwrap_or(b"key"), call.now.unix());
    plane.keyspace.populate(db, count, prefix, size, now);
    plane.replication.stream.has_unreplicated_writes |= !plane.is_replica();
    let reason = "DEBUG POPULATE created keys that are not propagated";
    plane.resharding.slot_migrations.fail_all(call.now, reason);
    check_maxmemory(plane);
    Ok(Reply::Ok)
}

/// Parses argument `index` as an unsigned integer. A missing argument is 0.
fn unsigned<T: TryFrom<i64>>(call: &Call<'_>, index: usize) -> Result<T, &'static str> {
    let number = call.optional_i64(index).map_err(|_| NOT_POSITIVE)?;
    T::try_from(number.unwrap_or(0)).map_err(|_| NOT_POSITIVE)
}

/// `DEBUG CHANGE-REPL-ID`: generates a new replication ID and clears the secondary one.
pub(super) fn change_repl_id(primary: &mut Primary, outbox: &mut Outbox) -> Outcome {
    let text = "Changing replication IDs after receiving DEBUG change-repl-id";
    outbox.log(LogLevel::Notice, text);
    primary.start_history();
    Ok(Reply::Ok)
}

/// `DEBUG REPLICATE arg ...`: sends a command to the replicas without executing it.
pub(super) fn replicate(
    stream: &mut Stream,
    primary: &mut Primary,
    db: usize,
    call: &Call<'_>,
) -> Outcome {
    let args: Vec<&[u8]> = call.args.slice(2..).iter().collect();
    stream.feed_replicas(db, &args, primary);
    Ok(Reply::Ok)
}
