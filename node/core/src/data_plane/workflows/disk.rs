//! Writes the AOF buffer, and routes the result of each disk operation to the component that
//! requested it. Nothing is retried here.

use super::follow_up;
use super::link::serve_link;
use super::load::file_loaded;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{AofPurpose, DiskPurpose, Followup, rdb_path};
use crate::data_plane::clients::acl::AclFile;
use crate::data_plane::services::{guard, resync, scheduler, unblock};
use crate::disk::{DiskAnswer, DiskErrorKind};

pub(super) fn apply_disk_result(plane: &mut DataPlane, purpose: DiskPurpose, answer: DiskAnswer) {
    let (result, took) = (answer.result, answer.took);
    match purpose {
        DiskPurpose::Cleanup => {}
        DiskPurpose::Acl {
            step,
            ticket,
            is_sentinel_port,
        } => {
            let sentinel = plane.sentinel.as_mut().filter(|_| is_sentinel_port);
            let access = sentinel.map_or(&mut plane.registry.access, |it| &mut it.access);
            let path = access.file_path(&plane.env.config).unwrap_or_default();
            let file = AclFile::new(access, path, plane.env.process.pid, ticket);
            let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
            file.step_done(step, result, access, clients, outbox);
        }
        DiskPurpose::Aof(purpose) => {
            if matches!(purpose, AofPurpose::Sync { .. } | AofPurpose::Write(_)) {
                plane.outbox.disk_watch.record(took);
            }
            let context = plane.aof_context();
            let aof = &mut plane.persistence.aof;
            aof.handle_result(purpose, result, took, context, &mut plane.outbox);
        }
        DiskPurpose::Incarnation(step) => {
            if let Some(sync) = &mut plane.replication.sync {
                sync.file.handle_result(step, result, &mut plane.outbox);
            }
        }
        DiskPurpose::IgnoredFile(what) => {
            let empty = plane.keyspace.total_keys() == 0 && !plane.is_replica();
            let (path, outbox) = (rdb_path(&plane.env.config), &mut plane.outbox);
            let aof = &plane.persistence.aof;
            aof.report_ignored_file(what, &result, &path, empty, outbox);
        }
        DiskPurpose::Snapshot { file, step } => {
            if resync::file_step_done(plane, file, step, &result) {
                return serve_link(plane);
            }
            plane.persistence.set_aside.note_result(&result);
            let (config, outbox) = (&plane.env.config, &mut plane.outbox);
            let snapshots = &mut plane.persistence.snapshots;
            if let Some(ended) = snapshots.step_done(file, step, result, config, outbox) {
                scheduler::snapshot_ended(plane, ended);
            }
        }
        DiskPurpose::Reset(ticket) => {
            let reply = result.map_or(scheduler::RESET_NOT_SAVED, |_| "+OK\r\n");
            plane.outbox.answer(ticket, reply);
        }
        DiskPurpose::SetAsideList => {
            let is_first = plane.persistence.dispute_file.is_searching();
            super::comparison::restore_dispute(plane, &result);
            plane.persistence.set_aside.handle_list(result);
            // A full resync may be waiting for this listing.
            if is_first && plane.replication.incoming().is_some() {
                resync::advance(plane);
                serve_link(plane);
            }
        }
        DiskPurpose::DisputeFile => {
            (plane.persistence.dispute_file).handle_created(&result, &mut plane.outbox);
        }
        DiskPurpose::UnloadedRename => {
            (plane.persistence.set_aside).handle_renamed(result, &mut plane.outbox);
        }
        DiskPurpose::SetAsideRename => {
            plane.persistence.set_aside.note_result(&result);
            let is_missing = matches!(&result, Err(it) if it.kind == DiskErrorKind::NotFound);
            if is_missing {
                plane.persistence.set_aside.note_no_file();
            }
            let done = result.is_ok() || is_missing;
            plane.outbox.then(Followup::SetAsideEnded { done });
        }
        DiskPurpose::Transfer { file, step } => {
            let (primary, outbox) = (&mut plane.replication.primary, &mut plane.outbox);
            plane
                .persistence
                .snapshots
                .transfer
                .step_done(file, step, result, primary, outbox);
        }
        DiskPurpose::Spool { file, step } => {
            let (primary, outbox) = (&mut plane.replication.primary, &mut plane.outbox);
            (plane.replication.flow.spool).step_done(file, step, result, primary, outbox);
        }
        DiskPurpose::Load { file, step } => {
            let (saving, outbox) = (&plane.env.settings.saving, &mut plane.outbox);
            let loading = &mut plane.persistence.loading;
            if let Some(file) = loading.step_done(file, step, result, saving, outbox) {
                file_loaded(plane, file);
            }
        }
    }
}

/// Writes the AOF buffer and updates the clients that wait for an fsync. Runs at the end of
/// every call that the I/O driver makes into the data plane.
#[inline]
pub(super) fn flush_aof(plane: &mut DataPlane) {
    guard::track(plane);
    plane
        .replication
        .record_position(&mut plane.persistence, &plane.env.settings, false);
    if plane.persistence.aof.wants_flush() {
        let context = plane.aof_context();
        plane.persistence.aof.flush(context, &mut plane.outbox);
        if plane.outbox.has_followups() {
            follow_up(plane);
        }
    }
    if let Some(upstream) = &mut plane.replication.upstream {
        let synced = plane.persistence.aof.synced_offset(upstream.offset());
        upstream.link.set_fsynced(synced);
    } else if plane.replication.sync.is_some() {
        // Record the offset that the next fsync will cover, because the commit waits for it.
        let aof = &mut plane.persistence.aof;
        aof.synced_offset(plane.replication.primary.offset());
    }
    if plane.persistence.aof.take_sync_progress() {
        unblock::poll_waits(plane);
    }
}
