//! The Pub/Sub commands.

use bytes::Bytes;
use shoal_keyspace::glob_matches;

use super::registrations::{TOO_MANY_NAMES, lacks_room};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, Outbox, Outcome, Reply, ReplyWriterExt};
use crate::data_plane::clients::pubsub::{PubSub, Topic, write_confirmation};
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::sentinel::standalone;
use crate::data_plane::services::Publisher;
use crate::messages::ToControl;

/// Handles `PUBLISH channel message` and `SPUBLISH shardchannel message`.
pub(crate) fn publish(mut cx: Publisher<'_>, call: &Call<'_>, topic: Topic) -> Outcome {
    let channel = call.arg(1).unwrap_or_default();
    let message = call.arg(2).unwrap_or_default();
    let receivers = cx.deliver(topic, channel, message);
    let shard = topic == Topic::Shard;
    let caller = cx.clients.flags_of(call.client);
    // In the stream, a message precedes any handover. On the bus, it could arrive a second time.
    let stays_in_shard = caller.contains(Flags::ONE_SERVER) && cx.scope.has_no_spares;
    if cx.env.settings.cluster_enabled
        && !stays_in_shard
        && !standalone::replicates_messages(caller, cx.sentinel.as_deref(), &cx.env.view)
    {
        // The cluster bus delivers the message to the replicas too, so it need not be added to the
        // replication stream.
        let publish = ToControl::Publish {
            channel: Bytes::copy_from_slice(channel),
            message: Bytes::copy_from_slice(message),
            shard,
        };
        match &mut cx.replication.sync {
            Some(sync) if sync.is_leading() && cx.clients.waits_for_commit(call.client) => {
                let (bus, len) = (&cx.outbox.bus, channel.len() + message.len());
                let len = bus.cost(len, shard).max(len as u64);
                (sync.publishes).push(call.now.instant, publish, len, bus.size());
            }
            _ => cx.outbox.send_to_control(publish),
        }
    } else {
        let name: &[u8] = if shard { b"SPUBLISH" } else { b"PUBLISH" };
        let db = cx.clients.db_of(call.client);
        cx.replication.stream.feed_message(
            db,
            &[name, channel, message],
            &mut cx.replication.primary,
        );
    }
    Ok(Reply::Integer(receivers))
}

/// The state needed to change and list subscriptions.
pub(crate) struct SubscriptionContext<'a> {
    pub(crate) pubsub: &'a mut PubSub,
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
}

impl SubscriptionContext<'_> {
    /// Sends the confirmation of a subscribe or unsubscribe. It counts as a push message, so
    /// `CLIENT REPLY OFF` does not suppress it.
    fn confirm(&mut self, client: ClientId, kind: &[u8], name: Option<&[u8]>, count: usize) {
        if self.clients.flags_of(client).suppresses_reply() {
            self.clients.push(client, self.outbox, |it| {
                write_confirmation(it, kind, name, count);
            });
        } else {
            write_confirmation(&mut self.clients.reply(client), kind, name, count);
        }
    }
}

/// Handles `SUBSCRIBE`, `PSUBSCRIBE` and `SSUBSCRIBE`. For shard channels, the caller has already
/// checked that this node serves their slot.
pub(crate) fn subscribe(plane: &mut DataPlane, call: &Call<'_>, topic: Topic) -> Flow {
    if lacks_room(plane, call, call.args.len() - 1) {
        return plane.clients.error(call.client, TOO_MANY_NAMES);
    }
    add_names(plane.into(), call, topic)
}

/// Subscribes the caller to the names in its arguments.
pub(crate) fn add_names(mut cx: SubscriptionContext<'_>, call: &Call<'_>, topic: Topic) -> Flow {
    for name in call.args.iter().skip(1) {
        let Some(session) = cx.clients.get_mut(call.client) else {
            return Flow::Stop;
        };
        let count = cx.pubsub.subscribe(session, topic, name);
        cx.confirm(call.client, topic.subscribed(), Some(name), count);
    }
    Flow::Next
}

/// Handles `UNSUBSCRIBE`, `PUNSUBSCRIBE` and `SUNSUBSCRIBE`.
pub(crate) fn unsubscribe(mut cx: SubscriptionContext<'_>, call: &Call<'_>, topic: Topic) -> Flow {
    let session = cx.clients.get(call.client);
    let subscriptions = session.and_then(|session| session.subscriptions.as_deref());
    let names: Vec<Vec<u8>> = match (call.args.len(), subscriptions) {
        (2.., _) => call.args.iter().skip(1).map(<[u8]>::to_vec).collect(),
        (_, Some(all)) => all.of(topic).keys().cloned().collect(),
        (_, None) => Vec::new(),
    };
    if names.is_empty() {
        let count = subscriptions.map_or(0, |all| all.count_for(topic));
        cx.confirm(call.client, topic.unsubscribed(), None, count);
    }
    for name in names {
        let Some(session) = cx.clients.get_mut(call.client) else {
            return Flow::Stop;
        };
        let count = cx.pubsub.unsubscribe(session, topic, &name);
        cx.confirm(call.client, topic.unsubscribed(), Some(&name), count);
    }
    Flow::Next
}

/// Handles `PUBSUB CHANNELS [pattern]` and `PUBSUB SHARDCHANNELS [pattern]`.
pub(crate) fn channels(cx: SubscriptionContext<'_>, call: &Call<'_>, topic: Topic) -> Flow {
    if call.args.len() > 3 {
        return cx.clients.wrong_arity(call);
    }
    let visibility = cx.clients.visibility(call.client);
    let matches = |name: &&Vec<u8>| {
        call.arg(2)
            .is_none_or(|pattern| glob_matches(pattern, name))
            && visibility.has_channel(name)
    };
    let names: Vec<_> = cx.pubsub.listeners(topic).keys().filter(matches).collect();
    cx.clients.reply(call.client).bulks(&names);
    Flow::Next
}

/// Handles `PUBSUB NUMSUB [channel …]` and `PUBSUB SHARDNUMSUB [shardchannel …]`.
pub(crate) fn numsub(cx: SubscriptionContext<'_>, call: &Call<'_>, topic: Topic) -> Flow {
    let listeners = cx.pubsub.listeners(topic);
    let visibility = cx.clients.visibility(call.client);
    let mut reply = cx.clients.reply(call.client);
    reply.array((call.args.len() - 2) * 2);
    for name in call.args.iter().skip(2) {
        reply.bulk(name);
        let subscribers = listeners.get(name).filter(|_| visibility.has_channel(name));
        reply.count(subscribers.map_or(0, |all| all.len()));
    }
    Flow::Next
}

/// Handles `PUBSUB NUMPAT`.
pub(crate) fn numpat(pubsub: &mut PubSub, _: &Call<'_>) -> Outcome {
    Ok(Reply::count(pubsub.listeners(Topic::Pattern).len()))
}
