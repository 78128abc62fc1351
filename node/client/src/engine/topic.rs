//! The things that can be subscribed to.

use bytes::Bytes;
use shoal_client::{ConnectionId, Destination, Request};

/// A channel, a pattern or a shard channel.
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Topic {
    pub(super) kind: Kind,
    pub(super) name: Bytes,
}

#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(super) enum Kind {
    Channel,
    Pattern,
    ShardChannel,
}

impl Topic {
    /// Returns the topic for messages that `PUBLISH` sends to a channel.
    #[must_use]
    pub fn channel(name: impl AsRef<[u8]>) -> Self {
        Self::new(Kind::Channel, name.as_ref())
    }

    /// Returns the topic for messages that `PUBLISH` sends to channels that match a glob pattern.
    #[must_use]
    pub fn pattern(pattern: impl AsRef<[u8]>) -> Self {
        Self::new(Kind::Pattern, pattern.as_ref())
    }

    /// Returns the topic for messages that `SPUBLISH` sends to a channel.
    #[must_use]
    pub fn shard_channel(name: impl AsRef<[u8]>) -> Self {
        Self::new(Kind::ShardChannel, name.as_ref())
    }

    fn new(kind: Kind, name: &[u8]) -> Self {
        let name = Bytes::copy_from_slice(name);
        Self { kind, name }
    }

    pub(crate) fn subscribe(&self) -> Request {
        let (command, destination): (&[u8], _) = match self.kind {
            Kind::Channel => (b"SUBSCRIBE", Destination::any()),
            Kind::Pattern => (b"PSUBSCRIBE", Destination::any()),
            Kind::ShardChannel => (b"SSUBSCRIBE", Destination::key(&self.name)),
        };
        Request::new(destination, &[command, &self.name]).read_only()
    }

    pub(super) fn unsubscribe(&self, connection: ConnectionId) -> Request {
        let command: &[u8] = match self.kind {
            Kind::Channel => b"UNSUBSCRIBE",
            Kind::Pattern => b"PUNSUBSCRIBE",
            Kind::ShardChannel => b"SUNSUBSCRIBE",
        };
        Request::new(Destination::connection(connection), &[command, &self.name])
    }
}
