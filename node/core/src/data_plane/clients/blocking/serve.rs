//! How the wait for a key ends: the command is executed again, its time is over, another client ends it, or this node is not the
//! place to wait any more.
//!
//! Clients are served after each command (and transaction) of a client or of our primary, and at the end of every call from
//! outside for what happened besides. What a woken command does may signal further keys; that goes on until nothing
//! is signalled any more. It ends, because a served client leaves its lines, and one that blocks again stands behind
//! all that were there when its key was signalled.

use shoal_keyspace::command::CommandFlags;
use shoal_slots::{RouteRequest, Slot, route_blocked};

use super::{Attempt, Waiter, Wake};
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::clients::session::Flags;
use crate::data_plane::execution::call::Flow;
use crate::data_plane::execution::recorder::Recorder;
use crate::data_plane::execution::routing::{Router, kind_of};
use crate::data_plane::{ClientId, DataPlane, Visit};

const STREAM_GONE: &str = "UNBLOCKED the stream key no longer exists";
/// What blocked clients are told when this node becomes a replica.
pub(crate) const ROLE_CHANGED: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

impl DataPlane {
    /// Serves all clients whose key was signalled.
    #[inline]
    pub(crate) fn serve_ready(&mut self) {
        if self.keyspace.is_attended() && !self.scripts.is_suspended() {
            self.serve_signalled();
        }
    }

    #[cold]
    fn serve_signalled(&mut self) {
        self.settle_touched(true, None);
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
                Wake::StreamGone(client) => self.end_wait(client, Some(STREAM_GONE)),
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
            self.count_delayed(client);
            self.clients.resume_later(client);
            self.clients.announce(client, &mut self.outbox);
        }
    }

    /// A command that had waited was executed, in the turn of another client as a rule.
    fn count_delayed(&mut self, client: ClientId) {
        self.stats.delayed_commands += 1;
        if let Some(session) = self.clients.get_mut(client) {
            session.traffic.commands += 1;
        }
    }

    /// Ends a blocking command: with an error, or with what it has when its time is over.
    pub(crate) fn end_wait(&mut self, client: ClientId, error: Option<&str>) {
        let (clients, keyspace) = (&mut self.clients, &mut self.keyspace);
        let waiter = self.blocked_clients.release(client, clients, keyspace);
        let now = self.outbox.now;
        let Some(blocked) = self.clients.unblock(client, now.instant) else {
            return;
        };
        match (error, blocked) {
            (Some(text), _) => self
                .clients
                .reply_late(client, &mut self.outbox, |writer| writer.error(text)),
            (None, Blocked::Wait(wait)) => self.wait_timed_out(client, wait),
            (None, Blocked::Keys { .. }) => {
                self.clients
                    .reply_late(client, &mut self.outbox, |writer| writer.null_array())
            }
            (None, _) => {}
        }
        // A command that is not executed again counts as executed.
        if let Some(waiter) = waiter {
            self.stats.commands += 1;
            self.count_delayed(client);
            let (spec, args) = (waiter.request.spec, waiter.request.args());
            if let Some(slow) = self.timing.count(now, spec, 0, error.is_some()) {
                let session = self.clients.get(client);
                self.timing.log_slow(now, session, spec, args, slow);
            }
        }
    }

    /// Ends all blocking commands, because this node becomes a replica of another, which `redirect` names to those who can go there.
    pub(crate) fn unblock_everybody(&mut self, redirect: &str) {
        let waits = |blocked: &Blocked| blocked.is_blocking_command();
        for client in self.clients.ids() {
            let Some(session) = self.clients.get(client) else {
                continue;
            };
            if !session.blocked.as_ref().is_some_and(waits) {
                continue;
            }
            let follows = session.flags.contains(Flags::FOLLOWS) && !self.settings.cluster_enabled;
            match session.waiter.as_ref().filter(|_| follows) {
                None => {
                    self.end_wait(client, Some(ROLE_CHANGED));
                    self.clients.close_after_reply(client);
                }
                // It reads, and takes what a replica has.
                Some(waiter)
                    if session.flags.contains(Flags::READONLY)
                        && waiter.request.spec.flags.contains(CommandFlags::READONLY) => {}
                Some(_) => self.end_wait(client, Some(redirect)),
            }
        }
    }

    /// The view changed: clients that wait for keys of a slot that is not served here are told where to go.
    pub(crate) fn redirect_blocked(&mut self) {
        for client in self.blocked_clients.clients() {
            let session = self.clients.get(client);
            let waiter = session.and_then(|session| session.waiter.as_ref());
            let (Some(session), Some(waiter)) = (session, waiter) else {
                continue;
            };
            let spec = waiter.request.spec;
            let request = RouteRequest {
                readonly_client: session.flags.contains(Flags::READONLY),
                ..RouteRequest::of(kind_of(spec, spec.flags))
            };
            let mut slots = waiter.keys.iter().map(|key| Slot::of_key(&key.key));
            let route = slots.find_map(|slot| route_blocked(&self.view, &request, slot));
            if let Some(text) =
                route.and_then(|route| Router::of(self).refusal_for(session, &route))
            {
                self.end_wait(client, Some(&text));
            }
        }
    }
}
