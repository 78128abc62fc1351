//! Replication: the stream, the link to this node's primary, and synchronous replication.
//!
//! [`shoal_replication`] implements the protocol. `link.rs` and `replicas.rs` in `workflows` handle
//! the events of its two state machines, and `role.rs` there changes the role.

pub(crate) mod comparison;
pub(crate) mod flow;
pub(crate) mod handover;
pub(crate) mod lineage;
pub(crate) mod primary_link;
mod status;
pub(crate) mod stream;
pub(crate) mod sync;
pub(crate) mod unapplied;
mod unit;

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::CommandSpec;
use shoal_replication::{Primary, ReplicaConfig};
use shoal_slots::{ClusterView, Instant};

use super::base::{Env, OnError, Outbox, Settings, settings};
use super::dataset::dialect::Dialect;
use super::persistence::Persistence;
use super::persistence::loading::IncomingSnapshot;
use super::persistence::position::ReplPosition;
use crate::messages::{ReplicationStatus, ToControl};
use comparison::CopyComparison;
use flow::FlowControl;
use handover::Handover;
use lineage::Lineage;
use primary_link::PrimaryLink;
use stream::Stream;
use sync::SyncReplication;

pub(crate) use status::{StatusReporter, has_lost_primary, offset, status};

/// The role of this node, and both ends of its replication links.
pub(crate) struct Replication {
    pub(crate) primary: Primary,
    pub(crate) flow: FlowControl,
    /// Writes to propagate to the replicas and the AOF.
    pub(crate) stream: Stream,
    /// The replication link to the primary. Present only while this node is a replica.
    pub(crate) upstream: Option<Box<PrimaryLink>>,
    /// The state of the `FAILOVER` command.
    pub(crate) handover: Handover,
    /// Present only while `sync-replication` is on.
    pub(crate) sync: Option<Box<SyncReplication>>,
    /// The time until which a primary may hold a read lease from before the mode was turned off.
    pub(crate) orphaned_lease_end: Instant,
    pub(crate) lineage: Lineage,
    pub(crate) comparison: CopyComparison,
    /// The last replication status sent to the control plane, and when it was sent.
    pub(crate) reported: Option<status::Reported>,
    /// The last [`ToControl::RefuseFailover`].
    pub(crate) reported_refusal: bool,
    /// The last command applied from the primary or the AOF.
    pub(crate) last_applied: Option<&'static CommandSpec>,
}

impl Replication {
    pub(crate) fn new(primary: Primary) -> Self {
        Self {
            primary,
            flow: FlowControl::default(),
            stream: Stream::default(),
            upstream: None,
            handover: Handover::None,
            sync: None,
            orphaned_lease_end: Instant::ORIGIN,
            lineage: Lineage::default(),
            comparison: CopyComparison::default(),
            reported: None,
            reported_refusal: false,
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

    pub(crate) fn incoming(&mut self) -> Option<&mut IncomingSnapshot> {
        self.upstream.as_mut()?.incoming.as_deref_mut()
    }

    /// Returns the position to store with the current dataset.
    pub(crate) fn position(&self) -> ReplPosition {
        self.lineage
            .position(&self.primary, self.upstream.as_deref())
    }

    /// Returns whether Valkey has executed the commands that this replica receives.
    #[inline]
    pub(crate) fn follows_valkey(&self) -> bool {
        // The shard is compared too, because one random ID in 65,536 looks like a stamp.
        let is_from_shoal = |replid| {
            Primary::history_start(replid).is_some() && !self.primary.is_of_other_shard(replid)
        };
        matches!(self.lineage.dialect, Dialect::Valkey | Dialect::Mixed)
            && (self.upstream.as_ref().and_then(|it| it.history()))
                .is_none_or(|it| !is_from_shoal(it.replid))
    }

    /// Returns whether this is a replica whose data may differ from its primary's.
    pub(crate) fn data_may_differ(&self) -> bool {
        self.lineage.dialect == Dialect::Mixed && self.upstream.is_some()
    }

    /// Returns whether the shard has a registered sync set.
    pub(crate) fn has_sync_set(&self) -> bool {
        (self.sync.as_ref()).is_some_and(|sync| !sync.node.shard().members.is_empty())
    }

    /// Returns whether a promotion that a running primary takes part in must fail.
    pub(crate) fn refuses_failover(&self, settings: &Settings) -> bool {
        self.data_may_differ() && settings.on_error != OnError::Ignore
    }

    /// Informs the control plane if [`Self::refuses_failover`] has changed.
    pub(crate) fn report_refusal(&mut self, settings: &Settings, outbox: &mut Outbox) {
        let refuses = self.refuses_failover(settings);
        if settings.cluster_enabled && refuses != self.reported_refusal {
            self.reported_refusal = refuses;
            outbox.send_to_control(ToControl::RefuseFailover(refuses));
        }
    }

    /// Returns the status that is reported to the control plane.
    pub(crate) fn status(&self, view: &ClusterView, keyspace: &Keyspace) -> ReplicationStatus {
        status(&self.primary, self.upstream.as_deref(), view, keyspace)
    }
}

/// Returns the configuration of a link to a primary.
pub(crate) fn link_config(env: &Env) -> ReplicaConfig {
    let (config, view) = (&env.config, &env.view);
    let mut link = settings::replica_config(config);
    link.node_id = config.cluster_enabled().then(|| view.me().id);
    link
}
