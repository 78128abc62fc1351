//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.
//!
//! After `MULTI`, each command passes all checks and is then queued ([`Transaction`]). `EXEC` runs
//! the queue without interleaving other clients (`execution/exec.rs`). The keyspace reports every
//! change to a watched key ([`watch`]), including expiry, eviction, flushes, `SWAPDB` and a reload.

pub(crate) mod watch;

use std::collections::VecDeque;

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_slots::{Slot, UnixMillis};

use super::{Clients, Flags, Session};
use crate::data_plane::base::{Call, Flow, OwnedRequest, UnitState};
use watch::WatchedKey;

pub(crate) use watch::{WatchedKeys, unwatch};

/// Flags that `EXEC` inherits if any queued command has them.
const OF_ANY: CommandFlags = CommandFlags::WRITE
    .union(CommandFlags::READONLY)
    .union(CommandFlags::MAY_REPLICATE)
    .union(CommandFlags::DENYOOM)
    .union(CommandFlags::NO_ASYNC_LOADING);
/// Flags that `EXEC` has only if all queued commands have them.
const OF_ALL: CommandFlags = CommandFlags::STALE.union(CommandFlags::LOADING);

/// The number of commands that fit in a new queue, which is enough for most transactions.
const INITIAL_CAPACITY: usize = 16;

/// A client's queued commands and watched keys.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    pub(crate) queue: VecDeque<Queued>,
    /// The database of the last valid queued `SELECT`.
    pub(crate) selected: Option<usize>,
    /// Whether the client sent `ASKING` before `MULTI`.
    pub(crate) asking: bool,
    /// The memory usage of the queue in bytes.
    queued_bytes: usize,
    /// The union of the flags of the queued commands.
    any: CommandFlags,
    /// The command flags that at least one queued command does not have.
    missing: CommandFlags,
    /// Whether a command could not be queued, which makes `EXEC` fail.
    pub(crate) failed: bool,
    /// The state in which the transaction was split.
    pub(crate) state: UnitState,
    /// Whether the failure is that `maxmemory-rss` had no room for the queue.
    pub(crate) is_abandoned: bool,
    /// Whether a watched key was modified, which makes `EXEC` return null.
    touched: bool,
    watched: Vec<WatchedKey>,
    /// The memory usage of the watched keys in bytes.
    watched_bytes: usize,
}

/// A command that waits for `EXEC`.
#[derive(Debug)]
pub(crate) struct Queued {
    /// The database in which the command is expected to run, given the `SELECT` commands queued
    /// before it.
    pub(crate) db: usize,
    /// The slot of all of the command's keys, if it is known.
    pub(crate) slot: Option<Slot>,
    pub(crate) request: OwnedRequest,
}

impl Session {
    /// Returns the database in which the next command of this client will run. Inside `MULTI`, a
    /// queued `SELECT` overrides the database of the connection.
    pub(crate) fn next_db(&self) -> usize {
        let transaction = self.transaction.as_deref();
        transaction.and_then(|it| it.selected).unwrap_or(self.db)
    }
}

impl Transaction {
    /// Queues a command, and returns the memory usage of the queue in bytes. `flags` are the
    /// command's flags. For a script, they reflect the flags that it declares, such as `no-writes`.
    pub(crate) fn add(&mut self, queued: Queued, flags: CommandFlags) -> usize {
        // Do not store commands of a transaction that will be aborted.
        if !self.failed && !self.touched {
            self.queued_bytes +=
                queued.request.memory() + size_of::<Queued>() - size_of::<OwnedRequest>();
            self.any |= flags;
            self.missing |= !flags;
            if self.queue.capacity() == 0 {
                self.queue.reserve(INITIAL_CAPACITY);
            }
            self.queue.push_back(queued);
        }
        self.queued_bytes
    }

    /// Makes `EXEC` fail because a command could not be queued.
    pub(crate) const fn fail(&mut self) {
        self.failed = true;
    }

    /// Makes `EXEC` return null, as after a change of a watched key.
    pub(crate) const fn touch(&mut self) {
        self.touched = true;
    }

    pub(super) fn abandon(&mut self) {
        (self.failed, self.is_abandoned) = (true, true);
        (self.queue, self.queued_bytes) = (VecDeque::new(), 0);
    }

    pub(crate) const fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns the number of watched keys.
    pub(crate) const fn watched(&self) -> usize {
        self.watched.len()
    }

    pub(crate) fn watched_keys(&self) -> impl Iterator<Item = (usize, &[u8])> {
        (self.watched.iter()).map(|it| (it.name.db, it.name.key.as_slice()))
    }

    pub(crate) const fn is_touched(&self) -> bool {
        self.touched
    }

    pub(crate) const fn memory(&self) -> usize {
        size_of::<Self>() + self.queued_bytes + self.watched_bytes
    }

    pub(crate) fn commands(&self) -> impl Iterator<Item = &OwnedRequest> + Clone {
        self.queue.iter().map(|queued| &queued.request)
    }

    /// Returns the queued commands, each with the database in which it will run.
    pub(crate) fn commands_with_db(&self) -> impl Iterator<Item = (usize, &OwnedRequest)> + Clone {
        self.queue.iter().map(|queued| (queued.db, &queued.request))
    }

    /// Forgets the slots of the queued commands, after keys have changed slots.
    pub(crate) fn forget_slots(&mut self) {
        self.queue.iter_mut().for_each(|it| it.slot = None);
    }

    /// Returns the slot of the queued keys without hashing them, if they are known to share one.
    pub(crate) fn known_slot(&self) -> Option<Slot> {
        let with_keys = |it: &&Queued| !it.request.spec.key_specs.is_empty();
        let mut slots = self.queue.iter().filter(with_keys).map(|it| it.slot);
        let first = slots.next()?;
        first.filter(|_| slots.all(|slot| slot == first))
    }

    /// Returns the effective flags of `EXEC`, given its flags in the command table.
    pub(crate) fn flags(&self, exec: CommandFlags) -> CommandFlags {
        (exec | (self.any & OF_ANY)) - (self.missing & OF_ALL)
    }

    /// Returns whether a key has expired since it was watched, even if it is not deleted yet.
    pub(crate) fn watches_expired_key(&self, keyspace: &Keyspace, now: UnixMillis) -> bool {
        self.watched.iter().any(|it| it.is_gone(keyspace, now))
    }

    pub(crate) fn is_exec(spec: &CommandSpec) -> bool {
        attributes(spec).contains(Attributes::RUNS_TRANSACTION)
    }
}

/// Handles `MULTI`.
pub(crate) fn multi(clients: &mut Clients, call: &Call<'_>) -> Flow {
    let Some(session) = clients.get_mut(call.client) else {
        return Flow::Stop;
    };
    if session.flags.contains(Flags::MULTI) {
        return clients.error(call.client, "ERR MULTI calls can not be nested");
    }
    session.flags.insert(Flags::MULTI);
    session.transaction.get_or_insert_default();
    clients.ok(call.client)
}

/// Handles `DISCARD`.
pub(crate) fn discard(clients: &mut Clients, call: &Call<'_>) -> Flow {
    if !clients.flags_of(call.client).contains(Flags::MULTI) {
        return clients.error(call.client, "ERR DISCARD without MULTI");
    }
    clients.end_transaction(call.client);
    clients.ok(call.client)
}
