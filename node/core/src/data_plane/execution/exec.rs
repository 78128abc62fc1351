//! `EXEC`: executes the queued commands in order.
//!
//! A transaction runs atomically. Its writes reach the replicas and the AOF as one block, called a
//! *unit*.
//!
//! A queued command may be unable to complete at once. There are two cases:
//!
//! - A long script, or a command that only waits for a reply (such as `CLUSTER INFO`), *suspends* the
//!   transaction. The gate stays closed meanwhile, so the transaction is still atomic.
//! - A command that needs the gate to be open (such as `CLUSTER RESET` or `MIGRATE`) *splits* the
//!   transaction. Other clients run meanwhile, so each later command is checked again.

use shoal_acl::Context;
use shoal_keyspace::command::{Attributes, CommandFlags, Handler, attributes};
use shoal_slots::ReplOffset;

use super::blocked::execute_for;
use super::checks::{finish_command, recheck_queued};
use super::monitor::{CommandSource, feed_monitors};
use super::operation::suspend_operation;
use super::run::{run_nested_server_command, run_on_keyspace};
use super::scripts::admit_queued_sources;
use super::shared_settings::{check_edits_come_last, splits_transaction};
use super::{Admission, KnownKeys, Recorder, serve_ready, sharding};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, MAY_WRITE, OwnedRequest, UnitState};
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::clients::transactions::{Queued, Transaction};
use crate::data_plane::clients::{Blocked, Flags, Notifier};
use crate::data_plane::gate::RunningTransaction;
use crate::data_plane::persistence::snapshots::CowLimiter;
use crate::data_plane::services::back_pressure::input::end_claim;
use crate::data_plane::services::command_room::{is_refusal, note_refusal, release_room};
use crate::data_plane::services::{Propagator, Router, exec_room, note_offset, reconcile_clients};

const TOO_LARGE: &str = "EXECABORT Transaction discarded because of: OOM The transaction does not \
     fit into 'maxmemory-rss'";
/// The reply to a write that could destroy the input of an earlier command, which has failed.
const SKIPPED_WRITE: &str = "OOM An earlier command of the transaction has had no room";

fn begin(plane: &DataPlane, transaction: Box<Transaction>, is_split: bool) -> RunningTransaction {
    RunningTransaction {
        transaction,
        offset: plane.replication.primary.offset(),
        unix_micros: plane.outbox.now.unix_micros,
        began_as_primary: !plane.is_replica(),
        is_split,
    }
}

/// Refuses a transaction that promotes this replica and writes, while `appendfsync always` could not
/// keep the write. Outside a transaction, the write waits for the AOF instead.
fn check_promotion_is_durable(
    plane: &DataPlane,
    transaction: &Transaction,
) -> Result<(), &'static str> {
    let promotes = |request: &OwnedRequest| matches!(request.spec.name, "replicaof" | "slaveof");
    let is_at_risk = plane.persistence.aof.needs_base()
        && transaction.commands().any(promotes)
        && transaction.commands().any(OwnedRequest::may_change_data);
    match is_at_risk {
        true => Err("TRYAGAIN The AOF is still being rewritten after a full resync"),
        false => Ok(()),
    }
}

/// Handles `EXEC`.
pub(crate) fn exec(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let client = call.client;
    let Some(session) = plane.clients.get_mut(client) else {
        return Flow::Stop;
    };
    if !session.flags.contains(Flags::MULTI) {
        return plane.clients.error(client, "ERR EXEC without MULTI");
    }
    let Some(mut transaction) = session.transaction.take() else {
        return Flow::Stop;
    };
    end_claim(plane, client);
    sharding::note_transaction(plane, client, &transaction);
    exec_room::note_keys(plane, &transaction);
    let expired = transaction.watches_expired_key(&plane.keyspace, call.now.unix());
    let watched_keys = &mut plane.registry.watched_keys;
    watched_keys.forget(client, &mut transaction, &mut plane.keyspace);
    if transaction.failed {
        plane.clients.end_transaction(client);
        let text = match transaction.is_abandoned {
            true => TOO_LARGE,
            false => "EXECABORT Transaction discarded because of previous errors.",
        };
        return plane.clients.error(client, text);
    }
    if transaction.is_touched() || expired {
        plane.clients.end_transaction(client);
        plane.clients.reply(client).null_array();
        return Flow::Next;
    }
    let checked = check_edits_come_last(plane.clients.flags_of(client), &transaction);
    let checked = checked.and_then(|()| check_promotion_is_durable(plane, &transaction));
    if let Err(text) = checked.and_then(|()| admit_queued_sources(plane, client, &transaction)) {
        return Admission::of(plane).abort_exec(client, text);
    }
    if !plane.clients.has_editing_transaction() {
        plane.dataset.evictor.limit_before_edits = plane.env.settings.maxmemory;
    }
    plane.clients.reply(client).array(transaction.queue.len());
    let writes = transaction.commands().any(OwnedRequest::may_change_data);
    plane.clients.set_flag(client, Flags::EXEC_WRITES, writes);
    plane.replication.stream.begin_unit();
    exec_room::reserve_replies(plane, client, transaction.len());
    let running = begin(plane, transaction, false);
    execute_queued(plane, client, running)
}

/// Executes the remaining commands of a transaction, until one of them has to wait.
fn execute_queued(
    plane: &mut DataPlane,
    client: ClientId,
    mut running: RunningTransaction,
) -> Flow {
    plane.replication.stream.begin_unit();
    let asking = running.transaction.asking;
    while let Some(queued) = running.transaction.queue.pop_front() {
        let spec = queued.request.spec;
        let is_refused = plane.dataset.command_room.unit == UnitState::Refused;
        let may_run = match running.is_split {
            _ if is_refused && spec.flags.intersects(MAY_WRITE) => Err(SKIPPED_WRITE.into()),
            true => recheck_queued(plane, client, &queued.request, asking),
            false => Ok(true),
        };
        match may_run {
            Ok(true) => execute_one(plane, client, &queued, asking),
            Ok(false) => {
                running.transaction.queue.push_front(queued);
                plane.clients.block(client, Blocked::Paused);
                plane.pause.hold(client);
            }
            Err(text) => {
                plane.clients.errors.count(text.as_bytes());
                plane.clients.error(client, &text);
            }
        }
        // A closed client is no longer blocked, but its script goes on.
        let scripts = &plane.executor.scripts;
        let script = scripts.is_running().then_some(Blocked::Script);
        let Some(blocked) = script.or_else(|| plane.clients.get(client)?.blocked) else {
            continue;
        };
        plane.clients.set_flag(client, Flags::EXECUTING, true);
        // The commands that change the cluster are those that a script may not call.
        let queries = &plane.registry.proxy_queries;
        let awaits_proxy = matches!(blocked, Blocked::Driver(ticket) if queries.is_running(ticket));
        let changes_cluster = (attributes(spec).contains(Attributes::DENY_SCRIPT) && !awaits_proxy)
            || splits_transaction(plane.clients.flags_of(client), spec);
        match blocked {
            Blocked::Script => plane.gate.keep(running),
            Blocked::Admin(ticket) | Blocked::Driver(ticket) if !changes_cluster => {
                suspend_operation(plane, client, Some(ticket));
                plane.gate.keep(running);
            }
            _ => {
                running.transaction.state = plane.dataset.command_room.unit;
                end_writes(plane, client, &running);
                if let Some(session) = plane.clients.get_mut(client) {
                    session.transaction = Some(running.transaction);
                }
            }
        }
        return Flow::Stop;
    }
    end_writes(plane, client, &running);
    plane.clients.end_transaction(client);
    if plane.clients.flags_of(client).contains(Flags::CLOSING) {
        Flow::Stop
    } else {
        Flow::Next
    }
}

fn end_writes(plane: &mut DataPlane, client: ClientId, running: &RunningTransaction) {
    // A replica produces no stream, so these writes never get an offset.
    if running.began_as_primary
        && plane.is_replica()
        && plane.replication.stream.has_buffered_writes()
    {
        let reason = "a transaction has both written and made this node a replica";
        let (aof, outbox) = (&mut plane.persistence.aof, &mut plane.outbox);
        let has_link_events = plane.replication.diverge(reason, aof, outbox);
        debug_assert!(
            !has_link_events,
            "a link that the transaction has created is not up"
        );
    }
    end_unit_of(plane, client, running.offset);
}

/// Propagates the buffered writes of a transaction or script to the replicas and the AOF as one
/// atomic block.
///
/// `offset` is the replication offset before the writes. If the offset has grown since then,
/// the client's next `WAIT` waits for the new offset.
pub(crate) fn end_unit_of(plane: &mut DataPlane, client: ClientId, offset: ReplOffset) {
    if plane.gate.holds_demotion() && plane.replication.stream.has_buffered_writes() {
        // The new primary lacks these writes, so they must not be acknowledged. They put this
        // node's offset beyond the shared history, which forces a full resync.
        plane.clients.close_now(client, &mut plane.outbox);
    }
    let len = plane.replication.stream.buffered_len();
    Propagator::of(plane).end_unit();
    release_room(plane, len);
    if plane.replication.primary.offset() > offset {
        note_offset(
            &mut plane.clients,
            client,
            &plane.replication.primary,
            &plane.persistence.aof,
        );
    }
}

fn execute_one(plane: &mut DataPlane, client: ClientId, queued: &Queued, asking: bool) {
    reconcile_clients(plane);
    let request = &queued.request;
    let Some(session) = plane.clients.get(client) else {
        return;
    };
    let (start, db) = (session.output.len(), session.db);
    let (spec, args) = (request.spec, request.args());
    let denied = Permissions::of(plane).denied(client, db, spec, args, Context::Multi);
    if let Some((_, denied, _)) = denied {
        plane.clients.error(client, denied.reply_in_transaction());
        return plane.clients.count_error_at(client, start);
    }
    // Check again for a redirection if this command runs in another database than `EXEC`
    // assumed when it checked the keys. That happens if changed ACL rules denied a queued
    // `SELECT`.
    if db != queued.db
        && let Some(text) = Router::of(plane).reroute(client, request, asking)
    {
        plane.clients.error(client, &text);
        return plane.clients.count_error_at(client, start);
    }
    plane.telemetry.stats.commands += 1;
    plane.executor.scripts.clear_current_sha();
    CowLimiter::of(plane).enforce_hard_limit();
    feed_monitors(plane, CommandSource::Client(client), false, spec, args);
    match spec.handler {
        Handler::Keyspace(run) => {
            let keys = KnownKeys {
                slot: queued.slot.filter(|_| db == queued.db),
                hash: None,
                may_share: false,
            };
            run_on_keyspace(plane, client, spec, run, request.request(), keys);
            Notifier::of(plane).track_reads(client, None, spec, args);
        }
        _ => {
            run_nested_server_command(plane, client, spec, args);
        }
    }
    let reply = (plane.clients.get(client)).and_then(|session| session.output.get(start..));
    if reply.is_some_and(is_refusal) {
        note_refusal(plane);
    } else if spec.flags.contains(CommandFlags::WRITE)
        && !matches!(spec.handler, Handler::Keyspace(_))
    {
        plane.dataset.command_room.note_write();
    }
    feed_monitors(plane, CommandSource::Client(client), true, spec, args);
    plane.clients.count_error_at(client, start);
    let output = plane.clients.output_len(client);
    Recorder::of(plane).record_reply_len(client, args, output.saturating_sub(start));
    plane
        .clients
        .limit_output_in_transaction(client, start, &mut plane.outbox);
}

/// Continues a transaction after the command that split it has completed.
pub(super) fn resume_split_transaction(plane: &mut DataPlane, client: ClientId) {
    if plane.gate.is_closed() {
        plane.clients.block(client, Blocked::Paused);
        return plane.pause.hold(client);
    }
    let session = plane.clients.get_mut(client);
    if let Some(transaction) = session.and_then(|it| it.transaction.take()) {
        // The room of an unlimited unit has ended with its first part.
        plane.dataset.command_room.unit = transaction.state.min(UnitState::Written);
        plane.dataset.command_room.used_keys.end();
        let running = begin(plane, transaction, true);
        resume_transaction(plane, client, running);
        serve_ready(plane);
    }
}

/// Executes the remaining commands of a transaction that has waited.
pub(super) fn resume_transaction(
    plane: &mut DataPlane,
    client: ClientId,
    running: RunningTransaction,
) {
    plane.clients.set_flag(client, Flags::EXECUTING, false);
    let start = plane.clients.output_len(client);
    let now = core::mem::replace(&mut plane.outbox.now.unix_micros, running.unix_micros);
    execute_for(plane, client, |plane| {
        execute_queued(plane, client, running)
    });
    plane.outbox.now.unix_micros = now;
    match plane
        .clients
        .get_mut(client)
        .filter(|it| it.blocked.is_some())
    {
        Some(session) if session.flags.suppresses_reply() => session.truncate_output(start),
        Some(_) => {}
        None => _ = finish_command(plane, client, start),
    }
    plane.clients.announce(client, &mut plane.outbox);
}
