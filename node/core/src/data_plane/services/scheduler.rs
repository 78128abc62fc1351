//! Decides when snapshots start, and what follows when they end.

use shoal_aof::BaseFormat;
use shoal_keyspace::SnapshotWriter;
use shoal_rdb::Writer;
use shoal_replication::SnapshotFraming;

use super::update_slow_path;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DiskPurpose, Followup, LogLevel, path_of, rdb_path};
use crate::data_plane::persistence::snapshots::{
    CowGauge, CowLimiter, Header, NewSnapshot, Purpose, SnapshotFile, SnapshotResult,
};
use crate::disk::{DiskOperation, Lane};

/// The reply to a `CLUSTER RESET` that has left the former keys on the disk.
pub(crate) const RESET_NOT_SAVED: &str = "-ERR The node was reset, but its RDB file may still \
    have its former keys. Check the server log, and repeat the command\r\n";

/// Starts a snapshot, or queues it if another one is running or the dataset is being loaded.
pub(crate) fn want_snapshot(plane: &mut DataPlane, purpose: Purpose) {
    if plane.persistence.snapshots.is_busy() || is_data_in_flux(plane) {
        plane.persistence.snapshots.enqueue(purpose);
    } else {
        begin_snapshot(plane, purpose);
    }
}

/// Returns whether a snapshot would contain only a part of a load, a script or a transaction.
/// The AOF and the replicas would also apply the writes of the latter two a second time.
fn must_wait(plane: &DataPlane) -> bool {
    plane.replication.stream.is_open() || is_data_in_flux(plane)
}

/// Returns whether the dataset is being loaded, or may be older than an RDB file that a full resync
/// is putting in place, or that is being set aside.
fn is_data_in_flux(plane: &DataPlane) -> bool {
    let incoming = plane
        .replication
        .upstream
        .as_ref()
        .and_then(|it| it.incoming.as_ref());
    plane.is_loading()
        || plane.persistence.set_aside.is_renaming()
        || incoming.is_some_and(|it| it.is_replacing_file())
}

/// Keeps a running save of the old data from overwriting the file of a full resync. A save that a
/// client or a shutdown waits for starts again after the resync.
pub(crate) fn yield_rdb_file(plane: &mut DataPlane) {
    plane.persistence.save_pause.note_save();
    stop_background_save(plane);
    if plane.persistence.snapshots.is_writing_rdb_file()
        && let Some(purpose) = cancel_job(plane)
    {
        plane.persistence.snapshots.retry(purpose);
    }
}

fn begin_snapshot(plane: &mut DataPlane, purpose: Purpose) {
    // An interrupted full resync may have emptied the dataset since this save was requested.
    let is_emptied = plane.persistence.provenance.unloaded_keys > 0;
    let is_needed = plane.persistence.set_aside.needs_rdb_file();
    if purpose.is_saved() && (is_needed || is_emptied && purpose != Purpose::Flush) {
        if purpose == Purpose::Background && !is_emptied {
            plane.persistence.snapshots.note_refused(plane.outbox.now);
        }
        let (done, saved) = (purpose == Purpose::Shutdown && is_emptied, 0);
        return snapshot_ended(
            plane,
            SnapshotResult {
                purpose,
                done,
                saved,
            },
        );
    }
    if purpose.is_saved() {
        if plane.persistence.save_pause.is_leaving() && purpose != Purpose::Shutdown {
            let refused = SnapshotResult {
                purpose,
                done: false,
                saved: 0,
            };
            return snapshot_ended(plane, refused);
        }
        plane.persistence.save_pause.note_save();
        plane.persistence.use_rdb_file(rdb_path(&plane.env.config));
    }
    let pid = plane.env.process.pid;
    let paths = match purpose {
        Purpose::Sync(_) => None,
        // No target path is needed, because the AOF rewrite renames the temporary file itself.
        Purpose::Rewrite => Some((
            path_of(&plane.env.config, &plane.persistence.aof.rewrite_file()),
            None,
        )),
        _ => {
            let target = (plane.persistence.set_aside.target(&plane.env.config))
                .filter(|_| purpose == Purpose::SetAside)
                .unwrap_or_else(|| rdb_path(&plane.env.config));
            Some((
                path_of(&plane.env.config, &format!("temp-{pid}.rdb")),
                Some(target),
            ))
        }
    };
    let mut file = paths.map(|(temp_path, target)| {
        SnapshotFile::create(
            temp_path,
            target,
            &plane.env.settings.saving,
            &mut plane.outbox,
        )
    });
    let writer = if purpose == Purpose::Rewrite
        && plane.persistence.aof.base_form() == BaseFormat::Commands
    {
        if let Some(file) = &mut file {
            file.begin_checksum(&mut plane.outbox);
        }
        let with_time = plane.persistence.aof.writes_timestamps();
        SnapshotWriter::Commands(snapshot_header(plane).commands(with_time))
    } else {
        SnapshotWriter::Rdb(rdb_writer(plane, purpose))
    };
    let new = NewSnapshot {
        purpose,
        writer,
        file,
        unsaved: plane.persistence.dirty,
        pid,
    };
    let snapshots = &mut plane.persistence.snapshots;
    snapshots.begin(new, &mut plane.keyspace, &mut plane.outbox);
    // Run the first step at once, which is enough to serialize a small dataset completely.
    advance_snapshot(plane);
}

/// Returns an RDB writer that has written everything that precedes the keys.
pub(crate) fn rdb_writer(plane: &DataPlane, purpose: Purpose) -> Writer {
    let saved = plane.resharding.slot_migrations.journal_to_save();
    let mut header = snapshot_header(plane);
    if purpose.is_saved() {
        header.journal = &saved;
    }
    let set_aside = plane.resharding.slot_migrations.journal_to_set_aside();
    if purpose == Purpose::SetAside {
        header.journal = &set_aside;
    }
    header.rdb(purpose, &plane.env.settings.saving)
}

pub(crate) fn snapshot_header(plane: &DataPlane) -> Header<'_> {
    Header {
        databases: *plane.env.view.databases(),
        is_from_cluster: plane.env.settings.cluster_enabled,
        now: plane.outbox.now,
        memory: plane.keyspace.memory_used(),
        timed_fields: (plane.keyspace.has_field_ttls()).then_some(plane.keyspace.options().family),
        position: plane.replication.position(),
        has_lost_aof: plane.persistence.provenance.has_lost_aof,
        empty_start: plane.replication.lineage.empty_start,
        ancestry: plane.persistence.provenance.stored_ancestry(
            plane
                .replication
                .sync
                .as_ref()
                .and_then(|it| it.committed_epochs()),
        ),
        functions: plane.dataset.functions.sources().collect(),
        journal: plane.resharding.slot_migrations.journal(),
    }
}

/// Serializes the next few keys of the running snapshot, if a step is due and the disk or the
/// replicas can accept more.
pub(crate) fn advance_snapshot(plane: &mut DataPlane) {
    CowLimiter::of(plane).update_limits();
    let ended = plane.persistence.snapshots.advance(
        &mut plane.keyspace,
        &mut plane.replication.primary,
        &plane.env.settings.saving,
        &mut plane.outbox,
    );
    if let Some(ended) = ended {
        snapshot_ended(plane, ended);
    }
}

/// Reports the result of a snapshot to the client, replicas or AOF rewrite that requested it,
/// and starts the next snapshot.
pub(crate) fn snapshot_ended(plane: &mut DataPlane, ended: SnapshotResult) {
    let SnapshotResult {
        purpose,
        done,
        saved,
    } = ended;
    plane.keyspace.abort_snapshot();
    plane.persistence.dirty = plane.persistence.dirty.saturating_sub(saved);
    match purpose {
        Purpose::Background | Purpose::Import => {}
        Purpose::Flush => plane.persistence.has_failed_flush = !done,
        // Return early for `DEBUG RELOAD` and shutdown, so that the next queued snapshot does
        // not start yet. The handler of the `Followup` decides when to start it.
        Purpose::Reload(ticket, options) if done => {
            return plane.outbox.then(Followup::ReloadSnapshot(ticket, options));
        }
        Purpose::Shutdown => return plane.outbox.then(Followup::FinalSnapshotEnded { done }),
        Purpose::SetAside => plane.outbox.then(Followup::SetAsideEnded { done }),
        Purpose::Save(ticket) | Purpose::Reload(ticket, _) => {
            let reply = if done { "+OK\r\n" } else { "-ERR\r\n" };
            plane.outbox.answer(ticket, reply);
        }
        Purpose::Sync(_) | Purpose::SyncByFile(_) if !done => {
            plane.replication.primary.snapshot_failed(plane.outbox.now);
        }
        Purpose::Sync(_) => {
            let receivers = plane.replication.primary.receivers();
            let text = format!(
                "Diskless rdb transfer, done reading from pipe, {receivers} replicas still up."
            );
            plane.outbox.log(LogLevel::Notice, text);
            plane.replication.primary.snapshot_done(plane.outbox.now);
        }
        // Send the file only if a replica is still waiting for it. All of them may have
        // disconnected during the save.
        Purpose::SyncByFile(_) if plane.replication.primary.snapshot_running() => {
            let path = rdb_path(&plane.env.config);
            plane
                .persistence
                .snapshots
                .transfer
                .begin(path.clone(), &mut plane.outbox);
            let text = "Removing the RDB file after full resynchronization, to comply with rdb-del-sync-files";
            remove_sync_file(plane, path, Lane::Snapshot, text);
        }
        Purpose::SyncByFile(_) => {}
        Purpose::Rewrite => {
            let written = done.then_some(plane.persistence.snapshots.last_file);
            (plane.persistence.aof).snapshot_ended(written, &mut plane.outbox);
        }
    }
    begin_next_job(plane);
}

/// Deletes the RDB file of a full resync and logs `text`, but only if `rdb-del-sync-files` is
/// set and persistence is off (no save points and no AOF).
pub(super) fn remove_sync_file(plane: &mut DataPlane, path: String, lane: Lane, text: &str) {
    let saving = &plane.env.settings.saving;
    if saving.delete_sync_files && saving.points.is_empty() && !plane.env.config.appendonly() {
        plane.outbox.log(LogLevel::Notice, text);
        let remove = DiskOperation::Remove { path };
        plane
            .outbox
            .submit_disk_op(lane, remove, DiskPurpose::Cleanup);
    }
}

/// Starts the next waiting snapshot. Queued saves come first, then an AOF rewrite, and then a
/// full resync.
pub(crate) fn begin_next_job(plane: &mut DataPlane) {
    answer_resets(plane);
    if must_wait(plane) {
        return;
    }
    // After a failed full resync, the file may be all that is left of the data.
    if let Some(purpose) = plane.persistence.snapshots.dequeue()
        && !(purpose == Purpose::Import && plane.replication.lineage.is_discarded())
    {
        begin_snapshot(plane, purpose);
    }
    if !plane.persistence.snapshots.is_busy() {
        begin_queued_rewrite(plane);
    }
    begin_sync_if_wanted(plane);
}

/// Starts the next queued snapshot, or a background save that is due because of a save point or
/// `BGSAVE SCHEDULE`.
pub(crate) fn begin_due_snapshots(plane: &mut DataPlane) {
    if must_wait(plane) {
        return;
    }
    begin_next_job(plane);
    if !plane.persistence.aof.is_rewriting()
        && plane.persistence.provenance.unloaded_keys == 0
        && !(plane.persistence.save_pause).stops_background_saves(plane.outbox.now.instant)
        && plane.persistence.snapshots.is_save_due(
            plane.persistence.dirty,
            &plane.env.settings.saving,
            &mut plane.outbox,
        )
    {
        want_snapshot(plane, Purpose::Background);
    }
}

/// Starts a snapshot for replicas that wait for a full resync, unless one is running.
pub(crate) fn begin_sync_if_wanted(plane: &mut DataPlane) {
    let now = plane.outbox.now;
    if plane.persistence.snapshots.is_busy() || must_wait(plane) {
        return;
    }
    let timed_fields = plane.keyspace.has_field_ttls();
    plane.replication.primary.set_has_field_ttls(timed_fields);
    if plane.replication.primary.snapshot_wanted(now).is_none() {
        return;
    }
    let Some(sync) = plane.replication.primary.full_sync_started(now) else {
        return;
    };
    let (target, purpose) = match sync.request.form {
        SnapshotFraming::Counted => ("disk", Purpose::SyncByFile(sync)),
        SnapshotFraming::Marked => ("replicas sockets", Purpose::Sync(sync)),
    };
    let text = format!(
        "Starting BGSAVE for SYNC with target: {target} ({} receivers, offset {})",
        sync.receivers, sync.history.offset
    );
    plane.outbox.log(LogLevel::Notice, text);
    want_snapshot(plane, purpose);
}

/// Stops sending a snapshot whose last receiver has disconnected.
pub(crate) fn sync_abandoned(plane: &mut DataPlane) {
    plane.persistence.snapshots.transfer.stop(&mut plane.outbox);
    let snapshots = &plane.persistence.snapshots;
    if snapshots.is_only_for_replicas(&plane.env.settings.saving) {
        let text = "Diskless rdb transfer, last replica dropped, killing fork child.";
        plane.outbox.log(LogLevel::Notice, text);
        cancel_job(plane);
        begin_next_job(plane);
    }
}

/// Cancels the running snapshot and returns its purpose.
fn cancel_job(plane: &mut DataPlane) -> Option<Purpose> {
    let snapshots = &mut plane.persistence.snapshots;
    snapshots.stop(&mut plane.keyspace, &mut plane.outbox)
}

/// Cancels a background save, if one is running. This does not count as a failure.
pub(crate) fn stop_background_save(plane: &mut DataPlane) {
    if plane.persistence.snapshots.background_since().is_none() {
        return;
    }
    let purpose = cancel_job(plane);
    let text = "Background saving terminated by signal 10";
    plane.outbox.log(LogLevel::Warning, text);
    if matches!(purpose, Some(Purpose::Sync(_) | Purpose::SyncByFile(_))) {
        plane.replication.primary.snapshot_failed(plane.outbox.now);
    }
    begin_next_job(plane);
}

/// Replaces the RDB file after `FLUSHALL`, so that a restart does not restore the keys.
pub(crate) fn save_flushed(plane: &mut DataPlane) {
    stop_background_save(plane);
    if !plane.env.settings.saving.points.is_empty() && !plane.is_loading() {
        want_snapshot(plane, Purpose::Flush);
    }
}

/// Like [`save_flushed`], for a node that has left its shard.
///
/// Even without save points, a full resync leaves an RDB file. It is deleted, because a restart
/// would otherwise load the keys of the former shard.
pub(crate) fn save_reset(plane: &mut DataPlane) {
    plane.persistence.has_failed_flush = false;
    // A forgotten primary still has its keys, and its manager's `FLUSHALL` saves next.
    if plane.keyspace.total_keys() == 0 {
        save_flushed(plane);
    }
    if plane.env.settings.saving.points.is_empty() && !plane.persistence.set_aside.needs_rdb_file()
    {
        remove_rdb_file(plane);
    }
}

/// Answers the successful `CLUSTER RESET` requests once the RDB file is durably replaced or deleted.
pub(crate) fn answer_resets(plane: &mut DataPlane) {
    if plane.persistence.snapshots.is_saving_flush() {
        return;
    }
    for ticket in core::mem::take(&mut plane.persistence.unanswered_resets) {
        if core::mem::take(&mut plane.persistence.has_failed_flush) {
            plane.outbox.answer(ticket, RESET_NOT_SAVED);
            continue;
        }
        let path = rdb_path(&plane.env.config);
        let sync = DiskOperation::SyncDirectoryOf { path };
        (plane.outbox).submit_disk_op(Lane::Snapshot, sync, DiskPurpose::Reset(ticket));
    }
}

/// Deletes the RDB file. The lane orders that before any later save.
pub(super) fn remove_rdb_file(plane: &mut DataPlane) {
    let path = rdb_path(&plane.env.config);
    let remove = DiskOperation::Remove { path };
    (plane.outbox).submit_disk_op(Lane::Snapshot, remove, DiskPurpose::Cleanup);
}

/// Starts the snapshot that an AOF rewrite waits for, unless another one is running or a full
/// resync has discarded the data.
pub(crate) fn begin_queued_rewrite(plane: &mut DataPlane) {
    if plane.replication.lineage.is_discarded() {
        return;
    }
    if plane.persistence.aof.wants_snapshot()
        && !plane.persistence.snapshots.is_busy()
        && !must_wait(plane)
    {
        want_snapshot(plane, Purpose::Rewrite);
        plane.persistence.aof.cut(&mut plane.outbox);
        // After `appendonly yes`, the AOF starts to accept commands here, when its first
        // rewrite begins. Enable the recording of writes at once, so that the AOF misses none.
        plane.dataset.effects.enabled |= plane.persistence.aof.is_appending();
    }
}

/// Cancels the snapshot of an abandoned AOF rewrite, and removes its file.
pub(crate) fn drop_rewrite_snapshot(plane: &mut DataPlane) {
    if plane.persistence.snapshots.is_rewriting() {
        cancel_job(plane);
        begin_next_job(plane);
    }
    let path = path_of(&plane.env.config, &plane.persistence.aof.rewrite_file());
    let remove = DiskOperation::Remove { path };
    plane
        .outbox
        .submit_disk_op(Lane::Snapshot, remove, DiskPurpose::Cleanup);
}
/// Cleans up an aborted snapshot, and then either reports its failure or retries it.
///
/// Does nothing while a dataset is loading. The cleanup may start another snapshot, which would
/// then capture incomplete data.
pub(crate) fn end_aborted_snapshot(plane: &mut DataPlane) {
    if !CowGauge::of(plane).is_aborted_and_idle() || plane.is_loading() {
        return;
    }
    match cancel_job(plane) {
        None => {}
        // Report the failure. A full resync and an AOF rewrite are retried by their own logic.
        Some(purpose @ (Purpose::Sync(_) | Purpose::SyncByFile(_) | Purpose::Rewrite)) => {
            snapshot_ended(
                plane,
                SnapshotResult {
                    purpose,
                    done: false,
                    saved: 0,
                },
            );
        }
        // Restart the save instead of reporting a failure. After a failed save, writes would be
        // refused (`stop-writes-on-bgsave-error`) until the next save point.
        Some(purpose) => {
            plane.persistence.snapshots.retry(purpose);
            begin_next_job(plane);
        }
    }
}

/// Pauses client writes if too many old values are buffered for the running snapshot.
///
/// Must not be called within a transaction. A pause stops the deletion of expired keys, so the
/// commands before and after this call would treat expired keys differently.
#[inline]
pub(crate) fn throttle_for_snapshot(plane: &mut DataPlane) {
    if CowLimiter::of(plane).begin_pause() {
        plane.pause.by_snapshot(true);
        update_slow_path(plane);
    }
}
