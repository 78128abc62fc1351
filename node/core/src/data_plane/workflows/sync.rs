//! Turns synchronous replication on and off, and performs its work at the end of each call into the
//! data plane.

use shoal_coordinator::SyncView;
use shoal_replication::ShardState;
use shoal_slots::{NodeId, SyncMode, SyncOptions};

use super::link::{is_busy, serve_link};
use super::load::note_empty_start;
use super::migrations::advance_slot_migrations;
use super::replicas::serve_replicas;
use super::{load_settings, pause_changed};
use crate::data_plane::DataPlane;
use crate::data_plane::base::LogLevel;
use crate::data_plane::replication::sync::{Committer, SyncReplication};
use crate::data_plane::services::{unblock, update_slow_path};

/// Assigns the commit that this call's output waits for, and releases the output that no longer
/// has to wait.
#[inline(never)]
pub(super) fn advance_sync(plane: &mut DataPlane) {
    update_sync_role(plane);
    update_sync_identity(plane);
    let Some(mut sync) = plane.replication.sync.take() else {
        return;
    };
    if is_busy(plane) {
        sync.announce_busy(&mut plane.outbox);
    }
    let has_committed = Committer::of(plane).advance(&mut sync);
    plane.replication.sync = Some(sync);
    let (is_loading, config) = (plane.is_loading(), &plane.env.config);
    let replication = &mut plane.replication;
    replication.report_local_copy(&plane.keyspace, config, is_loading, &mut plane.outbox);
    if has_committed {
        unblock::poll_waits(plane);
        if !plane.resharding.slot_migrations.is_idle() {
            // An import may now send its next message, which the reply barrier must release.
            advance_slot_migrations(plane);
            return advance_sync(plane);
        }
    }
    if plane.replication.stream.has_grown() {
        serve_replicas(plane);
    }
}

/// Reconnects a replica whose epoch, incarnation or eligibility has changed (rule S4).
fn update_sync_identity(plane: &mut DataPlane) {
    if let Some(sync) = &plane.replication.sync
        && let Some(upstream) = &mut plane.replication.upstream
        && let identity @ Some(_) = sync.changed_identity(&upstream.link)
    {
        upstream.link.set_sync_identity(plane.outbox.now, identity);
        if !plane.persistence.loading.is_starting() {
            serve_link(plane);
        }
    }
}

/// Handles [`ToData::Sync`](crate::messages::ToData::Sync).
pub(super) fn handle_sync_view(plane: &mut DataPlane, view: Option<SyncView>) {
    let options = view
        .as_ref()
        .map_or_else(SyncOptions::default, |it| it.options);
    plane.env.config.set_sync_options(options);
    let next = view.as_ref().and_then(|it| it.shard.as_ref());
    plane
        .replication
        .note_next_shard(plane.outbox.now.instant, next);
    let Some(SyncView {
        shard: Some(shard),
        myself,
        record_version,
        ..
    }) = view
    else {
        return stop_sync(plane);
    };
    if plane.replication.sync.is_none() {
        start_sync(plane, myself, shard.clone());
    }
    plane.clients.set_sync_mode(options.mode);
    if let Some(sync) = &mut plane.replication.sync {
        sync.orphaned_lease_end = plane.replication.orphaned_lease_end;
        sync.handle_shard(shard, options, record_version, &mut plane.outbox);
    }
    update_sync_role(plane);
    if let Some(sync) = &mut plane.replication.sync {
        sync.handle_view(&plane.env.view);
    }
}

fn start_sync(plane: &mut DataPlane, me: NodeId, shard: ShardState) {
    let is_starting = plane.persistence.loading.is_starting();
    let sync = SyncReplication::start(me, shard, is_starting, &mut plane.env, &mut plane.outbox);
    plane.replication.sync = Some(Box::new(sync));
    load_settings(plane);
    let text = "Synchronous replication is on";
    plane.outbox.log(LogLevel::Notice, text);
}

fn stop_sync(plane: &mut DataPlane) {
    let Some(sync) = plane.replication.sync.take() else {
        return;
    };
    let text = "Synchronous replication is off";
    plane.outbox.log(LogLevel::Notice, text);
    let was_inactive = sync.stop(&mut plane.outbox);
    plane.clients.set_sync_mode(SyncMode::No);
    plane.replication.primary.keep_backlog(false);
    if plane.replication.primary.set_consumer_limit(None) {
        plane.replication.stream.note_growth();
    }
    load_settings(plane);
    if was_inactive && !plane.is_loading() && plane.keyspace.total_keys() == 0 {
        note_empty_start(plane);
    }
    if let Some(upstream) = &mut plane.replication.upstream {
        upstream.link.set_ack_limit(None);
        upstream.link.set_sync_identity(plane.outbox.now, None);
        if !plane.persistence.loading.is_starting() {
            serve_link(plane);
        }
    }
    pause_changed(plane);
}

/// Starts or stops leading after a change of the record, the role or the incarnation.
pub(super) fn update_sync_role(plane: &mut DataPlane) {
    let Some(sync) = &mut plane.replication.sync else {
        return;
    };
    let is_ready =
        !plane.persistence.loading.is_starting() && !plane.persistence.lost_data.is_lost();
    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
    let is_replica = plane.replication.upstream.is_some();
    if !sync.update_role(is_ready, is_replica, clients, outbox) {
        return;
    }
    sync.handle_view(&plane.env.view);
    let primary = &mut plane.replication.primary;
    primary.keep_backlog(sync.node.set().is_some());
    let shard = sync.node.shard();
    if sync.is_leading() && primary.append_epoch(shard.id, shard.epoch) {
        plane.replication.stream.note_growth();
    }
    // Retry the `PSYNC` requests that have waited for this epoch.
    plane.pause.release(clients, outbox);
    update_slow_path(plane);
}
