//! `DEBUG` on the cluster bus, which is the control plane's.

use super::ok;
use crate::cluster_request::ClusterRequest;
use crate::data_plane::DataPlane;
use crate::data_plane::commands::cluster::ask_control;
use crate::data_plane::execution::call::{Call, Flow};

/// `DEBUG DROP-CLUSTER-PACKET-FILTER type`: packets of this type are not heard; -1: all are.
pub(super) fn packet_filter(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if call.arg_i64(2).is_none() {
        return plane
            .clients
            .error(call.client, "ERR value is not an integer or out of range");
    }
    if !plane.settings.cluster_enabled {
        return ok(plane, call);
    }
    ask_control(
        plane,
        call,
        ClusterRequest::drop_packets(call.args.slice(2..)),
    )
}

/// `DEBUG CLUSTERLINK KILL to|from|all id`.
pub(super) fn cut_links(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if !call.arg_is(2, "KILL") {
        return super::unknown(plane, call);
    }
    if !plane.settings.cluster_enabled {
        let text = "ERR Debug option only available for cluster mode enabled setup!";
        return plane.clients.error(call.client, text);
    }
    match ClusterRequest::cut_links(call.args.slice(2..)) {
        Ok(request) => ask_control(plane, call, request),
        Err(text) => plane.clients.error(call.client, &text),
    }
}
