//! The memory limits of a standby.
//!
//! A standby must hold what a source with the same limits holds, plus its markers, and evicts
//! nothing. Its limits therefore have a *margin*. Beyond that, it refuses only growth.

use shoal_keyspace::EvictionPolicy;
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_resp::Args;

use super::maxmemory::{budget_excess, maxmemory_excess};
use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::Flags;

/// The start of the names of the follower's own keys.
const MARKER_PREFIX: &[u8] = b"shoal:standby:{";
/// The memory for a marker in every slot.
const MARKERS_BYTES: u64 = 4 << 20;
/// The divisor of a limit for the differences between two copies of the same keys.
const MARGIN_DIVISOR: u64 = 32;

/// Returns the part of the bytes `beyond` a `limit` that also exceeds the margin.
pub(super) fn excess(beyond: u64, limit: u64) -> u64 {
    beyond.saturating_sub(limit / MARGIN_DIVISOR + MARKERS_BYTES.min(limit / 2))
}

/// Returns whether a command is the follower's, and may run although the node is out of memory.
#[cold]
pub(crate) fn is_exempt(
    plane: &DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    args: Args<'_>,
) -> bool {
    let session = plane.clients.get(client);
    let Some(session) = session.filter(|it| it.flags.contains(Flags::FOLLOWER)) else {
        return false;
    };
    let (key, budget) = (args.get(1).unwrap_or_default(), &plane.dataset.budget);
    if !spec.flags.contains(CommandFlags::DENYOOM) || key.starts_with(MARKER_PREFIX) {
        true
    } else if budget.is_exhausted() {
        false
    } else if session.flags.contains(Flags::MULTI) {
        // The source's writes arrive in transactions. They can be ahead of its evictions, which
        // only a budget makes them wait for.
        let lead = match plane.keyspace.options().policy {
            EvictionPolicy::NoEviction => 0,
            _ => plane.env.settings.maxmemory,
        };
        maxmemory_excess(plane) <= lead && budget_excess(plane) <= budget.size() / MARGIN_DIVISOR
    } else {
        // A rebuild can free memory by overwriting.
        attributes(spec).contains(Attributes::TAKES_PAYLOAD)
            && plane.keyspace.key_memory(session.db, key) >= args.get(3).map(<[u8]>::len)
    }
}
