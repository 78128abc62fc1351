//! Executes a blocked command again when one of its keys becomes ready.
//!
//! Blocked clients are served after each command or transaction, including those from the primary,
//! and at the end of each call into the data plane. A woken command may make further keys ready, so
//! serving repeats until no key is ready. The loop terminates because a served client leaves its
//! wait queues, and a client that blocks again is not retried until its key becomes ready again.

use super::checks::{check_and_run, finish_command};
use super::{Inline, Recorder};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Flow};
use crate::data_plane::clients::blocking::{Waiter, Wake};
use crate::data_plane::clients::{Blocked, Notifier};
use crate::data_plane::services::{reconcile_clients, unblock};

const STREAM_GONE: &str = "UNBLOCKED the stream key no longer exists";

/// Runs `execute` as a command of `client`. Push messages for that client, such as Pub/Sub
/// messages, are deferred until after the command's reply.
pub(super) fn execute_for<T>(
    plane: &mut DataPlane,
    client: ClientId,
    execute: impl FnOnce(&mut DataPlane) -> T,
) -> T {
    plane.clients.begin_command(client);
    let result = execute(plane);
    plane.clients.end_command(client, &mut plane.outbox);
    result
}

#[inline]
pub(crate) fn serve_ready(plane: &mut DataPlane) {
    if plane.keyspace.has_interests() && !plane.gate.is_closed() {
        serve_ready_keys(plane);
    }
}

#[cold]
fn serve_ready_keys(plane: &mut DataPlane) {
    Notifier::of(plane).touched_keys(true, None);
    if plane.executor.inline != Inline::Off && plane.keyspace.has_ready() {
        // Stop executing commands on this I/O thread. A blocked client's key is ready, and that
        // client must be served before the next command runs. Only the data thread may serve
        // it.
        plane.executor.inline = Inline::Stopped;
        return;
    }
    if plane.registry.blocked_clients.is_serving() {
        return;
    }
    let now = plane.outbox.now;
    while let Some(wake) =
        plane
            .registry
            .blocked_clients
            .next_to_wake(&plane.clients, &mut plane.keyspace, now)
    {
        match wake {
            Wake::StreamGone(client) => unblock::end_wait(plane, client, Some(STREAM_GONE)),
            Wake::Retry(client) => {
                let (clients, keyspace) = (&mut plane.clients, &mut plane.keyspace);
                let blocked = &mut plane.registry.blocked_clients;
                let waiter = blocked.release(client, clients, keyspace);
                if let Some(waiter) = waiter {
                    plane.clients.clear_blocked(client);
                    retry_blocked(plane, client, waiter);
                }
            }
        }
    }
}

/// Executes a blocked command again. The client may block again.
pub(super) fn retry_blocked(plane: &mut DataPlane, client: ClientId, waiter: Box<Waiter>) {
    reconcile_clients(plane);
    let Some(session) = plane.clients.get(client) else {
        return;
    };
    let start = session.output.len();
    let attempt = waiter.next_attempt();
    let flow = execute_for(plane, client, |plane| {
        check_and_run(plane, client, attempt, waiter.request.request())
    });
    if flow == Flow::Hold && !plane.clients.waits_for_room(client) {
        // The command cannot run yet, for example because of `CLIENT PAUSE`. Store it in the
        // session for the next retry, because it is no longer in the input buffer.
        if let Some(session) = plane.clients.get_mut(client) {
            session.waiter = Some(waiter);
        }
        plane.clients.block(client, Blocked::Paused);
        plane.pause.hold(client);
        return;
    }
    let Some(session) = plane.clients.get_mut(client) else {
        return;
    };
    if session.need().is_some() {
        session.waiter = Some(waiter);
    } else if session.blocked.is_none() {
        let reply_len = session.output.len().saturating_sub(start);
        Recorder::of(plane).record_reply_len(client, waiter.request.args(), reply_len);
        finish_command(plane, client, start);
        unblock::count_delayed(plane, client);
        plane.clients.resume_later(client);
        plane.clients.announce(client, &mut plane.outbox);
    }
}
