//! Turns synchronous replication on and off, and follows the changes of this node's role.

use rand_core::Rng;
use shoal_coordinator::SyncView;
use shoal_replication::{ShardState, SyncMembers, SyncNode};
use shoal_slots::{Epoch, Incarnation, NodeId, ReplOffset, SyncMode, SyncOptions};

use super::incarnation_file::IncarnationFile;
use super::succession::Succession;
use super::{LoadedData, SyncReplication};
use crate::data_plane::DataPlane;
use crate::data_plane::base::LogLevel;
use crate::data_plane::services::slow_path::update_slow_path;
use crate::data_plane::workflows::followup::pause_changed;
use crate::data_plane::workflows::link::serve_link;
use crate::data_plane::workflows::load::note_empty_start;
use crate::data_plane::workflows::options::load_settings;

/// The role that the withheld output belongs to. The awaited offsets mean nothing in another role.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum SyncRole {
    /// Synchronous replication has just been turned on.
    Undecided,
    Leader(Epoch, Incarnation),
    /// A primary that is loading, or waits for a promotion.
    Inactive,
    Replica,
}

fn describe(members: &SyncMembers) -> String {
    let ids: Vec<&str> = members.keys().map(NodeId::as_str).collect();
    format!("The sync set is {}", ids.join(", "))
}

/// Handles [`ToData::Sync`](crate::messages::ToData::Sync).
pub(crate) fn handle_sync_view(plane: &mut DataPlane, view: Option<SyncView>) {
    let options = view
        .as_ref()
        .map_or_else(SyncOptions::default, |it| it.options);
    plane.config.set_sync_options(options);
    let Some(SyncView {
        shard: Some(shard),
        myself,
        record_version,
        ..
    }) = view
    else {
        return stop_sync(plane);
    };
    if plane.sync.is_none() {
        start_sync(plane, myself, shard.clone());
    }
    plane.clients.set_sync_mode(options.mode);
    if let Some(sync) = &mut plane.sync {
        let old = sync.node.shard();
        if shard.is_vacant && !old.is_vacant {
            let text = "The primary has restarted, and may have lost data. Waiting for a member \
                        of the sync set to take over";
            plane.outbox.log(LogLevel::Warning, text);
        }
        if shard.epoch != old.epoch && shard.primary == myself && old.primary == myself {
            let text = format!("This primary has started the primary epoch {}", shard.epoch);
            plane.outbox.log(LogLevel::Notice, text);
        }
        if shard.members != old.members && !shard.members.is_empty() {
            plane.outbox.log(LogLevel::Notice, describe(&shard.members));
        }
        (sync.mode, sync.record_version) = (options.mode, record_version);
        sync.node.handle_shard(plane.outbox.now.instant, shard);
    }
    update_sync_role(plane);
    if let Some(sync) = &mut plane.sync {
        sync.handle_view(&plane.view);
    }
}

fn start_sync(plane: &mut DataPlane, me: NodeId, shard: ShardState) {
    let mut file = IncarnationFile::new(&plane.config, me);
    if plane.loading.is_starting() {
        file.read(&mut plane.outbox);
    } else {
        file.clear(&mut plane.outbox);
    }
    let node = SyncNode::new(me, Incarnation(plane.rng.next_u64()), shard);
    plane.sync = Some(Box::new(SyncReplication::new(me, node, file)));
    load_settings(plane);
    plane
        .outbox
        .log(LogLevel::Notice, "Synchronous replication is on");
}

fn stop_sync(plane: &mut DataPlane) {
    let Some(mut sync) = plane.sync.take() else {
        return;
    };
    plane
        .outbox
        .log(LogLevel::Notice, "Synchronous replication is off");
    sync.publishes.mark(ReplOffset(0));
    sync.publishes
        .release(ReplOffset(u64::MAX), &mut plane.outbox);
    sync.file.remove(&mut plane.outbox);
    plane.clients.set_sync_mode(SyncMode::No);
    plane.primary.keep_backlog(false);
    if plane.primary.set_consumer_limit(None) {
        plane.stream.note_growth();
    }
    load_settings(plane);
    if sync.role == SyncRole::Inactive && !plane.is_loading() && plane.keyspace.total_keys() == 0 {
        note_empty_start(plane);
    }
    if let Some(upstream) = &mut plane.upstream {
        upstream.link.set_ack_limit(None);
        upstream.link.set_sync_identity(plane.outbox.now, None);
        if !plane.loading.is_starting() {
            serve_link(plane);
        }
    }
    pause_changed(plane);
}

/// Starts or stops leading after a change of the record, the role or the incarnation.
pub(crate) fn update_sync_role(plane: &mut DataPlane) {
    let Some(sync) = &mut plane.sync else {
        return;
    };
    let is_ready = !plane.loading.is_starting() && !plane.lost_data.is_lost();
    sync.node.advance(
        plane.outbox.now.instant,
        is_ready && plane.upstream.is_none(),
    );
    let role = match sync.node.set() {
        Some(_) => SyncRole::Leader(sync.node.shard().epoch, sync.node.incarnation()),
        None if plane.upstream.is_some() => SyncRole::Replica,
        None => SyncRole::Inactive,
    };
    let old = core::mem::replace(&mut sync.role, role);
    if old == role {
        return;
    }
    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
    if old != SyncRole::Undecided {
        sync.closed_clients += clients.close_uncommitted(outbox);
    }
    if role != SyncRole::Inactive {
        sync.succession = Succession::default();
    }
    if matches!(old, SyncRole::Leader(..)) {
        clients.forget_uncommitted_writes(outbox);
    }
    for link in sync.links.drain(..) {
        clients.close_now(link.client, outbox);
    }
    sync.publishes.discard(|_| true);
    (sync.unconfirmed, sync.is_stalled) = (None, false);
    sync.handle_view(&plane.view);
    plane.primary.keep_backlog(sync.node.set().is_some());
    // Retry the `PSYNC` requests that have waited for this epoch.
    plane.pause.release(clients, outbox);
    update_slow_path(plane);
}

/// Keeps the previous process's incarnation if `loaded` provably is all of its data (rule S7).
pub(crate) fn restore_incarnation(plane: &mut DataPlane, loaded: Option<LoadedData>) {
    let Some(sync) = plane
        .sync
        .as_mut()
        .filter(|sync| sync.file.keeper.is_unchecked())
    else {
        return;
    };
    let text = match sync.file.check(loaded, &sync.node, &mut plane.outbox) {
        Some(incarnation) => {
            sync.node.restore(incarnation);
            sync.succession.has_crashed = sync.file.survives_crash();
            format!("The loaded data is complete. Keeping incarnation {incarnation}")
        }
        None => format!(
            "The loaded data may lack acknowledged writes. Starting as incarnation {}",
            sync.node.incarnation()
        ),
    };
    plane.outbox.log(LogLevel::Notice, text);
}

/// Records what the data files will hold after the shutdown in progress.
pub(crate) fn note_final_data(plane: &mut DataPlane) {
    let is_changing = plane.is_loading() || plane.gate.may_change_data();
    if let Some(sync) = plane.sync.as_mut().filter(|_| !is_changing) {
        let aof = plane.aof.synced_size().map(LoadedData::Aof);
        let position = plane
            .lineage
            .position(&plane.primary, plane.upstream.as_deref());
        if let Some(data) = aof.or(position.history.map(LoadedData::Rdb)) {
            sync.file.keeper.begin_shutdown(data, &sync.node);
        }
    }
}
