//! The commands of publishers and subscribers.

use bytes::Bytes;
use shoal_keyspace::glob_matches;

use super::{Topic, write_confirmation};
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::{ClientId, DataPlane};
use crate::messages::ToControl;

/// `SUBSCRIBE channel [channel …]`.
pub(crate) fn subscribe(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    subscribe_to(plane, call, Topic::Channel)
}

/// `PSUBSCRIBE pattern [pattern …]`.
pub(crate) fn psubscribe(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    subscribe_to(plane, call, Topic::Pattern)
}

/// `SSUBSCRIBE shardchannel [shardchannel …]`. Routing has made sure that they belong here.
pub(crate) fn ssubscribe(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    subscribe_to(plane, call, Topic::Shard)
}

/// `UNSUBSCRIBE [channel …]`.
pub(crate) fn unsubscribe(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    unsubscribe_from(plane, call, Topic::Channel)
}

/// `PUNSUBSCRIBE [pattern …]`.
pub(crate) fn punsubscribe(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    unsubscribe_from(plane, call, Topic::Pattern)
}

/// `SUNSUBSCRIBE [shardchannel …]`.
pub(crate) fn sunsubscribe(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    unsubscribe_from(plane, call, Topic::Shard)
}

/// `PUBLISH channel message`.
pub(crate) fn publish(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    send(plane, call, Topic::Channel)
}

/// `SPUBLISH shardchannel message`.
pub(crate) fn spublish(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    send(plane, call, Topic::Shard)
}

fn send(plane: &mut DataPlane, call: &Call<'_>, topic: Topic) -> Flow {
    let (channel, message) = (
        call.arg(1).unwrap_or_default(),
        call.arg(2).unwrap_or_default(),
    );
    let receivers = plane.deliver(topic, channel, message);
    if plane.settings.cluster_enabled {
        plane.outbox.tell_control(ToControl::Publish {
            channel: Bytes::copy_from_slice(channel),
            message: Bytes::copy_from_slice(message),
            shard: topic == Topic::Shard,
        });
    } else {
        // The bus does this in a cluster.
        let name: &[u8] = if topic == Topic::Shard {
            b"SPUBLISH"
        } else {
            b"PUBLISH"
        };
        plane
            .stream
            .feed_replicas(0, &[name, channel, message], &mut plane.primary);
    }
    plane.clients.reply(call.client).integer(receivers);
    Flow::Next
}

fn subscribe_to(plane: &mut DataPlane, call: &Call<'_>, topic: Topic) -> Flow {
    for name in call.args.iter().skip(1) {
        let Some(session) = plane.clients.get_mut(call.client) else {
            return Flow::Stop;
        };
        let count = plane.pubsub.subscribe(session, topic, name);
        confirm(plane, call.client, topic.subscribed(), Some(name), count);
    }
    Flow::Next
}

fn unsubscribe_from(plane: &mut DataPlane, call: &Call<'_>, topic: Topic) -> Flow {
    let session = plane.clients.get(call.client);
    let subscriptions = session.and_then(|session| session.subscriptions.as_deref());
    let names: Vec<Vec<u8>> = match (call.args.len(), subscriptions) {
        (2.., _) => call.args.iter().skip(1).map(<[u8]>::to_vec).collect(),
        (_, Some(all)) => all.of(topic).keys().cloned().collect(),
        (_, None) => Vec::new(),
    };
    if names.is_empty() {
        let count = subscriptions.map_or(0, |all| all.count_for(topic));
        confirm(plane, call.client, topic.unsubscribed(), None, count);
    }
    for name in names {
        let Some(session) = plane.clients.get_mut(call.client) else {
            return Flow::Stop;
        };
        let count = plane.pubsub.unsubscribe(session, topic, &name);
        confirm(plane, call.client, topic.unsubscribed(), Some(&name), count);
    }
    Flow::Next
}

/// Confirms a command. That is its reply, and a push too: it comes even to clients that want no replies.
fn confirm(
    plane: &mut DataPlane,
    client: ClientId,
    what: &[u8],
    name: Option<&[u8]>,
    count: usize,
) {
    if plane.clients.flags_of(client).is_mute() {
        plane.clients.push(client, &mut plane.outbox, |it| {
            write_confirmation(it, what, name, count);
        });
    } else {
        write_confirmation(&mut plane.clients.reply(client), what, name, count);
    }
}

/// `PUBSUB CHANNELS [pattern]`.
pub(crate) fn channels(plane: &mut DataPlane, call: &Call<'_>, topic: Topic) -> Flow {
    if call.args.len() > 3 {
        return plane.clients.wrong_arity(call);
    }
    let pattern = call.arg(2);
    let names = plane.pubsub.listeners(topic).keys();
    let fitting = names.filter(|name| pattern.is_none_or(|pattern| glob_matches(pattern, name)));
    let names: Vec<&Vec<u8>> = fitting.collect();
    let mut reply = plane.clients.reply(call.client);
    reply.array(names.len());
    for name in names {
        reply.bulk(name);
    }
    Flow::Next
}

/// `PUBSUB NUMSUB [channel …]`.
pub(crate) fn numsub(plane: &mut DataPlane, call: &Call<'_>, topic: Topic) -> Flow {
    let listeners = plane.pubsub.listeners(topic);
    let mut reply = plane.clients.reply(call.client);
    reply.array((call.args.len() - 2) * 2);
    for name in call.args.iter().skip(2) {
        reply.bulk(name);
        reply.integer(listeners.get(name).map_or(0, |all| all.len() as i64));
    }
    Flow::Next
}

/// `PUBSUB NUMPAT`.
pub(crate) fn numpat(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let count = plane.pubsub.listeners(Topic::Pattern).len() as i64;
    plane.clients.reply(call.client).integer(count);
    Flow::Next
}
