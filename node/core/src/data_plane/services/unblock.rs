//! Unblocks a client without executing its command again: after a timeout, an acknowledgment, or a
//! change of role or slots.

use core::time::Duration;

use shoal_keyspace::command::CommandFlags;
use shoal_slots::{RouteRequest, route_blocked};

use super::{Router, kind_of};
use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::wait::{Count, NO_AOF, Wait};
use crate::data_plane::clients::{Blocked, Flags};

/// The error for blocked clients when this node becomes a replica.
pub(crate) const ROLE_CHANGED: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

/// The interval at which a postponed timeout is tried again.
const TIMEOUT_RETRY: Duration = Duration::from_millis(10);

/// Ends a blocking command whose deadline has passed.
///
/// The reply shows that the keys had nothing to serve, so it needs a commit like that of a read. A
/// primary that is handing over cannot commit, and would have to close the connection. It postpones
/// the timeout instead, as it postpones reads.
pub(crate) fn time_out(plane: &mut DataPlane, client: ClientId) {
    let cannot_commit = plane.pause.for_handover_or_shutdown()
        && plane.clients.waits_for_commit(client)
        && (plane.replication.sync.as_ref()).is_some_and(|sync| sync.is_leading());
    let later = plane.outbox.now.instant + TIMEOUT_RETRY;
    let is_leaving = plane.clients.flags_of(client).contains(Flags::LEAVING);
    if !((cannot_commit || is_leaving) && plane.clients.postpone_timeout(client, later)) {
        end_wait(plane, client, None);
    }
}

/// Ends a client's blocking command. Replies with `error` if it is given, and otherwise as if
/// the command had timed out.
pub(crate) fn end_wait(plane: &mut DataPlane, client: ClientId, error: Option<&str>) {
    let waiter =
        plane
            .registry
            .blocked_clients
            .release(client, &mut plane.clients, &mut plane.keyspace);
    let now = plane.outbox.now;
    let Some(blocked) = plane.clients.unblock(client, now.instant) else {
        return;
    };
    match (error, blocked) {
        (Some(text), _) => plane
            .clients
            .reply_late(client, &mut plane.outbox, |writer| writer.error(text)),
        (None, Blocked::Wait(wait)) => answer_wait(plane, client, wait),
        (None, Blocked::Keys { .. }) => {
            plane
                .clients
                .reply_late(client, &mut plane.outbox, |writer| writer.null_array())
        }
        (None, _) => {}
    }
    // Add the blocked command to the statistics now. A command is normally counted when its
    // retry completes, but this one will not be retried.
    if let Some(waiter) = waiter {
        plane.telemetry.stats.commands += 1;
        count_delayed(plane, client);
        let (spec, args) = (waiter.request.spec, waiter.request.args());
        if let Some(slow) = plane.telemetry.timing.count(now, spec, 0, error.is_some()) {
            let session = plane.clients.get(client);
            let timing = &mut plane.telemetry.timing;
            timing.log_slow(now, session, spec, args, slow);
        }
    }
}

/// Ends the blocking commands that a replica cannot serve, because this node is becoming a
/// replica. A client that sent `CLIENT CAPA redirect` receives the error text in `redirect`.
/// Other clients receive an `UNBLOCKED` error and are closed.
pub(crate) fn unblock_all(plane: &mut DataPlane, redirect: &str) {
    let waits = |blocked: &Blocked| blocked.is_blocking_command();
    for client in plane.clients.ids() {
        let Some(session) = plane.clients.get(client) else {
            continue;
        };
        // A client of `proxy-port` goes on waiting on the next primary.
        if !session.blocked.as_ref().is_some_and(waits) || session.flags.contains(Flags::ONE_SERVER)
        {
            continue;
        }
        // Leave a `READONLY` client blocked in a read-only command, because this node can still
        // serve that command as a replica. If the keys' slot does not belong to the new
        // primary, `redirect_blocked` unblocks the client.
        let waiter = session.waiter.as_ref();
        let reads = waiter.is_some_and(|it| it.request.spec.flags.contains(CommandFlags::READONLY));
        if reads && session.flags.contains(Flags::READONLY) {
            continue;
        }
        let follows =
            session.flags.contains(Flags::CAPA_REDIRECT) && !plane.env.settings.cluster_enabled;
        if follows && waiter.is_some() {
            send_away(plane, client, redirect);
        } else {
            send_away(plane, client, ROLE_CHANGED);
            plane.clients.close_after_reply(client);
        }
    }
}

/// Redirects the clients that are blocked on keys in slots that this node no longer serves.
pub(crate) fn redirect_blocked(plane: &mut DataPlane) {
    for client in plane.registry.blocked_clients.clients() {
        let session = plane.clients.get(client);
        let session = session.filter(|it| !it.flags.contains(Flags::ONE_SERVER));
        let waiter = session.and_then(|session| session.waiter.as_ref());
        let (Some(session), Some(waiter)) = (session, waiter) else {
            continue;
        };
        let spec = waiter.request.spec;
        let request = RouteRequest {
            readonly_client: session.flags.reads_from_replicas(),
            ..RouteRequest::of(kind_of(spec, spec.flags))
        };
        let router = Router::of(plane);
        let databases = plane.env.view.databases();
        if databases.closed.contains(session.db) {
            send_away(plane, client, super::placement::CLOSED);
            continue;
        }
        let route = (waiter
            .keys()
            .map(|key| databases.unsharded.slot_of_key(session.db, key)))
        .filter(|slot| !router.is_stale_read(&request, *slot))
        .find_map(|slot| route_blocked(&plane.env.view, &request, slot));
        if let Some(text) = route.and_then(|route| router.route_error(session, &route)) {
            send_away(plane, client, &text);
        }
    }
}

/// Ends a blocking command that this node cannot serve. The error reveals no data, so it needs no
/// commit, which a former primary could not obtain.
fn send_away(plane: &mut DataPlane, client: ClientId, error: &str) {
    let start = plane.clients.output_len(client);
    end_wait(plane, client, Some(error));
    plane.clients.exempt_output(client, start);
}

/// Replies to the clients in `WAIT` or `WAITAOF` whose writes have enough acknowledgments.
pub(crate) fn poll_waits(plane: &mut DataPlane) {
    for client in plane.clients.waiting().for_acks.clone() {
        let session = plane.clients.get(client);
        let Some(Blocked::Wait(wait)) = session.and_then(|session| session.blocked) else {
            continue;
        };
        if wait.needs_local_aof() && !plane.env.config.appendonly() {
            end_wait(plane, client, Some(NO_AOF));
        } else if wait.is_met(count_acks(plane, client, wait)) {
            end_wait(plane, client, None);
        }
    }
}

fn answer_wait(plane: &mut DataPlane, client: ClientId, wait: Wait) {
    let count = count_acks(plane, client, wait);
    let start = plane.clients.output_len(client);
    plane
        .clients
        .reply_late(client, &mut plane.outbox, |writer| {
            wait.answer(count, writer)
        });
    plane.clients.exempt_output(client, start);
}

/// Counts a command that completed after its client had blocked.
pub(crate) fn count_delayed(plane: &mut DataPlane, client: ClientId) {
    plane.telemetry.stats.delayed_commands += 1;
    if let Some(session) = plane.clients.get_mut(client) {
        session.traffic.commands += 1;
    }
}

/// Returns the progress of the last write of `client`, as `wait` measures it.
pub(crate) fn count_acks(plane: &DataPlane, client: ClientId, wait: Wait) -> Count {
    let has_synced = |position| plane.persistence.aof.has_synced(position);
    wait.count(
        &plane.clients,
        client,
        &plane.replication.primary,
        has_synced,
    )
}
