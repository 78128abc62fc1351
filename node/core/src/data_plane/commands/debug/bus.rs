//! `DEBUG` subcommands for the cluster bus, which are forwarded to the control plane.

use crate::cluster_request::ClusterRequest;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, NOT_AN_INTEGER, Outcome, Reply};
use crate::data_plane::commands::cluster::ask_control;

/// `DEBUG DROP-CLUSTER-PACKET-FILTER type`: drops incoming packets of this type, none for -1, or
/// all for -2.
pub(super) fn packet_filter(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    call.arg_i64(2).ok_or(NOT_AN_INTEGER)?;
    if !plane.env.settings.cluster_enabled {
        return Ok(Reply::Ok);
    }
    let request = ClusterRequest::drop_packets(call.args.slice(2..));
    ask_control(plane, call, request).into()
}

/// `DEBUG CLUSTERLINK KILL to|from|all id`.
pub(super) fn cut_links(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    if !plane.env.settings.cluster_enabled {
        return Err("ERR Debug option only available for cluster mode enabled setup!".into());
    }
    let request = ClusterRequest::cut_links(call.args.slice(2..))?;
    ask_control(plane, call, request).into()
}
