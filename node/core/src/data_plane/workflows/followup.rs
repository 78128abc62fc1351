//! Handles the requests that components queue for each other in the [`Outbox`](super::Outbox).

use super::control::apply_control;
use super::load::{begin_service, note_empty_start};
use super::set_aside::set_aside_ended;
use super::{
    advance_key_migrations, become_primary, follow, reload_snapshot, run_shutdown_step, submit,
};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Followup, Target, rdb_path};
use crate::data_plane::clients::Blocked;
use crate::data_plane::execution::continue_operation;
use crate::data_plane::execution::scripts::busy::resume_script;
use crate::data_plane::gate::Input;
use crate::data_plane::persistence::aof::AofLoader;
use crate::data_plane::persistence::loading::{Accepted, Content, Duplicates, LoadFor, RdbLoader};
use crate::data_plane::persistence::shutdown::ShutdownStep;
use crate::data_plane::persistence::snapshots::Purpose;
use crate::data_plane::replication::sync::LoadedData;
use crate::data_plane::services::{check_maxmemory, scheduler, update_slow_path};
use crate::messages::ToData;

/// Handles the start or end of a client pause: updates the replication state, and retries the
/// migrations and commands that were waiting.
pub(crate) fn pause_changed(plane: &mut DataPlane) {
    // A `PING` during the final save would put the replicas ahead of the files.
    let is_frozen = plane.pause.for_failover() || plane.persistence.shutdown.is_saving();
    plane.replication.primary.set_paused(is_frozen);
    advance_key_migrations(plane);
    plane.pause.release(&mut plane.clients, &plane.outbox);
}

/// Handles the queued [`Followup`] requests of the data plane's components, in order. Then
/// recomputes the `SlowPath` flags, which the requests may have affected.
pub(crate) fn follow_up(plane: &mut DataPlane) {
    while let Some(followup) = plane.outbox.next_followup() {
        submit(plane, Input::Followup(followup));
    }
    update_slow_path(plane);
}

pub(super) fn apply_followup(plane: &mut DataPlane, followup: Followup) {
    match followup {
        Followup::Answer { ticket, reply } => {
            plane.outbox.record_answer(ticket, &reply);
            plane.resharding.slot_changes.note_answered(ticket);
            plane.gate.note_answered(ticket);
            if plane.executor.scripts.awaits(ticket).is_some() {
                return resume_script(plane, Some(&reply));
            }
            if let Some(client) = plane.clients.waiting().client_for(ticket) {
                let blocked = plane.clients.unblock(client, plane.outbox.now.instant);
                let start = plane.clients.output_len(client);
                plane
                    .clients
                    .reply_late(client, &mut plane.outbox, |writer| writer.raw(&reply));
                // `MIGRATE` has deleted keys, unlike the other commands that wait here.
                if !matches!(blocked, Some(Blocked::Migrate(_))) {
                    plane.clients.exempt_output(client, start);
                }
            }
            if plane.gate.awaits(ticket) {
                continue_operation(plane);
            }
        }
        Followup::CloseAfterReply(client) => plane.clients.close_after_reply(client),
        Followup::ReleaseHeld => plane.pause.release(&mut plane.clients, &plane.outbox),
        Followup::PauseForFailover { until } => {
            apply_control(plane, ToData::PauseWrites { until });
        }
        Followup::Follow(Target { host, port }) => follow(plane, &host, port),
        Followup::BecomePrimary => become_primary(plane),
        Followup::HoldWrites(hold) => {
            plane.pause.by_handover(hold);
            pause_changed(plane);
        }
        Followup::PauseForDisk(slow) => {
            plane.pause.by_disk(slow);
            if !slow {
                pause_changed(plane);
            }
        }
        Followup::BeginRewriteSnapshot => scheduler::begin_queued_rewrite(plane),
        Followup::DropRewriteSnapshot => scheduler::drop_rewrite_snapshot(plane),
        Followup::LoadAofFile { path, old, part } => {
            let accepted = Accepted::new(&plane.keyspace, &plane.env);
            let loader = AofLoader::new(
                accepted,
                plane.env.settings.databases,
                old,
                plane.persistence.aof.loaded,
            );
            let content = Content::Aof(Box::new(loader));
            let loading = &mut plane.persistence.loading;
            loading.open(path, LoadFor::Aof, content, part, &mut plane.outbox);
        }
        Followup::LoadSavedSnapshot => {
            let accepted = Accepted::new(&plane.keyspace, &plane.env);
            let loader = RdbLoader::new(&accepted, Duplicates::Refused);
            let path = rdb_path(&plane.env.config);
            let loading = &mut plane.persistence.loading;
            loading.open_rdb(path, LoadFor::Start, loader, &mut plane.outbox);
        }
        Followup::ReloadSnapshot(ticket, options) => {
            reload_snapshot(plane, ticket, options);
            scheduler::begin_next_job(plane);
        }
        Followup::FinalSnapshotEnded { done } => {
            let step = plane.persistence.shutdown.saved(done, &mut plane.outbox);
            run_shutdown_step(plane, step);
            scheduler::begin_next_job(plane);
        }
        Followup::OpenAof => {
            // Opening creates missing files, which must not pass for the complete data.
            let loaded = plane.persistence.aof.loaded_size().map(LoadedData::Aof);
            if let Some(sync) = &mut plane.replication.sync {
                sync.restore_incarnation(loaded, &mut plane.outbox);
            }
            let empty = scheduler::rdb_writer(plane, Purpose::Rewrite).finish();
            let losses = scheduler::snapshot_header(plane).loss_records();
            plane.persistence.aof.open(empty, losses, &mut plane.outbox);
        }
        Followup::BeginService { empty } => {
            if empty {
                note_empty_start(plane);
            }
            begin_service(plane, None);
            plane.persistence.aof.remove_history(&mut plane.outbox);
        }
        Followup::ReloadAof => {
            plane.keyspace.flush(None);
            plane.dataset.functions.forget();
            plane.persistence.aof.begin_reload(&mut plane.outbox);
        }
        Followup::AofReloaded { loaded } => {
            if loaded {
                plane.persistence.dirty = 0;
            }
            check_maxmemory(plane);
        }
        Followup::SetAsideEnded { done } => set_aside_ended(plane, done),
        Followup::ContinueShutdown => run_shutdown_step(plane, ShutdownStep::SaveSnapshot),
    }
}
