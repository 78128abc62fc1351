//! Decides whose large requests are read, so that all that have begun can be completed.
//!
//! A client needs a *grant* to send more than its [allowance](crate::context::Context::allowance).
//! The grants share a quarter of the memory. Incomplete requests could fill that and wait for each
//! other, so one client at a time, the *leader*, may use all of the memory.

use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::Instant;

use crate::Config;
use crate::config::COPIES_MAX;
use crate::id::ClientId;

/// The memory for requests, and the clients that wait for it.
#[derive(Default)]
pub(crate) struct Admission {
    /// The sum of all claims.
    total: Claim,
    /// The leader, and the size of its claim.
    leader: Option<(ClientId, usize)>,
    /// The size of the leader's request, as far as it has arrived or is about to be read.
    leader_request: usize,
    /// The leader's place among the waiters, if it waits.
    leader_ticket: Option<Ticket>,
    /// The last time at which a client has become the leader.
    elected_at: Option<Instant>,
    waiters: BTreeMap<Ticket, Waiter>,
    smallest_first: BTreeSet<(u32, Ticket)>,
    last_ticket: Ticket,
}

/// A waiter's place in the order of arrival.
pub(crate) type Ticket = u64;

/// The memory that a client's requests need beyond its allowance, in bytes.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Claim {
    pub(crate) size: usize,
    /// The memory that is not allocated yet.
    pub(crate) reserved: usize,
}

/// A client that is not read until it gets a grant.
pub(crate) struct Waiter {
    pub(crate) client: ClientId,
    /// The size of its claim without the grant.
    pub(crate) held: usize,
    /// The bytes by which the grant raises its claim.
    pub(crate) needed: usize,
    /// Whether the client sends ahead of unread replies, which no size limit ends.
    pub(crate) is_ahead: bool,
    pub(crate) since: Instant,
}

impl Waiter {
    /// Returns a number that is equal for similar sizes, which are served in the order of arrival.
    const fn class(&self) -> u32 {
        (self.held + self.needed + 1).ilog2()
    }
}

impl Admission {
    #[inline]
    pub(crate) const fn total(&self) -> Claim {
        self.total
    }

    /// Returns the sum of the claims other than the leader's.
    #[inline]
    pub(crate) fn shared(&self) -> usize {
        self.total.size - self.leader.map_or(0, |it| it.1)
    }

    #[inline]
    pub(crate) fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    pub(crate) fn is_leader(&self, client: ClientId) -> bool {
        self.leader.is_some_and(|it| it.0 == client)
    }

    pub(crate) fn note_request(&mut self, client: ClientId, size: usize) {
        if self.is_leader(client) {
            self.leader_request = size;
        }
    }

    /// Returns the memory limit that the leader's request needs.
    pub(crate) fn memory_wanted(&self, config: &Config) -> usize {
        let request = self.leader.map_or(0, |_| self.leader_request);
        (request.saturating_mul(COPIES_MAX)).min(config.max_memory_on_demand)
    }

    /// Changes the `claim` of a client. A leader without a claim is no longer the leader.
    pub(crate) fn update(&mut self, client: ClientId, claim: &mut Claim, new: Claim) {
        let old = core::mem::replace(claim, new);
        self.total.size = self.total.size - old.size + new.size;
        self.total.reserved = self.total.reserved - old.reserved + new.reserved;
        if self.is_leader(client) {
            self.leader = (new.size > 0).then_some((client, new.size));
            self.leader_ticket.take_if(|_| new.size == 0);
        }
    }

    pub(crate) fn enqueue(&mut self, waiter: Waiter) -> Ticket {
        self.last_ticket += 1;
        if self.is_leader(waiter.client) {
            self.leader_ticket = Some(self.last_ticket);
        }
        self.smallest_first
            .insert((waiter.class(), self.last_ticket));
        self.waiters.insert(self.last_ticket, waiter);
        self.last_ticket
    }

    pub(crate) fn dequeue(&mut self, ticket: Ticket) {
        self.leader_ticket.take_if(|it| *it == ticket);
        if let Some(waiter) = self.waiters.remove(&ticket) {
            self.smallest_first.remove(&(waiter.class(), ticket));
        }
    }

    /// Returns the waiter that can get its grant now, given the `memory` in use, and whether it must
    /// [lead](Self::elect).
    pub(crate) fn next(&self, memory: usize, config: &Config) -> Option<(ClientId, bool)> {
        let fits = |it: &Waiter, limit| memory + self.total.reserved + it.needed <= limit;
        let limit = config.memory_limit();
        let smallest = self.waiters.get(&self.smallest_first.first()?.1)?;
        if !self.is_leader(smallest.client)
            && has_room(
                self.shared().saturating_sub(smallest.held),
                smallest.held + smallest.needed,
                limit,
            )
            && fits(smallest, limit)
        {
            return Some((smallest.client, false));
        }
        let first = self.first_in_line()?;
        let spare = if first.is_ahead {
            config.max_memory / 4
        } else {
            0
        };
        fits(first, config.max_memory - spare).then_some((first.client, true))
    }

    /// Returns the waiter that may use all of the memory, and so waits only if that is full.
    pub(crate) fn first_in_line(&self) -> Option<&Waiter> {
        match self.leader {
            Some(_) => self.waiters.get(&self.leader_ticket?),
            None => self.oldest(),
        }
    }

    pub(crate) fn oldest(&self) -> Option<&Waiter> {
        self.waiters.values().next()
    }

    /// Returns the time since which `waiter` has not moved up in the line.
    pub(crate) fn stuck_since(&self, waiter: &Waiter) -> Instant {
        waiter.since.max(self.elected_at.unwrap_or(waiter.since))
    }

    pub(crate) fn elect(&mut self, client: ClientId, claim: Claim, now: Instant) {
        if !self.is_leader(client) {
            (self.leader, self.elected_at) = (Some((client, claim.size)), Some(now));
        }
    }

    /// Lets the next client lead if a claim of `size` for the leader would fit beside the others.
    pub(crate) fn try_demote(&mut self, size: usize, config: &Config) {
        if has_room(self.shared(), size, config.memory_limit()) {
            (self.leader, self.leader_ticket) = (None, None);
        }
    }

    /// `clients` has the claim and the ticket of each client.
    pub(crate) fn check_invariants(
        &self,
        clients: impl Iterator<Item = (ClientId, (Claim, Option<Ticket>))>,
    ) {
        let (mut total, mut waiters, mut leader) = (Claim::default(), 0, (None, None));
        for (id, (claim, ticket)) in clients {
            total.size += claim.size;
            total.reserved += claim.reserved;
            waiters += usize::from(ticket.is_some());
            assert!(ticket.is_none_or(|it| self.waiters[&it].client == id));
            if self.is_leader(id) {
                leader = (Some((id, claim.size)), ticket);
            }
        }
        assert_eq!(
            (total, leader),
            (self.total, (self.leader, self.leader_ticket))
        );
        assert_eq!(
            [self.waiters.len(), self.smallest_first.len()],
            [waiters; 2]
        );
    }
}

/// Returns whether a claim of `size` takes at most half of what `others` leave of the grants' memory.
/// A smaller request therefore finds room beside any number of large ones.
const fn has_room(others: usize, size: usize, limit: usize) -> bool {
    size <= (limit / 4).saturating_sub(others) / 2
}
