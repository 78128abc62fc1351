//! Keeps standalone servers from replicating one shard of a managed cluster that has several.
//!
//! Such a replica would look complete, although it lacks the keys of the other shards.

use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, LogLevel};
use crate::data_plane::clients::{Flags, client_of, key_of, replica_name};

pub(crate) const SEVERAL_SHARDS: &str = "ERR This cluster has several shards, so a standalone \
    replica would get only a part of its keys. Use shoal backup and shoal restore";

/// Returns whether `client` is a standalone server that would get only a part of the keys.
pub(crate) fn is_partial(plane: &DataPlane, client: ClientId) -> bool {
    let has_several_shards = || {
        let mut owners = plane.env.view.table().ranges().map(|(_, owner)| owner);
        (owners.next()).is_some_and(|first| owners.any(|other| other != first))
    };
    plane.clients.management.is_some()
        && plane
            .replication
            .primary
            .is_standalone_server(key_of(client))
        && !plane.clients.flags_of(client).contains(Flags::NODE)
        && has_several_shards()
}

/// Disconnects the replicas that the current view has made partial, before they receive the
/// deletions of the keys that have moved.
pub(crate) fn disconnect(plane: &mut DataPlane) {
    let replicas = plane.replication.primary.replicas();
    let clients = replicas.map(|replica| client_of(replica.key));
    for client in Vec::from_iter(clients.filter(|client| is_partial(plane, *client))) {
        let name = replica_name(&plane.replication.primary, &plane.clients, client);
        let text =
            format!("Disconnecting the standalone replica {name}: the cluster has several shards");
        plane.outbox.log(LogLevel::Warning, text);
        plane.clients.close_now(client, &mut plane.outbox);
    }
}
