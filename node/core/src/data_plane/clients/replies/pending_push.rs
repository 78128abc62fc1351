//! Deferred push messages: Pub/Sub messages and invalidations for a client whose own command is
//! running.
//!
//! Written immediately, such a message could land in the middle of the command's reply, or be
//! discarded together with a reply that `CLIENT REPLY` suppresses. Messages also wait here while the
//! node cannot tell whether their client's login is still valid.

use std::collections::BTreeMap;

use shoal_resp::{ReplyWriter, Version};

use crate::data_plane::base::ClientId;
use crate::data_plane::clients::{Flags, Session};

/// Push messages that are deferred until their client's current reply is complete.
#[derive(Debug, Default)]
pub(crate) struct PendingPushes {
    /// The client whose command is running, and its RESP version. The version is saved here because
    /// a script may change the session's version temporarily.
    executing: Option<(ClientId, Version)>,
    waiting: BTreeMap<ClientId, Vec<u8>>,
    /// Whether the node's users may be outdated.
    pub(crate) are_users_in_doubt: bool,
}

impl PendingPushes {
    /// Records the client whose command is about to run, so that push messages to it are deferred.
    /// `session` is `None` if the client has disconnected.
    pub(crate) fn begin_command(&mut self, session: Option<&Session>) {
        self.executing = session.map(|session| (session.id, session.version));
    }

    pub(crate) const fn end_command(&mut self) {
        self.executing = None;
    }

    /// Checks whether a push message to this client must be deferred. If so, returns the RESP
    /// version in which to encode the message.
    pub(crate) fn must_wait(&self, session: &Session) -> Option<Version> {
        match self.executing {
            Some((client, version)) if client == session.id => Some(version),
            _ => {
                let executing = session.flags.contains(Flags::EXECUTING);
                (executing || self.withholds(session.flags)).then_some(session.version)
            }
        }
    }

    /// Returns whether a client with `flags` must receive no new data, because its login may have
    /// been revoked.
    pub(crate) const fn withholds(&self, flags: Flags) -> bool {
        self.are_users_in_doubt && flags.depends_on_users()
    }

    /// Buffers a push message until the client's current reply is complete. Returns the message's
    /// length in bytes.
    pub(crate) fn add(
        &mut self,
        client: ClientId,
        version: Version,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) -> usize {
        let waiting = self.waiting.entry(client).or_default();
        let start = waiting.len();
        write(&mut ReplyWriter::new(waiting, version));
        waiting.len() - start
    }

    pub(crate) fn take(&mut self, client: ClientId) -> Option<Vec<u8>> {
        self.waiting.remove(&client)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the size of a client's deferred pushes in bytes.
    pub(crate) fn len(&self, client: ClientId) -> usize {
        self.waiting.get(&client).map_or(0, Vec::len)
    }
}
