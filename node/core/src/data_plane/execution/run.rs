//! Runs the handler of a command that passed its checks, and propagates the effects.

use shoal_acl::{Databases, User};
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, KeyspaceHandler, attributes};
use shoal_keyspace::{Blocking, Ctx, Keyspace, Propagation, Shortage};
use shoal_resp::{Args, ReplyWriter, Version};

use super::{KnownKeys, Recorder, audit};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, OwnedRequest, Request};
use crate::data_plane::clients::blocking::{Attempt, Waiter};
use crate::data_plane::clients::eviction::LONG_REPLY;
use crate::data_plane::clients::node_logins::is_management_traffic;
use crate::data_plane::clients::room::SMALL;
use crate::data_plane::clients::{Flags, Notifier};
use crate::data_plane::replication::sync::reads_hash_fields;
use crate::data_plane::services::back_pressure::output::free_for_reply;
use crate::data_plane::services::command_room::{Retry, end_retry, retry_with_room};
use crate::data_plane::services::headroom::make_room;
use crate::data_plane::services::read_retry::{
    begin_retry, may_find_room, reserve_reply, reserved_len, retry_read, retry_without_copies,
};
use crate::data_plane::services::{
    apply_import_mode, delete_expired_fields_read, propagate_effects, update_slow_path,
};

/// Upper bound on the bytes that RESP adds to a bulk string.
const BULK_FRAMING_MAX: usize = 32;

/// Returns whether the ACL rules let `user` read every key with this command. Only commands that
/// read keys not named in their arguments are checked, such as `SORT` with a `BY` or `GET` pattern.
/// Returns `true` for all other commands.
///
/// On a managed node, that includes the commands that list keys. If the result is `false`,
/// `keyspace` then has the patterns of the names that the user may see.
#[inline]
pub(super) fn reads_all_keys(
    keyspace: &mut Keyspace,
    is_managed: bool,
    user: &User,
    databases: Databases,
    spec: &CommandSpec,
    args: Args<'_>,
) -> bool {
    let db = databases.selected;
    if is_managed && attributes(spec).contains(Attributes::SCANS_KEYS) && !user.sees_all_keys(db) {
        keyspace.set_listed_keys(user.readable_patterns(db).map(<[u8]>::to_vec).collect());
        return false;
    }
    !attributes(spec).contains(Attributes::READS_UNNAMED_KEYS)
        || user.may_read_all_keys_in(databases, spec, args)
}

/// Runs the handler of a keyspace command, and propagates its effects to the replicas and the
/// AOF.
///
/// If the reply is an error or exceeds the client's output limit, returns the offset at which
/// the reply starts in the client's output buffer. Returns `None` otherwise.
#[inline]
pub(super) fn run_on_keyspace(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    run: KeyspaceHandler,
    request: Request<'_>,
    keys: KnownKeys,
) -> Option<usize> {
    let timing = &mut plane.telemetry.timing;
    let began = timing.begin(plane.outbox.now.instant, spec, request.len());
    let mut ctx = keyspace_context(plane, client, spec, request, keys)?;
    let (start, mark, db) = (ctx.reply.len(), ctx.reply.mark(), ctx.db);
    run(&mut ctx);
    let failed = ctx.reply.since(mark).first() == Some(&b'-');
    let full = ctx.reply.is_full();
    let is_long = full || ctx.reply.len() > start + LONG_REPLY;
    let next = match is_long || failed {
        true => check_reply(plane, client, spec, request.args, start, (is_long, full)),
        false => Next::Finish,
    };
    after_handler(plane, client, spec, request, db);
    match next {
        Next::Repeat => {
            return repeat(plane, client, &|it| {
                let failed = run_on_keyspace(it, client, spec, run, request, keys);
                let strings = it.keyspace.take_shared_elements();
                if !strings.is_empty() && failed.is_none() {
                    it.clients.insert_shared(client, strings);
                }
                failed
            });
        }
        Next::Wait => return Some(start),
        Next::Finish | Next::Close => {}
    }
    Recorder::of(plane).end_timing(client, spec, request.args, began, failed);
    if audit::may_select(plane, spec) {
        let error = failed.then_some(start);
        audit::record_keyspace_command(plane, client, spec, request.args, error);
    }
    if next == Next::Close {
        (plane.clients).discard_reply(client, start, &mut plane.outbox);
    }
    (failed || full).then_some(start)
}

/// Like [`run_on_keyspace`], for a command that may block on keys.
pub(super) fn run_blocking(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    run: KeyspaceHandler,
    request: Request<'_>,
    attempt: Attempt,
) -> Flow {
    let timing = &mut plane.telemetry.timing;
    let began = timing.begin(plane.outbox.now.instant, spec, request.len());
    let Some(mut ctx) = keyspace_context(plane, client, spec, request, KnownKeys::default()) else {
        return Flow::Stop;
    };
    let (start, mark, db) = (ctx.reply.len(), ctx.reply.mark(), ctx.db);
    ctx.blocking = Blocking::Allowed;
    run(&mut ctx);
    let failed = ctx.reply.since(mark).first() == Some(&b'-');
    let (blocking, full) = (ctx.blocking, ctx.reply.is_full());
    let is_long = full || ctx.reply.len() > start + LONG_REPLY;
    let next = match is_long || failed {
        true => check_reply(plane, client, spec, request.args, start, (is_long, full)),
        false => Next::Finish,
    };
    after_handler(plane, client, spec, request, db);
    match next {
        Next::Repeat => {
            return repeat(plane, client, &|it| {
                run_blocking(it, client, spec, run, request, attempt)
            });
        }
        Next::Wait => return Flow::Hold,
        Next::Finish | Next::Close => {}
    }
    if let Blocking::Wanted(on) = blocking {
        let request = match &on.rewritten {
            None => OwnedRequest::new(spec, request.args),
            Some(args) => {
                let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
                OwnedRequest::new(spec, Args::from_slices(&args))
            }
        };
        let waiter = Waiter::new(request, &on, attempt, plane.outbox.now.instant);
        let (clients, keyspace) = (&mut plane.clients, &mut plane.keyspace);
        let blocked = &mut plane.registry.blocked_clients;
        blocked.block(client, waiter, &on.keys, clients, keyspace);
        return Flow::Stop;
    }
    Recorder::of(plane).end_timing(client, spec, request.args, began, failed);
    if audit::may_select(plane, spec) {
        let error = failed.then_some(start);
        audit::record_keyspace_command(plane, client, spec, request.args, error);
    }
    if next == Next::Close {
        (plane.clients).discard_reply(client, start, &mut plane.outbox);
    }
    Flow::Next
}

/// The step after a handler has returned.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Next {
    Finish,
    /// Close the client, because its reply is incomplete.
    Close,
    /// Run the handler again at once, because it has more room now.
    Repeat,
    /// Postpone the command until it has more room.
    Wait,
}

#[cold]
#[inline(never)]
fn repeat<T>(plane: &mut DataPlane, client: ClientId, run: &dyn Fn(&mut DataPlane) -> T) -> T {
    begin_retry(plane);
    let result = run(plane);
    end_retry(plane, client);
    result
}

/// Handles a reply from offset `start` that is an error, is long, or `is_full` and so incomplete.
///
/// An incomplete read waits or gets an error, before any invalidation follows it. An error must not
/// hide that a write has run.
#[cold]
fn check_reply(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    args: Args<'_>,
    start: usize,
    (is_long, is_full): (bool, bool),
) -> Next {
    let is_write = spec.flags.contains(CommandFlags::WRITE);
    let next = match retry_with_room(plane, client, spec, start) {
        Retry::Now => Next::Repeat,
        Retry::AfterWait => Next::Wait,
        Retry::Never if is_full && is_write => Next::Close,
        Retry::Never if is_full => withdraw_read(plane, client, spec, args, start),
        Retry::Never => Next::Finish,
    };
    // The reply may be the only copy of some data.
    if is_long
        && !is_full
        && (is_write || plane.clients.flags_of(client).is_in_writing_transaction())
    {
        (plane.clients).spare_for_reading(client, plane.outbox.now.instant);
    }
    plane.dataset.command_room.is_retrying = next == Next::Wait;
    next
}

/// Handles the incomplete reply of a read, which begins at offset `start`.
fn withdraw_read(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    args: Args<'_>,
    start: usize,
) -> Next {
    let (flags, len) = (
        plane.clients.flags_of(client),
        plane.clients.output_len(client),
    );
    let limits = plane.clients.reply_limits;
    let is_allowed = (plane.clients.get(client)).is_some_and(|it| len <= limits.without_budget(it));
    if plane.clients.postpone_read(client, start) {
        return Next::Finish;
    }
    if !plane.clients.refuse_reply(client, start) {
        return Next::Close;
    }
    let next = if flags.is_in_writing_transaction() {
        if !make_room(plane, Shortage::new(0, 2 * len), true) {
            return Next::Finish;
        }
        reserve_reply(plane, client, 2 * len - start);
        Next::Repeat
    } else if is_allowed
        && (retry_without_copies(plane, client, spec, args) || retry_read(plane, client, len))
    {
        Next::Repeat
    } else {
        if is_allowed && may_find_room(plane, client, len - start) {
            // A lower figure could make the read run again at once, and forever.
            let free = usize::try_from(free_for_reply(plane)).unwrap_or(usize::MAX);
            plane
                .clients
                .await_room(client, start, free.max(len - start));
        }
        return Next::Finish;
    };
    if let Some(session) = plane.clients.get_mut(client) {
        session.output.truncate(start);
    }
    next
}

/// Builds the context for a keyspace handler. Returns `None` if the client has disconnected.
#[inline(always)]
fn keyspace_context<'a>(
    plane: &'a mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    request: Request<'a>,
    keys: KnownKeys,
) -> Option<Ctx<'a>> {
    apply_import_mode(plane, client, spec);
    let may_share = keys.may_share && plane.clients.may_share_replies();
    let limits = plane.clients.reply_limits;
    let is_managed = plane.clients.management.is_some();
    let session = plane.clients.get_with_buffer(client)?;
    let as_7_0 = plane.keyspace.options().encodings_of_7_0;
    let all_keys = !session.flags.contains(Flags::ACL_RESTRICTED) || {
        let (selected, count) = (session.db, plane.env.settings.databases);
        let databases = Databases { selected, count };
        let (keyspace, user) = (&mut plane.keyspace, &session.user);
        reads_all_keys(keyspace, is_managed, user, databases, spec, request.args)
    };
    let untouched = session.flags.contains(Flags::NO_TOUCH)
        && !attributes(spec).contains(Attributes::ALWAYS_TOUCHES);
    plane.keyspace.set_no_touch(untouched);
    let limit = match spec.flags.contains(CommandFlags::WRITE) {
        true => session.sent.saturating_add(limits.of_write(session.flags)),
        false if session.flags.is_in_writing_transaction() => {
            let reserved =
                reserved_len(session.output.capacity()).max(session.output.len() + SMALL);
            (limits.of_buffer(session).max(reserved)).min(limits.without_budget(session))
        }
        false => limits.of_read(session),
    };
    if may_share {
        let limit = limits.without_budget(session);
        let room = limit.saturating_sub(session.output.len() + BULK_FRAMING_MAX);
        plane.keyspace.allow_shared_reply(room);
    }
    Some(Ctx {
        keyspace: &mut plane.keyspace,
        args: request.args,
        db: session.db,
        reply: ReplyWriter::new(&mut session.output, session.version)
            .limited(limit)
            .with_seventeen_digits(as_7_0),
        slot: keys.slot,
        hash: keys.hash,
        now: plane.outbox.now.unix(),
        // The source of a standby has already accepted the command.
        from_primary: session.flags.contains(Flags::FOLLOWER),
        all_keys,
        blocking: Blocking::Forbidden,
        effects: &mut plane.dataset.effects,
    })
}

/// Runs a keyspace handler on behalf of a client, and discards the reply.
pub(crate) fn run_without_reply(
    plane: &mut DataPlane,
    client: ClientId,
    db: usize,
    spec: &'static CommandSpec,
    run: KeyspaceHandler,
    request: Request<'_>,
) {
    plane.clients.sink.clear();
    apply_import_mode(plane, client, spec);
    run(&mut Ctx {
        keyspace: &mut plane.keyspace,
        args: request.args,
        reply: ReplyWriter::new(&mut plane.clients.sink, Version::Resp2),
        db,
        slot: None,
        hash: None,
        now: plane.outbox.now.unix(),
        from_primary: false,
        all_keys: true,
        blocking: Blocking::Forbidden,
        effects: &mut plane.dataset.effects,
    });
    after_handler(plane, client, spec, request, db);
}

/// Completes a keyspace handler's reply, publishes its notifications, and propagates its effects.
#[inline(always)]
pub(super) fn after_handler(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    request: Request<'_>,
    db: usize,
) {
    if let Some(string) = plane.keyspace.end_command() {
        plane.clients.reply_shared(client, string);
    }
    if !plane.dataset.effects.events.is_empty() {
        let events = core::mem::take(&mut plane.dataset.effects.events);
        Notifier::of(plane).publish_events(&events);
    }
    if plane.dataset.effects.dirty > 0
        || !plane.dataset.effects.expired.is_empty()
        || !matches!(plane.dataset.effects.propagation, Propagation::Verbatim)
        || plane.keyspace.has_interests()
    {
        propagate_effects(plane, client, db, spec, request);
    }
    if plane.replication.sync.is_some() && reads_hash_fields(spec) {
        delete_expired_fields_read(plane, db, spec, request.args);
    }
    if let Some(sync) = &mut plane.replication.sync {
        sync.note_keyspace_command(spec, request.args);
    }
}

/// Like [`run_server_command`], for a command of a transaction or a script.
pub(super) fn run_nested_server_command(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    args: Args<'_>,
) {
    if let Some(sync) = &mut plane.replication.sync {
        sync.note_nested_command(spec);
    }
    run_server_command(plane, client, spec, spec.flags, args);
}

/// Runs the handler of a non-keyspace command, such as a connection, server or cluster command.
/// `flags` are those with which the command was checked.
pub(super) fn run_server_command(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &'static CommandSpec,
    flags: CommandFlags,
    args: Args<'_>,
) -> Flow {
    let call = Call {
        now: plane.outbox.now,
        client,
        spec,
        args,
    };
    if let Some(sync) = &mut plane.replication.sync
        && !plane.gate.passes_while_busy(spec)
    {
        sync.note_node_command(
            spec,
            flags,
            plane.clients.transaction_to_execute(client, spec),
        );
    }
    if is_management_traffic(plane.clients.flags_of(client), spec) {
        let flow = run_audited(plane, &call);
        update_slow_path(plane);
        return flow;
    }
    let timing = &mut plane.telemetry.timing;
    let began = timing.begin(plane.outbox.now.instant, spec, 0);
    let start = plane.clients.output_len(client);
    let flow = run_audited(plane, &call);
    update_slow_path(plane);
    let reply = plane
        .clients
        .get(client)
        .and_then(|session| session.output.get(start..));
    let failed = reply.and_then(<[u8]>::first) == Some(&b'-');
    Recorder::of(plane).end_timing(client, spec, args, began, failed);
    flow
}

/// Like [`run_handler`], but records the command if the audit log selects it.
#[inline]
fn run_audited(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    // The command can change the client's user, or close the client.
    let event = audit::may_select_call(plane, call)
        .then(|| audit::event_of(plane, call.client, call.spec, call.args));
    let Some(event) = event.flatten() else {
        return run_handler(plane, call);
    };
    let start = plane.clients.output_len(call.client);
    let flow = run_handler(plane, call);
    audit::record_server_command(plane, call.client, event, start);
    flow
}

/// Calls the handler of a node command, without statistics.
#[inline]
pub(super) fn run_handler(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    (plane.executor.handlers.node)(plane, call)
}
