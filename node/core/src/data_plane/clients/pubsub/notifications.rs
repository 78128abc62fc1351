//! Keyspace notifications, which publish key events as Pub/Sub messages.

use shoal_keyspace::KeyEvent;

use super::{PubSub, Topic};
use crate::data_plane::base::{Notifications, Outbox};
use crate::data_plane::clients::Clients;

impl Notifications {
    /// Publishes a keyspace notification to the subscribers on this node. As in Redis, it is not
    /// broadcast to other cluster nodes.
    pub(crate) fn publish(
        self,
        event: &KeyEvent,
        pubsub: &PubSub,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let KeyEvent { name, db, key, .. } = event;
        let is_hidden = |clients: &Clients, client| !clients.visibility(client).has_key(*db, key);
        let mut deliver = |channel: &[u8], message: &[u8]| {
            pubsub.deliver(Topic::Channel, channel, message, is_hidden, clients, outbox);
        };
        if self.by_key {
            let mut channel = format!("__keyspace@{db}__:").into_bytes();
            channel.extend_from_slice(key);
            deliver(&channel, name.as_bytes());
        }
        if self.by_event {
            let channel = format!("__keyevent@{db}__:{name}");
            deliver(channel.as_bytes(), key);
        }
    }
}
