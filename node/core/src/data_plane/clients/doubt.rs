//! The output of clients while the node's users may be outdated (`workflows/stale_settings.rs`).

use super::{Blocked, Clients, Flags};
use crate::data_plane::base::{ClientId, Outbox};

impl Clients {
    /// Withholds messages and the replication stream from the clients that depend on the users.
    pub(crate) const fn begin_doubt(&mut self) {
        self.pushes.are_users_in_doubt = true;
    }

    /// Returns whether the client's login may have been revoked without this node's knowledge.
    pub(crate) fn is_in_doubt(&self, client: ClientId) -> bool {
        self.pushes.withholds(self.flags_of(client))
    }

    /// Returns whether messages for the client wait for the end of the doubt.
    pub(crate) fn has_withheld_pushes(&self, client: ClientId) -> bool {
        self.is_in_doubt(client) && self.pushes.len(client) > 0
    }

    /// Sends the withheld output, now that the users are current.
    pub(crate) fn end_doubt(&mut self, outbox: &mut Outbox) {
        self.pushes.are_users_in_doubt = false;
        for client in self.ids() {
            let flags = self.flags_of(client);
            if flags.contains(Flags::REPLICA) && flags.depends_on_users() {
                self.announce(client, outbox);
            }
            self.send_pending(client, outbox);
        }
    }

    /// Closes the clients that are in doubt. A postponed command gets `error` first.
    pub(crate) fn close_in_doubt(&mut self, error: &str, outbox: &mut Outbox) {
        for client in self.ids() {
            let Some(session) = self.get(client).filter(|_| self.is_in_doubt(client)) else {
                continue;
            };
            let takes_error = !session.flags.intersects(Flags::EXECUTING | Flags::REPLICA);
            if session.blocked == Some(Blocked::Paused) && takes_error {
                self.pushes.take(client);
                self.reply_late(client, outbox, |reply| reply.error(error));
                self.close_after_reply(client);
            } else {
                self.close_now(client, outbox);
            }
        }
    }
}
