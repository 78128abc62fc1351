//! Applies changes in [`Clients`](super::Clients) to the other components.
//!
//! Code that replies to a client or closes it needs no further cleanup. The data plane reconciles
//! before every command (of a client, a transaction, a script or the primary), and after each step
//! that completes a call. `DataPlane::poll_event` asserts that no changes are left.
//!
//! Until then, a registry may list a client whose session has dropped the registration, so code
//! that iterates over a registry must check the session.

use super::blocking::Waiter;
use super::pubsub::Subscriptions;
use super::tracking::ClientTracking;
use super::transactions::Transaction;
use crate::data_plane::replication::key_of;
use crate::data_plane::{ClientId, DataPlane};

/// Registrations that a session has dropped, and that other components must remove.
#[derive(Debug)]
pub(super) struct Registrations {
    pub(super) client: ClientId,
    pub(super) waiter: Option<Box<Waiter>>,
    pub(super) transaction: Option<Box<Transaction>>,
    pub(super) subscriptions: Option<Box<Subscriptions>>,
    pub(super) tracking: Option<Box<ClientTracking>>,
    pub(super) monitors: bool,
    pub(super) replica: bool,
}

impl DataPlane {
    /// Applies all changes to clients since the last call.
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
                self.migrations.imports.disconnect(client, &mut self.outbox);
            }
            if let Some(mut waiter) = ended.waiter {
                self.blocked_clients.forget(&mut waiter, keyspace);
            }
            if let Some(mut transaction) = ended.transaction {
                self.watched_keys.forget(client, &mut transaction, keyspace);
            }
            if let Some(subscriptions) = ended.subscriptions {
                self.pubsub.forget(&subscriptions);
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
        // The writes of a running transaction or script have no AOF position until it ends.
        if self.stream.is_open() && !self.scripts.is_suspended() {
            self.clients.changed =
                self.clients.barrier.is_active() || !self.clients.closing.is_empty();
        } else {
            if self.clients.barrier.is_active() {
                let progress = self.aof.progress(self.snapshots.is_busy());
                self.clients.advance_barrier(progress, &mut self.outbox);
                self.aof.set_waiting_clients(self.clients.barrier.holding());
            }
            self.clients.finish_closing(&mut self.outbox);
            self.clients.changed = false;
        }
        // Client buffers count toward `maxmemory`.
        self.watch_memory();
    }
}
