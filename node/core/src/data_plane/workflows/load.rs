//! Runs the steps of loading an RDB or AOF file, and acts on the result: completes startup, answers
//! `DEBUG RELOAD`, or finishes a full resync.

use core::time::Duration;

use shoal_config::options;
use shoal_keyspace::Keyspace;
use shoal_replication::History;
use shoal_slots::{Instant, ReplOffset, Slot, SlotSet};

use super::link::serve_link;
use super::options::share_budget;
use super::role::mark_diverged;
use super::sync::update_sync_role;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Followup, LogLevel, ReloadOptions, rdb_path};
use crate::data_plane::execution::{replay_chunk, replay_commands};
use crate::data_plane::persistence::loading::{
    Accepted, Content, Duplicates, LoadChunk, LoadError, LoadFor, LoadOutcome, LoadedFile,
    RdbLoader,
};
use crate::data_plane::persistence::lost_data::LoadedCopy;
use crate::data_plane::persistence::position::ReplPosition;
use crate::data_plane::persistence::provenance::Provenance;
use crate::data_plane::persistence::set_aside::SetAside;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::sync::LoadedData;
use crate::data_plane::replication::{StatusReporter, link_config};
use crate::data_plane::resharding::slot_migration::SlotMigrator;
use crate::data_plane::services::{
    budget, check_maxmemory, propagate_background_effects, resync, update_slow_path,
};
use crate::messages::{Ticket, ToControl};

/// Returns the slots that contain at least one key, except those whose keys are only copies.
pub(super) fn slots_with_keys(keyspace: &Keyspace) -> SlotSet {
    Slot::all()
        .filter(|slot| !keyspace.hidden_slots().contains(*slot))
        .filter(|slot| keyspace.count_keys_in_slot(*slot) > 0)
        .collect()
}

/// Starts loading the RDB file for `DEBUG RELOAD`.
pub(crate) fn reload_snapshot(plane: &mut DataPlane, ticket: Ticket, options: ReloadOptions) {
    // A slot migration may have started while the file was being saved.
    SlotMigrator::of(plane).end_for_reload();
    plane.replication.stream.has_unreplicated_writes |= !plane.is_replica();
    if options.flush {
        plane.keyspace.flush(None);
        plane.dataset.functions.forget();
    }
    let duplicates = if options.merge {
        Duplicates::Replace
    } else {
        Duplicates::Refused
    };
    let accepted = Accepted::new(&plane.keyspace, &plane.env);
    let (path, loader) = (
        rdb_path(&plane.env.config),
        RdbLoader::new(&accepted, duplicates),
    );
    let loading = &mut plane.persistence.loading;
    loading.open_rdb(path, LoadFor::Reload(ticket), loader, &mut plane.outbox);
}

/// Returns the time of the next step of a load.
///
/// An AOF repeats the fragmentation of its writes, much faster than they were made, and its next
/// command may need all the memory of the deleted keys. The load therefore waits for a pass of
/// defragmentation, and makes one step per cron tick between the passes.
#[inline]
pub(super) fn load_due(plane: &DataPlane) -> Option<Instant> {
    let due = plane.persistence.loading.due(&plane.env.settings.saving)?;
    let (budget, waste) = (&plane.dataset.budget, plane.dataset.defrag.avoidable());
    match (budget.is_pressed_by(waste) || budget.is_cramped_by(waste)) && !plane.gate.is_closed() {
        true if plane.dataset.defrag.due().is_some() => None,
        true => Some(due.max(plane.schedule.next_cron)),
        false => Some(due),
    }
}

/// Loads the next chunk of the file, if a step is due.
pub(super) fn advance_load(plane: &mut DataPlane) {
    let now = plane.outbox.now;
    let loading = &mut plane.persistence.loading;
    let step_len = plane.outbox.sizes.load_step;
    let Some(piece) = loading.next_chunk(now.instant, &plane.env.settings.saving, step_len) else {
        return;
    };
    let LoadChunk {
        mut content,
        bytes,
        budget,
    } = piece;
    let more = match &mut content {
        Content::Rdb(loader) => {
            loader.feed(&bytes);
            let (keyspace, functions) = (&mut plane.keyspace, &mut plane.dataset.functions);
            loader
                .load(keyspace, functions, budget, &mut plane.outbox)
                .map_err(LoadOutcome::Damaged)
        }
        Content::Aof(loader) => {
            replay_chunk(plane, loader, &bytes, budget).map_err(LoadOutcome::Aof)
        }
        Content::Footer(check) => {
            check.feed(&bytes);
            Ok(false)
        }
    };
    let more = match more {
        Err(failure) if needs_footer_check(plane, &content, &failure) => {
            let loading = &mut plane.persistence.loading;
            return loading.check_footer(failure, &mut plane.outbox);
        }
        more => more,
    };
    let (saving, outbox) = (&plane.env.settings.saving, &mut plane.outbox);
    let loading = &mut plane.persistence.loading;
    if let Some(file) = loading.chunk_loaded(content, more, saving, outbox) {
        file_loaded(plane, file);
    } else {
        budget::check_budget(plane, true);
    }
}

/// Returns whether `failure` may be damage from which this node would recover by itself. Other nodes
/// exit in either case, so they need not wait for a second reading.
fn needs_footer_check(plane: &DataPlane, content: &Content, failure: &LoadOutcome) -> bool {
    plane.persistence.loading.is_starting()
        && plane.env.config.read(options::CLUSTER_MANAGED)
        && plane.env.settings.saving.checksum
        && !content.may_have_preamble()
        && failure.rdb_error().is_some_and(LoadError::may_be_damage)
}

/// Handles the end of a load, whether it succeeded or failed.
pub(super) fn file_loaded(plane: &mut DataPlane, file: LoadedFile) {
    let end = match file.content {
        Ok(Content::Rdb(mut loader)) => {
            if !plane.is_replica() && !plane.env.settings.import_mode {
                loader.count_expired();
                plane.persistence.loading.note_loaded(loader.counts);
            }
            let finished = loader.finish();
            loader.log_lines(&mut plane.outbox);
            match finished {
                Ok(()) => {
                    SlotMigrator::of(plane).restore(&loader.metadata.journal);
                    LoadOutcome::Done(loader)
                }
                Err(error) => LoadOutcome::Damaged(error),
            }
        }
        Ok(Content::Aof(mut loader)) => {
            loader.begin_commands();
            let replayed = replay_commands(plane, &mut loader, usize::MAX);
            let outcome = replayed.map_or_else(Into::into, |_| loader.finish());
            plane.persistence.aof.loaded = loader.positions;
            LoadOutcome::Aof(outcome)
        }
        Ok(Content::Footer(check)) => check.finish(&file.path, &mut plane.outbox),
        Err(end) => end,
    };
    check_maxmemory(plane);
    match (file.purpose, end) {
        (LoadFor::Aof, end) => plane
            .persistence
            .aof
            .file_ended(end, file.took, &mut plane.outbox),
        (LoadFor::Start, LoadOutcome::Missing) => {
            record_empty_start(plane);
            if plane.persistence.aof.is_loading() {
                return plane.outbox.then(Followup::OpenAof);
            }
            note_empty_start(plane);
            begin_service(plane, None);
        }
        (LoadFor::Start, LoadOutcome::Done(loader)) => {
            let seconds = file.took.as_secs_f64();
            let text = format!("DB loaded from disk: {seconds:.3} seconds");
            plane.outbox.log(LogLevel::Notice, text);
            plane.persistence.use_rdb_file(file.path.clone());
            plane
                .persistence
                .aof
                .handle_loaded_snapshot(&mut plane.outbox);
            begin_service(plane, Some(loader));
        }
        (LoadFor::Start, end) => {
            end.log_failure(&file.path, &mut plane.outbox);
            plane.outbox.has_damaged_files = end.is_corrupt();
            plane.outbox.fatal(end.fatal_message());
        }
        (LoadFor::Reload(ticket), LoadOutcome::Done(loader)) => {
            delete_expired(plane, &loader);
            let text = "DB reloaded by DEBUG RELOAD";
            plane.outbox.log(LogLevel::Notice, text);
            plane.outbox.answer(ticket, "+OK\r\n");
        }
        (LoadFor::Reload(ticket), end) => {
            end.log_failure(&file.path, &mut plane.outbox);
            let reply = "-ERR Error trying to load the RDB dump, check server logs.\r\n";
            plane.outbox.answer(ticket, reply);
        }
        (LoadFor::Primary, end) => {
            resync::remove_file(plane, file.path.clone());
            if let LoadOutcome::Done(mut loader) = end {
                resync::finish(plane, &mut loader);
            } else {
                end.log_failure(&file.path, &mut plane.outbox);
                resync::fail(plane, "the DB dump file cannot be loaded");
            }
            serve_link(plane);
        }
    }
}

/// Records that startup has found no data file, unless the node is known to have had no data.
fn record_empty_start(plane: &mut DataPlane) {
    let is_new_member = plane.env.settings.cluster_enabled
        && !plane.is_replica()
        && plane.env.view.my_slots().is_empty();
    plane.replication.lineage.empty_start = (!is_new_member).then(|| plane.outbox.now.unix());
}

/// Keeps a primary that has started without data from erasing its replicas.
pub(super) fn note_empty_start(plane: &mut DataPlane) {
    protect_replicas(plane, None);
}

/// Makes a restarted primary wait for replicas that are ahead of `loaded`, unless a registered
/// sync set already protects them.
fn protect_replicas(plane: &mut DataPlane, loaded: Option<LoadedCopy>) {
    if !plane.is_replica() && !plane.replication.has_sync_set() {
        let timeout = plane.env.settings.lost_data_timeout;
        let lost_data = &mut plane.persistence.lost_data;
        lost_data.begin(loaded, &plane.env.view, timeout, &mut plane.outbox);
    }
}

/// Returns the time for which a restarted primary waits for a node that may have newer data.
pub(super) fn report_timeout(plane: &DataPlane) -> Duration {
    match plane.persistence.provenance.has_lost_aof {
        true => plane.env.settings.lost_data_timeout,
        false => plane.env.config.cluster_node_timeout(),
    }
}

/// Restores the replication ID and offset from the data files. This node can then request a
/// partial resync from its primary, and grant one to its own replicas.
fn restore_position(plane: &mut DataPlane, position: ReplPosition) {
    let is_replica = plane.is_replica();
    // Without an exact position, a replica still has a copy to offer to a primary that lost its own.
    let reached = position.reached().filter(|_| is_replica);
    let renamed = || Some(plane.replication.primary.rename(reached?));
    if let Some(history) = position.history.or_else(renamed) {
        let primary = &mut plane.replication.primary;
        primary.restore(plane.outbox.now, history, is_replica);
        if let Some(upstream) = plane.replication.upstream.take() {
            let config = link_config(&plane.env);
            let (host, port, now) = (&upstream.host, upstream.port, plane.outbox.now);
            let mut fresh = PrimaryLink::new(host, port, config, Some(history), now);
            fresh.link.select_db(position.stream_db);
            if plane.clients.management.is_some() && plane.replication.sync.is_none() {
                let (own, primary) = (&plane.persistence.provenance, &plane.replication.primary);
                fresh.ranking_offset = own.has_led(primary).then(|| own.settled());
                // A primary that has lost its files begins a history at offset 0.
                fresh.has_loaded_copy = plane.persistence.aof.is_appending()
                    && (!own.has_led(primary) || history.offset.0 > 0);
            }
            if let Some(node) = upstream.node() {
                fresh.set_node(node);
            }
            plane.replication.upstream = Some(Box::new(fresh));
        }
    } else if let Some(offset) = position.offset().filter(|it| it.0 > 0 && !is_replica) {
        // Keep the offsets of the new history comparable with those of the old one.
        let replid = plane.replication.primary.replid();
        let primary = &mut plane.replication.primary;
        primary.restore(plane.outbox.now, History { replid, offset }, false);
    }
    let lineage = &mut plane.replication.lineage;
    lineage.restore(position, &plane.replication.primary);
}

/// Restores the provenance from the data files, and looks for set-aside files.
fn restore_provenance(plane: &mut DataPlane, loader: Option<&RdbLoader>) {
    let aof = &plane.persistence.aof.loaded;
    let ancestry = loader.map_or_else(|| aof.ancestry(), RdbLoader::ancestry);
    let source = plane.replication.upstream.as_ref().and_then(|it| it.node());
    let mut provenance = Provenance::new(ancestry, source);
    // The writes after the last annotation have no exact offset.
    if let Some((latest, end)) = ancestry.latest().zip(aof.estimated_history()) {
        provenance.advance(latest, end.offset);
    }
    // A replica with newer writes than the winner would normally have won the election itself.
    if source.is_some()
        && !provenance.has_led(&plane.replication.primary)
        && plane
            .replication
            .sync
            .as_ref()
            .is_none_or(|it| !it.commits_all())
    {
        provenance.settle(provenance.last_write());
    }
    let position = loader.map_or_else(|| aof.position(), RdbLoader::position);
    provenance.has_unplaced_writes = position.history.is_none();
    provenance.has_consent = plane.persistence.provenance.has_consent;
    provenance.is_disputed = plane.persistence.provenance.is_disputed;
    provenance.is_catching_up = plane.env.settings.cluster_enabled;
    provenance.has_lost_aof = plane.persistence.aof.awaits_base() || aof.has_lost_aof;
    plane.persistence.provenance = provenance;
    SetAside::list(&plane.env.config, &mut plane.outbox);
}

/// Deletes the expired keys that `loader` has kept, if this node expires keys now.
fn delete_expired(plane: &mut DataPlane, loader: &RdbLoader) {
    update_slow_path(plane);
    if !plane.keyspace.is_replica() {
        let now = plane.outbox.now.unix();
        for (db, key) in &loader.expired {
            plane
                .keyspace
                .expire_key(*db, key, now, &mut plane.dataset.effects);
        }
        propagate_background_effects(plane);
    }
}

/// Completes startup. `loader` is present if the dataset came from an RDB file.
pub(super) fn begin_service(plane: &mut DataPlane, loader: Option<Box<RdbLoader>>) {
    plane.persistence.loading.end_start();
    plane.persistence.dispute_file.begin_search();
    restore_provenance(plane, loader.as_deref());
    let aof = plane.persistence.aof.loaded;
    let position = loader
        .as_ref()
        .map_or_else(|| aof.position(), |it| it.position());
    restore_position(plane, position);
    let stored = (loader.as_ref()).map_or(aof.empty_start, |it| it.metadata.empty_start);
    let lineage = &mut plane.replication.lineage;
    lineage.empty_start = lineage.empty_start.or(stored);
    if let Some(time) = aof.imported_empty_start {
        (plane.resharding.slot_migrations).restore_empty_start(plane.outbox.now, time);
    }
    let has_lost_aof = plane.persistence.provenance.has_lost_aof;
    if let Some(upstream) = &mut plane.replication.upstream {
        upstream.has_lost_aof = has_lost_aof;
    }
    if aof.is_diverged() {
        mark_diverged(plane, "the AOF is marked as diverged, or was edited");
    }
    let has_keys = plane.keyspace.total_keys() > 0;
    // Keys without a position may be outdated too, unless an operator has chosen them.
    let unknown = (has_keys && !aof.is_edited()).then_some(ReplOffset(0));
    if let Some(offset) = position.offset().or(aof.reached_offset()).or(unknown) {
        let history = aof.estimated_history().or(position.reached());
        let report_timeout = report_timeout(plane);
        protect_replicas(
            plane,
            Some(LoadedCopy {
                replid: history.map(|it| it.replid),
                offset: history.map_or(offset, |it| it.offset.max(offset)),
                report_timeout,
            }),
        );
    } else if !has_keys && !plane.persistence.lost_data.is_lost() {
        // A previous start without data may have created these files.
        note_empty_start(plane);
    }
    check_maxmemory(plane);
    if let Some(sync) = &mut plane.replication.sync {
        let loaded = position.history.map(LoadedData::Rdb);
        sync.restore_incarnation(loaded, &mut plane.outbox);
        sync.file.keeper.finish_startup();
    }
    update_sync_role(plane);
    if plane.is_replica() {
        serve_link(plane);
    } else if let Some(loader) = &loader {
        delete_expired(plane, loader);
    }
    plane.persistence.dirty = 0;
    if plane.env.settings.cluster_enabled {
        plane.keyspace.place_all_keys();
        let slots = Box::new(slots_with_keys(&plane.keyspace));
        if !slots.is_empty() && loader.is_none_or(|it| it.metadata.is_from_cluster) {
            plane.outbox.send_to_control(ToControl::LoadedMemberData);
        }
        plane.outbox.send_to_control(ToControl::Loaded { slots });
    }
    StatusReporter::of(plane).report();
    plane.outbox.send_to_control(ToControl::Heartbeat);
    plane.persistence.loading.accept_clients(&mut plane.outbox);
    plane
        .persistence
        .aof
        .check_ignored_files(rdb_path(&plane.env.config), &mut plane.outbox);
    share_budget(plane);
}
