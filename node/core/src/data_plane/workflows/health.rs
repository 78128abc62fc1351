//! Collects the state of a managed node for its [`Health`](crate::data_plane::stats::health::Health).

use core::time::Duration;

use shoal_slots::{ClusterState, ClusterView, NodeId};

use super::link::is_busy;
use crate::data_plane::DataPlane;
use crate::data_plane::replication::sync::SyncReplication;
use crate::data_plane::services::StateChecks;
use crate::data_plane::stats::health::Tick;
use crate::management::good_time;

/// Records a cron tick that is overdue by `lateness`.
pub(super) fn record_tick(plane: &mut DataPlane, lateness: Duration) {
    let (now, is_replica) = (plane.outbox.now.instant, plane.is_replica());
    let sync = plane.replication.sync.as_deref();
    let is_loading = plane.is_loading() || plane.is_async_loading();
    let lacks_replicas = sync.is_some_and(|sync| {
        sync.commits_all()
            && sync.is_leading()
            && !sync.can_commit()
            && !sync.awaits_busy_members()
            && has_running_members(sync, &plane.env.view)
    });
    let postpones_stream = is_replica
        && (plane.gate.is_closed()
            || plane.pause.for_client()
            || plane.pause.for_full_buffer()
            || is_busy(plane));
    let is_syncing = (plane.replication.upstream.as_ref()).is_some_and(|link| link.is_syncing());
    let has_disk_error = StateChecks::of(plane).disk_error().is_some();
    let tick = Tick {
        good_time: good_time(plane.env.config.cluster_node_timeout()),
        lateness,
        slowest_operation: plane.outbox.disk_watch.take_slowest(),
        oldest_operation: plane.outbox.disk_watch.oldest(now),
        syncs_always: plane.persistence.aof.holds_output(),
        clients_await_disk: (!is_replica || sync.is_some())
            && !plane.persistence.snapshots.is_busy(),
        refuses_writes: lacks_replicas,
        is_occupied: is_loading || is_syncing || postpones_stream || has_disk_error,
    };
    plane.telemetry.health.record_tick(now, &tick);
}

/// Returns whether enough members of the sync set are running for a commit. Otherwise a primary that
/// cannot commit is not at fault. Its own suspicion of a member proves nothing.
fn has_running_members(sync: &SyncReplication, view: &ClusterView) -> bool {
    let is_running = |id: &&NodeId| (view.find(id)).is_some_and(|(_, node)| !node.failing);
    let shard = sync.node.shard();
    view.state() == ClusterState::Ok
        && shard.members.keys().filter(is_running).count() > shard.min_replicas
}
