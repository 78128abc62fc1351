//! The node commands that differ for a client of `proxy-port`, which sees one standalone server.

use shoal_keyspace::command::{Attributes, Group, attributes};

use super::proxy::confirm_slots;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, NO_CLUSTER};
use crate::data_plane::clients::Flags;
use crate::data_plane::stats::sharding::Use;

/// Returns the result of a command that must not reach its handler.
pub(super) fn intercept(plane: &mut DataPlane, call: &Call<'_>, caller: Flags) -> Option<Flow> {
    let (spec, attributes) = (call.spec, attributes(call.spec));
    if attributes.contains(Attributes::NEEDS_OWN_PORT) {
        let name = spec.name.to_uppercase().replace('|', " ");
        let text =
            format!("ERR {name} is not available on proxy-port. Send it to a node's own port.");
        return Some(plane.clients.error(call.client, &text));
    }
    let is_edit = attributes.contains(Attributes::SETS_OPTIONS);
    if attributes.contains(Attributes::CLUSTER_ONLY) && !is_edit {
        return Some(plane.clients.error(call.client, NO_CLUSTER));
    }
    if attributes.contains(Attributes::NEEDS_ONE_SERVER) {
        let (db, now) = (plane.clients.db_of(call.client), call.now.instant);
        (plane.telemetry.sharding).count(now, (db, Use::ServerCommand), spec.name, &[]);
    }
    if matches!(spec.group, Group::Connection | Group::Transactions) {
        plane
            .clients
            .set_flag(call.client, Flags::STATE_CHANGED, true);
    }
    // A client that caches or listens takes the reply as proof that it has missed nothing.
    let vouches = attributes.contains(Attributes::HEALTH_CHECK)
        && caller.intersects(Flags::TRACKING | Flags::SUBSCRIBED)
        && !caller.contains(Flags::MULTI)
        && !plane.executor.scripts.is_running();
    match vouches.then(|| confirm_slots(plane, call.client)) {
        Some(Err(_)) if plane.pause.outage.hides_error(call.now.instant) => Some(Flow::Hold),
        Some(Err(text)) => Some(plane.clients.error(call.client, &text)),
        _ => None,
    }
}
