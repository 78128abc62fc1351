//! `MULTI`, `EXEC`, `DISCARD`, `WATCH`, `UNWATCH`.
//!
//! Between `MULTI` and `EXEC` every command passes all checks and is then kept instead of executed ([`Transaction`]); `EXEC`
//! executes what was kept without any other client in between ([`exec`]). Watched keys ([`watch`]) are told of by the keyspace,
//! which knows exactly what a command laid hands on, wherever that happens: expiry, eviction, a flush, an exchange of
//! databases, another dataset.

mod admission;
mod exec;
mod watch;

use std::collections::VecDeque;

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_slots::UnixMillis;

use super::session::{Flags, Session};
use crate::data_plane::Clients;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::execution::owned_request::OwnedRequest;

pub(crate) use admission::Admission;
pub(crate) use exec::exec;
use watch::WatchedKey;
pub(crate) use watch::{WatchedKeys, unwatch, watch};

/// Flags that `EXEC` has as soon as one queued command has them.
const OF_ANY: CommandFlags = CommandFlags::WRITE
    .union(CommandFlags::READONLY)
    .union(CommandFlags::MAY_REPLICATE)
    .union(CommandFlags::DENYOOM)
    .union(CommandFlags::NO_ASYNC_LOADING);
/// Flags that `EXEC` has only if all queued commands have them.
const OF_ALL: CommandFlags = CommandFlags::STALE.union(CommandFlags::LOADING);

/// What a session has begun, or watches before it begins.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    queue: VecDeque<Queued>,
    /// The database of the last valid queued `SELECT`.
    selected: Option<usize>,
    /// Whether the client sent `ASKING` before `MULTI`.
    asking: bool,
    /// The memory of the queue.
    queued_bytes: usize,
    /// The flags of all queued commands together.
    any: CommandFlags,
    /// Flags that a queued command lacks.
    missing: CommandFlags,
    /// A command could not be queued: `EXEC` will fail.
    failed: bool,
    /// A watched key was touched: `EXEC` will do nothing.
    touched: bool,
    watched: Vec<WatchedKey>,
    /// The memory of the watched keys.
    watched_bytes: usize,
}

/// A command that waits for `EXEC`.
#[derive(Debug)]
struct Queued {
    /// The database in which the command will run if the `SELECT`s before it succeed.
    db: usize,
    request: OwnedRequest,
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
    /// Queues a command and returns the memory of the queue, in bytes. `flags` differ from those in
    /// the command table if a script declares its own.
    fn add(&mut self, queued: Queued, flags: CommandFlags) -> usize {
        // What will not be executed is not worth keeping.
        if !self.failed && !self.touched {
            self.queued_bytes += queued.request.memory() + size_of_val(&queued.db);
            self.any |= flags;
            self.missing |= !flags;
            self.queue.push_back(queued);
        }
        self.queued_bytes
    }

    /// A command could not be queued: `EXEC` is to fail.
    pub(crate) const fn fail(&mut self) {
        self.failed = true;
    }

    /// How many commands wait for `EXEC`.
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    /// How many keys are watched.
    pub(crate) const fn watched(&self) -> usize {
        self.watched.len()
    }

    /// Whether a watched key was touched.
    pub(crate) const fn is_touched(&self) -> bool {
        self.touched
    }

    /// The memory it holds.
    pub(crate) const fn memory(&self) -> usize {
        size_of::<Self>() + self.queued_bytes + self.watched_bytes
    }

    /// Returns the queued commands.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &OwnedRequest> + Clone {
        self.queue.iter().map(|queued| &queued.request)
    }

    /// Returns the queued commands, each with the database in which it will run.
    pub(crate) fn commands_with_db(&self) -> impl Iterator<Item = (usize, &OwnedRequest)> {
        self.queue.iter().map(|queued| (queued.db, &queued.request))
    }

    /// Returns the keys and shard channels of all queued commands.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> + Clone {
        self.commands().flat_map(OwnedRequest::keys)
    }

    /// The flags of an `EXEC` of this transaction.
    pub(crate) fn flags(&self, exec: CommandFlags) -> CommandFlags {
        (exec | (self.any & OF_ANY)) - (self.missing & OF_ALL)
    }

    /// Whether a key that was there when it was watched is past its time now, deleted or not.
    fn watches_expired_key(&self, keyspace: &Keyspace, now: UnixMillis) -> bool {
        self.watched.iter().any(|it| it.is_gone(keyspace, now))
    }

    /// Whether this command is `EXEC`.
    pub(crate) fn is_exec(spec: &CommandSpec) -> bool {
        attributes(spec).contains(Attributes::RUNS_TRANSACTION)
    }
}

/// `MULTI`.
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

/// `DISCARD`.
pub(crate) fn discard(clients: &mut Clients, call: &Call<'_>) -> Flow {
    if !clients.flags_of(call.client).contains(Flags::MULTI) {
        return clients.error(call.client, "ERR DISCARD without MULTI");
    }
    clients.end_transaction(call.client);
    clients.ok(call.client)
}
