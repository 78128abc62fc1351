//! Replication: the role of this node, the link to its primary, its replicas, and migrations.
//!
//! [`shoal_replication`] implements the protocol. This module connects its two state machines to
//! the keyspace, the snapshots and the clients.

pub(crate) mod handover;
pub(crate) mod lineage;
pub(crate) mod migration;
pub(crate) mod primary_link;
pub(crate) mod slot_changes;
pub(crate) mod slot_migration;
mod status;
pub(crate) mod stream;
pub(crate) mod sync;
pub(crate) mod unapplied;
pub(crate) mod waits;

use shoal_config::Config;
use shoal_replication::ReplicaConfig;
use shoal_slots::ClusterView;

use super::base::settings;

pub(crate) use status::{StatusReporter, has_lost_primary, offset, status};

/// Returns the configuration of a link to a primary.
pub(crate) fn link_config(config: &Config, view: &ClusterView) -> ReplicaConfig {
    let mut link = settings::replica_config(config);
    link.node_id = config.cluster_enabled().then(|| view.me().id);
    link
}
