//! The ID that a node has given to a link, by which another link can end its blocking command.

use super::{Expect, Link, Owner};
use crate::wire;

#[derive(Clone, Copy)]
pub(super) enum Identity {
    NotAsked,
    /// The reply is outstanding, or was an error.
    Asked,
    Known(i64),
}

impl Link {
    /// Asks the node for the ID of a private link, once. Call this before a blocking command.
    pub(crate) fn identify(&mut self) {
        if let (Identity::NotAsked, Owner::Session(_)) = (self.identity, self.owner) {
            self.identity = Identity::Asked;
            self.send(&self.client_command(&[b"ID"]), Expect::Identity);
        }
    }

    pub(crate) fn handle_identity(&mut self, reply: &[u8]) {
        self.identity = wire::integer(reply).map_or(Identity::Asked, Identity::Known);
    }

    /// Returns the command that ends this link's wait, if the link's ID is known.
    pub(crate) fn unblock_request(&self) -> Option<Vec<u8>> {
        let Identity::Known(id) = self.identity else {
            return None;
        };
        Some(self.client_command(&[b"UNBLOCK", id.to_string().as_bytes()]))
    }

    /// Encodes a subcommand of `CLIENT`. Shoal has a form under `CLIENT PROXY` that every user may
    /// run.
    fn client_command(&self, args: &[&[u8]]) -> Vec<u8> {
        let name: &[&[u8]] = match self.handshake.is_ordered {
            true => &[b"CLIENT", b"PROXY"],
            false => &[b"CLIENT"],
        };
        wire::command(&[name, args].concat())
    }
}
