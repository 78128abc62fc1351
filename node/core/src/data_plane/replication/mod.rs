//! Replication: the role of this node, the link to its primary, its replicas, and migrations.
//!
//! [`shoal_replication`] implements the protocol. This module connects its two state machines to
//! the keyspace, the snapshots and the clients.

pub(crate) mod apply;
pub(crate) mod handover;
pub(crate) mod lineage;
mod link;
pub(crate) mod migration;
pub(crate) mod primary_link;
mod propagation;
mod replicas;
mod role;
pub(crate) mod slot_changes;
pub(crate) mod slot_migration;
mod status;
pub(crate) mod stream;
pub(crate) mod sync;
pub(crate) mod unapplied;
pub(crate) mod waits;

use shoal_config::Config;
use shoal_replication::{ReplicaConfig, ReplicaKey};
use shoal_slots::ClusterView;

use super::base::{ClientId, settings};

pub(crate) use propagation::{Propagator, note_offset};
pub(crate) use replicas::{refuse_replica, replica_address, replica_name};
pub(crate) use status::{StatusReporter, has_lost_primary, offset, status};

/// Returns the ID under which the replication state machine ([`shoal_replication::Primary`]) knows
/// the replica on this client connection.
pub(crate) const fn key_of(client: ClientId) -> ReplicaKey {
    ReplicaKey(client.to_u64())
}

/// Returns the client connection of the replica with this ID. The inverse of [`key_of`].
pub(crate) const fn client_of(key: ReplicaKey) -> ClientId {
    ClientId::from_u64(key.0)
}

/// Returns the configuration of a link to a primary.
pub(crate) fn link_config(config: &Config, view: &ClusterView) -> ReplicaConfig {
    let mut link = settings::replica_config(config);
    link.node_id = config.cluster_enabled().then(|| view.me().id);
    link
}
