//! Deferred cleanup after changes to clients, called *reconciling*.
//!
//! When a client is closed or reset, its subscriptions, watched keys and similar registrations must
//! be removed from other components. [`Clients`](super::Clients) only queues that work, so code
//! that replies to a client or closes it needs no access to those components. The data plane
//! performs the queued work before every command (of a client, a transaction, a script or the
//! primary), and after each step that completes a call. `DataPlane::poll_event` asserts that none
//! is left.
//!
//! Until then, a component may still list a client that is no longer registered, so code that
//! iterates over such a list must check the session.

use super::blocking::Waiter;
use super::pubsub::Subscriptions;
use super::tracking::ClientTracking;
use super::transactions::Transaction;
use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::replication::key_of;

/// The state that a client has given up by closing or by `RESET`, for example: its blocked command,
/// transaction and subscriptions. The deferred cleanup uses this state to remove the client from
/// the wait queues, `WATCH`, Pub/Sub and so on.
#[derive(Debug)]
pub(super) struct Registrations {
    pub(super) client: ClientId,
    pub(super) waiter: Option<Box<Waiter>>,
    pub(super) transaction: Option<Box<Transaction>>,
    pub(super) subscriptions: Option<Box<Subscriptions>>,
    pub(super) tracking: Option<Box<ClientTracking>>,
    pub(super) monitors: bool,
    /// Whether the subscriptions are to channels of the Sentinel port.
    pub(super) sentinel: bool,
    pub(super) replica: bool,
}

impl DataPlane {
    /// Performs the cleanup that changes to clients have queued, such as removing the subscriptions
    /// of a closed client. Also releases replies whose writes have become durable.
    #[inline]
    pub(crate) fn reconcile_clients(&mut self) {
        if self.clients.has_changes() {
            self.apply_client_changes();
        }
    }

    #[inline(never)]
    fn apply_client_changes(&mut self) {
        while let Some(ended) = self.clients.ended.pop_front() {
            let (client, keyspace) = (ended.client, &mut self.keyspace);
            if self.clients.get(client).is_none_or(|it| it.is_closing()) {
                self.slot_migrations.handle_closed(client);
            }
            if let Some(mut waiter) = ended.waiter {
                self.blocked_clients.forget(&mut waiter, keyspace);
            }
            if let Some(mut transaction) = ended.transaction {
                self.watched_keys.forget(client, &mut transaction, keyspace);
            }
            if let Some(subscriptions) = ended.subscriptions {
                match self.sentinel.as_mut().filter(|_| ended.sentinel) {
                    Some(sentinel) => sentinel.pubsub.forget(&subscriptions),
                    None => self.pubsub.forget(&subscriptions),
                }
            }
            if let Some(tracking) = ended.tracking {
                self.tracking.forget(client, &tracking, keyspace);
            }
            if ended.monitors {
                self.monitors.forget(client);
            }
            if ended.replica {
                self.primary.detach(self.outbox.now, key_of(client));
            }
        }
        // Do not release replies that wait for an AOF sync while a transaction or script is
        // executing. Its writes enter the AOF only when it ends, so the AOF position that new
        // replies must wait for is not known yet.
        if self.stream.is_open() && !self.gate.has_waiting_operation() {
            self.clients.changed =
                self.clients.reconciles_barrier() || !self.clients.closing.is_empty();
        } else {
            if self.clients.reconciles_barrier() {
                let progress = self.aof.progress(self.snapshots.is_busy());
                self.clients.advance_barrier(progress, &mut self.outbox);
                self.aof.set_waiting_clients(self.clients.held_clients());
            }
            self.clients.finish_closing(&mut self.outbox);
            self.clients.changed = false;
        }
        // Client buffers count toward `maxmemory`.
        self.check_maxmemory();
    }
}
