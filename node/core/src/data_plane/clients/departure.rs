//! The sessions that outlive their input.
//!
//! Redis executes a request as soon as it has read it, so a client may send writes and close. Here,
//! a request can wait for memory, a disk, a replica or another thread. The session then stays, and
//! waits like any other. Only the waits that Redis has too end with the connection.

use shoal_keyspace::command::CommandFlags;

use super::pause::Pause;
use super::room::Need;
use super::{Blocked, Clients, Flags, Session};
use crate::data_plane::base::{ClientId, DataEvent, Outbox};

/// The clients that repeat their work on a new connection, which a late write could overwrite.
const RECONNECTING: Flags = Flags::REPLICA
    .union(Flags::HANDSHAKE)
    .union(Flags::SLOT_IMPORT)
    .union(Flags::NODE)
    .union(Flags::INTERNAL)
    .union(Flags::IMPORT_SOURCE);

/// The commands that their sender cancels by closing the connection: those that block, and the
/// `RESTORE-ASKING` of a migration that has timed out.
const CANCELABLE: CommandFlags = CommandFlags::BLOCKING.union(CommandFlags::ASKING);

impl Session {
    /// Returns whether the client has requests that Redis would already have executed.
    pub(crate) fn is_delayed(&self, pause: &Pause) -> bool {
        match self.blocked {
            _ if self.is_closing() || self.waiter.is_some() => false,
            // The host decides for a session that only forwards.
            None => !self.is_receiving(),
            Some(_) if self.flags.intersects(RECONNECTING) => false,
            Some(Blocked::Keys { .. } | Blocked::Wait(_) | Blocked::Shutdown) => false,
            Some(Blocked::Paused | Blocked::Room(Need::Headroom)) => {
                let is_cancelable = self
                    .last_command
                    .is_some_and(|it| it.flags.intersects(CANCELABLE));
                !pause.is_deliberate() && (!is_cancelable || self.flags.contains(Flags::MULTI))
            }
            // The rest of a split transaction counts like unread input.
            Some(_) => {
                self.unread() > 0 || self.flags.intersects(Flags::INPUT_ENDED | Flags::EXECUTING)
            }
        }
    }
}

impl Clients {
    /// Returns whether a session stays after the end of its input.
    ///
    /// Clients that time out and reconnect during a long wait must not use up `clients_max`.
    pub(crate) fn end_input(
        &mut self,
        client: ClientId,
        pause: &Pause,
        clients_max: usize,
        outbox: &mut Outbox,
    ) -> bool {
        let Some(session) = self.get(client).filter(|it| it.is_delayed(pause)) else {
            return false;
        };
        // Replies must not take the place of writes.
        let has_commands = |it: &Session| it.flags.contains(Flags::INPUT_ENDED) && !it.is_closing();
        if session.blocked.is_some()
            && !has_commands(session)
            && self.take_half_of_free_connections(has_commands, clients_max)
        {
            let text =
                "Dropping the waiting commands of a closed client, to stay within maxclients";
            self.warn_rate_limited(text, outbox);
            return false;
        }
        self.set_flag(client, Flags::INPUT_ENDED, true);
        true
    }

    /// Closes a client without further requests once its replies have been written. Does nothing
    /// if it has none, or if it may not stay. Returns whether it stays.
    pub(crate) fn close_after_barrier(
        &mut self,
        client: ClientId,
        clients_max: usize,
        outbox: &mut Outbox,
    ) -> bool {
        if !self.has_last_replies(client) {
            return false;
        }
        let has_ended = |it: &Session| it.flags.contains(Flags::INPUT_ENDED);
        if self.take_half_of_free_connections(has_ended, clients_max) {
            let text = "Dropping the waiting replies of a closed client, to stay within maxclients";
            self.warn_rate_limited(text, outbox);
            return false;
        }
        self.set_flag(client, Flags::INPUT_ENDED, true);
        self.close_after_reply(client);
        true
    }

    /// Returns whether a client has replies that wait for the barrier or for room in its socket.
    pub(crate) fn has_last_replies(&self, client: ClientId) -> bool {
        self.get(client).is_some_and(|session| {
            !(session.flags).intersects(RECONNECTING | Flags::DISCARD_OUTPUT)
                && session.limited_output_len() > 0
        })
    }

    /// Returns whether the end of a client's input cuts off output that it has not received.
    pub(crate) fn drops_last_output(&self, client: ClientId) -> bool {
        self.has_last_replies(client)
            || (self.flags_of(client)).intersects(RECONNECTING | Flags::DISCARD_OUTPUT)
    }

    fn take_half_of_free_connections(
        &self,
        is_counted: impl Fn(&Session) -> bool,
        clients_max: usize,
    ) -> bool {
        let free = clients_max.saturating_sub(self.len());
        self.len() > clients_max / 2 && self.iter().filter(|it| is_counted(it)).count() > free
    }

    /// Like [`Self::close_now`], also if the driver is already waiting to write the last replies.
    pub(crate) fn force_close(&mut self, client: ClientId, outbox: &mut Outbox) {
        if self.flags_of(client).contains(Flags::CLOSING) {
            outbox.push(DataEvent::Close(client));
        }
        self.close_now(client, outbox);
    }

    /// Discards all present and future replies of a session that stays without a connection.
    pub(crate) fn detach(&mut self, client: ClientId, outbox: &Outbox) {
        self.discard_output(client);
        self.held_input.retain(|it| *it != client);
        self.set_flag(client, Flags::DETACHED | Flags::ANNOUNCED, true);
        let waits_for_output = self.flags_of(client).contains(Flags::THROTTLED)
            && self
                .get(client)
                .is_some_and(|it| it.blocked == Some(Blocked::Paused));
        self.set_flag(client, Flags::THROTTLED, false);
        if waits_for_output || self.waits_for_room(client) {
            self.unblock(client, outbox.now.instant);
        }
        self.count_memory_of(client);
    }

    /// Closes a session whose input has ended, unless its last turn has left requests waiting.
    pub(crate) fn close_if_finished(&mut self, client: ClientId, pause: &Pause) {
        let is_finished =
            |it: &Session| it.flags.contains(Flags::INPUT_ENDED) && !it.is_delayed(pause);
        if self.get(client).is_some_and(is_finished) {
            self.close_after_reply(client);
        }
    }

    /// Drops the postponed commands of the clients of `proxy-port` that have left. After a long
    /// outage, such a client may have sent them again on another connection.
    pub(crate) fn drop_departed(&mut self, outbox: &mut Outbox) {
        let has_left = |it: &&Session| {
            it.flags.contains(Flags::ONE_SERVER | Flags::INPUT_ENDED)
                && it.blocked == Some(Blocked::Paused)
                && !it.flags.contains(Flags::EXECUTING)
        };
        for client in Vec::from_iter(self.iter().filter(has_left).map(|it| it.id)) {
            self.close_now(client, outbox);
        }
    }

    /// Returns a closed session that no driver is going to report, because it had no connection.
    #[inline]
    pub(crate) fn next_departed(&mut self) -> Option<ClientId> {
        self.departed.pop()
    }
}
