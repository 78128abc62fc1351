//! Converts between a session and the [`ClientState`] in which it moves to another node.

use core::time::Duration;
use std::sync::Arc;

use shoal_rdb::Crc64;
use shoal_relay::{ClientFlags, ClientState};
use shoal_resp::{RequestParser, Version};
use shoal_slots::{Instant, ReplId};

use super::acl::Credential;
use super::pending::Pending;
use super::pubsub::Topic;
use super::tracking::ClientTracking;
use super::{Blocked, Clients, Flags, Session};
use crate::data_plane::base::{ClientId, PeerInfo, Settings};

/// The flags that mean the same in a session and in a state.
const FLAGS: [(Flags, ClientFlags); 11] = [
    (Flags::UNAUTHENTICATED, ClientFlags::UNAUTHENTICATED),
    (Flags::READONLY, ClientFlags::READONLY),
    (Flags::REPLY_OFF, ClientFlags::REPLY_OFF),
    (Flags::REPLY_SKIP_NEXT, ClientFlags::REPLY_SKIP),
    (Flags::NO_EVICT, ClientFlags::NO_EVICT),
    (Flags::NO_TOUCH, ClientFlags::NO_TOUCH),
    (Flags::CAPA_REDIRECT, ClientFlags::FOLLOWS_REDIRECTS),
    (Flags::SYNC_ON, ClientFlags::SYNC_ON),
    (Flags::SYNC_OFF, ClientFlags::SYNC_OFF),
    (Flags::MONITOR, ClientFlags::MONITOR),
    (Flags::MULTI, ClientFlags::MULTI),
];

/// The flags that describe a socket, or a place in one of this node's queues.
const LOCAL: Flags = Flags::ONE_SERVER
    .union(Flags::ANNOUNCED)
    .union(Flags::RESUMING)
    .union(Flags::INPUT_ENDED)
    .union(Flags::DETACHED);

/// The clients whose state exists on one node only.
const IMMOVABLE: Flags = Flags::REPLICA
    .union(Flags::IMPORT_SOURCE)
    .union(Flags::STUB)
    .union(Flags::CLOSING);

/// Returns the digest of a replication ID that a state carries. An entry stores it for every client.
pub(crate) fn digest_of(history: ReplId) -> u64 {
    Crc64::of(history.as_bytes())
}

/// Returns the addresses of the client with `state`.
pub(crate) fn peer_of(state: &ClientState) -> PeerInfo {
    PeerInfo {
        addr: state.address.clone(),
        local_addr: state.local_address.clone(),
        unix: false,
        tls: state.flags.contains(ClientFlags::TLS),
        outside: state.flags.contains(ClientFlags::OUTSIDE),
    }
}

impl Session {
    /// Returns the state of a client of the primary with the replication ID `history`.
    pub(crate) fn state(&self, history: ReplId, now: Instant) -> ClientState {
        let (mut state, info) = (ClientState::default(), &self.info);
        for (own, portable) in FLAGS {
            state.flags.set(portable, self.flags.contains(own));
        }
        // The next host runs a waiting command again.
        let is_waiting = self.waiter.is_some() || matches!(self.blocked, Some(Blocked::Wait(_)));
        if is_waiting && self.flags.contains(Flags::REPLY_SKIP) {
            state.flags.insert(ClientFlags::REPLY_SKIP);
        }
        state.flags.set(ClientFlags::TLS, info.peer.tls);
        state.flags.set(ClientFlags::OUTSIDE, info.peer.outside);
        (state.flags).set(ClientFlags::RESP3, self.version == Version::Resp3);
        (state.id, state.database) = (self.number, self.db);
        state.address.clone_from(&info.peer.addr);
        state.local_address.clone_from(&info.peer.local_addr);
        state.age = self.age(now).as_secs();
        state.user = self.user.name().to_vec();
        state.password = info.password.as_deref().map(<[u8]>::to_vec);
        if info.credential == Credential::Certificate {
            state.certified_names.push(state.user.clone());
        }
        state.name.clone_from(&info.name);
        state.library_name.clone_from(&info.lib_name);
        state.library_version.clone_from(&info.lib_version);
        if let Some(subscriptions) = &self.subscriptions {
            let names = |topic| subscriptions.of(topic).keys().cloned().collect();
            state.channels = names(Topic::Channel);
            state.patterns = names(Topic::Pattern);
            state.shard_channels = names(Topic::Shard);
        }
        if let Some(tracking) = &self.tracking {
            tracking.describe(&mut state);
        }
        if let Some(transaction) = &self.transaction {
            let is_watching = transaction.watched() > 0 || transaction.is_touched();
            state.flags.set(ClientFlags::WATCHING, is_watching);
            (state.flags).set(ClientFlags::MULTI_FAILED, transaction.failed);
            state.queued = transaction.commands().map(|it| it.to_vec()).collect();
        }
        state.blocked = self.waiter.as_ref().map(|waiter| waiter.describe(now));
        state.history = digest_of(history);
        state.write_offset = self.portable_write_offset();
        state
    }

    /// Returns the offset up to which another node must have the history for `WAIT` to succeed.
    pub(crate) const fn portable_write_offset(&self) -> u64 {
        match self.has_lost_write {
            true => u64::MAX,
            false => self.write_offset.0,
        }
    }

    /// Applies the parts of `state` that concern no other component.
    pub(crate) fn apply_state(&mut self, state: &ClientState, now: Instant) {
        for (own, portable) in FLAGS {
            self.flags.set(own, state.flags.contains(portable));
        }
        self.flags
            .set(Flags::SEEKS_REPLICA, self.flags.contains(Flags::READONLY));
        if state.blocked.is_some() && state.flags.contains(ClientFlags::REPLY_SKIP) {
            self.flags = (self.flags - Flags::REPLY_SKIP_NEXT) | Flags::REPLY_SKIP;
        }
        self.version = match state.flags.contains(ClientFlags::RESP3) {
            true => Version::Resp3,
            false => Version::Resp2,
        };
        (self.number, self.db, self.last_active) = (state.id, state.database, now);
        let info = &mut self.info;
        (info.created, info.earlier_age) = (now, Duration::from_secs(state.age));
        info.password = state.password.as_deref().map(Box::from);
        info.name.clone_from(&state.name);
        info.lib_name.clone_from(&state.library_name);
        info.lib_version.clone_from(&state.library_version);
    }

    /// Returns whether [`Self::state`] and [`Self::unexecuted_input`] could ever describe the client.
    pub(crate) const fn is_movable(&self) -> bool {
        !self.flags.intersects(IMMOVABLE)
    }

    /// Returns whether tracking is off, or sends its invalidations as a proxy does.
    pub(crate) fn tracks_like_proxy(&self) -> bool {
        let pushes =
            |it: &ClientTracking| it.redirect_number() == 0 && self.version == Version::Resp3;
        self.tracking.as_deref().is_none_or(pushes)
    }

    /// Returns whether the client has no command that has begun, other than a blocking one.
    pub(crate) const fn is_between_commands(&self) -> bool {
        let waits_to_begin = matches!(
            self.blocked,
            None | Some(
                Blocked::Paused | Blocked::Room(_) | Blocked::Keys { .. } | Blocked::Wait(_)
            )
        );
        waits_to_begin && !self.flags.contains(Flags::EXECUTING)
    }

    /// Returns whether the client could continue from its state if this node crashed now.
    ///
    /// Messages would be lost. A transaction is excluded because each of its commands would repeat
    /// all earlier ones in the state.
    pub(crate) fn is_at_checkpoint(&self) -> bool {
        let excluded = IMMOVABLE | Flags::SUBSCRIBED | Flags::MONITOR | Flags::MULTI;
        matches!(
            self.blocked,
            None | Some(Blocked::Paused | Blocked::Room(_))
        ) && !self.flags.intersects(excluded)
            && !self.has_stored_command()
            && self.pending.as_ref().is_none_or(|it| !it.has_detached())
            && self.unsent() == 0
    }

    /// Returns the input that another node has to execute, beginning with an unfinished `WAIT`.
    pub(crate) fn unexecuted_input(&self, now: Instant) -> Vec<u8> {
        let mut input = Vec::new();
        if let Some(Blocked::Wait(wait)) = self.blocked {
            wait.write_request(now, &mut input);
        }
        if let Some(pending) = &self.pending {
            pending.write_as_received(&mut input);
        }
        input
    }
}

impl Clients {
    /// Reduces a session to one that only forwards bytes. Its output stays, and must be released.
    pub(crate) fn begin_relaying(&mut self, client: ClientId) {
        self.deregister(client);
        if let Some(session) = self.sessions.get_mut(client) {
            if let Some(management) = &self.management {
                session.user = Arc::clone(&management.relayed_user);
            }
            session.flags = session.flags & LOCAL | Flags::RELAYING;
            (session.pending, session.held, session.info.password) = (None, None, None);
        }
        self.count_memory_of(client);
    }

    /// Makes a session carry the frames of a link.
    pub(crate) fn begin_link(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client) {
            session.flags.insert(Flags::RELAY_LINK);
            session.held = None;
        }
    }

    /// Gives a session the input that another node has received.
    pub(crate) fn restore_input(&mut self, client: ClientId, input: &[u8], settings: &Settings) {
        if let Some(session) = self.sessions.get_mut(client) {
            let parser = RequestParser::new(session.limits(&settings.limits));
            session.pending = Some(Box::new(Pending::new(parser, input)));
        }
    }

    /// Reverses [`Self::begin_relaying`].
    pub(crate) fn end_relaying(&mut self, client: ClientId) {
        self.set_flag(client, Flags::RELAYING, false);
        self.pass_output(client);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two successors of one primary have IDs that begin alike.
    #[test]
    fn every_digit_of_a_history_changes_its_digest() {
        let id = |digits: [u8; 40]| digest_of(ReplId::parse(&digits).unwrap());
        for at in 0..40 {
            let mut digits = [b'0'; 40];
            digits[at] = b'1';
            assert_ne!(id(digits), id([b'0'; 40]));
        }
    }
}
