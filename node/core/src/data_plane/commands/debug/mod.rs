//! `DEBUG`, which test suites use. It requires `enable-debug-command`.

mod bus;
mod clients;
mod data;
mod help;
mod keys;
mod process;
mod protocol;
mod switches;

use super::config::{is_allowed, rewrite};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, Outcome, Reply};
use crate::data_plane::clients::Clients;

const NOT_ALLOWED: &str = "ERR DEBUG command not allowed. If the enable-debug-command \
     option is set to \"local\", you can run it from a local connection, otherwise you need to \
     set this option in the configuration file, and then restart the server.";

/// Handles `DEBUG` by dispatching to the subcommand, if `enable-debug-command` allows it.
pub(crate) fn debug(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    if !is_allowed(plane.env.settings.debug_command, &plane.clients, call) {
        return Err(NOT_ALLOWED.into());
    }
    let name = call.arg(1).unwrap_or_default().to_ascii_uppercase();
    let db = plane.clients.db_of(call.client);
    let (keyspace, outbox) = (&mut plane.keyspace, &mut plane.outbox);
    // The patterns match the subcommand and the number of arguments that follow it.
    match (name.as_slice(), call.args.len().saturating_sub(2)) {
        (b"AOF-FLUSH-SLEEP", 1) => switches::flush_sleep(&mut plane.persistence.aof, call),
        (b"ASSERT" | b"OOM" | b"PANIC" | b"SEGFAULT", _) => process::crash(outbox, &name),
        (b"CHANGE-REPL-ID", 0) => data::change_repl_id(&mut plane.replication.primary, outbox),
        (b"CLIENT-EVICTION", 0) => clients::client_eviction(&plane.clients),
        (b"CLUSTERLINK", 3) if call.arg_is(2, "KILL") => bus::cut_links(plane, call),
        (b"CONFIG-REWRITE-FORCE-ALL", 0) => rewrite(plane.into(), call),
        (b"CRASH-AND-RECOVER", _) => process::crash_and_recover(outbox, call),
        (b"DIGEST", 0) => data::digest(keyspace),
        (b"DIGEST-VALUE", _) => data::digest_value(keyspace, &mut plane.clients, call),
        (b"DROP-CLUSTER-PACKET-FILTER", 1) => bus::packet_filter(plane, call),
        (b"ERROR", 1) => protocol::error(&mut plane.clients, call),
        (b"HELP", 0) => super::help::show(plane.into(), call, help::LINES).into(),
        (b"HTSTATS", 1..) => keys::htstats(keyspace, call),
        (b"HTSTATS-KEY", 1..) => keys::htstats_key(keyspace, db, call),
        (b"LEAK", 1) => process::leak(call),
        (b"LISTPACK", 1) => keys::describe("Listpack", keyspace, outbox, db, call),
        (b"LOADAOF", _) => data::loadaof(plane, call),
        (b"LOG", 1) => process::log(outbox, call),
        (b"MALLCTL", 1..) => process::mallctl(plane.into(), call),
        (b"MALLCTL-STR", 1..) => process::mallctl_str(plane.into(), call),
        (b"OBJECT", 1) => keys::object(keyspace, db, call),
        (b"PAUSE-CRON", 1) => switch(call, |on| plane.schedule.cron_paused = on),
        (b"POPULATE", 1..=3) => data::populate(plane, db, call),
        (b"PROTOCOL", 1) => protocol::protocol(&mut plane.clients, call),
        (b"QUICKLIST", 1..=2) => keys::describe("Quicklist", keyspace, outbox, db, call),
        (b"QUICKLIST-PACKED-THRESHOLD", 1) => switches::packed_threshold(keyspace, call),
        (b"RELOAD", _) => data::reload(plane, call),
        (b"REPLICATE", 1..) => data::replicate(
            &mut plane.replication.stream,
            &mut plane.replication.primary,
            db,
            call,
        ),
        // Accept the subcommand without effect. Shoal keeps no reply buffer for an idle client, so
        // there is nothing to resize.
        (b"REPLYBUFFER", 2) if call.arg_is(2, "RESIZING") => Ok(Reply::Ok),
        (b"REPLYBUFFER", 2) if call.arg_is(2, "PEAK-RESET-TIME") => switches::peak_reset_time(call),
        (b"RESTART", _) => process::restart(plane, call),
        (b"SDSLEN", 1) => keys::sdslen(keyspace, db, call),
        (b"SET-ACTIVE-EXPIRE", 1) => switch(call, |on| plane.dataset.expiry.enable(on)),
        (b"SET-DISABLE-DENY-SCRIPTS", 1) => switch(call, |on| {
            plane.executor.scripts.allow_noscript_commands(on)
        }),
        (b"SET-SKIP-CHECKSUM-VALIDATION", 1) => {
            switch(call, |on| keyspace.options_mut().skip_checksums = on)
        }
        (b"SLEEP", 1) => process::sleep(&mut plane.telemetry.timing, outbox, call),
        (b"SLOTMIGRATION", 2) if call.arg_is(2, "PREVENT-PAUSE") => switch_at(3, call, |on| {
            plane.resharding.slot_migrations.breakpoints.pause = on
        }),
        (b"SLOTMIGRATION", 2) if call.arg_is(2, "PREVENT-FAILOVER") => switch_at(3, call, |on| {
            plane.resharding.slot_migrations.breakpoints.takeover = on
        }),
        (b"STRINGMATCH-TEST", 0) => switches::stringmatch_test(&mut plane.env.rng),
        (b"STRUCTSIZE", 0) => keys::structsize(),
        _ => unknown(&mut plane.clients, call),
    }
}

fn unknown(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    /// The error quotes at most this many bytes of the unknown subcommand's name.
    const SHOWN: usize = 128;
    let name = call.arg(1).unwrap_or_default();
    let name = name.get(..SHOWN).unwrap_or(name);
    let start = b"ERR unknown subcommand or wrong number of arguments for '";
    let text = [start, name, b"'. Try DEBUG HELP."].concat();
    clients.reply(call.client).error_bytes(&text);
    Flow::Next.into()
}

/// Parses the argument of an on/off subcommand, and calls `set` with `true` if it is a nonzero
/// number. As with C's `atoi`, text that does not start with a number counts as zero.
fn switch(call: &Call<'_>, set: impl FnOnce(bool)) -> Outcome {
    switch_at(2, call, set)
}

/// Like [`switch`], for the argument at `index`.
fn switch_at(index: usize, call: &Call<'_>, set: impl FnOnce(bool)) -> Outcome {
    let text = call.arg(index).unwrap_or_default().trim_ascii_start();
    let text = text.strip_prefix(b"-").unwrap_or(text);
    let mut digits = text.iter().take_while(|byte| byte.is_ascii_digit());
    set(digits.any(|digit| *digit != b'0'));
    Ok(Reply::Ok)
}
