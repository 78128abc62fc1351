//! Publish and subscribe: which clients listen to what, and how messages reach them.
//!
//! A message goes to the subscribers of its channel in the order in which they came, then to those of every pattern
//! that fits. In a cluster it also goes over the bus, to all nodes, or with `SPUBLISH` to those of the shard.

pub(crate) mod commands;
mod message;
mod notifications;

use std::collections::BTreeMap;

use shoal_keyspace::glob_matches;
use shoal_resp::ReplyWriter;
use shoal_slots::{ClusterView, Slot};

use super::Clients;
use super::session::{Flags, Session};
use crate::data_plane::ClientId;
use crate::data_plane::outbox::Outbox;

pub(crate) use commands::Publisher;
pub(crate) use message::Message;
pub(crate) use notifications::Notifications;

/// What can be subscribed to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Topic {
    /// Channels by name.
    Channel,
    /// Channels by a pattern of their names.
    Pattern,
    /// Channels that belong to a slot.
    Shard,
}

impl Topic {
    const fn subscribed(self) -> &'static [u8] {
        match self {
            Self::Channel => b"subscribe",
            Self::Pattern => b"psubscribe",
            Self::Shard => b"ssubscribe",
        }
    }

    const fn unsubscribed(self) -> &'static [u8] {
        match self {
            Self::Channel => b"unsubscribe",
            Self::Pattern => b"punsubscribe",
            Self::Shard => b"sunsubscribe",
        }
    }
}

/// Clients by the name that they listen to, in the order in which they subscribed.
type Listeners = BTreeMap<Vec<u8>, BTreeMap<u64, ClientId>>;

/// All subscriptions of a node.
#[derive(Debug, Default)]
pub(crate) struct PubSub {
    channels: Listeners,
    patterns: Listeners,
    shard: Listeners,
    last_number: u64,
}

/// What became of a message.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Delivered {
    /// How many clients here got it.
    pub(crate) receivers: i64,
    /// What was sent to the subscribers of its channel.
    pub(crate) bytes: u64,
}

impl PubSub {
    /// The clients that listen to names of a kind.
    pub(crate) const fn listeners(&self, topic: Topic) -> &Listeners {
        match topic {
            Topic::Channel => &self.channels,
            Topic::Pattern => &self.patterns,
            Topic::Shard => &self.shard,
        }
    }

    const fn listeners_mut(&mut self, topic: Topic) -> &mut Listeners {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
            Topic::Shard => &mut self.shard,
        }
    }

    /// Subscribes a client, if it is not yet. Returns how many subscriptions it has.
    fn subscribe(&mut self, session: &mut Session, topic: Topic, name: &[u8]) -> usize {
        let subscriptions = session.subscriptions.get_or_insert_default();
        if !subscriptions.of(topic).contains_key(name) {
            self.last_number += 1;
            let number = self.last_number;
            let listeners = self.listeners_mut(topic).entry(name.to_vec());
            listeners.or_default().insert(number, session.id);
            subscriptions.insert(topic, name, number);
        }
        session.flags.insert(Flags::SUBSCRIBED);
        subscriptions.count_for(topic)
    }

    /// Ends a subscription, if there is one. Returns how many are left.
    fn unsubscribe(&mut self, session: &mut Session, topic: Topic, name: &[u8]) -> usize {
        let Some(subscriptions) = &mut session.subscriptions else {
            return 0;
        };
        if let Some(number) = subscriptions.remove(topic, name) {
            self.remove(topic, name, number);
        }
        let left = subscriptions.count_for(topic);
        if subscriptions.is_empty() {
            session.subscriptions = None;
            session.flags.remove(Flags::SUBSCRIBED);
        }
        left
    }

    /// A client listens to nothing any more.
    pub(crate) fn forget(&mut self, subscriptions: &Subscriptions) {
        for topic in [Topic::Channel, Topic::Pattern, Topic::Shard] {
            for (name, number) in subscriptions.of(topic) {
                self.remove(topic, name, *number);
            }
        }
    }

    fn remove(&mut self, topic: Topic, name: &[u8], number: u64) {
        let all = self.listeners_mut(topic);
        if let Some(listeners) = all.get_mut(name) {
            listeners.remove(&number);
            if listeners.is_empty() {
                all.remove(name);
            }
        }
    }

    /// Gives a message to all clients here that want it.
    pub(crate) fn deliver(
        &self,
        topic: Topic,
        channel: &[u8],
        message: &[u8],
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> Delivered {
        let mut delivered = Delivered::default();
        let word: &[u8] = if topic == Topic::Shard {
            b"smessage"
        } else {
            b"message"
        };
        let listeners = self.listeners(topic).get(channel);
        let parts = [word, channel, message];
        let mut shared = Message::new(&parts);
        for &client in listeners.into_iter().flat_map(BTreeMap::values) {
            if let Some(len) = clients.push_message(client, outbox, &mut shared) {
                delivered.receivers += 1;
                delivered.bytes += len as u64;
            }
        }
        if topic == Topic::Channel {
            for (pattern, listeners) in &self.patterns {
                if !glob_matches(pattern, channel) {
                    continue;
                }
                let parts = [b"pmessage", &pattern[..], channel, message];
                let mut shared = Message::new(&parts);
                for &client in listeners.values() {
                    let sent = clients.push_message(client, outbox, &mut shared);
                    delivered.receivers += i64::from(sent.is_some());
                }
            }
        }
        delivered
    }

    /// Ends the subscriptions to channels whose slot this node's shard does not serve any more, and tells their clients.
    pub(crate) fn end_lost(
        &mut self,
        view: &ClusterView,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let is_lost = |channel: &[u8]| {
            let slot = Slot::of_key(channel);
            !view.is_mine(slot) && !view.is_my_primarys(slot)
        };
        let lost = self.shard.iter().filter(|(channel, _)| is_lost(channel));
        let pairs = lost.flat_map(|(channel, clients)| {
            clients.values().map(|&client| (channel.clone(), client))
        });
        for (channel, client) in pairs.collect::<Vec<_>>() {
            let Some(session) = clients.get_mut(client) else {
                continue;
            };
            let left = self.unsubscribe(session, Topic::Shard, &channel);
            let what = Topic::Shard.unsubscribed();
            clients.push(client, outbox, |it| {
                write_confirmation(it, what, Some(&channel), left);
            });
        }
    }
}

/// What a subscriber is told of each name: what happened, and how many are left.
fn write_confirmation(reply: &mut ReplyWriter<'_>, what: &[u8], name: Option<&[u8]>, count: usize) {
    reply.push(3);
    reply.bulk(what);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
}

/// What one client listens to: names with the numbers of their subscriptions.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    channels: BTreeMap<Vec<u8>, u64>,
    patterns: BTreeMap<Vec<u8>, u64>,
    shard: BTreeMap<Vec<u8>, u64>,
    /// The memory of the names: asked for with every message.
    bytes: usize,
}

/// What a name takes besides its letters.
const NAME: usize = size_of::<(Vec<u8>, u64)>();

impl Subscriptions {
    pub(crate) const fn of(&self, topic: Topic) -> &BTreeMap<Vec<u8>, u64> {
        match topic {
            Topic::Channel => &self.channels,
            Topic::Pattern => &self.patterns,
            Topic::Shard => &self.shard,
        }
    }

    /// Adds a name, which is not there yet, with the number of its subscription.
    fn insert(&mut self, topic: Topic, name: &[u8], number: u64) {
        self.bytes += name.len() + NAME;
        self.of_mut(topic).insert(name.to_vec(), number);
    }

    /// Removes a name. Returns the number of its subscription, if there was one.
    fn remove(&mut self, topic: Topic, name: &[u8]) -> Option<u64> {
        let number = self.of_mut(topic).remove(name)?;
        self.bytes -= name.len() + NAME;
        Some(number)
    }

    const fn of_mut(&mut self, topic: Topic) -> &mut BTreeMap<Vec<u8>, u64> {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
            Topic::Shard => &mut self.shard,
        }
    }

    /// The number in the reply to a subscription: channels of shards are counted by themselves.
    fn count_for(&self, topic: Topic) -> usize {
        match topic {
            Topic::Channel | Topic::Pattern => self.channels.len() + self.patterns.len(),
            Topic::Shard => self.shard.len(),
        }
    }

    fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard.is_empty()
    }

    /// The memory of the names.
    pub(crate) const fn memory(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every message to a subscriber asks for its memory. A constant function cannot walk through the names.
    #[test]
    fn the_memory_of_names_is_known_without_looking_at_them() {
        const fn ask(all: &Subscriptions) -> usize {
            all.memory()
        }
        let mut all = Subscriptions::default();
        all.insert(Topic::Channel, b"news", 1);
        all.insert(Topic::Pattern, b"n*", 2);
        assert_eq!(ask(&all), 2 * NAME + 6);
        assert_eq!(all.remove(Topic::Channel, b"news"), Some(1));
        assert_eq!(all.remove(Topic::Channel, b"news"), None);
        assert_eq!(ask(&all), NAME + 2);
    }
}
