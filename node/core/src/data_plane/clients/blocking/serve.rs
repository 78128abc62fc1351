//! Executes a blocked command again when one of its keys is signaled.
//!
//! Clients are served after each command (and transaction) of a client or of our primary, and at the end of every call from
//! outside for what happened besides. What a woken command does may signal further keys; that goes on until nothing
//! is signalled any more. It ends, because a served client leaves its lines, and one that blocks again stands behind
//! all that were there when its key was signalled.

use super::{Attempt, Unblocker, Waiter, Wake};
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::execution::call::Flow;
use crate::data_plane::execution::recorder::Recorder;
use crate::data_plane::{ClientId, DataPlane, Notifier, Visit};

const STREAM_GONE: &str = "UNBLOCKED the stream key no longer exists";

impl DataPlane {
    /// Runs `execute` as a command of `client`, whose pushes wait for the end of its reply.
    pub(crate) fn execute_for<T>(
        &mut self,
        client: ClientId,
        execute: impl FnOnce(&mut Self) -> T,
    ) -> T {
        self.clients.begin_command(client);
        let result = execute(self);
        self.clients.end_command(client, &mut self.outbox);
        result
    }

    /// Serves all clients whose key was signalled.
    #[inline]
    pub(crate) fn serve_ready(&mut self) {
        if self.keyspace.is_attended() && !self.scripts.is_suspended() {
            self.serve_signalled();
        }
    }

    #[cold]
    fn serve_signalled(&mut self) {
        Notifier::of(self).touched_keys(true, None);
        if self.visit != Visit::No && self.keyspace.has_ready() {
            // The next command must not run before a client that waited for this key.
            self.visit = Visit::Over;
            return;
        }
        if self.blocked_clients.is_serving() {
            return;
        }
        let now = self.outbox.now;
        while let Some(wake) =
            self.blocked_clients
                .next_to_wake(&self.clients, &mut self.keyspace, now)
        {
            match wake {
                Wake::StreamGone(client) => Unblocker::of(self).end_wait(client, Some(STREAM_GONE)),
                Wake::Retry(client) => {
                    let (clients, keyspace) = (&mut self.clients, &mut self.keyspace);
                    let waiter = self.blocked_clients.release(client, clients, keyspace);
                    if let Some(waiter) = waiter {
                        self.clients.forget_block(client);
                        self.retry(client, waiter);
                    }
                }
            }
        }
    }

    /// Executes a command that waited. Its client may block again.
    pub(crate) fn retry(&mut self, client: ClientId, waiter: Box<Waiter>) {
        self.reconcile_clients();
        let Some(session) = self.clients.get(client) else {
            return;
        };
        let start = session.output.len();
        let attempt = Attempt {
            asking: waiter.asking,
            again: Some(waiter.deadline),
        };
        let flow = self.execute_for(client, |plane| {
            plane.check_and_run(client, attempt, waiter.request.request())
        });
        if flow == Flow::Hold {
            // It keeps its request, which is not part of the session's input any more.
            if let Some(session) = self.clients.get_mut(client) {
                session.waiter = Some(waiter);
            }
            self.clients.block(client, Blocked::Paused);
            self.pause.hold(client);
            return;
        }
        let Some(session) = self.clients.get(client) else {
            return;
        };
        if session.blocked.is_none() {
            let reply_len = session.output.len().saturating_sub(start);
            Recorder::of(self).note_reply(client, waiter.request.args(), reply_len);
            self.finish_command(client, start);
            Unblocker::of(self).count_delayed(client);
            self.clients.resume_later(client);
            self.clients.announce(client, &mut self.outbox);
        }
    }
}
