//! Replays the AOF.

use shoal_keyspace::command::{Attributes, CommandError, Handler, attributes};
use shoal_resp::Args;

use super::apply_replicated;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel, MAY_WRITE, OnError, Outbox};
use crate::data_plane::dataset::dialect::is_ambiguous;
use crate::data_plane::persistence::aof::{Aof, AofItem, AofLoadError, AofLoader, AofOutcome};
use crate::data_plane::replication::unapplied::ApplyError;
use crate::data_plane::resharding::slot_migration::SlotMigrator;

/// Only this many failed commands are logged individually when the AOF is replayed.
const UNAPPLIED_SHOWN: u64 = 10;

/// Logs that a command from the AOF failed, and applies `propagation-error-behavior`.
fn report_unapplied(
    name: &str,
    error: &ApplyError,
    offset: u64,
    on_error: OnError,
    aof: &mut Aof,
    outbox: &mut Outbox,
) {
    let (is_harmless, error) = (!error.implies_divergence(), outbox.redaction.error(error));
    if is_harmless {
        let text = format!(
            "The command '{name}' in the append only file failed, which does not \
            imply missing data: {error}"
        );
        return outbox.log(LogLevel::Debug, text);
    }
    let (file, count) = aof.count_unapplied();
    if count <= UNAPPLIED_SHOWN {
        let text = format!(
            "== CRITICAL == This server is sending an error to its AOF-loading-client: '{error}' after processing the \
             command '{name}' at offset {offset} of {file}"
        );
        outbox.log(LogLevel::Warning, text);
    }
    if on_error == OnError::Panic {
        let reason = format!(
            "This server panicked sending an error to its AOF-loading-client after processing the command '{name}'"
        );
        outbox.push(DataEvent::Crash { reason });
    }
}

/// Feeds `bytes` to `loader`, and loads about `budget` commands or keys. Returns whether more
/// of the input remains.
///
/// # Errors
/// Returns the reason why the rest of the file must not be read.
pub(crate) fn replay_chunk(
    plane: &mut DataPlane,
    loader: &mut AofLoader,
    bytes: &[u8],
    budget: usize,
) -> Result<bool, AofOutcome> {
    loader.feed(bytes, &mut plane.outbox);
    if let Some(rdb) = loader.snapshot() {
        let (keyspace, functions) = (&mut plane.keyspace, &mut plane.dataset.functions);
        let loaded = rdb.load(keyspace, functions, budget, &mut plane.outbox);
        let more = loaded.map_err(AofLoadError::Snapshot)?;
        if !rdb.has_ended() {
            return Ok(more);
        }
        rdb.finish().map_err(AofLoadError::Snapshot)?;
        rdb.log_lines(&mut plane.outbox);
        SlotMigrator::of(plane).restore(&rdb.metadata.journal);
        loader.end_snapshot(&mut plane.outbox);
    }
    Ok(replay_commands(plane, loader, budget)?)
}

/// Replays up to `budget` commands. Returns whether more of the input may remain.
pub(crate) fn replay_commands(
    plane: &mut DataPlane,
    loader: &mut AofLoader,
    budget: usize,
) -> Result<bool, AofLoadError> {
    for _ in 0..budget {
        if plane.gate.holds_loads() {
            return Ok(true);
        }
        match replay_item(plane, loader) {
            Ok(true) => {}
            Ok(false) => return Ok(false),
            Err(error) => loader.defer(error)?,
        }
    }
    Ok(true)
}

/// Replays the next item. Returns `false` if the input is used up.
#[inline]
fn replay_item(plane: &mut DataPlane, loader: &mut AofLoader) -> Result<bool, AofLoadError> {
    let is_from_valkey = loader.positions.is_from_valkey;
    match loader.next()? {
        AofItem::Command { db, args, offset } => {
            let may_differ =
                is_from_valkey && is_ambiguous(args, &plane.keyspace, db) == Some(true);
            replay_command(plane, db, args, offset)?;
            if may_differ {
                let text = "Data may differ from that in Valkey, which began this append only \
                                file and has its own rules for some of its commands. Run \
                                BGREWRITEAOF on Valkey after its last write, and copy the new files";
                plane.outbox.log(LogLevel::Warning, text);
                // One warning is enough.
                loader.positions.is_from_valkey = false;
            }
        }
        AofItem::Nothing => {}
        AofItem::End => return Ok(false),
    }
    Ok(true)
}

/// Executes one command from the AOF. Most failures are logged and then handled according to
/// `propagation-error-behavior`.
///
/// # Errors
/// Returns an error, which aborts the load, for an unknown command or for a write command that
/// cannot be executed from the AOF.
fn replay_command(
    plane: &mut DataPlane,
    db: usize,
    args: Args<'_>,
    offset: u64,
) -> Result<(), AofLoadError> {
    let commands = plane.telemetry.stats.commands;
    let essential = match plane.env.names.resolve_stored(args) {
        Ok(spec) => {
            let scripting = Attributes::REPLAYED | Attributes::MANAGES_FUNCTIONS;
            spec.flags.intersects(MAY_WRITE)
                && !matches!(spec.handler, Handler::Keyspace(_))
                && !attributes(spec).intersects(scripting)
        }
        Err(error) => matches!(*error, CommandError::Unknown { .. }),
    };
    let applied = apply_replicated(plane, db, args);
    // Replayed commands do not count towards `total_commands_processed`.
    plane.telemetry.stats.commands = commands;
    let Err(error) = applied else {
        return Ok(());
    };
    let name = args.first().unwrap_or_default().escape_ascii().to_string();
    // A rewrite without an RDB preamble stores a module value as `RESTORE`, so it is as essential
    // as a key in an RDB file.
    let loses_key = error.is_module_value() && !plane.env.config.rdb_skip_unknown();
    if loses_key || !error.may_be_ignored() {
        let reason = error.to_string();
        return Err(AofLoadError::Unsupported {
            name,
            offset,
            reason,
        });
    }
    if essential {
        return Err(AofLoadError::Unknown { name, offset });
    }
    let (aof, outbox) = (&mut plane.persistence.aof, &mut plane.outbox);
    report_unapplied(
        &name,
        &error,
        offset,
        plane.env.settings.on_error,
        aof,
        outbox,
    );
    Ok(())
}
