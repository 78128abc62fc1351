//! `WATCH`: optimistic locking.
//!
//! An expired key is treated like a missing key. So if a key had already expired when it was
//! watched, deleting it does not abort the transaction. Neither does replacing a missing or expired
//! key with another expired key.

use std::collections::{BTreeMap, BTreeSet};

use shoal_keyspace::{Interest, KeyName, Keyspace};
use shoal_slots::UnixMillis;

use super::Transaction;
use crate::data_plane::base::{Call, ClientId, Flow};
use crate::data_plane::clients::leaving_keys::LeavingKeys;
use crate::data_plane::clients::{Clients, Flags, Session};

/// A key that a session watches.
#[derive(Debug)]
pub(super) struct WatchedKey {
    pub(super) name: KeyName,
    /// Whether the key was missing or expired when it was watched.
    missing: bool,
}

impl WatchedKey {
    fn memory(&self) -> usize {
        size_of::<Self>() + self.name.key.capacity()
    }

    /// Returns whether the key existed when it was watched and no longer does.
    pub(super) fn is_gone(&self, keyspace: &Keyspace, now: UnixMillis) -> bool {
        !self.missing && !keyspace.contains(self.name.db, &self.name.key, now)
    }
}

/// The clients that watch each key.
#[derive(Debug, Default)]
pub(crate) struct WatchedKeys {
    clients: BTreeMap<KeyName, BTreeSet<ClientId>>,
}

impl WatchedKeys {
    /// Returns the number of distinct keys that are watched.
    pub(crate) fn keys(&self) -> usize {
        self.clients.len()
    }

    fn watch(
        &mut self,
        session: &mut Session,
        key: &[u8],
        keyspace: &mut Keyspace,
        now: UnixMillis,
    ) {
        let db = session.db;
        let name = KeyName {
            db,
            key: key.to_vec(),
        };
        if !self
            .clients
            .entry(name.clone())
            .or_default()
            .insert(session.id)
        {
            return;
        }
        keyspace.register_interest(db, key, Interest::Watched);
        let missing = !keyspace.contains(db, key, now);
        let transaction = session.transaction.get_or_insert_default();
        let watched = WatchedKey { name, missing };
        transaction.watched_bytes += watched.memory();
        transaction.watched.push(watched);
    }

    /// Unwatches all keys of a client.
    pub(crate) fn forget(
        &mut self,
        client: ClientId,
        transaction: &mut Transaction,
        keyspace: &mut Keyspace,
    ) {
        transaction.watched_bytes = 0;
        for WatchedKey { name, .. } in transaction.watched.drain(..) {
            if let Some(clients) = self.clients.get_mut(&name) {
                clients.remove(&client);
                if clients.is_empty() {
                    self.clients.remove(&name);
                }
            }
            keyspace.unregister_interest(name.db, &name.key, Interest::Watched);
        }
    }

    /// Aborts the transactions that watch a key that leaves this shard.
    pub(in crate::data_plane::clients) fn touch_leaving(
        &mut self,
        keys: &LeavingKeys,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
    ) {
        let watched = self.clients.iter();
        let leaving = watched.filter(|(name, _)| keys.contains(name.db, &name.key, keyspace));
        let watchers: BTreeSet<ClientId> = leaving.flat_map(|(_, it)| it).copied().collect();
        for client in watchers {
            let session = clients.get_mut(client);
            if let Some(transaction) = session.and_then(|it| it.transaction.as_deref_mut()) {
                transaction.touched = true;
                self.forget(client, transaction, keyspace);
            }
        }
    }

    /// Aborts the transactions that watch a modified key.
    pub(crate) fn touch(
        &mut self,
        name: &KeyName,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
        now: UnixMillis,
    ) {
        let Some(watching) = self.clients.get(name) else {
            return;
        };
        let missing = !keyspace.contains(name.db, &name.key, now);
        for client in watching.clone() {
            let session = clients.get_mut(client);
            let Some(transaction) = session.and_then(|session| session.transaction.as_deref_mut())
            else {
                continue;
            };
            let unchanged =
                |watched: &WatchedKey| watched.name == *name && watched.missing && missing;
            if !transaction.watched.iter().any(unchanged) {
                transaction.touched = true;
                // The transaction is already aborted, so its keys need no more watching.
                self.forget(client, transaction, keyspace);
            }
        }
    }

    pub(crate) fn check_invariants(&self, clients: &Clients) {
        let mut count = 0;
        for (client, transaction) in clients
            .iter()
            .filter_map(|it| Some((it.id, it.transaction.as_ref()?)))
        {
            let mut bytes = 0;
            for key in &transaction.watched {
                assert!(
                    self.clients
                        .get(&key.name)
                        .is_some_and(|it| it.contains(&client))
                );
                (count, bytes) = (count + 1, bytes + key.memory());
            }
            assert_eq!(bytes, transaction.watched_bytes);
        }
        // An empty set counts too, because it must have been removed.
        assert_eq!(
            count,
            self.clients
                .values()
                .map(|it| it.len().max(1))
                .sum::<usize>()
        );
    }
}

/// The state that `WATCH` and `UNWATCH` change.
pub(crate) struct WatchContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) watched_keys: &'a mut WatchedKeys,
    pub(crate) keyspace: &'a mut Keyspace,
}

/// Handles `WATCH key [key ...]`.
pub(crate) fn watch(cx: WatchContext<'_>, call: &Call<'_>) -> Flow {
    let Some(session) = cx.clients.get_mut(call.client) else {
        return Flow::Stop;
    };
    if session.flags.contains(Flags::MULTI) {
        return cx
            .clients
            .error(call.client, "ERR WATCH inside MULTI is not allowed");
    }
    if !session.transaction.as_ref().is_some_and(|it| it.touched) {
        for key in call.args.iter().skip(1) {
            cx.watched_keys
                .watch(session, key, cx.keyspace, call.now.unix());
        }
    }
    cx.clients.ok(call.client)
}

/// Handles `UNWATCH`.
pub(crate) fn unwatch(cx: WatchContext<'_>, call: &Call<'_>) -> Flow {
    if let Some(session) = cx.clients.get_mut(call.client)
        && let Some(transaction) = &mut session.transaction
    {
        transaction.touched = false;
        cx.watched_keys
            .forget(call.client, transaction, cx.keyspace);
        // Keep the transaction state if this `UNWATCH` is being run by `EXEC`, which has already
        // unwatched all keys and clears that state itself.
        if !session.flags.contains(Flags::MULTI) {
            session.transaction = None;
        }
    }
    cx.clients.ok(call.client)
}
