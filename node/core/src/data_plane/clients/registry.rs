//! The components that keep lists of clients or users.

use super::acl::Access;
use super::blocking::BlockedClients;
use super::monitor::Monitors;
use super::proxy_queries::ProxyQueries;
use super::pubsub::PubSub;
use super::tracking::Tracking;
use super::transactions::WatchedKeys;

/// The users, and the clients that wait for a message, a key or a change.
pub(crate) struct Registry {
    /// ACL users and the ACL log.
    pub(crate) access: Access,
    pub(crate) pubsub: PubSub,
    pub(crate) blocked_clients: BlockedClients,
    pub(crate) watched_keys: WatchedKeys,
    pub(crate) tracking: Tracking,
    pub(crate) monitors: Monitors,
    pub(crate) proxy_queries: ProxyQueries,
}

impl Registry {
    pub(crate) fn new(access: Access) -> Self {
        Self {
            access,
            pubsub: PubSub::default(),
            blocked_clients: BlockedClients::default(),
            watched_keys: WatchedKeys::default(),
            tracking: Tracking::default(),
            monitors: Monitors::default(),
            proxy_queries: ProxyQueries::default(),
        }
    }
}
