//! The room that `maxmemory-rss` leaves to requests and replies, and the clients that wait for it.
//! `services/back_pressure` makes the decisions.

use core::sync::atomic::{AtomicUsize, Ordering};
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use shoal_slots::Instant;

use super::{Blocked, Clients, Flags, Session};
use crate::data_plane::base::ClientId;

/// The bytes of input, and of output, for which a client never waits.
pub(crate) const SMALL: usize = 16 * 1024;
/// The bytes that all clients may hold in any budget, so that an operator and the replicas get replies.
pub(crate) const BUFFERS_MIN: u64 = 256 * 1024;

/// The clients that never wait for room. Delaying the cluster's own traffic could cause timeouts,
/// and a client without a connection gets no replies.
pub(crate) const NEVER_WAITS: Flags = Flags::REPLICA
    .union(Flags::SLOT_IMPORT)
    .union(Flags::FOLLOWER)
    .union(Flags::NODE)
    .union(Flags::INTERNAL)
    .union(Flags::DETACHED)
    .union(Flags::CLOSING);

/// The clients that do not queue behind others: operators, and the links that a proxy's clients
/// share.
pub(crate) const PRIVILEGED: Flags = Flags::NO_EVICT.union(Flags::SHARED);

/// The clients whose output grows without their requests.
pub(crate) const LISTENING: Flags = Flags::SUBSCRIBED.union(Flags::MONITOR);

/// The reason for which a client's next command waits.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Need {
    /// Room is short, and the client has unread replies.
    Drain,
    /// The command's reply needs more than this many bytes, once the client has read the earlier ones.
    Reply(usize),
    /// The command needs more than the headroom, or than the keys have given so far.
    Headroom,
}

/// One client's part of the room.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Place {
    /// The bytes that are set aside for the client's requests, including those yet to arrive.
    pub(crate) granted: usize,
    /// Whether the client is in [`Room::senders`].
    pub(crate) is_unread: bool,
    /// Whether the last refused request had no room, as opposed to being a write on a full node.
    pub(crate) is_oversized: bool,
    /// Whether the next command has already waited.
    pub(crate) has_waited: bool,
    /// Whether the current command may build a reply of any size that can fit.
    pub(crate) may_use_all: bool,
    /// The number of consecutive polls at which the client has made no progress.
    pub(crate) idle_polls: u16,
    /// The same count for the polls at which its command has waited for room.
    pub(crate) waited_polls: u16,
    /// The low bits of the client's traffic at the last poll.
    pub(super) traffic: u32,
}

/// The one client whose requests may exceed the room that the others share. Without it, partial
/// requests could fill the room and wait for each other forever.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Leader {
    pub(crate) client: ClientId,
    /// The bytes of the queued transaction and of the query buffer at the last review.
    pub(crate) queued: usize,
    pub(crate) unread: usize,
    /// The number of polls for which the client has not been read.
    pub(crate) waited_polls: u16,
}

/// The state of back-pressure. The default value makes no client wait.
#[derive(Debug, Default)]
pub(crate) struct Room {
    /// The blocked clients that have a [`Need`], oldest first.
    pub(crate) readers: VecDeque<ClientId>,
    /// The clients that are not read until their input has room, oldest first.
    pub(crate) senders: VecDeque<ClientId>,
    pub(crate) leader: Option<Leader>,
    /// The one [deadlocked](Session::is_deadlocked) client that goes on. Several could all run out of room.
    pub(crate) pipeline: Option<ClientId>,
    /// The commands that cannot be repeated, and have just built a long reply without room.
    pub(crate) long_replies: Vec<&'static str>,
    /// Whether each command must check for room.
    pub(crate) is_output_short: bool,
    pub(crate) is_input_short: bool,
    /// Whether waiting has failed: clients hold more than the pool, or the budget is exhausted.
    pub(crate) is_overrun: bool,
    /// Whether a waiting client may be able to continue.
    pub(crate) is_due: bool,
    /// The bytes of requests, output and copied output at the last budget check.
    pub(crate) held: [u64; 3],
    pub(crate) next_poll: Option<Instant>,
    /// Whether a timer may be due earlier than the driver knows.
    pub(crate) timeout_changed: bool,
    /// The number of polls for which the oldest reader has waited for other clients.
    pub(crate) starved_polls: u16,
    /// Whether the next room goes to the client that has read the most, instead of the oldest waiter.
    /// A stall shows only once a client has a reply, and then holds its room for seconds. In one
    /// line, a healthy client would wait for a whole crowd of stalled ones.
    pub(crate) prefers_busiest: bool,
    /// The bytes of all [`InFlight`] values.
    in_flight: Arc<AtomicUsize>,
}

impl Room {
    /// Returns whether little room is left for requests.
    pub(crate) const fn is_short_of_input(&self) -> bool {
        self.is_input_short || self.leader.is_some()
    }

    #[inline]
    pub(crate) fn has_waiters(&self) -> bool {
        !self.readers.is_empty() || !self.senders.is_empty()
    }

    /// Schedules a review of the waiting clients.
    pub(crate) fn wake(&mut self) {
        self.is_due |= self.has_waiters();
        self.timeout_changed |= self.is_due;
    }

    #[inline]
    pub(crate) fn is_leader(&self, client: ClientId) -> bool {
        self.leader.is_some_and(|it| it.client == client)
    }

    #[inline]
    pub(crate) const fn due(&self, now: Instant) -> Option<Instant> {
        if self.is_due {
            Some(now)
        } else {
            self.next_poll
        }
    }

    /// Counts `bytes` as output until the driver drops them. An I/O thread reports a full socket
    /// too late to stop a burst.
    pub(crate) fn count_in_flight(&self, bytes: Bytes) -> Bytes {
        self.in_flight.fetch_add(bytes.len(), Ordering::Relaxed);
        Bytes::from_owner(InFlight(bytes, Arc::clone(&self.in_flight)))
    }
}

struct InFlight(Bytes, Arc<AtomicUsize>);

impl AsRef<[u8]> for InFlight {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.1.fetch_sub(self.0.len(), Ordering::Relaxed);
    }
}

impl Session {
    pub(crate) const fn need(&self) -> Option<Need> {
        match self.blocked {
            Some(Blocked::Room(need)) => Some(need),
            _ => None,
        }
    }

    /// Returns the bytes of the commands that wait for `EXEC`.
    pub(crate) fn queued(&self) -> usize {
        self.transaction.as_ref().map_or(0, |it| it.queued_bytes())
    }

    /// Returns whether the client's next request lacks only more input.
    pub(crate) const fn is_receiving(&self) -> bool {
        let waits = Flags::YIELDED.union(Flags::RESUMING).union(Flags::RELAYING);
        self.blocked.is_none() && !self.flags.intersects(waits)
    }

    /// Returns whether the client waits in both directions. It may be unable to read before it has
    /// sent its whole pipeline.
    pub(crate) fn is_deadlocked(&self) -> bool {
        self.place.is_unread && self.need() == Some(Need::Drain)
    }
}

impl Clients {
    /// Returns the bytes of output that share their memory with no key and no other client.
    #[inline]
    pub(crate) fn copied_output(&self) -> u64 {
        self.memory.copied() + self.room.in_flight.load(Ordering::Relaxed) as u64
    }

    /// Blocks a client, whose next command stays in its query buffer.
    pub(crate) fn wait_for_room(&mut self, client: ClientId, need: Need) {
        self.block(client, Blocked::Room(need));
        self.room.readers.push_back(client);
        self.room.is_due = true;
        if let Some(session) = self.get_mut(client).filter(|it| it.output.is_empty()) {
            session.output = Vec::new();
        }
    }

    #[inline]
    pub(crate) fn waits_for_room(&self, client: ClientId) -> bool {
        !self.room.readers.is_empty() && self.get(client).is_some_and(|it| it.need().is_some())
    }

    /// Updates [`Place::idle_polls`] of all clients. Counting polls instead of time keeps a long
    /// command or a frozen process from making clients look stalled.
    pub(crate) fn watch_progress(&mut self) {
        for client in self.ids() {
            let can_read = self.output(client).is_some_and(|it| !it.is_empty());
            let Some(session) = self.sessions.get_mut(client) else {
                continue;
            };
            if session.counted.total() == 0 {
                (session.place.idle_polls, session.place.waited_polls) = (0, 0);
                continue;
            }
            let must_read = (can_read || session.in_driver > 0)
                && (!session.place.is_unread || session.limited_output_len() >= SMALL);
            let waits_for_node = match session.blocked {
                Some(blocked) => !blocked.is_blocking_command(),
                None => {
                    session.unsent() > 0
                        || session.place.is_unread
                        || self.held_input.contains(&client)
                }
            };
            // A client that is still sending its pipeline has no reason to read yet, but a trickle
            // of keepalives is no progress.
            let input = session.traffic.input / if must_read { SMALL as u64 } else { 1 };
            let traffic = (input + session.traffic.output).wrapping_sub(session.in_driver as u64);
            let is_silent =
                core::mem::replace(&mut session.place.traffic, traffic as u32) == traffic as u32;
            let count = |polls: u16, applies: bool| match is_silent && applies {
                true => polls.saturating_add(1),
                false => 0,
            };
            session.place.idle_polls =
                count(session.place.idle_polls, must_read || !waits_for_node);
            session.place.waited_polls = count(session.place.waited_polls, !session.is_receiving());
        }
    }

    /// Forgets the stalls, because nothing observes their end until the polls resume.
    pub(crate) fn forget_progress(&mut self) {
        for client in self.ids() {
            if let Some(session) = self.sessions.get_mut(client) {
                (session.place.idle_polls, session.place.waited_polls) = (0, 0);
            }
        }
    }
}
