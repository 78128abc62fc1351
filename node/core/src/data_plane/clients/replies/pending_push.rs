//! Deferred pushes: Pub/Sub messages and invalidations for a client whose command is running.
//!
//! A push written immediately could split the reply, or be discarded with a suppressed reply.

use std::collections::BTreeMap;

use shoal_resp::{ReplyWriter, Version};

use crate::data_plane::clients::ClientId;
use crate::data_plane::clients::session::{Flags, Session};

/// The pushes that wait for the end of their client's current reply.
#[derive(Debug, Default)]
pub(crate) struct PendingPushes {
    /// The executing client and its protocol version, which a script may change temporarily.
    executing: Option<(ClientId, Version)>,
    waiting: BTreeMap<ClientId, Vec<u8>>,
}

impl PendingPushes {
    /// Sets the executing client. `session` is `None` if the client has disconnected.
    pub(crate) fn begin_command(&mut self, session: Option<&Session>) {
        self.executing = session.map(|session| (session.id, session.version));
    }

    pub(crate) const fn end_command(&mut self) {
        self.executing = None;
    }

    /// Returns the protocol version in which to encode a push, if the push must be deferred.
    pub(crate) fn must_wait(&self, session: &Session) -> Option<Version> {
        match self.executing {
            Some((client, version)) if client == session.id => Some(version),
            _ => {
                let executing = session.flags.contains(Flags::EXECUTING);
                executing.then_some(session.version)
            }
        }
    }

    /// Defers a push and returns its length in bytes.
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
