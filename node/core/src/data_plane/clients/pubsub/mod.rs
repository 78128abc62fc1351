//! Pub/Sub subscriptions and message delivery.
//!
//! A message goes to the subscribers of its channel in subscription order, and then to those of
//! each matching pattern. In a cluster, the bus also carries it to all nodes, or for `SPUBLISH` to
//! the nodes of the shard.

mod message;
mod notifications;

use std::collections::BTreeMap;

use shoal_keyspace::glob_matches;
use shoal_resp::ReplyWriter;
use shoal_slots::{ClusterView, Slot};

use super::{Clients, Flags, Session};
use crate::data_plane::base::{ClientId, Outbox, PeerInfo};

pub(crate) use message::Message;

/// The kind of a subscription.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Topic {
    /// A channel, subscribed to with `SUBSCRIBE`.
    Channel,
    /// A glob-style pattern, subscribed to with `PSUBSCRIBE`.
    Pattern,
    /// A shard channel, subscribed to with `SSUBSCRIBE`. It hashes to a slot like a key.
    Shard,
}

impl Topic {
    pub(crate) const fn subscribed(self) -> &'static [u8] {
        match self {
            Self::Channel => b"subscribe",
            Self::Pattern => b"psubscribe",
            Self::Shard => b"ssubscribe",
        }
    }

    pub(crate) const fn unsubscribed(self) -> &'static [u8] {
        match self {
            Self::Channel => b"unsubscribe",
            Self::Pattern => b"punsubscribe",
            Self::Shard => b"sunsubscribe",
        }
    }
}

/// The subscribers of each channel or pattern, in subscription order.
type Listeners = BTreeMap<Vec<u8>, BTreeMap<u64, ClientId>>;

/// All subscriptions of a node.
#[derive(Debug, Default)]
pub(crate) struct PubSub {
    channels: Listeners,
    patterns: Listeners,
    shard: Listeners,
    last_number: u64,
}

/// The result of delivering a message on this node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Delivered {
    /// The number of clients that received the message.
    pub(crate) receivers: i64,
    /// The total bytes sent to clients that subscribed to the channel by name. Bytes sent to
    /// pattern subscribers are not counted.
    pub(crate) bytes: u64,
}

impl PubSub {
    /// Returns the subscribers for one kind of subscription.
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

    /// Subscribes a client if it is not subscribed yet. Returns its subscription count.
    pub(crate) fn subscribe(&mut self, session: &mut Session, topic: Topic, name: &[u8]) -> usize {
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

    /// Removes a subscription if it exists. Returns the client's remaining subscription count.
    pub(crate) fn unsubscribe(
        &mut self,
        session: &mut Session,
        topic: Topic,
        name: &[u8],
    ) -> usize {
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

    /// Removes all subscriptions of a client.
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

    /// Delivers a message to the matching subscribers on this node.
    ///
    /// The subscribers that `is_skipped` selects do not get it.
    pub(crate) fn deliver(
        &self,
        topic: Topic,
        channel: &[u8],
        message: &[u8],
        is_skipped: impl Fn(&Clients, ClientId) -> bool,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) -> Delivered {
        let mut delivered = Delivered::default();
        let mut push = |client, message: &mut Message<'_>| {
            if is_skipped(clients, client) {
                return None;
            }
            clients.push_message(client, outbox, message)
        };
        let word: &[u8] = if topic == Topic::Shard {
            b"smessage"
        } else {
            b"message"
        };
        let listeners = self.listeners(topic).get(channel);
        let parts = [word, channel, message];
        let mut shared = Message::new(&parts);
        for &client in listeners.into_iter().flat_map(BTreeMap::values) {
            if let Some(len) = push(client, &mut shared) {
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
                    let sent = push(client, &mut shared);
                    delivered.receivers += i64::from(sent.is_some());
                }
            }
        }
        delivered
    }

    /// Returns the subscribers of any kind to `channel`, or to any channel, with repetitions.
    pub(crate) fn subscribers_of(&self, channel: Option<&[u8]>) -> Vec<ClientId> {
        let by_name = [&self.channels, &self.shard].into_iter();
        let mut lists = match channel {
            Some(channel) => Vec::from_iter(by_name.filter_map(|it| it.get(channel))),
            None => Vec::from_iter(by_name.flat_map(BTreeMap::values)),
        };
        let matches = |pattern| channel.is_none_or(|it| glob_matches(pattern, it));
        lists.extend(
            self.patterns
                .iter()
                .filter(|it| matches(it.0))
                .map(|it| it.1),
        );
        lists
            .into_iter()
            .flat_map(BTreeMap::values)
            .copied()
            .collect()
    }

    /// Delivers a message whose text depends on the subscriber's connection to the subscribers of
    /// `channel` and of matching patterns.
    pub(crate) fn deliver_per_client(
        &self,
        channel: &[u8],
        message: impl Fn(&PeerInfo) -> String,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let by_name = self.channels.get(channel);
        let by_name = by_name.map(|listeners| (vec![&b"message"[..], channel], listeners));
        let patterns = self.patterns.iter();
        let by_pattern = patterns
            .filter(|(pattern, _)| glob_matches(pattern, channel))
            .map(|(pattern, listeners)| (vec![b"pmessage", &pattern[..], channel], listeners));
        for (header, listeners) in by_name.into_iter().chain(by_pattern) {
            for &client in listeners.values() {
                if let Some(text) = clients.get(client).map(|it| message(&it.info.peer)) {
                    let parts = [&header[..], &[text.as_bytes()]].concat();
                    clients.push_message(client, outbox, &mut Message::new(&parts));
                }
            }
        }
    }

    /// Removes the subscriptions to shard channels whose slot has moved to another shard, and
    /// notifies the subscribers.
    pub(crate) fn unsubscribe_lost_slots(
        &mut self,
        view: &ClusterView,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let is_lost = |channel: &[u8]| {
            let slot = Slot::of_key(channel);
            !view.is_mine(slot) && !view.is_owned_by_my_primary(slot)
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
            let kind = Topic::Shard.unsubscribed();
            clients.push(client, outbox, |it| {
                write_confirmation(it, kind, Some(&channel), left);
            });
        }
    }

    /// Panics unless the listeners match the subscriptions of `sessions`.
    pub(crate) fn check_invariants<'a>(&self, sessions: impl Iterator<Item = &'a Session>) {
        const TOPICS: [Topic; 3] = [Topic::Channel, Topic::Pattern, Topic::Shard];
        let mut count = 0;
        for session in sessions {
            let is_subscribed = session.flags.contains(Flags::SUBSCRIBED);
            assert_eq!(is_subscribed, session.subscriptions.is_some());
            let Some(subscriptions) = &session.subscriptions else {
                continue;
            };
            let mut bytes = 0;
            for topic in TOPICS {
                for (name, number) in subscriptions.of(topic) {
                    let listeners = self.listeners(topic).get(name);
                    assert_eq!(listeners.and_then(|it| it.get(number)), Some(&session.id));
                    (count, bytes) = (count + 1, bytes + name.len() + ENTRY_OVERHEAD);
                }
            }
            assert_eq!(bytes, subscriptions.bytes);
        }
        let all = TOPICS
            .into_iter()
            .flat_map(|it| self.listeners(it).values());
        // An empty list counts too, because it must have been removed.
        assert_eq!(count, all.map(|it| it.len().max(1)).sum::<usize>());
    }
}

/// Writes a subscribe or unsubscribe confirmation with the client's subscription count.
pub(crate) fn write_confirmation(
    reply: &mut ReplyWriter<'_>,
    kind: &[u8],
    name: Option<&[u8]>,
    count: usize,
) {
    reply.push(3);
    reply.bulk(kind);
    match name {
        Some(name) => reply.bulk(name),
        None => reply.null(),
    }
    reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
}

/// One client's channels and patterns, each with the sequence number of its subscription.
#[derive(Debug, Default)]
pub(crate) struct Subscriptions {
    channels: BTreeMap<Vec<u8>, u64>,
    patterns: BTreeMap<Vec<u8>, u64>,
    shard: BTreeMap<Vec<u8>, u64>,
    /// The memory usage of these subscriptions in bytes. It is cached because the client's memory
    /// is recounted for every delivered message.
    bytes: usize,
}

/// The overhead of one subscription in bytes, excluding the name itself.
const ENTRY_OVERHEAD: usize = size_of::<(Vec<u8>, u64)>();

impl Subscriptions {
    pub(crate) const fn of(&self, topic: Topic) -> &BTreeMap<Vec<u8>, u64> {
        match topic {
            Topic::Channel => &self.channels,
            Topic::Pattern => &self.patterns,
            Topic::Shard => &self.shard,
        }
    }

    /// Adds a subscription. `name` must not be present yet.
    fn insert(&mut self, topic: Topic, name: &[u8], number: u64) {
        self.bytes += name.len() + ENTRY_OVERHEAD;
        self.of_mut(topic).insert(name.to_vec(), number);
    }

    /// Removes a subscription and returns its sequence number, if it existed.
    fn remove(&mut self, topic: Topic, name: &[u8]) -> Option<u64> {
        let number = self.of_mut(topic).remove(name)?;
        self.bytes -= name.len() + ENTRY_OVERHEAD;
        Some(number)
    }

    const fn of_mut(&mut self, topic: Topic) -> &mut BTreeMap<Vec<u8>, u64> {
        match topic {
            Topic::Channel => &mut self.channels,
            Topic::Pattern => &mut self.patterns,
            Topic::Shard => &mut self.shard,
        }
    }

    /// Returns the subscription count to include in a subscribe or unsubscribe reply. Channels and
    /// patterns are counted together, and shard channels separately.
    pub(crate) fn count_for(&self, topic: Topic) -> usize {
        match topic {
            Topic::Channel | Topic::Pattern => self.channels.len() + self.patterns.len(),
            Topic::Shard => self.shard.len(),
        }
    }

    fn is_empty(&self) -> bool {
        self.channels.is_empty() && self.patterns.is_empty() && self.shard.is_empty()
    }

    pub(crate) const fn memory(&self) -> usize {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `Subscriptions::memory` is called for every delivered message, so it must take constant
    /// time. This test compiles only if the method is a `const fn`, which cannot iterate over the
    /// maps.
    #[test]
    fn subscription_memory_is_computed_in_constant_time() {
        const fn usage(all: &Subscriptions) -> usize {
            all.memory()
        }
        let mut all = Subscriptions::default();
        all.insert(Topic::Channel, b"news", 1);
        all.insert(Topic::Pattern, b"n*", 2);
        assert_eq!(usage(&all), 2 * ENTRY_OVERHEAD + 6);
        assert_eq!(all.remove(Topic::Channel, b"news"), Some(1));
        assert_eq!(all.remove(Topic::Channel, b"news"), None);
        assert_eq!(usage(&all), ENTRY_OVERHEAD + 2);
    }
}
