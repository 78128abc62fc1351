//! Delivers Pub/Sub messages from clients, the primary and the cluster bus.

use shoal_slots::Slot;

use crate::data_plane::base::{Env, Outbox};
use crate::data_plane::clients::pubsub::{PubSub, Topic};
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::relay::scope::Scope;
use crate::data_plane::replication::Replication;
use crate::data_plane::sentinel::Sentinel;
use crate::data_plane::stats::slot_stats::SlotStats;

/// The state needed to deliver a message to local subscribers and to other nodes.
pub(crate) struct Publisher<'a> {
    pub(crate) pubsub: &'a mut PubSub,
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) slot_stats: &'a mut SlotStats,
    pub(crate) replication: &'a mut Replication,
    pub(crate) env: &'a Env,
    pub(crate) scope: &'a Scope,
    pub(crate) sentinel: &'a Option<Box<Sentinel>>,
}

impl Publisher<'_> {
    /// Delivers a message to the subscribers on this node, and returns their number.
    pub(crate) fn deliver(&mut self, topic: Topic, channel: &[u8], message: &[u8]) -> i64 {
        let skips_proxies = topic == Topic::Channel && self.is_proxied_elsewhere(channel);
        let is_skipped = |clients: &Clients, client| {
            skips_proxies && clients.flags_of(client).contains(Flags::PROXIED)
        };
        let delivered = self.pubsub.deliver(
            topic,
            channel,
            message,
            is_skipped,
            self.clients,
            self.outbox,
        );
        if topic == Topic::Shard && self.env.settings.slot_stats {
            let slot = Slot::of_key(channel);
            self.slot_stats.count_sent(Some(slot), delivered.bytes);
        }
        delivered.receivers
    }

    /// Returns whether another node delivers to proxies what clients publish on `channel`. A proxy
    /// subscribes to keyspace notifications on several primaries, and would get a copy from each.
    fn is_proxied_elsewhere(&self, channel: &[u8]) -> bool {
        let prefixes = [b"__keyspace@", b"__keyevent@"];
        let Some(rest) = prefixes.iter().find_map(|it| channel.strip_prefix(*it)) else {
            return false;
        };
        let (view, number) = (&self.env.view, rest.split(|byte| *byte == b'_').next());
        let db = number.and_then(|it| str::from_utf8(it).ok()?.parse().ok());
        let slot = db.and_then(|db| view.databases().unsharded.slot_of(db));
        (slot.or(Slot::new(0))).is_some_and(|it| view.owner(it).is_some() && !view.is_mine(it))
    }
}
