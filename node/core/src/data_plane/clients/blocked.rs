//! The reasons for which a client is blocked, and the deadlines of blocked clients.
//!
//! A blocked client's further input stays unparsed in its query buffer, which keeps its replies in
//! order. Deadlines are stored in one ordered set, so finding the next one needs no scan of the
//! sessions.

use std::collections::{BTreeMap, BTreeSet};

use shoal_slots::Instant;

use super::Session;
use super::room::Need;
use super::wait::Wait;
use crate::data_plane::base::ClientId;
use crate::messages::Ticket;

/// The event that a blocked client is waiting for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Blocked {
    /// Waits for the control plane's reply to a `CLUSTER` subcommand.
    Admin(Ticket),
    /// Waits for a result from the driver, such as the completion of `CONFIG REWRITE` or allocator
    /// statistics. `CONFIG SET` may also wait for the control plane.
    Driver(Ticket),
    /// Waits for the target server's reply to `MIGRATE`.
    Migrate(Ticket),
    /// Waits for a snapshot to complete (`SAVE`, `DEBUG RELOAD`).
    Job(Ticket),
    /// Waits until the client's writes are acknowledged (`WAIT`, `WAITAOF`).
    Wait(Wait),
    /// Waits in a blocking command such as `BLPOP` until one of its keys is ready. The session
    /// stores the command.
    Keys {
        /// The time at which the command times out.
        deadline: Option<Instant>,
    },
    /// Waits because its command was postponed, for example by `CLIENT PAUSE`. The command is
    /// retried afterward.
    Paused,
    /// Waits until `maxmemory-rss` has room for its next command, or for the reply.
    Room(Need),
    /// Waits for the client's own long-running script to finish.
    Script,
    /// Waits for the process to exit after `SHUTDOWN`.
    Shutdown,
}

impl Blocked {
    /// Returns whether the client is in a blocking command, which `CLIENT UNBLOCK` can interrupt.
    pub(crate) const fn is_blocking_command(&self) -> bool {
        matches!(self, Self::Wait(_) | Self::Keys { .. })
    }

    /// Returns whether `CLIENT LIST` shows the client as blocked. Waiting for the control plane,
    /// the driver, `MIGRATE` or a snapshot does not count, because that is internal to Shoal.
    pub(crate) const fn is_shown(&self) -> bool {
        !matches!(
            self,
            Self::Admin(_) | Self::Driver(_) | Self::Migrate(_) | Self::Job(_)
        )
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Wait(wait) => wait.deadline,
            Self::Keys { deadline } => *deadline,
            _ => None,
        }
    }
}

/// Indexes of the blocked clients. They find a client by its deadline or by the request that it
/// waits for, and list the clients in `WAIT` or `WAITAOF`.
#[derive(Debug, Default)]
pub(crate) struct Waiting {
    deadlines: BTreeSet<(Instant, ClientId)>,
    tickets: BTreeMap<Ticket, ClientId>,
    /// Clients in `WAIT` or `WAITAOF`, which are checked whenever a replica or the AOF advances.
    pub(crate) for_acks: Vec<ClientId>,
}

impl Waiting {
    pub(crate) fn add(&mut self, client: ClientId, blocked: &Blocked) {
        if let Some(deadline) = blocked.deadline() {
            self.deadlines.insert((deadline, client));
        }
        match blocked {
            Blocked::Wait(_) => self.for_acks.push(client),
            Blocked::Admin(ticket)
            | Blocked::Driver(ticket)
            | Blocked::Migrate(ticket)
            | Blocked::Job(ticket) => {
                self.tickets.insert(*ticket, client);
            }
            Blocked::Keys { .. }
            | Blocked::Paused
            | Blocked::Room(_)
            | Blocked::Script
            | Blocked::Shutdown => {}
        }
    }

    pub(crate) fn remove(&mut self, client: ClientId, blocked: &Blocked) {
        if let Some(deadline) = blocked.deadline() {
            self.deadlines.remove(&(deadline, client));
        }
        match blocked {
            Blocked::Wait(_) => self.for_acks.retain(|waiting| *waiting != client),
            Blocked::Admin(ticket)
            | Blocked::Driver(ticket)
            | Blocked::Migrate(ticket)
            | Blocked::Job(ticket) => {
                self.tickets.remove(ticket);
            }
            Blocked::Keys { .. }
            | Blocked::Paused
            | Blocked::Room(_)
            | Blocked::Script
            | Blocked::Shutdown => {}
        }
    }

    /// Returns the number of blocked clients that have a deadline.
    pub(crate) fn deadlines(&self) -> usize {
        self.deadlines.len()
    }

    /// Returns the client that is blocked on `ticket`.
    pub(crate) fn client_for(&self, ticket: Ticket) -> Option<ClientId> {
        self.tickets.get(&ticket).copied()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Returns a client whose deadline has passed, if any.
    pub(crate) fn expired(&self, now: Instant) -> Option<ClientId> {
        self.deadlines
            .first()
            .filter(|(deadline, _)| *deadline <= now)
            .map(|(_, client)| *client)
    }

    pub(super) fn check_invariants<'a>(&self, sessions: impl Iterator<Item = &'a Session>) {
        let (mut deadlines, mut tickets, mut for_acks) = (0, 0, 0);
        for (client, blocked) in sessions.filter_map(|it| Some((it.id, it.blocked?))) {
            if let Some(deadline) = blocked.deadline() {
                assert!(self.deadlines.contains(&(deadline, client)));
                deadlines += 1;
            }
            tickets += usize::from(!blocked.is_shown());
            for_acks += usize::from(matches!(blocked, Blocked::Wait(_)));
        }
        let indexed = (
            self.deadlines.len(),
            self.tickets.len(),
            self.for_acks.len(),
        );
        assert_eq!((deadlines, tickets, for_acks), indexed);
    }
}
