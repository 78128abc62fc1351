//! Pushes that arrive for a client while its own command is executed: messages of channels, and news of keys that it has read.
//!
//! They wait for the end of the reply: they would break it apart, or be thrown away with a reply that the client does not want.

use std::collections::BTreeMap;

use shoal_resp::{ReplyWriter, Version};

use crate::data_plane::clients::ClientId;
use crate::data_plane::clients::session::{Flags, Session};

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct PendingPushes {
    /// The client whose command is being executed, and what it speaks: commands of its script may be answered otherwise.
    executing: Option<(ClientId, Version)>,
    waiting: BTreeMap<ClientId, Vec<u8>>,
}

impl PendingPushes {
    /// A command of this client is executed from now on; of none, if it is gone.
    pub(crate) fn begin_command(&mut self, session: Option<&Session>) {
        self.executing = session.map(|session| (session.id, session.version));
    }

    pub(crate) const fn end_command(&mut self) {
        self.executing = None;
    }

    /// In which version a push to this client is to be kept, if it has to wait.
    pub(crate) fn must_wait(&self, session: &Session) -> Option<Version> {
        match self.executing {
            Some((client, version)) if client == session.id => Some(version),
            _ => {
                let executing = session.flags.contains(Flags::EXECUTING);
                executing.then_some(session.version)
            }
        }
    }

    /// Keeps a push. Returns its length.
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

    /// What waits for a client, which gets it now or never.
    pub(crate) fn take(&mut self, client: ClientId) -> Option<Vec<u8>> {
        self.waiting.remove(&client)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// How much waits for a client.
    pub(crate) fn len(&self, client: ClientId) -> usize {
        self.waiting.get(&client).map_or(0, Vec::len)
    }
}
