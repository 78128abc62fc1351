//! The ordering of requests within one slot.
//!
//! A *lane* holds the unfinished requests of one sequence for one slot. It keeps their order with
//! four rules:
//!
//! 1. Requests are sent in submission order, and all requests in flight use the same connection.
//! 2. After a request is rejected, nothing is sent until all requests in flight are answered. The
//!    rejected requests then go first.
//! 3. A node whose state changes can reject a request and execute a later one for the same key. If
//!    the later one is a write, the rejected request fails instead of being retried. If it is a read
//!    that has passed a write, its reply is discarded and the read is repeated.
//! 4. A request for a whole slot is in flight together with others only if all are read-only,
//!    because rule 3 needs to know the keys.
//!
//! The requests of a sequence that are ordered across slots share one lane, and count as requests
//! for one key. So that a redirection does not make them fail by rule 3, they are in flight together
//! only if a node would redirect either all or none: if they have the same slot, or have keys in a
//! cluster with one shard.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use shoal_slots::{Instant, Slot};

use crate::request::Target;
use crate::{ConnectionId, Request, RequestId};

#[derive(Default)]
pub(crate) struct Lane {
    /// The connection of the requests in flight.
    connection: Option<ConnectionId>,
    /// The slot of the last request that was sent.
    pub(crate) last_slot: Option<Slot>,
    in_flight: u32,
    writes_in_flight: u32,
    whole_slot_in_flight: u32,
    /// The requests to send, in submission order.
    pub(crate) waiting: VecDeque<RequestId>,
    /// Whether the lane is waiting for a backoff timer.
    pub(crate) paused: bool,
    recovery: Option<Box<Recovery>>,
}

/// The keys that a request accesses, and whether it may change them.
#[derive(Clone, Copy)]
pub(crate) struct Access<'a> {
    /// The hashes of the keys, if they are known.
    keys: &'a [u64],
    whole_slot: bool,
    write: bool,
}

impl<'a> Access<'a> {
    pub(crate) fn of(request: &'a Request) -> Self {
        Self {
            keys: match &request.target {
                _ if request.spans_slots => &[0],
                Target::Key(_, hash) => core::slice::from_ref(hash),
                Target::Keys(_, hashes) => hashes,
                _ => &[],
            },
            whole_slot: matches!(request.target, Target::Slot(_)),
            write: !request.read_only,
        }
    }
}

/// The outcomes of a lane's requests from the first rejection until none is in flight.
#[derive(Default)]
struct Recovery {
    /// The rejected requests, with their key hashes.
    rejected: Vec<(RequestId, Box<[u64]>)>,
    /// The key hashes of the rejected writes.
    rejected_writes: BTreeSet<u64>,
    /// The last write that may have been executed, by key hash.
    executed_writes: BTreeMap<u64, RequestId>,
    retry_at: Instant,
}

/// The end of a recovery.
pub(crate) struct Recovered {
    /// The requests that must fail by rule 3.
    pub(crate) overtaken: Vec<RequestId>,
    /// The earliest time at which to send the other rejected requests again.
    pub(crate) retry_at: Instant,
}

impl Lane {
    /// Returns whether a request may be sent now, provided that its connection is the right one.
    pub(crate) const fn admits(&self, access: Access<'_>) -> bool {
        let whole_slot = access.whole_slot || self.whole_slot_in_flight > 0;
        let conflicts = self.in_flight > 0 && whole_slot && (access.write || self.has_writes());
        !self.paused && self.recovery.is_none() && !conflicts
    }

    pub(crate) const fn has_requests_in_flight(&self) -> bool {
        self.in_flight > 0
    }

    pub(crate) const fn has_writes(&self) -> bool {
        self.writes_in_flight > 0
    }

    /// Returns the connection of the requests in flight.
    pub(crate) fn connection(&self) -> Option<ConnectionId> {
        self.connection.filter(|_| self.in_flight > 0)
    }

    /// Waives rule 1 for the requests that are in flight now.
    pub(crate) const fn leave_connection(&mut self) {
        self.connection = None;
    }

    /// Records a request as in flight. Returns `false` if others are on a different connection.
    pub(crate) fn try_begin(&mut self, connection: ConnectionId, access: Access<'_>) -> bool {
        if self
            .connection()
            .is_some_and(|current| current != connection)
        {
            return false;
        }
        self.connection = Some(connection);
        self.in_flight += 1;
        self.writes_in_flight += u32::from(access.write);
        self.whole_slot_in_flight += u32::from(access.whole_slot);
        true
    }

    /// Ends the flight of a request that is not retried. `executed` is whether it may have run.
    pub(crate) fn finish(&mut self, id: RequestId, access: Access<'_>, executed: bool) {
        self.end_flight(access);
        if let Some(recovery) = &mut self.recovery
            && executed
            && access.write
        {
            let writes = access.keys.iter().map(|&key| (key, id));
            recovery.executed_writes.extend(writes);
        }
    }

    /// Returns whether an answered request is a read that has passed a rejected write to one of its
    /// keys.
    pub(crate) fn is_premature_read(&self, access: Access<'_>) -> bool {
        let Some(recovery) = self.recovery.as_ref().filter(|_| !access.write) else {
            return false;
        };
        let mut keys = access.keys.iter();
        keys.any(|key| recovery.rejected_writes.contains(key))
    }

    /// Ends the flight of a request that is to be sent again, not before `retry_at`.
    pub(crate) fn reject(&mut self, id: RequestId, access: Access<'_>, retry_at: Instant) {
        self.end_flight(access);
        let recovery = self.recovery.get_or_insert_default();
        recovery.rejected.push((id, access.keys.into()));
        if access.write {
            recovery.rejected_writes.extend(access.keys);
        }
        recovery.retry_at = recovery.retry_at.max(retry_at);
    }

    const fn end_flight(&mut self, access: Access<'_>) {
        self.in_flight -= 1;
        self.writes_in_flight -= access.write as u32;
        self.whole_slot_in_flight -= access.whole_slot as u32;
    }

    /// Moves the rejected requests back to the front of `waiting`, once none is in flight.
    pub(crate) fn recover(&mut self) -> Option<Recovered> {
        let recovery = self.recovery.take_if(|_| self.in_flight == 0)?;
        let mut overtaken = Vec::new();
        for (id, keys) in recovery.rejected.into_iter().rev() {
            let mut last_writes = keys
                .iter()
                .filter_map(|it| recovery.executed_writes.get(it));
            if last_writes.any(|&last| last > id) {
                overtaken.push(id);
            } else {
                self.waiting.push_front(id);
            }
        }
        Some(Recovered {
            overtaken,
            retry_at: recovery.retry_at,
        })
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.in_flight == 0 && self.waiting.is_empty() && !self.paused
    }
}
