//! Executes the commands that the source of an import sends.
//!
//! They run as commands from a primary do: without routing, expiry or replies. Unlike those, they
//! are subject to ACL rules, `maxmemory` and write pauses, and any error fails the import.

use shoal_keyspace::Blocking;
use shoal_keyspace::command::{Attributes, CommandSpec, Handler, KeyspaceHandler, attributes};
use shoal_migration::{Failure, Message};
use shoal_resp::{Args, ReplyWriter, Version};

use super::replicated::apply_on_keyspace;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Flow, Request, parse_i64};
use crate::data_plane::clients::Blocked;
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::dataset::dialect::is_ambiguous;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::resharding::slot_migration::may_be_in_minority;
use crate::data_plane::services::{
    Propagator, StateChecks, flow_control, is_out_of_memory, scheduler, update_slow_path,
};

/// A failure message quotes at most this many bytes of a key.
const KEY_SHOWN_MAX: usize = 128;

fn apply(plane: &mut DataPlane, client: ClientId, request: Request<'_>) -> Result<Flow, Failure> {
    let (args, now) = (request.args, plane.outbox.now);
    let resolved = plane.env.names.resolve(args);
    let (Some(session), Some(job)) = (
        plane.clients.get_mut(client),
        plane.resharding.slot_migrations.import_of(client),
    ) else {
        return Ok(Flow::Stop);
    };
    let spec = resolved.map_err(|error| Failure::Other(error.to_string()))?;
    session.last_command = Some(spec);
    if Message::is_syncslots(args) {
        let message = Message::parse(args).map_err(|error| Failure::Protocol(error.to_string()))?;
        if let Message::EmptyStart(time) = message {
            job.empty_start = Some(time);
        }
        // Valkey sends the changes as if database 0 were selected, even if its snapshot has ended
        // in another database.
        if message == Message::SnapshotEof && !job.machine.has_extensions() {
            session.db = 0;
        }
        if message == Message::SnapshotEof
            && (plane.persistence).relies_on_snapshots(&plane.env.settings.saving)
            && job.begin_save(&plane.keyspace, &mut plane.persistence.snapshots)
        {
            scheduler::begin_next_job(plane);
            update_slow_path(plane);
            return Ok(Flow::Next);
        }
        job.machine.handle_message(now, &message);
        return Ok(Flow::Next);
    }
    if !job.machine.accepts_data() {
        return Ok(Flow::Next);
    }
    match spec.handler {
        Handler::Keyspace(run) => {
            let (db, unsharded) = (session.db, plane.keyspace.unsharded_databases());
            let is_imported = |key| job.plan.slots.contains(unsharded.slot_of_key(db, key));
            let mut keys = spec.keys(args).map(|position| position.key).peekable();
            if keys.peek().is_none() || !keys.all(is_imported) {
                return Err(describe(spec, args, "not limited to the migrating slots"));
            }
            // A source without the extensions is Valkey.
            if !job.machine.has_extensions()
                && is_ambiguous(args, &plane.keyspace, db) == Some(true)
            {
                let reason = "the result can differ from that in Valkey. Stop such writes to \
                              the migrating slots, or migrate key by key";
                return Err(describe(spec, args, reason));
            }
            // Valkey would keep sending, and fill the query buffer instead.
            if job.machine.has_extensions()
                && plane.persistence.aof.hold_import(&plane.outbox.sizes)
            {
                return Ok(Flow::Hold);
            }
            job.has_unsaved_changes = true;
            write(plane, client, db, spec, run, request)
        }
        _ if attributes(spec).contains(Attributes::SELECTS_DATABASE) => {
            let db = args.get(1).and_then(parse_i64);
            let db = db.and_then(|db| usize::try_from(db).ok());
            session.db = db.filter(|db| *db < plane.env.settings.databases).ok_or(
                "The slots have keys in a database that the target lacks. Raise \
                 cluster-databases on the target",
            )?;
            Ok(Flow::Next)
        }
        // Transactions need no atomicity while the keys are hidden. Subscribers stay with the source.
        _ if attributes(spec).intersects(Attributes::SKIPPED_BY_IMPORT | Attributes::PUBLISHES) => {
            Ok(Flow::Next)
        }
        _ => Err(describe(spec, args, "not allowed in a slot migration")),
    }
}

/// Checks, executes and propagates a command on the imported keys.
fn write(
    plane: &mut DataPlane,
    client: ClientId,
    db: usize,
    spec: &'static CommandSpec,
    run: KeyspaceHandler,
    request: Request<'_>,
) -> Result<Flow, Failure> {
    let args = request.args;
    if let Some(denial) = Permissions::of(plane).denial_reply(client, spec, args) {
        return Err(describe(spec, args, &denial));
    }
    if may_be_in_minority(&plane.env.view) {
        return Err("CLUSTERDOWN The cluster is down".into());
    }
    if !plane.slow_path.is_empty() {
        flow_control::throttle_writers(plane);
        if plane.gate.is_closed()
            || plane.pause.is_active()
            || CowLimiter::of(plane).waits_for_snapshot(client, spec, args)
        {
            return Ok(Flow::Hold);
        }
        if is_out_of_memory(plane, client, spec, spec.flags) {
            return Err("Ran out of memory (OOM) during slot import".into());
        }
        let caller = plane.clients.flags_of(client);
        if let Some(error) = StateChecks::of(plane).of_command(caller, spec, spec.flags) {
            return Err(describe(spec, args, error.as_ref()));
        }
    }
    let (mut reply, dirty) = (
        core::mem::take(&mut plane.clients.sink),
        plane.persistence.dirty,
    );
    reply.clear();
    let writer = ReplyWriter::new(&mut reply, Version::Resp2);
    apply_on_keyspace(plane, db, args, run, Blocking::Forbidden, writer);
    let error = reply.strip_prefix(b"-");
    let error =
        error.map(|text| describe(spec, args, &String::from_utf8_lossy(text.trim_ascii_end())));
    plane.clients.sink = reply;
    plane.telemetry.timing.count_untimed(spec, error.is_some());
    if plane.persistence.dirty > dirty {
        Propagator::of(plane).verbatim(db, request);
    }
    error.map_or(Ok(Flow::Next), Err)
}

/// Returns a failure that names the command and its first key.
fn describe(spec: &CommandSpec, args: Args<'_>, error: &str) -> Failure {
    let name = spec.name.to_uppercase();
    Failure::Other(match spec.keys(args).next() {
        Some(position) => {
            let key = position.key.get(..KEY_SHOWN_MAX).unwrap_or(position.key);
            format!("{name} on key '{}' failed: {error}", key.escape_ascii())
        }
        None => format!("{name} failed: {error}"),
    })
}

/// Executes a request on the connection of an import.
pub(super) fn execute_import(
    plane: &mut DataPlane,
    client: ClientId,
    request: Request<'_>,
) -> Flow {
    // The source uses standard names, but the replicas and the AOF need those of this node.
    let result = match request
        .args
        .first()
        .and_then(|it| plane.env.names.new_name_of(it))
    {
        None => apply(plane, client, request),
        Some(name) => {
            let args = core::iter::once(name.as_slice()).chain(request.args.iter().skip(1));
            let args: Vec<&[u8]> = args.collect();
            let (args, raw) = (Args::from_slices(&args), None);
            apply(plane, client, Request { args, raw })
        }
    };
    let Some(job) = plane.resharding.slot_migrations.import_of(client) else {
        return Flow::Stop;
    };
    match result {
        Ok(Flow::Hold) => {
            plane.clients.block(client, Blocked::Paused);
            plane.pause.hold(client);
            return Flow::Hold;
        }
        Ok(_) => job.machine.handle_processed(request.len()),
        Err(failure) => job.machine.fail(failure),
    }
    Flow::Next
}
