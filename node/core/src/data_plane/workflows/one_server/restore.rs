//! Gives a session the state that its client has had on another host.

use core::time::Duration;

use shoal_keyspace::command::CommandSpec;
use shoal_relay::{BlockedCommand, ClientFlags, ClientState};
use shoal_resp::{Limits, Progress, RequestParser};
use shoal_slots::ReplOffset;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, OwnedRequest, Request};
use crate::data_plane::clients::blocking::Waiter;
use crate::data_plane::clients::portable::digest_of;
use crate::data_plane::clients::pubsub::Topic;
use crate::data_plane::clients::{Blocked, Flags, reserve};
use crate::data_plane::execution::Admission;
use crate::data_plane::stats::sharding::Use;

/// Makes the session `client` continue from `state` with `input`, or closes it if it cannot.
pub(super) fn restore(plane: &mut DataPlane, client: ClientId, state: &ClientState, input: &[u8]) {
    let is_restored = match state.flags.contains(ClientFlags::NEW) {
        true => admit(plane, client, state),
        false => resume(plane, client, state).is_some(),
    };
    if !is_restored {
        return plane.clients.close_after_reply(client);
    }
    if !input.is_empty() {
        (plane.clients).restore_input(client, input, &plane.env.settings);
    }
    // A half-closed client without input is closed in this way.
    plane.clients.resume_later(client);
    plane.clients.count_memory_of(client);
}

/// Treats a new client as the data port would. Returns whether it may stay.
fn admit(plane: &mut DataPlane, client: ClientId, state: &ClientState) -> bool {
    let (settings, access) = (&plane.env.settings, &mut plane.registry.access);
    let is_full = plane.clients.len() > settings.clients_max;
    let Some(session) = plane.clients.get_mut(client) else {
        return false;
    };
    session.number = state.id;
    access.make_default(session);
    let admitted = match is_full {
        true => Err(reserve::FULL),
        false => {
            settings.check_protected_mode(access.users().must_authenticate(), &session.info.peer)
        }
    };
    if let Err(text) = admitted {
        plane.telemetry.stats.connections_rejected += 1;
        plane.clients.error(client, text);
        plane.clients.pass_output(client);
        return false;
    }
    plane.telemetry.stats.connections_received += 1;
    let names = &state.certified_names;
    access.authenticate_certificate(&mut plane.clients, client, names, &mut plane.outbox);
    if (plane.clients.get(client)).is_some_and(|it| it.user.name() != b"default") {
        let (kind, now) = ((0, Use::ServerCommand), plane.outbox.now.instant);
        (plane.telemetry.sharding).count(now, kind, "tls-auth-clients-user", &[]);
    }
    true
}

fn resume(plane: &mut DataPlane, client: ClientId, state: &ClientState) -> Option<()> {
    let (now, primary) = (plane.outbox.now.instant, &plane.replication.primary);
    let (offset, history) = (ReplOffset(state.write_offset), state.history);
    let is_own = history == digest_of(primary.replid());
    let is_inherited = history == digest_of(primary.replid2());
    let is_gathered = plane.relays.gathering.is_active() && (is_own || is_inherited);
    // The target of a redirection may arrive later, and would then miss invalidations.
    let needs_gathering = state.is_listening() || state.redirect != 0;
    if (needs_gathering && !is_gathered) || state.database >= plane.env.settings.databases {
        return None;
    }
    (plane.registry.access).restore_login(&mut plane.clients, client, state)?;
    let session = plane.clients.get_mut(client)?;
    session.apply_state(state, now);
    let has_write = is_own || (is_inherited && Some(offset) < primary.second_offset());
    // `WAIT` must count no replica for a write that this node may lack.
    session.write_offset = match has_write || offset == ReplOffset(0) {
        true => offset,
        false => ReplOffset(u64::MAX),
    };
    session.has_lost_write = session.write_offset == ReplOffset(u64::MAX);
    session.write_position = plane.persistence.aof.position();
    let registry = &mut plane.registry;
    for (topic, names) in [
        (Topic::Channel, &state.channels),
        (Topic::Pattern, &state.patterns),
        (Topic::Shard, &state.shard_channels),
    ] {
        for name in names {
            // The user may have lost the channel while the client had no host.
            session
                .user
                .may_subscribe(name, topic == Topic::Pattern)
                .then_some(())?;
            registry.pubsub.subscribe(session, topic, name);
        }
    }
    if state.flags.contains(ClientFlags::MONITOR) {
        registry.monitors.add(client);
    }
    if state
        .flags
        .intersects(ClientFlags::MULTI | ClientFlags::WATCHING)
    {
        let transaction = session.transaction.get_or_insert_default();
        transaction.failed = state.flags.contains(ClientFlags::MULTI_FAILED);
        if state.flags.contains(ClientFlags::WATCHING) {
            transaction.touch();
        }
    }
    if state.flags.contains(ClientFlags::TRACKING) {
        registry
            .tracking
            .restore(session, state, &mut plane.keyspace);
        match plane.relays.gathering.is_active() {
            // The client that receives the invalidations may have yet to arrive.
            true => plane.relays.gathering.trackers.push(client),
            false => plane.clients.invalidate_cache(client, &mut plane.outbox),
        }
    }
    for request in &state.queued {
        queue(plane, client, request)?;
    }
    (state.blocked.as_ref()).map_or(Some(()), |blocked| block(plane, client, blocked))
}

/// Calls `take` with the command and the arguments of an encoded request.
fn with_request<T>(
    plane: &mut DataPlane,
    bytes: &[u8],
    take: impl FnOnce(&mut DataPlane, &'static CommandSpec, Request<'_>) -> Option<T>,
) -> Option<T> {
    let mut parser = RequestParser::new(Limits::default());
    let Ok(Progress::Request { .. }) = parser.parse(bytes) else {
        return None;
    };
    let (args, raw) = (parser.args(bytes), None);
    let spec = plane.env.names.resolve(args).ok()?;
    take(plane, spec, Request { args, raw })
}

/// Adds a command to the client's transaction. `EXEC` checks the permissions again.
fn queue(plane: &mut DataPlane, client: ClientId, bytes: &[u8]) -> Option<()> {
    with_request(plane, bytes, |plane, spec, request| {
        let (scripts, functions) = (&mut plane.executor.scripts, &plane.dataset.functions);
        let flags = scripts.declared_flags(spec, request.args, functions);
        scripts.clear_current_sha();
        let start = plane.clients.output_len(client);
        let flags = flags.unwrap_or(spec.flags);
        Admission::of(plane).queue_command(client, spec, flags, request, false, None)?;
        let session = plane.clients.get_mut(client)?;
        session.truncate_output(start);
        (!session.flags.contains(Flags::CLOSING)).then_some(())
    })
}

/// Stores a blocking command as one whose retry has been postponed.
fn block(plane: &mut DataPlane, client: ClientId, blocked: &BlockedCommand) -> Option<()> {
    let copy = |_: &mut DataPlane, spec, it: Request<'_>| Some(OwnedRequest::new(spec, it.args));
    let request = with_request(plane, &blocked.request, copy)?;
    let deadline = (blocked.timeout).map(|it| plane.outbox.now.instant + Duration::from_millis(it));
    plane.clients.get_mut(client)?.waiter =
        Some(Box::new(Waiter::postponed(request, deadline, blocked.rank)));
    if plane.relays.gathering.is_active() {
        plane.clients.block(client, Blocked::Paused);
        plane.pause.hold(client);
        plane.relays.gathering.blocked.push((blocked.rank, client));
    }
    Some(())
}
