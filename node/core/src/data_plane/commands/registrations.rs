//! Limits the names that clients register: channels, patterns, watched keys and tracked prefixes.
//!
//! Like connections, they last and cannot shrink, so the budget treats them as overhead. As a
//! consumer, they could leave no room to the others for good.

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Consumer};
use crate::data_plane::clients::pubsub::Topic;

pub(super) const TOO_MANY_NAMES: &str = "OOM The names do not fit into 'maxmemory-rss'";
/// The bytes that the node's indexes need for one name, apart from its text.
const ENTRY_BYTES: usize = 384;
/// The number of indexes that can hold the text of a name.
const COPIES: usize = 3;
/// The bytes that every client may register, so that one client cannot lock out the others.
const ALWAYS_ALLOWED: usize = 64 * 1024;

/// Returns whether the memory budget has no room for the `names` that `call` registers.
pub(super) fn lacks_room(plane: &DataPlane, call: &Call<'_>, names: usize) -> bool {
    let max = plane.dataset.budget.pool.ceiling(Consumer::Tracking);
    let (Some(max), Some(session)) = (max, plane.clients.get(call.client)) else {
        return false;
    };
    let text = call.args.iter().map(<[u8]>::len).sum::<usize>() + session.names_memory();
    let others = (plane.clients.memory.names() as usize).saturating_sub(session.names_memory());
    let (own, registry) = (names * ENTRY_BYTES + text * COPIES, &plane.registry);
    let topics = [Topic::Channel, Topic::Pattern, Topic::Shard];
    let subscribed = topics.map(|it| registry.pubsub.listeners(it).len());
    let entries = subscribed.iter().sum::<usize>()
        + registry.watched_keys.keys()
        + registry.tracking.prefixes();
    own > ALWAYS_ALLOWED && (own + others * COPIES + entries * ENTRY_BYTES) as u64 > max
}

/// The handlers of transactions, with the limit on watched keys.
pub(super) mod transactions {
    use super::{Call, DataPlane, TOO_MANY_NAMES, lacks_room};
    use crate::data_plane::base::Flow;
    pub(crate) use crate::data_plane::clients::transactions::*;

    pub(crate) fn watch(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
        if !lacks_room(plane, call, call.args.len() - 1) {
            return watch::watch(plane.into(), call);
        }
        // A pipelined transaction must not run without its `WATCH`.
        plane.clients.error(call.client, TOO_MANY_NAMES);
        plane.clients.close_after_reply(call.client);
        Flow::Stop
    }
}

/// The handlers of client-side caching, with the limit on prefixes.
pub(super) mod tracking {
    use super::{Call, DataPlane, TOO_MANY_NAMES, lacks_room};
    use crate::data_plane::base::Outcome;
    use crate::data_plane::clients::Flags;
    use crate::data_plane::clients::tracking::commands;
    use crate::data_plane::stats::sharding::Use;
    pub(crate) use commands::{caching, getredir, trackinginfo};

    pub(crate) fn tracking(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
        let prefixes = call.args.len().saturating_sub(3) / 2;
        if prefixes > 0 && lacks_room(plane, call, prefixes) {
            return Err(TOO_MANY_NAMES.into());
        }
        let reply = commands::tracking(plane.into(), call)?;
        let session = plane.clients.get(call.client);
        let session = session.filter(|it| it.flags.contains(Flags::ONE_SERVER));
        if let Some(db) = session.filter(|it| !it.tracks_like_proxy()).map(|it| it.db) {
            let kind = (db, Use::ServerCommand);
            (plane.telemetry.sharding).count(call.now.instant, kind, call.spec.name, &[]);
        }
        Ok(reply)
    }
}
