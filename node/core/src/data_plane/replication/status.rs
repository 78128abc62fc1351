//! Reports the replication status to the control plane.

use core::time::Duration;

use shoal_keyspace::Keyspace;
use shoal_replication::{Primary, ReplicaInfo, ReplicaStage};
use shoal_slots::{ClusterView, Instant, ReplOffset, Role};

use super::primary_link::PrimaryLink;
use crate::data_plane::base::{Outbox, Settings};
use crate::messages::{PrimaryLinkStatus, ReplicationStatus, ToControl};

/// The interval at which the replication status is sent to the control plane even if it has not
/// changed.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The last status that the control plane has been sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reported {
    status: ReplicationStatus,
    at: Instant,
    /// The offset at the last check for changes.
    polled_offset: ReplOffset,
}

/// Sends the replication status to the control plane.
pub(crate) struct StatusReporter<'a> {
    pub(crate) reported: &'a mut Option<Reported>,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) primary: &'a Primary,
    pub(crate) upstream: &'a Option<Box<PrimaryLink>>,
    pub(crate) view: &'a ClusterView,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) settings: &'a Settings,
}

impl StatusReporter<'_> {
    /// Sends the replication status to the control plane. Does nothing outside cluster mode.
    pub(crate) fn report(self) {
        if self.settings.cluster_enabled {
            let status = self.status();
            *self.reported = Some(Reported {
                status,
                at: self.outbox.now.instant,
                polled_offset: status.offset,
            });
            self.outbox.send_to_control(ToControl::Replication(status));
        }
    }

    /// Sends the replication status only if it has changed or [`REPORT_INTERVAL`] has passed,
    /// because each report wakes the control plane's thread. An offset that is still advancing
    /// would be outdated at once, so it waits for the interval too.
    pub(crate) fn report_if_changed(self) {
        let (status, now) = (self.status(), self.outbox.now.instant);
        let Some(reported) = self.reported else {
            return self.report();
        };
        let mut known = reported.status;
        let last_offset = core::mem::replace(&mut reported.polled_offset, status.offset);
        // Other nodes list a replica only once it has an offset.
        if known.offset.0 > 0 && status.offset > last_offset {
            known.offset = status.offset;
        }
        if known != status || now.since(reported.at) >= REPORT_INTERVAL {
            self.report();
        }
    }

    fn status(&self) -> ReplicationStatus {
        let upstream = self.upstream.as_deref();
        status(self.primary, upstream, self.view, self.keyspace)
    }
}

/// Returns the current replication status.
pub(crate) fn status(
    primary: &Primary,
    upstream: Option<&PrimaryLink>,
    view: &ClusterView,
    keyspace: &Keyspace,
) -> ReplicationStatus {
    let link = match upstream {
        // This node is a replica, but has no link because its primary's address is unknown. Report
        // `Down`, because `PrimaryLinkStatus::None` would mean that this node is a primary. The
        // node may still hold its shard's data.
        None if has_lost_primary(view) => PrimaryLinkStatus::Down {
            since: None,
            has_data: keyspace.total_keys() > 0,
        },
        None => PrimaryLinkStatus::None,
        Some(upstream) => {
            // A replica can restart from a file that it saved in its former shard.
            let history = upstream.history();
            let is_foreign = history.is_some_and(|it| primary.is_of_other_shard(it.replid));
            let has_data = keyspace.total_keys() > 0 || upstream.has_loaded_copy;
            upstream.status(has_data && !is_foreign && !upstream.has_lost_aof)
        }
    };
    let is_online = |info: &ReplicaInfo<'_>| info.stage == ReplicaStage::Online;
    let online = primary.replicas().filter(is_online);
    ReplicationStatus {
        offset: upstream
            .and_then(|it| it.ranking_offset)
            .unwrap_or_else(|| offset(primary, upstream)),
        role: if upstream.is_some() {
            Role::Replica
        } else {
            Role::Primary
        },
        primary: upstream.and_then(|upstream| upstream.node()),
        link,
        loading: upstream.is_some_and(|upstream| upstream.is_syncing()),
        replicas_online: u32::try_from(online.count()).unwrap_or(u32::MAX),
    }
}

/// Returns the replication offset. On a primary, that is the end of the stream it has produced. On
/// a replica, it is how much of the primary's stream has been applied.
pub(crate) fn offset(primary: &Primary, upstream: Option<&PrimaryLink>) -> ReplOffset {
    upstream.map_or_else(|| primary.offset(), PrimaryLink::offset)
}

/// Returns whether this node is a replica whose primary has no known address.
pub(crate) fn has_lost_primary(view: &ClusterView) -> bool {
    view.my_primary()
        .is_some_and(|primary| !primary.has_address())
}
