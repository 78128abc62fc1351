//! The slow path: every check that a command must pass before it runs. Commands skip these checks
//! (the fast path) only if neither the client nor the node is in a special state.
//!
//! The checks run in the same order as in Redis. Clients can observe the order, because a request
//! that would fail several checks gets the error of the first.

use std::borrow::Cow;

use shoal_commands::Catalog;
use shoal_keyspace::command::{
    Attributes, CommandError, CommandFlags, CommandSpec, Handler, attributes, resolve,
};
use shoal_resp::{Args, is_cross_protocol};

use super::blocked::execute_for;
use super::holds::awaits_options;
use super::import::execute_import;
use super::internal_queries::execute_internal_query;
use super::monitor::{CommandSource, feed_monitors};
use super::overtaking::{may_overtake, overtake};
use super::run::{run_blocking, run_on_keyspace, run_server_command};
use super::scripts::eval::admit_directly;
use super::shared_settings::{checked_as, may_queue, splits_transaction};
use super::sync_checks::Verdict;
use super::{Admission, Holds, KnownKeys, SyncChecks, only_key, serve_ready, sharding};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    ClientId, Flow, MAY_WRITE, OwnedRequest, Request, SlowPath, is_word,
};
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::clients::blocking::Attempt;
use crate::data_plane::clients::node_logins::{is_management_traffic, is_node_login};
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::clients::{Blocked, Flags, Notifier, Session, refuse_replica};
use crate::data_plane::dataset::command_room::NO_ROOM;
use crate::data_plane::dataset::evict::OUT_OF_MEMORY;
use crate::data_plane::gate::Busy;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::replication::sync::accesses_data;
use crate::data_plane::services::back_pressure::input::TOO_LARGE;
use crate::data_plane::services::command_room::Retry;
use crate::data_plane::services::exec_room;
use crate::data_plane::services::flow_control::throttle_writers;
use crate::data_plane::services::leaving::seek_replica;
use crate::data_plane::services::{
    Router, StateChecks, delete_expired_before_ask, is_out_of_memory, standby_room,
};

/// The flags of commands that may read or write keys. A primary refuses such commands on a
/// replica's connection. That connection is exempt from client pauses, so the commands could bypass
/// a pause.
const TOUCHES_KEYS: CommandFlags = MAY_WRITE.union(CommandFlags::READONLY);

const SKIPPED: &str = "SKIPPED An earlier command was rejected";
pub(crate) const NO_AUTH: &str = "NOAUTH Authentication required.";

/// Returns the error reply to a RESP2 subscriber that sends the command `name`.
pub(crate) fn subscriber_mode_error(name: &str) -> String {
    format!(
        "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET \
         are allowed in this context"
    )
}

/// Returns the command table entry of a request that failed with the wrong number of arguments, or
/// `None` for any other error.
fn command_with_wrong_arity(
    error: &CommandError,
    commands: &Catalog<Handler>,
) -> Option<&'static CommandSpec> {
    match error {
        CommandError::WrongArity { name } => commands.find_by_full_name(name.as_bytes()),
        _ => None,
    }
}

pub(super) fn execute_slow(plane: &mut DataPlane, client: ClientId, request: Request<'_>) -> Flow {
    plane.outbox.has_left_fast_path = true;
    if plane.clients.flags_of(client).contains(Flags::INTERNAL)
        && let Some(flow) = execute_internal_query(plane, client, request.args)
    {
        return flow;
    }
    if plane
        .clients
        .flags_of(client)
        .contains(Flags::SEEKS_REPLICA)
    {
        seek_replica(plane, client, request.args);
    }
    let Some(session) = plane.clients.get_mut(client) else {
        return Flow::Stop;
    };
    let before = session.flags;
    if before.contains(Flags::SLOT_IMPORT) {
        return execute_import(plane, client, request);
    }
    // `ASKING` and `CLIENT REPLY SKIP` apply to this command only.
    session
        .flags
        .remove(Flags::ASKING | Flags::REPLY_SKIP | Flags::REPLY_SKIP_NEXT);
    session
        .flags
        .set(Flags::REPLY_SKIP, before.contains(Flags::REPLY_SKIP_NEXT));
    if before.contains(Flags::SENTINEL) {
        return execute_sentinel(plane, client, request.args);
    }
    let start = session.output.len();
    let asking = before.contains(Flags::ASKING);
    let attempt = Attempt::first(asking);
    let unconfirmed = plane.replication.unconfirmed_commands();
    let flow = execute_for(plane, client, |plane| {
        check_and_run(plane, client, attempt, request)
    });
    if let Some(before) = unconfirmed {
        (plane.replication).exempt_reply(before, &mut plane.clients, client, start);
    }
    if plane.clients.is_barrier_active() && is_health_check(plane, client, request.args) {
        plane.clients.exempt_durable_output(client, start);
    }
    let Some(session) = plane.clients.get_mut(client) else {
        return Flow::Stop;
    };
    if session.need().is_some() {
        session.flags |= before & (Flags::ASKING | Flags::REPLY_SKIP_NEXT);
        serve_ready(plane);
        return Flow::Hold;
    }
    if flow == Flow::Hold {
        // The command was postponed. Restore `ASKING` and `CLIENT REPLY SKIP`, so that they
        // apply when it is retried.
        session.flags = before;
        plane.clients.block(client, Blocked::Paused);
        plane.pause.hold(client);
        return flow;
    }
    session.flags.remove(Flags::STUB);
    if asking && session.flags.contains(Flags::MULTI) {
        // `ASKING` applies to a whole transaction.
        session.flags.insert(Flags::ASKING);
    }
    if matches!(session.blocked, Some(Blocked::Keys { .. })) {
        return Flow::Stop;
    }
    let closed = finish_command(plane, client, start);
    serve_ready(plane);
    if closed { Flow::Stop } else { flow }
}

/// Returns the command of a request that another node must be able to run despite `rename-command`
/// and pauses: a step of its login, or anything but a write afterward. A write is excluded because
/// the replicas and the AOF need its new name.
#[inline]
fn command_of_node(
    plane: &DataPlane,
    client: ClientId,
    args: Args<'_>,
) -> Option<&'static CommandSpec> {
    plane.clients.management.as_ref()?;
    let spec = resolve(args).ok()?;
    let is_node = plane.clients.flags_of(client).contains(Flags::NODE);
    ((is_node && !spec.flags.intersects(MAY_WRITE)) || is_node_login(spec, args)).then_some(spec)
}

/// Returns whether a request is a step of a voter's health check: the node login, or `INFO health`.
/// Their replies reveal no data, and must not wait for the slow disk that the check is to report.
fn is_health_check(plane: &DataPlane, client: ClientId, args: Args<'_>) -> bool {
    let has_word = |index, word| args.get(index).is_some_and(|arg| is_word(arg, word));
    command_of_node(plane, client, args).is_some_and(|spec| {
        is_node_login(spec, args)
            || (args.len() == 2 && has_word(0, "info") && has_word(1, "health"))
    })
}

/// Returns whether a command can send a Pub/Sub message, also from a script or a transaction.
#[cold]
fn may_publish(plane: &DataPlane, client: ClientId, spec: &'static CommandSpec) -> bool {
    let publishes = |flags: CommandFlags| flags.contains(CommandFlags::MAY_REPLICATE);
    match plane.clients.transaction_to_execute(client, spec) {
        Some(transaction) => publishes(transaction.flags(spec.flags)),
        None => publishes(spec.flags) && !plane.clients.flags_of(client).contains(Flags::MULTI),
    }
}

/// Returns whether a command must wait while the users may be outdated. A replica whose
/// acknowledgments were postponed would time out.
const fn awaits_users(caller: Flags, spec: &CommandSpec) -> bool {
    caller.depends_on_users()
        && !(caller.contains(Flags::REPLICA) && spec.flags.contains(CommandFlags::ALLOW_BUSY))
}

/// Checks a command, and executes or queues it if all checks pass.
pub(super) fn check_and_run(
    plane: &mut DataPlane,
    client: ClientId,
    attempt: Attempt,
    request: Request<'_>,
) -> Flow {
    let args = request.args;
    let own = plane.clients.flags_of(client);
    let is_one_server = own.contains(Flags::ONE_SERVER);
    if is_one_server && (own.contains(Flags::LEAVING) || plane.pause.for_gathering()) {
        return Flow::Hold;
    }
    if !plane.gate.is_closed() {
        plane.keyspace.set_checks_scans(is_one_server);
    }
    let from_node = command_of_node(plane, client, args);
    if from_node.is_none() && plane.clients.provisional_error(client).is_some() {
        return plane.clients.reject_provisional(client);
    }
    let resolved = from_node.map_or_else(|| plane.env.names.resolve(args), Ok);
    if plane.clients.flags_of(client).contains(Flags::RESERVE) {
        let (spec, max) = (resolved.as_ref().ok(), plane.env.settings.clients_max);
        let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
        if let Some(flow) = clients.check_guest(client, spec.copied(), max, outbox) {
            return flow;
        }
    }
    let is_exempt =
        |spec: &&'static CommandSpec| attributes(spec).contains(Attributes::NOT_SKIPPED);
    if plane.clients.flags_of(client).contains(Flags::SKIPPING)
        && !resolved.as_ref().is_ok_and(is_exempt)
    {
        return plane.clients.error(client, SKIPPED);
    }
    let named = match &resolved {
        Ok(spec) => Some(*spec),
        Err(error) => command_with_wrong_arity(error, plane.keyspace.extensions().commands()),
    };
    if let Some(session) = plane.clients.get_mut(client) {
        session.last_command = named;
    }
    let spec = match resolved {
        Ok(spec) => spec,
        Err(_) if is_cross_protocol(args) => {
            plane
                .clients
                .refuse_cross_protocol(client, &mut plane.outbox);
            return Flow::Stop;
        }
        Err(error) if named.is_some_and(Transaction::is_exec) => {
            return Admission::of(plane).abort_exec(client, &error.to_string());
        }
        Err(error) => {
            if let Some(spec) = named {
                plane.telemetry.timing.count_rejected(spec);
            }
            plane.clients.fail_transaction(client);
            error.write(&mut plane.clients.reply(client));
            return Flow::Next;
        }
    };
    let caller = plane.clients.flags_of(client);
    if plane.pause.for_settings() && from_node.is_none() && awaits_users(caller, spec) {
        return Flow::Hold;
    }
    if let Some(text) = plane.clients.refusal_for(caller)
        && !spec.flags.contains(CommandFlags::NO_AUTH)
    {
        let text = text.to_owned();
        return Admission::of(plane).reject(client, spec, &text);
    }
    if caller.contains(Flags::UNAUTHENTICATED) && !spec.flags.contains(CommandFlags::NO_AUTH) {
        let refusal = plane.registry.access.login_refusal().map(String::from);
        return Admission::of(plane).reject(client, spec, refusal.as_deref().unwrap_or(NO_AUTH));
    }
    // A discarded key would cause a false denial or redirection.
    if caller.contains(Flags::STUB) && spec.keys(args).any(|it| it.key.is_empty()) {
        return reject_stub(plane, client, spec);
    }
    let checked = checked_as(plane, caller, spec, args);
    if caller.contains(Flags::MULTI) && !may_queue(caller, spec, checked) {
        let text = "ERR Command not allowed inside a transaction";
        return Admission::of(plane).reject(client, spec, text);
    }
    if let Some(text) = Permissions::of(plane).denial_reply(client, spec, args) {
        return Admission::of(plane).reject(client, spec, &text);
    }
    if let Some(text) = Permissions::of(plane).hidden_effect(client, spec, args) {
        return Admission::of(plane).reject(client, spec, &format!("ERR {text}"));
    }
    let is_gated = plane.gate.is_closed();
    if is_gated {
        let scripts = &plane.executor.scripts;
        let busy_text = scripts.slow_script().map(|it| it.busy_text());
        let is_overdue = scripts.overdue_script().is_some();
        match plane
            .gate
            .check_command(checked, caller, busy_text, is_overdue, plane.is_loading())
        {
            Some(Busy::Hold) => return Flow::Hold,
            Some(Busy::Refuse(text)) => return Admission::of(plane).reject(client, spec, text),
            None => {}
        }
    }
    if plane.outbox.bus.is_full() && may_publish(plane, client, spec) {
        return Admission::of(plane).postpone(client, spec);
    }
    if admit_directly(plane, client, caller, spec, args, attempt.asking) {
        return run_server_command(plane, client, spec, spec.flags, args);
    }
    // EXEC inherits the flags of its queued commands, and a script may declare its own.
    let flags = match plane.clients.transaction_to_execute(client, spec) {
        Some(transaction) => transaction.flags(spec.flags),
        None => plane
            .executor
            .scripts
            .declared_flags(spec, args, &plane.dataset.functions)
            .unwrap_or(checked.flags | (spec.flags & CommandFlags::DENYOOM)),
    };
    if Holds::of(plane).awaits_slot_state(client, spec, args)
        || Holds::of(plane).awaits_slot_cleanup(spec, args)
    {
        return Flow::Hold;
    }
    if let Some(text) = StateChecks::of(plane).redirection(caller, flags) {
        if plane.replication.handover.is_offered() {
            // `FAILOVER` is in progress. Postpone the command instead of redirecting it,
            // because the target may not be the primary yet and would redirect the client back
            // here.
            return Flow::Hold;
        }
        return Admission::of(plane).redirect(client, spec, &text);
    }
    let slot = match Router::of(plane).route_request(client, spec, flags, attempt.asking, args) {
        Ok(slot) => slot,
        Err(text) if text.starts_with("ASK ") => return ask(plane, client, spec, args, &text),
        Err(text) => return Admission::of(plane).redirect(client, spec, &text),
    };
    // A command that passes the closed gate must not evict keys.
    if !is_gated
        && (is_out_of_memory(plane, client, spec, flags)
            || exec_room::could_stop_halfway(plane, client, spec))
        && !standby_room::is_exempt(plane, client, spec, args)
    {
        return Admission::of(plane).reject(client, spec, OUT_OF_MEMORY);
    }
    if plane
        .clients
        .get(client)
        .is_some_and(Session::is_in_subscriber_mode)
        && !attributes(spec).contains(Attributes::ALLOW_SUBSCRIBED)
    {
        let text = subscriber_mode_error(spec.name);
        return Admission::of(plane).reject(client, spec, &text);
    }
    if (!plane.slow_path.is_empty() || caller.contains(Flags::FOLLOWER))
        && let Some(text) = StateChecks::of(plane).of_command(caller, spec, flags)
    {
        // A proxy must get the error, in order to find the next primary.
        if plane.persistence.lost_data.postpones(spec)
            && !caller.intersects(Flags::MULTI | Flags::PROXIED | Flags::MANAGER)
        {
            return Flow::Hold;
        }
        return Admission::of(plane).reject(client, spec, &text);
    }
    // The client may have selected the database before it was closed.
    if plane.slow_path.contains(SlowPath::DATABASES)
        && flags.intersects(MAY_WRITE)
        && !spec.flags.contains(CommandFlags::PUBSUB)
        && !plane.keyspace.is_database_open(plane.clients.db_of(client))
    {
        let text = "ERR DB index is out of range on another node of this shard. Raise its \
                    cluster-databases";
        return Admission::of(plane).reject(client, spec, text);
    }
    if caller.contains(Flags::STUB) {
        return reject_stub(plane, client, spec);
    }
    let is_replica = caller.contains(Flags::REPLICA);
    if is_replica && flags.intersects(TOUCHES_KEYS) {
        let text = "ERR Replica can't interact with the keyspace";
        return Admission::of(plane).reject(client, spec, text);
    }
    if plane.replication.sync.is_some() && !plane.gate.passes_while_busy(spec) {
        match SyncChecks::of(plane).check(client, spec, flags, args) {
            Verdict::Run => {}
            Verdict::Hold => return Admission::of(plane).postpone(client, spec),
            Verdict::Refuse(text) => return Admission::of(plane).reject(client, spec, text),
        }
    }
    throttle_writers(plane);
    // `CLIENT UNPAUSE` must work during a pause, and replicas are never paused.
    let paused = plane.slow_path.contains(SlowPath::PAUSED)
        && !is_replica
        && (from_node.is_none() || flags.intersects(MAY_WRITE))
        // A client that is being handed over may be waiting for this write.
        && !(caller.contains(Flags::MANAGER) && plane.pause.is_only_for_gathering())
        && !attributes(spec).contains(Attributes::ALLOW_PAUSED)
        && plane.pause.holds(flags.intersects(MAY_WRITE));
    if paused && !may_overtake(plane, client, spec, flags, args)
        || Holds::of(plane).awaits_migration(client, spec, args)
        || CowLimiter::of(plane).waits_for_snapshot(client, spec, args)
    {
        return Admission::of(plane).postpone(client, spec);
    }
    match exec_room::admit(plane, client, spec) {
        Retry::Now => {}
        Retry::AfterWait => return Admission::of(plane).wait_for_room(client, spec),
        Retry::Never => return Admission::of(plane).reject(client, spec, NO_ROOM),
    }
    if awaits_options(&plane.env.pending_options, &plane.clients, client, spec)
        || Holds::of(plane).awaits_payload(client, spec, args)
    {
        return Flow::Hold;
    }
    if let Some(flow) =
        Admission::of(plane).queue_command(client, spec, flags, request, attempt.asking, None)
    {
        plane.telemetry.slot_stats.count_queued(slot, request);
        return flow;
    }
    if plane.slow_path.contains(SlowPath::SLOWED) && flags.intersects(MAY_WRITE) && !paused {
        plane.pause.note_writer(client);
    }
    let is_monitored = attempt.again.is_none() && !is_management_traffic(caller, spec);
    if is_monitored {
        feed_monitors(plane, CommandSource::Client(client), false, spec, args);
    }
    if slot.is_some() && only_key(spec).is_none() && attempt.again.is_none() {
        sharding::note_command(plane, caller, plane.clients.db_of(client), spec, args);
    }
    sharding::note_flush(plane, client, spec);
    if is_one_server && slot.is_none() {
        sharding::note_target(plane, client, spec, args);
    }
    let counted = plane.telemetry.slot_stats.is_on().then(|| {
        let unsent = plane.clients.get(client).map_or(0, Session::unsent);
        plane.telemetry.slot_stats.begin(slot, request, unsent)
    });
    let flow = match spec.handler {
        Handler::Keyspace(run) => {
            let flow = if spec.flags.contains(CommandFlags::BLOCKING) {
                run_blocking(plane, client, spec, run, request, attempt)
            } else {
                // `finish_command` needs the offset of the reply for these clients.
                let may_share = !caller.suppresses_reply()
                    && !caller.intersects(Flags::REPLICA | Flags::MONITOR);
                let keys = KnownKeys {
                    slot,
                    hash: None,
                    may_share,
                };
                let failed = run_on_keyspace(plane, client, spec, run, request, keys).is_some();
                match failed && plane.clients.flags_of(client).contains(Flags::CLOSING) {
                    true => Flow::Stop,
                    false => Flow::Next,
                }
            };
            if core::mem::take(&mut plane.dataset.command_room.is_retrying) {
                plane.telemetry.slot_stats.cancel();
                return Admission::of(plane).wait_for_room(client, spec);
            }
            Notifier::of(plane).track_reads(client, None, spec, args);
            flow
        }
        _ => {
            plane.executor.scripts.set_asking(attempt.asking);
            match paused {
                true => overtake(plane, client, spec, flags, args),
                false => run_server_command(plane, client, spec, flags, args),
            }
        }
    };
    if let Some(counted) = counted {
        let session = plane.clients.get(client);
        match session.filter(|session| session.blocked.is_none()) {
            Some(session) => {
                let (nanos, unsent) = (plane.telemetry.timing.last_nanos(), session.unsent());
                plane.telemetry.slot_stats.end(spec, counted, nanos, unsent);
            }
            None => plane.telemetry.slot_stats.cancel(),
        }
    }
    if is_monitored {
        feed_monitors(plane, CommandSource::Client(client), true, spec, args);
    }
    flow
}

/// Rejects the stub of a request that was discarded as it arrived.
#[cold]
fn reject_stub(plane: &mut DataPlane, client: ClientId, spec: &'static CommandSpec) -> Flow {
    let text = match plane
        .clients
        .get(client)
        .is_some_and(|it| it.place.is_oversized)
    {
        true => TOO_LARGE,
        false => OUT_OF_MEMORY,
    };
    Admission::of(plane).reject(client, spec, text)
}

/// Checks a queued command of a transaction again, because the gate has been open since `EXEC`.
/// Returns `Ok(false)` if the command must wait.
///
/// # Errors
/// Returns the command's error reply if this node can no longer execute it.
pub(super) fn recheck_queued(
    plane: &mut DataPlane,
    client: ClientId,
    request: &OwnedRequest,
    asking: bool,
) -> Result<bool, Cow<'static, str>> {
    let (spec, args) = (request.spec, request.args());
    let scripts = &mut plane.executor.scripts;
    let flags = scripts
        .declared_flags(spec, args, &plane.dataset.functions)
        .unwrap_or(spec.flags);
    let caller = plane.clients.flags_of(client);
    if plane.pause.for_settings() && awaits_users(caller, spec) {
        return Ok(false);
    }
    let is_forwarded = splits_transaction(caller, spec) && plane.clients.forwards_edits(caller);
    if !accesses_data(spec, flags) || is_forwarded {
        return Ok(true);
    }
    if Holds::of(plane).awaits_slot_state(client, spec, args) {
        return Ok(false);
    }
    if let Some(text) = Router::of(plane).reroute(client, request, asking) {
        return Err(text.into());
    }
    if let Some(text) = StateChecks::of(plane).of_command(caller, spec, flags) {
        return Err(text);
    }
    // Without the flag, the check treats the command as one that runs now.
    plane.clients.set_flag(client, Flags::MULTI, false);
    let verdict = SyncChecks::of(plane).check(client, spec, flags, args);
    plane.clients.set_flag(client, Flags::MULTI, true);
    let slot = (plane.keyspace.unsharded_databases()).slot_of(plane.clients.db_of(client));
    match verdict {
        Verdict::Refuse(text) => Err(text.into()),
        Verdict::Hold => Ok(false),
        Verdict::Run => Ok(!plane.pause.holds(flags.intersects(MAY_WRITE))
            && !plane.resharding.key_migrations.holds_back(spec, args, slot)),
    }
}

/// Completes a command that took the slow path: updates statistics, applies `CLIENT REPLY` and
/// enforces output limits. Returns whether the client was closed.
///
/// `start` is the offset of the command's reply in the client's output buffer.
pub(super) fn finish_command(plane: &mut DataPlane, client: ClientId, start: usize) -> bool {
    let is_managing = plane.clients.get(client).is_some_and(Session::is_managing);
    plane.telemetry.stats.commands += u64::from(!is_managing);
    // After `DEBUG SLEEP`, advance the current time by the duration of the sleep. The driver
    // performs the actual sleep later, after the data plane has returned.
    plane.outbox.pass_time(plane.telemetry.timing.take_sleep());
    plane.clients.count_error_at(client, start);
    let Some(session) = plane.clients.get_mut(client) else {
        return true;
    };
    if session.flags.suppresses_reply() {
        session.truncate_output(start);
    }
    if session.is_replica() && session.output.len() > start {
        refuse_replica(&mut plane.clients, client, start, &mut plane.outbox);
        return true;
    }
    session.clear_caching_flag();
    plane.clients.send_pending(client, &mut plane.outbox);
    plane
        .clients
        .enforce_output_limit(client, &mut plane.outbox)
        || plane
            .clients
            .flags_of(client)
            .contains(Flags::DISCARD_OUTPUT)
}

/// Executes one request from a connection to the Sentinel port.
#[cold]
fn execute_sentinel(plane: &mut DataPlane, client: ClientId, args: Args<'_>) -> Flow {
    let start = plane.clients.output_len(client);
    let outcome = (plane.executor.handlers.sentinel)(plane, client, args);
    let flow = plane.clients.respond(client, outcome);
    let closed = finish_command(plane, client, start);
    if closed { Flow::Stop } else { flow }
}

/// Replies with the `ASK` redirection in `text`, once the keys are certain to stay absent here.
#[cold]
fn ask(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    args: Args<'_>,
    text: &str,
) -> Flow {
    // A load or a script may yet create or keep the key. During a script, only `WATCH` gets here.
    if plane.gate.is_closed() || plane.is_loading() {
        let text = match plane.is_loading() {
            true => "LOADING Redis is loading the dataset in memory",
            false => "BUSY The slot is migrating, and a script is running",
        };
        return Admission::of(plane).redirect(client, spec, text);
    }
    if !delete_expired_before_ask(plane, client, spec, args) {
        return Flow::Hold;
    }
    Admission::of(plane).redirect(client, spec, text)
}
