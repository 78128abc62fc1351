//! `CLUSTER SLOTS`.

use shoal_slots::ReplOffset;

use super::cluster::ask_control;
use crate::cluster_request::ClusterRequest;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow};
use crate::data_plane::clients::Blocked;
use crate::data_plane::execution::Variant;

/// `CLUSTER SLOTS`.
pub(crate) fn slots(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(session) = plane.clients.get(call.client) else {
        return Flow::Stop;
    };
    let (peer, now) = (&session.info.peer, plane.outbox.now.instant);
    let status = plane.replication.status(&plane.env.view, &plane.keyspace);
    let variant = Variant {
        version: session.version,
        tls: peer.tls,
        outside: peer.outside,
        ipv6: peer.is_ipv6(),
        has_data: status.offset > ReplOffset(0),
    };
    if let Some(reply) = plane.executor.slots_cache.get(variant, now) {
        plane.clients.reply(call.client).raw(reply);
        return Flow::Next;
    }
    let flow = ask_control(plane, call, ClusterRequest::Slots);
    if let Some(Blocked::Admin(ticket)) = plane.clients.get(call.client).and_then(|it| it.blocked) {
        plane.executor.slots_cache.note_sent(ticket, variant, now);
    }
    flow
}
