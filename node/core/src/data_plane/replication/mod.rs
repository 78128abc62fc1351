//! Replication: the role of this node, the link to its primary, its replicas, and migrations.
//!
//! [`shoal_replication`] implements the protocol. This module connects its two state machines to
//! the keyspace, the snapshots and the clients.

pub(crate) mod handover;
pub(crate) mod lineage;
pub(crate) mod primary_link;
mod status;
pub(crate) mod stream;
pub(crate) mod sync;
pub(crate) mod unapplied;

use shoal_config::Config;
use shoal_keyspace::command::CommandSpec;
use shoal_replication::{Primary, ReplicaConfig};
use shoal_slots::{ClusterView, Instant};

use super::base::settings;
use super::persistence::Persistence;
use crate::messages::ReplicationStatus;
use handover::Handover;
use lineage::Lineage;
use primary_link::PrimaryLink;
use stream::Stream;
use sync::SyncReplication;

pub(crate) use status::{StatusReporter, has_lost_primary, offset, status};

/// The role of this node, and both ends of its replication links.
pub(crate) struct Replication {
    pub(crate) primary: Primary,
    /// Writes to propagate to the replicas and the AOF.
    pub(crate) stream: Stream,
    /// The replication link to the primary. Present only while this node is a replica.
    pub(crate) upstream: Option<Box<PrimaryLink>>,
    /// The state of the `FAILOVER` command.
    pub(crate) handover: Handover,
    /// Present only while `sync-replication` is on.
    pub(crate) sync: Option<Box<SyncReplication>>,
    pub(crate) lineage: Lineage,
    /// The last replication status sent to the control plane, and when it was sent.
    pub(crate) reported: Option<(ReplicationStatus, Instant)>,
    /// The last command applied from the primary or the AOF.
    pub(crate) last_applied: Option<&'static CommandSpec>,
}

impl Replication {
    pub(crate) fn new(primary: Primary) -> Self {
        Self {
            primary,
            stream: Stream::default(),
            upstream: None,
            handover: Handover::None,
            sync: None,
            lineage: Lineage::default(),
            reported: None,
            last_applied: None,
        }
    }

    /// Returns whether this node is a primary that neither starts, nor waits for a promotion or a
    /// successor.
    pub(crate) fn is_serving_primary(&self, persistence: &Persistence) -> bool {
        self.upstream.is_none()
            && !persistence.loading.is_starting()
            && !persistence.lost_data.is_lost()
            && self.sync.as_ref().is_none_or(|it| it.node.set().is_some())
    }

    /// Returns whether this replica is receiving or loading the snapshot of a full resync.
    pub(crate) fn is_resyncing(&self) -> bool {
        self.upstream
            .as_ref()
            .is_some_and(|it| it.incoming.is_some())
    }

    /// While a full resync is being loaded, returns whether the old dataset is still served.
    pub(crate) fn serves_old_data(&self) -> Option<bool> {
        self.upstream.as_ref()?.incoming.as_ref()?.serves_old_data()
    }
}

/// Returns the configuration of a link to a primary.
pub(crate) fn link_config(config: &Config, view: &ClusterView) -> ReplicaConfig {
    let mut link = settings::replica_config(config);
    link.node_id = config.cluster_enabled().then(|| view.me().id);
    link
}
