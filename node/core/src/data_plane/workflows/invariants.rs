//! Checks, in debug builds, that the counts and indexes of the components match the sessions.
//!
//! A bookkeeping fault would otherwise show only if it reached a reply. The checks allocate nothing,
//! and no input from a client or a peer may make them fail.

use crate::data_plane::DataPlane;
use crate::data_plane::clients::Flags;

/// The most sessions, and the most memory of their subscriptions, watched keys and buffers, for which
/// the checks run. They take linear time, so a large test would otherwise take quadratic time.
const SESSIONS_MAX: usize = 64;
const SESSION_MEMORY_MAX: u64 = 256 * 1024;

/// In debug builds, panics if the state at the end of a call contradicts itself.
#[inline]
pub(super) fn check_invariants(plane: &DataPlane) {
    if !cfg!(debug_assertions) {
        return;
    }
    let (clients, registry) = (&plane.clients, &plane.registry);
    let sync = plane.replication.sync.as_ref();
    if let Some(set) = sync.and_then(|sync| sync.node.set()) {
        assert!(set.committed() <= plane.replication.primary.offset());
    }
    if clients.len() > SESSIONS_MAX || clients.memory.held() > SESSION_MEMORY_MAX {
        return;
    }
    clients.check_invariants();
    plane.relays.host.check_invariants(clients);
    registry.blocked_clients.check_invariants(clients);
    let ordinary = clients
        .iter()
        .filter(|it| !it.flags.contains(Flags::SENTINEL));
    registry.pubsub.check_invariants(ordinary);
    // A suspended transaction is not in its session.
    if !plane.gate.is_closed() && !plane.gate.has_waiting_operation() {
        registry.watched_keys.check_invariants(clients);
    }
}
