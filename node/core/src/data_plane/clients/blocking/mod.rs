//! Commands that wait for data: `BLPOP` and its like.
//!
//! A client that blocks keeps its request and stands in a line for each of its keys ([`BlockedClients`]). When a key is
//! signalled, those in its line execute their command again, first come first served ([`serve`]): there is one code
//! for both attempts, and whatever the command changes is repeated as it always is. A client that is not served leaves
//! when its time is over, or when this node is not the place to wait any more.
//!
//! While no client is blocked (and none watches a key, see `transactions`), one question is all that a command pays.

mod serve;
mod unblock;

use core::ops::Range;
use std::collections::BTreeMap;

use shoal_keyspace::{Awaited, BlockOn, Interest, KeyName, Keyspace};
use shoal_slots::{Instant, Now};

use super::Clients;
use super::blocked::Blocked;
use crate::data_plane::ClientId;
use crate::data_plane::execution::owned_request::OwnedRequest;

pub(crate) use unblock::{ROLE_CHANGED, Unblocker};

/// A client's command that waits to be executed again, and where the client stands in line for it.
#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) request: OwnedRequest,
    /// `ASKING` came before it.
    asking: bool,
    deadline: Option<Instant>,
    awaited: Awaited,
    even_if_deleted: bool,
    /// Its lines; none if it waits for something else than keys, the end of a pause.
    keys: Vec<KeyName>,
    /// The memory of their names.
    key_bytes: usize,
    /// Its number in all of these lines.
    number: u64,
}

impl Waiter {
    /// The first attempt decides until when it waits.
    pub(crate) fn new(request: OwnedRequest, on: &BlockOn, attempt: Attempt, now: Instant) -> Self {
        let in_time = on.timeout.map(|timeout| now + timeout);
        Self {
            request,
            asking: attempt.asking,
            deadline: attempt.again.unwrap_or(in_time),
            awaited: on.awaited,
            even_if_deleted: on.even_if_deleted,
            keys: Vec::new(),
            key_bytes: 0,
            number: 0,
        }
    }

    /// The memory it holds.
    pub(crate) fn memory(&self) -> usize {
        self.request.memory() + self.key_bytes
    }
}

/// How a request comes to be executed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempt {
    /// `ASKING` came before it.
    pub(crate) asking: bool,
    /// It was executed before, and waits until then.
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

/// Clients in the order in which they came.
#[derive(Debug, Default)]
struct Line {
    clients: BTreeMap<u64, ClientId>,
    /// How many of them are to be woken by the deletion of the key.
    even_if_deleted: usize,
}

/// The line that is being served. Clients that join it meanwhile are not served now.
#[derive(Debug)]
struct Served {
    name: KeyName,
    numbers: Range<u64>,
}

/// What is to become of a client whose key was signalled.
#[derive(Clone, Copy, Debug)]
enum Wake {
    /// Its command may find something now.
    Retry(ClientId),
    /// The stream is gone that it waits for, which version 7.0 has words of its own for.
    StreamGone(ClientId),
}

/// Clients that wait for keys: a line per key, ordered by when they came.
///
/// A client draws one number for all of its lines. A command that is executed again and still finds nothing draws a new one: it
/// goes to the end, as with the reference server.
#[derive(Debug, Default)]
pub(crate) struct BlockedClients {
    lines: BTreeMap<KeyName, Line>,
    next_number: u64,
    served: Option<Served>,
}

impl BlockedClients {
    /// A command found nothing: its client stands in line for each of these keys.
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
            keyspace.attend(name.db, &name.key, Interest::Blocked);
            let line = self.lines.entry(name.clone()).or_default();
            line.clients.insert(waiter.number, client);
            line.even_if_deleted += usize::from(waiter.even_if_deleted);
            waiter.key_bytes += size_of::<KeyName>() + name.key.capacity();
        }
        let deadline = waiter.deadline;
        clients.block(client, Blocked::Keys { deadline });
        if let Some(session) = clients.get_mut(client) {
            session.waiter = Some(Box::new(waiter));
        }
    }

    /// Takes a client out of its lines. What it wanted to execute is returned.
    fn release(
        &mut self,
        client: ClientId,
        clients: &mut Clients,
        keyspace: &mut Keyspace,
    ) -> Option<Box<Waiter>> {
        let mut waiter = clients.get_mut(client)?.waiter.take()?;
        self.forget(&mut waiter, keyspace);
        Some(waiter)
    }

    /// A client does not stand in its lines any more.
    pub(crate) fn forget(&mut self, waiter: &mut Waiter, keyspace: &mut Keyspace) {
        waiter.key_bytes = 0;
        for name in waiter.keys.drain(..) {
            if let Some(line) = self.lines.get_mut(&name) {
                if line.clients.remove(&waiter.number).is_some() {
                    line.even_if_deleted -= usize::from(waiter.even_if_deleted);
                }
                if line.clients.is_empty() {
                    self.lines.remove(&name);
                }
            }
            keyspace.neglect(name.db, &name.key, Interest::Blocked);
        }
    }

    /// Whether a client is being served: what its command signals is looked at after it.
    const fn is_serving(&self) -> bool {
        self.served.is_some()
    }

    /// The next client whose key was signalled and may have something for it. Until none is left, [`Self::is_serving`] holds.
    fn next_to_wake(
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
            let line = self.lines.get(name);
            let first =
                line.and_then(|line| Some((line, line.clients.range(numbers.clone()).next()?)));
            let Some((line, (&number, &client))) = first else {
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
                // Version 7.0 wakes the client even for a key past its time, which its command then deletes.
                if waiter.even_if_deleted || (as_7_0 || exists) && holds {
                    return Some(Wake::Retry(client));
                }
            }
            if !exists && line.even_if_deleted == 0 {
                // It was all taken: no client behind will find anything either.
                self.served = None;
            }
        }
    }

    /// All clients, in the order in which they came.
    fn clients(&self) -> Vec<ClientId> {
        let lines = self.lines.values();
        let all = lines.flat_map(|line| {
            line.clients
                .iter()
                .map(|(number, client)| (*number, *client))
        });
        let all: BTreeMap<u64, ClientId> = all.collect();
        all.into_values().collect()
    }

    /// For how many keys clients wait.
    pub(crate) fn keys(&self) -> usize {
        self.lines.len()
    }

    /// For how many of them clients wait even for their deletion.
    pub(crate) fn keys_even_if_deleted(&self) -> usize {
        let minding = |line: &&Line| line.even_if_deleted > 0;
        self.lines.values().filter(minding).count()
    }
}
