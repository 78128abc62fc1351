//! The ordering of requests within one slot.
//!
//! A *lane* holds the unfinished requests of a slot. It keeps their order with four rules:
//!
//! 1. Requests are sent in submission order, and all requests in flight use the same connection.
//! 2. After a request is rejected, nothing is sent until all requests in flight are answered. The
//!    rejected requests then go first.
//! 3. A node whose state changes can reject a request and execute a later one for the same key. If
//!    the later one is a write, the rejected request fails instead of being retried. If it is a read
//!    that has passed a write, its reply is discarded and the read is repeated.
//! 4. A multi-key request is in flight together with others only if all are read-only. During a
//!    migration, a node routinely rejects such a request and executes the next one.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use shoal_slots::Instant;

use crate::request::Target;
use crate::{ConnectionId, Request, RequestId};

#[derive(Default)]
pub(crate) struct Lane {
    /// The connection of the requests in flight.
    connection: Option<ConnectionId>,
    in_flight: u32,
    writes_in_flight: u32,
    multi_key_in_flight: u32,
    /// The requests to send, in submission order.
    pub(crate) waiting: VecDeque<RequestId>,
    /// Whether the lane is waiting for a backoff timer.
    pub(crate) paused: bool,
    recovery: Option<Box<Recovery>>,
}

/// The keys that a request accesses, and whether it may change them.
#[derive(Clone, Copy)]
pub(crate) struct Access {
    /// The hash of the key, if there is exactly one.
    key: Option<u64>,
    multi_key: bool,
    write: bool,
}

impl Access {
    pub(crate) const fn of(request: &Request) -> Self {
        Self {
            key: match request.target {
                Target::Key(_, hash) => Some(hash),
                _ => None,
            },
            multi_key: matches!(request.target, Target::Slot(_)),
            write: !request.read_only,
        }
    }
}

/// The outcomes of a lane's requests from the first rejection until none is in flight.
#[derive(Default)]
struct Recovery {
    rejected: Vec<(RequestId, Access)>,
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
    pub(crate) const fn admits(&self, access: Access) -> bool {
        let multi_key = access.multi_key || self.multi_key_in_flight > 0;
        let conflicts = self.in_flight > 0 && multi_key && (access.write || self.has_writes());
        !self.paused && self.recovery.is_none() && !conflicts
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
    pub(crate) fn try_begin(&mut self, connection: ConnectionId, access: Access) -> bool {
        if self
            .connection()
            .is_some_and(|current| current != connection)
        {
            return false;
        }
        self.connection = Some(connection);
        self.in_flight += 1;
        self.writes_in_flight += u32::from(access.write);
        self.multi_key_in_flight += u32::from(access.multi_key);
        true
    }

    /// Ends the flight of a request that is not retried. `executed` is whether it may have run.
    pub(crate) fn finish(&mut self, id: RequestId, access: Access, executed: bool) {
        self.end_flight(access);
        if let (Some(recovery), Some(key)) = (&mut self.recovery, access.key)
            && executed
            && access.write
        {
            recovery.executed_writes.insert(key, id);
        }
    }

    /// Returns whether an answered request is a read that has passed a rejected write to its key.
    pub(crate) fn is_premature_read(&self, access: Access) -> bool {
        let (Some(recovery), Some(key)) = (&self.recovery, access.key) else {
            return false;
        };
        !access.write && recovery.rejected_writes.contains(&key)
    }

    /// Ends the flight of a request that is to be sent again, not before `retry_at`.
    pub(crate) fn reject(&mut self, id: RequestId, access: Access, retry_at: Instant) {
        self.end_flight(access);
        let recovery = self.recovery.get_or_insert_default();
        recovery.rejected.push((id, access));
        recovery
            .rejected_writes
            .extend(access.key.filter(|_| access.write));
        recovery.retry_at = recovery.retry_at.max(retry_at);
    }

    const fn end_flight(&mut self, access: Access) {
        self.in_flight -= 1;
        self.writes_in_flight -= access.write as u32;
        self.multi_key_in_flight -= access.multi_key as u32;
    }

    /// Moves the rejected requests back to the front of `waiting`, once none is in flight.
    pub(crate) fn recover(&mut self) -> Option<Recovered> {
        let recovery = self.recovery.take_if(|_| self.in_flight == 0)?;
        let mut overtaken = Vec::new();
        for &(id, access) in recovery.rejected.iter().rev() {
            let last_write = access
                .key
                .and_then(|key| recovery.executed_writes.get(&key));
            if last_write.is_some_and(|&last| last > id) {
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
