//! Unblocks a client without executing its command again.

use shoal_config::Config;
use shoal_keyspace::Keyspace;
use shoal_keyspace::command::CommandFlags;
use shoal_replication::Primary;
use shoal_slots::{ClusterView, RouteRequest, Slot, route_blocked};

use super::BlockedClients;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Outbox, Settings};
use crate::data_plane::clients::{Blocked, Clients, Flags};
use crate::data_plane::execution::routing::{Router, kind_of};
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::replication::slot_migration::SlotMigrations;
use crate::data_plane::replication::waits::{NO_AOF, Wait};
use crate::data_plane::sentinel::Sentinel;
use crate::data_plane::stats::Stats;
use crate::data_plane::stats::timing::Timing;

/// The error for blocked clients when this node becomes a replica.
pub(crate) const ROLE_CHANGED: &str =
    "UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)";

context! {
    /// Replies to blocked clients after a timeout, an acknowledgment, or a change of role or slots.
    pub(crate) struct Unblocker from DataPlane {
        mut {
            clients: Clients, blocked_clients: BlockedClients, keyspace: Keyspace, stats: Stats,
            timing: Timing, outbox: Outbox,
        }
        ref {
            primary: Primary, aof: Aof, view: ClusterView,
            settings: Settings, config: Config, slot_migrations: SlotMigrations,
            sentinel: Option<Box<Sentinel>>,
        }
    }
}

impl Unblocker<'_> {
    /// Ends a client's blocking command. Replies with `error` if it is given, and otherwise as if
    /// the command had timed out.
    pub(crate) fn end_wait(&mut self, client: ClientId, error: Option<&str>) {
        let waiter = self
            .blocked_clients
            .release(client, self.clients, self.keyspace);
        let now = self.outbox.now;
        let Some(blocked) = self.clients.unblock(client, now.instant) else {
            return;
        };
        match (error, blocked) {
            (Some(text), _) => self
                .clients
                .reply_late(client, self.outbox, |writer| writer.error(text)),
            (None, Blocked::Wait(wait)) => self.answer_wait(client, wait),
            (None, Blocked::Keys { .. }) => {
                self.clients
                    .reply_late(client, self.outbox, |writer| writer.null_array())
            }
            (None, _) => {}
        }
        // Add the blocked command to the statistics now. A command is normally counted when its
        // retry completes, but this one will not be retried.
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

    /// Ends the blocking commands that a replica cannot serve, because this node is becoming a
    /// replica. A client that sent `CLIENT CAPA redirect` receives the error text in `redirect`.
    /// Other clients receive an `UNBLOCKED` error and are closed.
    pub(crate) fn unblock_all(&mut self, redirect: &str) {
        let waits = |blocked: &Blocked| blocked.is_blocking_command();
        for client in self.clients.ids() {
            let Some(session) = self.clients.get(client) else {
                continue;
            };
            if !session.blocked.as_ref().is_some_and(waits) {
                continue;
            }
            // Leave a `READONLY` client blocked in a read-only command, because this node can still
            // serve that command as a replica. If the keys' slot does not belong to the new
            // primary, `redirect_blocked` unblocks the client.
            let waiter = session.waiter.as_ref();
            let reads =
                waiter.is_some_and(|it| it.request.spec.flags.contains(CommandFlags::READONLY));
            if reads && session.flags.contains(Flags::READONLY) {
                continue;
            }
            let follows =
                session.flags.contains(Flags::CAPA_REDIRECT) && !self.settings.cluster_enabled;
            if follows && waiter.is_some() {
                self.end_wait(client, Some(redirect));
            } else {
                self.end_wait(client, Some(ROLE_CHANGED));
                self.clients.close_after_reply(client);
            }
        }
    }

    /// Redirects the clients that are blocked on keys in slots that this node no longer serves.
    pub(crate) fn redirect_blocked(&mut self) {
        for client in self.blocked_clients.clients() {
            let session = self.clients.get(client);
            let waiter = session.and_then(|session| session.waiter.as_ref());
            let (Some(session), Some(waiter)) = (session, waiter) else {
                continue;
            };
            let spec = waiter.request.spec;
            let request = RouteRequest {
                readonly_client: session.flags.reads_from_replicas(),
                ..RouteRequest::of(kind_of(spec, spec.flags))
            };
            let router = Router::of(self);
            let slots = waiter.keys.iter().map(|key| Slot::of_key(&key.key));
            let mut slots = slots.filter(|slot| !router.is_stale_read(&request, *slot));
            let route = slots.find_map(|slot| route_blocked(self.view, &request, slot));
            if let Some(text) = route.and_then(|route| router.route_error(session, &route)) {
                self.end_wait(client, Some(&text));
            }
        }
    }

    /// Replies to the clients in `WAIT` or `WAITAOF` whose writes have enough acknowledgments.
    pub(crate) fn poll_waits(&mut self) {
        for client in self.clients.waiting().for_acks.clone() {
            let session = self.clients.get(client);
            let Some(Blocked::Wait(wait)) = session.and_then(|session| session.blocked) else {
                continue;
            };
            if wait.needs_local_aof() && !self.config.appendonly() {
                self.end_wait(client, Some(NO_AOF));
            } else if wait.is_met(wait.count(self.clients, client, self.primary, self.aof)) {
                self.end_wait(client, None);
            }
        }
    }

    fn answer_wait(&mut self, client: ClientId, wait: Wait) {
        let count = wait.count(self.clients, client, self.primary, self.aof);
        let start = self.clients.get(client).map_or(0, |it| it.output.len());
        self.clients
            .reply_late(client, self.outbox, |writer| wait.answer(count, writer));
        self.clients.exempt_output(client, start);
    }

    /// Counts a command that completed after its client had blocked.
    pub(super) fn count_delayed(&mut self, client: ClientId) {
        self.stats.delayed_commands += 1;
        if let Some(session) = self.clients.get_mut(client) {
            session.traffic.commands += 1;
        }
    }
}
