//! Hides the names of keys and channels that a client's user may not read.
//!
//! Only managed nodes do so. Any other node shows all names, as Redis does.

use std::sync::Arc;

use shoal_acl::User;
use shoal_keyspace::command::{Attributes, CommandSpec, Group, attributes};
use shoal_resp::Args;

use super::{Clients, Flags};
use crate::data_plane::base::ClientId;

/// Replaces the arguments of a command that a client may not see.
pub(crate) const HIDDEN_ARGS: &[u8] = b"(redacted)";

/// The names that one client may see.
pub(crate) struct Visibility {
    /// `None` if the client sees everything.
    user: Option<Arc<User>>,
}

impl Clients {
    #[inline]
    pub(crate) fn visibility(&self, client: ClientId) -> Visibility {
        let session = self.management.as_ref().and_then(|_| self.get(client));
        let restricted = session.filter(|session| session.flags.contains(Flags::ACL_RESTRICTED));
        Visibility {
            user: restricted.map(|session| Arc::clone(&session.user)),
        }
    }
}

impl Visibility {
    #[inline]
    pub(crate) fn has_key(&self, db: usize, key: &[u8]) -> bool {
        (self.user.as_ref()).is_none_or(|user| user.sees_key(db, key))
    }

    pub(crate) fn has_all_keys(&self, db: usize) -> bool {
        (self.user.as_ref()).is_none_or(|user| user.sees_all_keys(db))
    }

    /// Returns whether the client sees all keys of a node with this number of databases.
    pub(crate) fn has_all_databases(&self, count: usize) -> bool {
        self.user.is_none() || (0..count).all(|db| self.has_all_keys(db))
    }

    /// Returns whether the client may see the arguments of another client's command in `db`.
    pub(crate) fn has_arguments(&self, db: usize, spec: &CommandSpec, args: Args<'_>) -> bool {
        if attributes(spec).contains(Attributes::PUBLISHES) {
            return args.get(1).is_none_or(|channel| self.has_channel(channel));
        }
        if spec.group == Group::PubSub {
            return self.has_all_channels() && self.has_all_keys(db);
        }
        let mut keys = spec.keys(args).peekable();
        self.has_all_keys(db)
            || (keys.peek().is_some() && keys.all(|found| self.has_key(db, found.key)))
    }

    pub(crate) fn has_all_channels(&self) -> bool {
        (self.user.as_ref()).is_none_or(|user| user.may_subscribe(b"*", true))
    }

    /// The channel of a key's notifications is visible only if the key is.
    pub(crate) fn has_channel(&self, channel: &[u8]) -> bool {
        (self.user.as_ref()).is_none_or(|user| {
            user.may_subscribe(channel, false)
                && notified_key(channel).is_none_or(|(db, key)| user.sees_key(db, key))
        })
    }
}

/// Returns the database and the key of a channel such as `__keyspace@0__:key`.
fn notified_key(channel: &[u8]) -> Option<(usize, &[u8])> {
    let rest = channel.strip_prefix(b"__keyspace@")?;
    let (number, rest) = rest.split_at(rest.iter().position(|byte| *byte == b'_')?);
    let db = str::from_utf8(number).ok()?.parse().ok()?;
    Some((db, rest.strip_prefix(b"__:")?))
}
