//! The arguments of subscription commands.

use crate::request::Request;

const PREFIXES: [&[u8]; 2] = [b"__keyspace@", b"__keyevent@"];

/// One database that can be unsharded, or `None` for any database.
pub(super) type Scope = Option<u8>;

/// The names in a subscription command.
pub(crate) struct Topics {
    pub(crate) command: &'static str,
    pub(super) kind: Kind,
    pub(super) names: Vec<Vec<u8>>,
    /// For each name, whether this command has added it.
    pub(super) added: Vec<bool>,
}

/// The three kinds of subscriptions, each with its own commands and names.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Kind {
    Channel,
    Pattern,
    Shard,
}

impl Kind {
    pub(super) fn of(request: Request<'_>) -> Self {
        match request.command.name {
            "subscribe" | "unsubscribe" => Self::Channel,
            "psubscribe" | "punsubscribe" => Self::Pattern,
            _ => Self::Shard,
        }
    }

    /// Returns the kind of subscription that receives a push, or `None` if it is no message.
    pub(super) fn of_message(event: &[u8]) -> Option<Self> {
        match event {
            b"message" => Some(Self::Channel),
            b"pmessage" => Some(Self::Pattern),
            b"smessage" => Some(Self::Shard),
            _ => None,
        }
    }

    /// Returns the databases whose keyspace notifications a subscription to `name` can receive.
    pub(super) fn scope(self, name: &[u8]) -> Option<Scope> {
        let database = || {
            let rest = PREFIXES.iter().find_map(|it| name.strip_prefix(*it))?;
            let end = rest.iter().position(|byte| *byte == b'_')?;
            str::from_utf8(&rest[..end]).ok()?.parse().ok()
        };
        self.is_notified(name).then(database)
    }

    /// Returns whether a subscription to `name` can receive keyspace notifications.
    pub(super) fn is_notified(self, name: &[u8]) -> bool {
        let literal = name.split(|byte| b"*?[\\".contains(byte)).next();
        let literal = literal.filter(|it| self == Self::Pattern && it.len() < name.len());
        let matches = |prefix: &&[u8]| {
            name.starts_with(prefix) || literal.is_some_and(|it| prefix.starts_with(it))
        };
        self != Self::Shard && PREFIXES.iter().any(matches)
    }
}
