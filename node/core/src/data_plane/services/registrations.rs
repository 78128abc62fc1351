//! Limits the names that clients register: channels, patterns, watched keys and tracked prefixes.
//!
//! Like connections, they last and cannot shrink, so the budget treats them as overhead. As a
//! consumer, they could leave no room to the others for good.

use shoal_keyspace::command::CommandSpec;
use shoal_resp::Args;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Consumer};
use crate::data_plane::clients::pubsub::Topic;

pub(crate) const TOO_MANY_NAMES: &str = "OOM The names do not fit into 'maxmemory-rss'";
/// The bytes that the node's indexes need for one name, apart from its text.
const ENTRY_BYTES: usize = 384;
/// The number of indexes that can hold the text of a name.
const COPIES: usize = 3;
/// The bytes that every client may register, so that one client cannot lock out the others.
const ALWAYS_ALLOWED: usize = 64 * 1024;

/// Returns whether a command registers more names than the memory budget has room for.
#[inline]
pub(crate) fn registers_too_much(
    plane: &DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    args: Args<'_>,
) -> bool {
    let names = match spec.name {
        "subscribe" | "psubscribe" | "ssubscribe" | "watch" => args.len() - 1,
        "client|tracking" if args.len() > 3 => args.len() / 2,
        _ => return false,
    };
    let max = plane.dataset.budget.pool.ceiling(Consumer::Tracking);
    let (Some(max), Some(session)) = (max, plane.clients.get(client)) else {
        return false;
    };
    let text = args.iter().map(<[u8]>::len).sum::<usize>()
        + session.transaction_memory()
        + session.subscriptions.as_ref().map_or(0, |it| it.memory())
        + session.tracking.as_ref().map_or(0, |it| it.memory());
    let (own, registry) = (names * ENTRY_BYTES + text * COPIES, &plane.registry);
    let topics = [Topic::Channel, Topic::Pattern, Topic::Shard];
    let subscribed = topics.map(|it| registry.pubsub.listeners(it).len());
    let entries = subscribed.iter().sum::<usize>()
        + registry.watched_keys.keys()
        + registry.tracking.prefixes();
    own > ALWAYS_ALLOWED && (own + entries * ENTRY_BYTES) as u64 > max
}
