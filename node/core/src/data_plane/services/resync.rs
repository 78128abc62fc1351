//! The replica's side of a full resync: replaces the dataset with the primary's RDB snapshot.

use rand_core::Rng;
use shoal_config::DisklessLoad;
use shoal_keyspace::Keyspace;
use shoal_replication::History;

use super::guard::{self, Verdict};
use super::scheduler;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    DiskResult, Followup, LogLevel, SnapshotStep, path_of, rdb_path, settings,
};
use crate::data_plane::persistence::loading::{
    Accepted, Duplicates, IncomingSnapshot, LoadError, LoadFor, RdbLoader, ResyncPlan, ResyncStep,
    log_loading,
};
use crate::data_plane::persistence::provenance::Provenance;
use crate::data_plane::resharding::slot_changes::open_slots;
use crate::disk::{FileKey, Lane};
use crate::messages::ToControl;

/// Prepares to receive a snapshot of `len` bytes. If `len` is `None`, an EOF marker ends it.
pub(crate) fn begin(plane: &mut DataPlane, len: Option<u64>, history: Option<History>) {
    let empty =
        plane.keyspace.total_keys() == 0 && plane.dataset.functions.sources().next().is_none();
    let mode = match plane.env.config.repl_diskless_load() {
        DisklessLoad::OnEmptyDb if !empty => DisklessLoad::Disabled,
        // If the transfer broke, only the AOF would have the data, and it cannot be set aside.
        DisklessLoad::FlushBeforeLoad if !empty && plane.env.config.appendonly() => {
            DisklessLoad::Disabled
        }
        mode => mode,
    };
    let goal = match mode {
        DisklessLoad::Disabled => "to disk",
        _ => "to parser",
    };
    let what = match len {
        Some(len) => format!("{len} bytes from master"),
        None => "streamed RDB from master with EOF".to_owned(),
    };
    let text = format!("MASTER <-> REPLICA sync: receiving {what} {goal}");
    plane.outbox.log(LogLevel::Notice, text);
    let (now, pid) = (plane.outbox.now, plane.env.process.pid);
    let incoming = IncomingSnapshot::new(ResyncPlan {
        len,
        history,
        started: now,
        sizes: *plane.outbox.sizes,
        mode,
        has_data: !empty,
        same_history: history
            .is_some_and(|history| history.replid == plane.replication.primary.replid()),
        accepted: Accepted::new(&plane.keyspace, &plane.env),
        databases: plane.env.settings.databases,
        keyspace: settings::keyspace_config(&plane.env.config, plane.keyspace.extensions()),
        unsharded: *plane.keyspace.unsharded_databases(),
        seed: plane.env.rng.next_u64(),
        temp_path: path_of(
            &plane.env.config,
            &format!("temp-{}.{pid}.rdb", now.unix().secs()),
        ),
        target: rdb_path(&plane.env.config),
    });
    if let Some(upstream) = &mut plane.replication.upstream {
        upstream.incoming = Some(Box::new(incoming));
    }
}

/// Handles the result of a disk operation. Returns `false` if it is for another file.
pub(crate) fn file_step_done(
    plane: &mut DataPlane,
    file: FileKey,
    step: SnapshotStep,
    result: &DiskResult,
) -> bool {
    let incoming = plane.replication.incoming();
    let handled = incoming
        .is_some_and(|incoming| incoming.file_step_done(file, step, result, &mut plane.outbox));
    if handled {
        if matches!(step, SnapshotStep::Closed)
            && let Some(incoming) = plane.replication.incoming()
        {
            plane.persistence.use_rdb_file(incoming.target().into());
        }
        advance(plane);
    }
    handled
}

/// Loads or stores the snapshot bytes received from the primary. Returns when further progress
/// needs more bytes, a disk result or a timer.
pub(crate) fn advance(plane: &mut DataPlane) {
    while let Some(link) = &mut plane.replication.upstream
        && let Some(incoming) = &mut link.incoming
    {
        let (saving, outbox) = (&plane.env.settings.saving, &mut plane.outbox);
        match incoming.advance(&mut plane.keyspace, saving, outbox) {
            ResyncStep::Wait => return,
            ResyncStep::DiscardDataset => {
                let has_libraries = plane.dataset.functions.sources().next().is_some();
                let keys = plane.keyspace.total_keys().max(has_libraries.into());
                plane.persistence.provenance.unloaded_keys += keys as u64;
                discard_dataset(plane);
            }
            ResyncStep::ValidateFunctions(sources, offset) => {
                if let Err(reason) = plane.dataset.functions.try_all(&sources, outbox) {
                    let error = LoadError::Function { offset, reason };
                    fail(plane, &error.report(plane.outbox.redaction));
                }
            }
            ResyncStep::AwaitApproval => {
                let offer = incoming.offer();
                match offer.map_or(Verdict::Wait, |it| guard::check_resync(plane, &it)) {
                    Verdict::Wait => return,
                    Verdict::Refuse(reason) => refuse(plane, &reason),
                    Verdict::Proceed => {
                        if let Some(incoming) = plane.replication.incoming() {
                            incoming.approve(&mut plane.outbox);
                            if incoming.is_replacing_file() {
                                scheduler::yield_rdb_file(plane);
                            }
                        }
                    }
                }
            }
            ResyncStep::LoadFile(path) => {
                if let Some(offer) = incoming.offer() {
                    let provenance = &mut plane.persistence.provenance;
                    *provenance = Provenance::new(offer.known_ancestry(), link.node());
                    provenance.unloaded_keys = offer.keys.max(1);
                    plane.persistence.set_aside.clear_resync();
                }
                discard_dataset(plane);
                let accepted = Accepted::new(&plane.keyspace, &plane.env);
                let loader = RdbLoader::new(&accepted, Duplicates::Refused);
                let loading = &mut plane.persistence.loading;
                loading.open_rdb(path, LoadFor::Primary, loader, &mut plane.outbox);
            }
            ResyncStep::Complete => install(plane),
            ResyncStep::Fail(why) => fail(plane, &why),
        }
    }
}

/// Discards the dataset and its replication history before the primary's snapshot is loaded.
pub(crate) fn discard_dataset(plane: &mut DataPlane) {
    if let Some(sync) = &mut plane.replication.sync {
        sync.node.begin_resync();
    }
    let now = plane.outbox.now.unix();
    plane.replication.lineage.begin_resync(now);
    plane.replication.primary.abandon_history();
    if let Some(upstream) = &mut plane.replication.upstream {
        upstream.link.discard_history();
        upstream.ranking_offset = None;
    }
    // A running snapshot would keep the old keys in memory, beside the new ones.
    scheduler::stop_background_save(plane);
    if plane.persistence.snapshots.is_rewriting() {
        plane.persistence.aof.stop_rewrite(&mut plane.outbox);
    }
    let text = "MASTER <-> REPLICA sync: Flushing old data";
    plane.outbox.log(LogLevel::Notice, text);
    empty_data(plane);
    log_loading(&mut plane.outbox);
}

fn empty_data(plane: &mut DataPlane) {
    plane.keyspace.flush(None);
    plane.keyspace.set_replica(true);
    plane.dataset.functions.forget();
    plane.dataset.replica_ttl_keys.clear();
    let migrations = &mut plane.resharding.slot_migrations;
    migrations.clear_journal(plane.outbox.now);
}

/// Replaces the dataset with the snapshot that has been loaded from the primary.
fn install(plane: &mut DataPlane) {
    let Some(link) = &mut plane.replication.upstream else {
        return;
    };
    let incoming = link.incoming.as_mut();
    let Some(loader) = incoming.and_then(|incoming| incoming.loader()) else {
        return;
    };
    plane.persistence.loading.note_loaded(loader.counts);
    // If one of the new function libraries fails to load, the current ones are restored.
    let (functions, outbox) = (&mut plane.dataset.functions, &mut plane.outbox);
    let previous: Vec<Vec<u8>> = functions.sources().map(<[u8]>::to_vec).collect();
    functions.forget();
    if let Err(error) = loader.load_functions(functions, outbox) {
        functions.forget();
        for source in &previous {
            // These libraries loaded successfully before, so this cannot fail.
            let _ = functions.load(source, true, outbox);
        }
        return fail(plane, &error.report(plane.outbox.redaction));
    }
    let incoming = link.incoming.take();
    let Some(mut incoming) = incoming.and_then(|incoming| incoming.into_loaded()) else {
        return;
    };
    if let Some(keyspace) = incoming.keyspace.take() {
        let swapping = "MASTER <-> REPLICA sync: Swapping active DB with loaded DB";
        let flushing = "MASTER <-> REPLICA sync: Flushing old data";
        let text = if incoming.streamed {
            swapping
        } else {
            flushing
        };
        plane.outbox.log(LogLevel::Notice, text);
        if !incoming.streamed {
            log_loading(&mut plane.outbox);
        }
        if let Some(link) = &mut plane.replication.upstream {
            link.link.discard_history();
        }
        scheduler::stop_background_save(plane);
        replace_keyspace(plane, keyspace);
        if incoming.streamed {
            let text = "MASTER <-> REPLICA sync: Discarding old DB in background";
            plane.outbox.log(LogLevel::Notice, text);
        }
    }
    if plane.env.settings.cluster_enabled {
        let journal = &incoming.loader.metadata.journal;
        let migrations = &mut plane.resharding.slot_migrations;
        migrations.restore(plane.outbox.now, journal);
    }
    let is_set_aside = plane.persistence.set_aside.for_resync.is_some();
    finish(plane, &mut incoming.loader);
    let config = &plane.env.config;
    let restarts_from_file = plane.persistence.has_used_rdb_file(config) && !config.appendonly();
    if let Some(path) = incoming.file {
        remove_file(plane, path);
    } else if is_set_aside && restarts_from_file {
        // Until the next save, each restart would load the old data and set it aside again.
        let text = "Removing the old RDB file, because its data has been set aside";
        plane.outbox.log(LogLevel::Notice, text);
        scheduler::remove_rdb_file(plane);
    }
}

/// Swaps in `keyspace`, and frees the old one lazily.
fn replace_keyspace(plane: &mut DataPlane, mut keyspace: Keyspace) {
    let payloads = &mut plane.dataset.large_payloads;
    if payloads.forget(None, &mut plane.keyspace) {
        plane.outbox.then(Followup::ReleaseHeld);
    }
    // `CONFIG SET` may have changed the keyspace options since the new keyspace was created.
    *keyspace.options_mut() = plane.keyspace.options().clone();
    keyspace.set_unsharded_databases(*plane.keyspace.unsharded_databases());
    let mut old = core::mem::replace(&mut plane.keyspace, keyspace);
    plane.keyspace.inherit_signals(&mut old);
    plane.keyspace.take_over_from(old);
    let migrations = &mut plane.resharding.slot_migrations;
    migrations.clear_journal(plane.outbox.now);
    plane.dataset.replica_ttl_keys.clear();
}

/// Completes the full resync after the snapshot is loaded: rebuilds the AOF, and adopts the
/// primary's replication ID and offset.
pub(crate) fn finish(plane: &mut DataPlane, loader: &mut RdbLoader) {
    if let Some(link) = &mut plane.replication.upstream {
        (link.incoming, link.ranking_offset) = (None, None);
        link.has_skipped_keys = loader.counts.left_out > 0;
        let created = loader.metadata.created;
        if let Some(text) = created.and_then(|created| link.compare_clocks(created)) {
            plane.outbox.log(LogLevel::Warning, text);
        }
    }
    let context = plane.aof_context();
    plane.persistence.aof.restart(context, &mut plane.outbox);
    let Some(link) = &mut plane.replication.upstream else {
        return;
    };
    link.link
        .snapshot_loaded(plane.outbox.now, loader.metadata.stream_db);
    match link.link.history() {
        Some(history) => plane.replication.primary.adopt(history),
        // A legacy `SYNC` does not report the primary's replication ID.
        None => plane.replication.primary.adopt_without_replid(),
    }
    let ancestry = loader.ancestry().with(link.link.history());
    plane.persistence.provenance = Provenance::new(ancestry, link.node());
    plane.persistence.set_aside.clear_resync();
    let lineage = &mut plane.replication.lineage;
    lineage.finish_resync(loader.position().version);
    lineage.dialect = loader.metadata.dialect;
    lineage.empty_start = loader.metadata.empty_start;
    if link.has_skipped_keys {
        // The link stays up, because another full resync would skip the same keys.
        let reason = "the full resync has skipped keys";
        let (primary, aof) = (&mut plane.replication.primary, &mut plane.persistence.aof);
        let sync = plane.replication.sync.as_deref_mut();
        lineage.diverge(reason, primary, aof, sync, &mut plane.outbox);
    }
    if let Some(sync) = &mut plane.replication.sync {
        let is_complete = !link.has_skipped_keys;
        sync.finish_resync(is_complete, &mut plane.clients, &mut plane.outbox);
    }
    if plane.env.settings.cluster_enabled {
        // Notify the control plane that the full resync is complete, and send it the primary's
        // migrating and importing slots. Only Valkey lists those slots in its RDB file. Other
        // primaries send them in the replication stream.
        plane.outbox.send_to_control(ToControl::Copied);
        for args in open_slots(&core::mem::take(&mut loader.metadata.open_slots)) {
            plane.outbox.send_to_control(ToControl::SlotChange { args });
        }
    }
    plane.persistence.dirty += 1;
    plane.persistence.save_pause.end_leaving();
    let text = "MASTER <-> REPLICA sync: Finished with success";
    plane.outbox.log(LogLevel::Notice, text);
}

/// Deletes the RDB file received from the primary, if `rdb-del-sync-files` requires that.
pub(crate) fn remove_file(plane: &mut DataPlane, path: String) {
    let text =
        "Removing the RDB file obtained from the master. This replica has persistence disabled";
    scheduler::remove_sync_file(plane, path, Lane::Load, text);
}

/// Discards a snapshot that cannot be stored or loaded, and restarts the replication handshake.
pub(crate) fn fail(plane: &mut DataPlane, why: &str) {
    abort(plane, why);
    if let Some(link) = &mut plane.replication.upstream {
        link.failure = Some(format!(
            "Cannot load the full resync snapshot from the primary: {why}"
        ));
        link.link.snapshot_failed(plane.outbox.now);
    }
}

/// Discards a snapshot that must not replace the dataset yet, and restarts the handshake.
pub(crate) fn refuse(plane: &mut DataPlane, reason: &str) {
    if plane.replication.is_resyncing() {
        let why = format!("Keeping data that the primary may lack, because {reason}");
        fail(plane, &why);
    }
}

/// Discards the snapshot that is being received from the primary, if there is one.
pub(crate) fn abort(plane: &mut DataPlane, why: &str) {
    let link = plane.replication.upstream.as_mut();
    let Some(incoming) = link.and_then(|link| link.incoming.take()) else {
        return;
    };
    if incoming.discard(why, &mut plane.keyspace, &mut plane.outbox) {
        let loading = &mut plane.persistence.loading;
        loading.cancel_resync_load(&mut plane.outbox);
        // Part of the snapshot may already be in the keyspace, so flush it.
        empty_data(plane);
    }
}
