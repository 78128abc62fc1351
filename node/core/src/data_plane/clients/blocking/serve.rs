//! Executes a blocked command again when one of its keys becomes ready.
//!
//! Blocked clients are served after each command or transaction, including those from the primary,
//! and at the end of each call into the data plane. A woken command may make further keys ready, so
//! serving repeats until no key is ready. The loop terminates because a served client leaves its
//! wait queues, and a client that blocks again is not retried until its key becomes ready again.

use super::{Attempt, Unblocker, Waiter, Wake};
use crate::data_plane::base::{ClientId, Flow};
use crate::data_plane::clients::{Blocked, Notifier};
use crate::data_plane::execution::recorder::Recorder;
use crate::data_plane::{DataPlane, Inline};

const STREAM_GONE: &str = "UNBLOCKED the stream key no longer exists";

impl DataPlane {
    /// Runs `execute` as a command of `client`. Push messages for that client, such as Pub/Sub
    /// messages, are deferred until after the command's reply.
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

    #[inline]
    pub(crate) fn serve_ready(&mut self) {
        if self.keyspace.has_interests() && !self.gate.is_closed() {
            self.serve_ready_keys();
        }
    }

    #[cold]
    fn serve_ready_keys(&mut self) {
        Notifier::of(self).touched_keys(true, None);
        if self.inline != Inline::Off && self.keyspace.has_ready() {
            // Stop executing commands on this I/O thread. A blocked client's key is ready, and that
            // client must be served before the next command runs. Only the data thread may serve
            // it.
            self.inline = Inline::Stopped;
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
                        self.clients.clear_blocked(client);
                        self.retry(client, waiter);
                    }
                }
            }
        }
    }

    /// Executes a blocked command again. The client may block again.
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
            // The command cannot run yet, for example because of `CLIENT PAUSE`. Store it in the
            // session for the next retry, because it is no longer in the input buffer.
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
            Recorder::of(self).record_reply_len(client, waiter.request.args(), reply_len);
            self.finish_command(client, start);
            Unblocker::of(self).count_delayed(client);
            self.clients.resume_later(client);
            self.clients.announce(client, &mut self.outbox);
        }
    }
}
