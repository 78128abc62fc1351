//! Commands that block on keys, such as `BLPOP`.
//!
//! A blocked client stores its request and joins a FIFO queue for each key ([`BlockedClients`]).
//! When a key becomes ready, the queued clients execute their commands again ([`serve`]), so
//! retries share the execution and propagation code of the first attempt. A client also stops
//! waiting on a timeout, or when this node's role or slots change.
//!
//! While no key is blocked on or watched, this module costs each command a single check.

use core::ops::Range;
use core::time::Duration;
use std::collections::BTreeMap;

use shoal_keyspace::{Awaited, BlockOn, Interest, KeyName, Keyspace};
use shoal_relay::BlockedCommand;
use shoal_slots::{Instant, Now};

use super::wait::millis_until;
use super::{Blocked, Clients};
use crate::data_plane::base::{ClientId, OwnedRequest};

/// Returns the instant at which a key next becomes ready without a command, as a stream does for
/// `XREADGROUP CLAIM`.
#[inline]
pub(crate) fn next_ready_key(keyspace: &Keyspace, now: Now) -> Option<Instant> {
    // The limit keeps the sum from overflowing. A timer that fires early has no effect.
    const WAIT_MAX_MILLIS: i64 = 3_600_000;
    let left = keyspace.next_ready_time()?.0.saturating_sub(now.unix().0);
    Some(now.instant + Duration::from_millis(left.clamp(0, WAIT_MAX_MILLIS).unsigned_abs()))
}

/// A blocked command and its position in the wait queues.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) request: OwnedRequest,
    /// Whether `ASKING` preceded the command.
    asking: bool,
    deadline: Option<Instant>,
    awaited: Awaited,
    even_if_deleted: bool,
    /// The keys that the command is blocked on. Empty if the command was woken but a pause has
    /// postponed its retry.
    keys: Vec<KeyName>,
    /// The memory used by `keys`, in bytes.
    key_bytes: usize,
    /// The sequence number that determines this command's position in the wait queue of each key.
    number: u64,
}

impl Waiter {
    /// Creates the state of a command that is blocking. A command that blocks again after a retry
    /// keeps its original deadline.
    pub(crate) fn new(request: OwnedRequest, on: &BlockOn, attempt: Attempt, now: Instant) -> Self {
        let deadline = on.timeout.map(|timeout| now + timeout);
        Self {
            request,
            asking: attempt.asking,
            deadline: attempt.again.unwrap_or(deadline),
            awaited: on.awaited,
            even_if_deleted: on.even_if_deleted,
            keys: Vec::new(),
            key_bytes: 0,
            number: 0,
        }
    }

    /// Creates the state of a command that has been blocked on another node, and waits for its retry.
    pub(crate) const fn postponed(
        request: OwnedRequest,
        deadline: Option<Instant>,
        rank: u64,
    ) -> Self {
        Self {
            request,
            asking: false,
            deadline,
            // The next handover may precede the retry.
            number: rank,
            // Only a command in a queue needs these, and the retry determines them.
            awaited: Awaited::List,
            even_if_deleted: false,
            keys: Vec::new(),
            key_bytes: 0,
        }
    }

    /// Returns what another node needs in order to continue the wait.
    pub(super) fn describe(&self, now: Instant) -> BlockedCommand {
        let mut blocked = BlockedCommand::default();
        (blocked.request, blocked.rank) = (self.request.to_vec(), self.number);
        blocked.timeout = self.deadline.map(|at| millis_until(at, now));
        blocked
    }

    pub(crate) fn memory(&self) -> usize {
        self.request.memory() + self.key_bytes
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(|name| name.key.as_slice())
    }

    pub(crate) const fn next_attempt(&self) -> Attempt {
        Attempt {
            asking: self.asking,
            again: Some(self.deadline),
        }
    }
}

/// The context in which a request is executed, either for the first time or as a retry after it
/// blocked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    /// Whether `ASKING` preceded the request.
    pub(crate) asking: bool,
    /// The original deadline if this is a retry of a blocked command, or `None` on the first
    /// attempt. `Some(None)` is a retry of a command that has no timeout.
    pub(crate) again: Option<Option<Instant>>,
}

impl Attempt {
    pub(crate) const fn first(asking: bool) -> Self {
        Self {
            asking,
            again: None,
        }
    }
}

/// The clients blocked on one key, in arrival order.
#[derive(Debug, Default)]
struct WaitQueue {
    clients: BTreeMap<u64, ClientId>,
    /// The number of clients in this queue that must be woken if the key is deleted.
    even_if_deleted: usize,
}

/// The progress of waking the clients that are blocked on one key.
///
/// Each blocked client has a sequence number that gives its position in the queue. `numbers` is the
/// range still to wake. A client that blocks in the meantime gets a number above that range, so it
/// is not woken in this pass.
#[derive(Debug)]
struct Served {
    name: KeyName,
    numbers: Range<u64>,
}

/// The action to take for a client whose key became ready.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Wake {
    /// Execute the command again.
    Retry(ClientId),
    /// The stream that the client waits on no longer exists. Reply with the error that Redis 7.0
    /// sends in this case.
    StreamGone(ClientId),
}

/// The clients that are blocked on keys, in one FIFO queue per key.
///
/// A client has the same sequence number in all its queues. As in Redis, a retry that blocks again
/// gets a new number and moves to the back.
#[derive(Debug, Default)]
pub(crate) struct BlockedClients {
    queues: BTreeMap<KeyName, WaitQueue>,
    next_number: u64,
    served: Option<Served>,
}

impl BlockedClients {
    /// Blocks a client and adds it to the queue of each key.
    pub(crate) fn block(
        &mut self,
        client: ClientId,
        mut waiter: Waiter,
        keys: &[Vec<u8>],
        clients: &mut Clients,
        keyspace: &mut Keyspace,
    ) {
        let Some(db) = clients.get(client).map(|session| session.db) else {
            return;
        };
        let name = |key: &Vec<u8>| KeyName {
            db,
            key: key.clone(),
        };
        waiter.keys = keys.iter().map(name).collect();
        waiter.keys.sort_unstable();
        waiter.keys.dedup();
        waiter.number = self.next_number;
        self.next_number += 1;
        for name in &waiter.keys {
            keyspace.register_interest(name.db, &name.key, Interest::Blocked);
            let queue = self.queues.entry(name.clone()).or_default();
            queue.clients.insert(waiter.number, client);
            queue.even_if_deleted += usize::from(waiter.even_if_deleted);
            waiter.key_bytes += size_of::<KeyName>() + name.key.capacity();
        }
        let deadline = waiter.deadline;
        clients.block(client, Blocked::Keys { deadline });
        if let Some(session) = clients.get_mut(client) {
            session.waiter = Some(Box::new(waiter));
        }
    }

    /// Removes a client from its queues, and returns its blocked command.
    pub(crate) fn release(
        &mut self,
        client: ClientId,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
    ) -> Option<Box<Waiter>> {
        let mut waiter = clients.get_mut(client)?.waiter.take()?;
        self.forget(&mut waiter, keyspace);
        Some(waiter)
    }

    /// Removes a waiter from its queues.
    pub(crate) fn forget(&mut self, waiter: &mut Waiter, keyspace: &mut Keyspace) {
        waiter.key_bytes = 0;
        for name in waiter.keys.drain(..) {
            if let Some(queue) = self.queues.get_mut(&name) {
                if queue.clients.remove(&waiter.number).is_some() {
                    queue.even_if_deleted -= usize::from(waiter.even_if_deleted);
                }
                if queue.clients.is_empty() {
                    self.queues.remove(&name);
                }
            }
            keyspace.unregister_interest(name.db, &name.key, Interest::Blocked);
        }
    }

    /// Returns whether the clients blocked on some key are currently being woken. Keys that become
    /// ready meanwhile are handled afterward.
    pub(crate) const fn is_serving(&self) -> bool {
        self.served.is_some()
    }

    /// Returns the next client to wake because a key that it is blocked on has changed. Call this
    /// until it returns `None`, which also resets [`Self::is_serving`].
    pub(crate) fn next_to_wake(
        &mut self,
        clients: &Clients,
        keyspace: &mut Keyspace,
        now: Now,
    ) -> Option<Wake> {
        let as_7_0 = keyspace.options().encodings_of_7_0;
        loop {
            let Some(Served { name, numbers }) = &mut self.served else {
                let name = keyspace.next_ready()?;
                let numbers = 0..self.next_number;
                self.served = Some(Served { name, numbers });
                continue;
            };
            let queue = self.queues.get(name);
            let first =
                queue.and_then(|queue| Some((queue, queue.clients.range(numbers.clone()).next()?)));
            let Some((queue, (&number, &client))) = first else {
                self.served = None;
                continue;
            };
            numbers.start = number + 1;
            let exists = keyspace.contains(name.db, &name.key, now.unix());
            let session = clients.get(client);
            if let Some(waiter) = session.and_then(|session| session.waiter.as_ref()) {
                let holds = keyspace.holds(name.db, &name.key, waiter.awaited);
                if as_7_0 && waiter.even_if_deleted && !holds {
                    return Some(Wake::StreamGone(client));
                }
                // If the key has expired, wake only the clients that a deletion would wake. Redis
                // 7.0 compatibility mode wakes the other clients too, and their retried command
                // deletes the key.
                if waiter.even_if_deleted || (as_7_0 || exists) && holds {
                    return Some(Wake::Retry(client));
                }
            }
            if !exists && queue.even_if_deleted == 0 {
                // Skip the remaining clients in this queue. The key no longer exists, and none of
                // them has to be woken by a deletion.
                self.served = None;
            }
        }
    }

    /// Returns all blocked clients in arrival order.
    pub(crate) fn clients(&self) -> Vec<ClientId> {
        let queues = self.queues.values();
        let all = queues.flat_map(|queue| {
            queue
                .clients
                .iter()
                .map(|(number, client)| (*number, *client))
        });
        let all: BTreeMap<u64, ClientId> = all.collect();
        all.into_values().collect()
    }

    /// Returns the number of keys that clients are blocked on.
    pub(crate) fn keys(&self) -> usize {
        self.queues.len()
    }

    /// Returns the number of keys whose deletion would wake a client.
    pub(crate) fn keys_even_if_deleted(&self) -> usize {
        let wakes_on_delete = |queue: &&WaitQueue| queue.even_if_deleted > 0;
        self.queues.values().filter(wakes_on_delete).count()
    }

    pub(crate) fn check_invariants(&self, clients: &Clients) {
        let (mut entries, mut even_if_deleted) = (0, 0);
        for (client, waiter) in clients
            .iter()
            .filter_map(|it| Some((it.id, it.waiter.as_ref()?)))
        {
            for name in &waiter.keys {
                let queue = self.queues.get(name);
                assert_eq!(
                    queue.and_then(|it| it.clients.get(&waiter.number)),
                    Some(&client)
                );
            }
            entries += waiter.keys.len();
            even_if_deleted += waiter.keys.len() * usize::from(waiter.even_if_deleted);
        }
        let sum = |count: fn(&WaitQueue) -> usize| self.queues.values().map(count).sum();
        assert_eq!(entries, sum(|it| it.clients.len()));
        assert_eq!(even_if_deleted, sum(|it| it.even_if_deleted));
        assert_eq!(0usize, sum(|it| it.clients.is_empty().into()));
    }
}
