//! Runs the steps of loading an RDB or AOF file, and acts on the result: completes startup, answers
//! `DEBUG RELOAD`, or finishes a full resync.

use shoal_keyspace::Keyspace;
use shoal_replication::History;
use shoal_slots::{Slot, SlotSet};

use super::{
    Accepted, Content, Duplicates, FullResync, LoadChunk, LoadFor, LoadOutcome, LoadState,
    LoadedFile, RdbLoader,
};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{LogLevel, ReloadOptions, rdb_path};
use crate::data_plane::persistence::lost_data::LoadedCopy;
use crate::data_plane::persistence::position::ReplPosition;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::slot_migration::SlotMigrator;
use crate::data_plane::replication::sync::LoadedData;
use crate::data_plane::replication::{StatusReporter, link_config};
use crate::messages::{Ticket, ToControl};

impl DataPlane {
    /// Returns whether a dataset is being loaded. Most commands get a `-LOADING` error meanwhile.
    pub(crate) fn is_loading(&self) -> bool {
        LoadState::of(self).is_loading()
    }

    /// Returns whether this replica is receiving or loading the snapshot of a full resync.
    pub(crate) fn is_resyncing(&self) -> bool {
        let upstream = self.upstream.as_ref();
        upstream.is_some_and(|it| it.incoming.is_some())
    }

    /// Starts loading the RDB file for `DEBUG RELOAD`.
    pub(crate) fn reload_snapshot(&mut self, ticket: Ticket, options: ReloadOptions) {
        // A slot migration may have started while the file was being saved.
        SlotMigrator::of(self).end_for_reload();
        if options.flush {
            self.keyspace.flush(None);
            self.scripts.functions.forget();
        }
        let duplicates = if options.merge {
            Duplicates::Replace
        } else {
            Duplicates::Refused
        };
        let accepted = Accepted::new(&self.keyspace, &self.settings, &self.config);
        let (path, loader) = (rdb_path(&self.config), RdbLoader::new(accepted, duplicates));
        self.loading
            .open_rdb(path, LoadFor::Reload(ticket), loader, &mut self.outbox);
    }

    /// Loads the next chunk of the file, if a step is due.
    pub(crate) fn advance_load(&mut self) {
        let now = self.outbox.now;
        let Some(piece) = self.loading.next_chunk(now.instant, &self.settings.saving) else {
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
                let (keyspace, functions) = (&mut self.keyspace, &mut self.scripts.functions);
                loader
                    .load(keyspace, functions, budget, &mut self.outbox)
                    .map_err(LoadOutcome::Damaged)
            }
            Content::Aof(loader) => self
                .replay_chunk(loader, &bytes, budget)
                .map_err(LoadOutcome::Aof),
        };
        let (saving, outbox) = (&self.settings.saving, &mut self.outbox);
        if let Some(file) = self.loading.chunk_loaded(content, more, saving, outbox) {
            self.file_loaded(file);
        }
    }

    /// Handles the end of a load, whether it succeeded or failed.
    pub(crate) fn file_loaded(&mut self, file: LoadedFile) {
        let end = match file.content {
            Ok(Content::Rdb(mut loader)) => {
                if !self.is_replica() && !self.settings.import_mode {
                    loader.count_expired();
                    self.loading.note_loaded(loader.counts);
                }
                let finished = loader.finish();
                loader.log_lines(&mut self.outbox);
                match finished {
                    Ok(()) => {
                        SlotMigrator::of(self).restore(&loader.metadata.journal);
                        LoadOutcome::Done(loader)
                    }
                    Err(error) => LoadOutcome::Damaged(error),
                }
            }
            Ok(Content::Aof(mut loader)) => {
                loader.begin_commands();
                let replayed = self.replay_commands(&mut loader, usize::MAX);
                let outcome = replayed.map_or_else(Into::into, |_| loader.finish());
                self.aof.loaded = loader.positions;
                LoadOutcome::Aof(outcome)
            }
            Err(end) => end,
        };
        self.check_maxmemory();
        match (file.purpose, end) {
            (LoadFor::Aof, end) => self.aof.file_ended(end, file.took, &mut self.outbox),
            (LoadFor::Start, LoadOutcome::Missing) => {
                self.note_empty_start();
                self.begin_service(None);
            }
            (LoadFor::Start, LoadOutcome::Done(loader)) => {
                let seconds = file.took.as_secs_f64();
                let text = format!("DB loaded from disk: {seconds:.3} seconds");
                self.outbox.log(LogLevel::Notice, text);
                self.begin_service(Some(loader));
            }
            (LoadFor::Start, end) => {
                end.log_failure(&file.path, &mut self.outbox);
                self.outbox.fatal(end.fatal_message());
            }
            (LoadFor::Reload(ticket), LoadOutcome::Done(loader)) => {
                self.delete_expired(&loader);
                let text = "DB reloaded by DEBUG RELOAD";
                self.outbox.log(LogLevel::Notice, text);
                self.outbox.answer(ticket, "+OK\r\n");
            }
            (LoadFor::Reload(ticket), end) => {
                end.log_failure(&file.path, &mut self.outbox);
                let reply = "-ERR Error trying to load the RDB dump, check server logs.\r\n";
                self.outbox.answer(ticket, reply);
            }
            (LoadFor::Primary, end) => {
                let mut resync = FullResync::of(self);
                resync.remove_file(file.path.clone());
                if let LoadOutcome::Done(mut loader) = end {
                    resync.finish(&mut loader);
                } else {
                    end.log_failure(&file.path, resync.outbox);
                    resync.fail("the DB dump file cannot be loaded");
                }
                self.serve_link();
            }
        }
    }

    /// Keeps a primary that has started without data from erasing its replicas.
    pub(crate) fn note_empty_start(&mut self) {
        self.protect_replicas(None);
    }

    /// Makes a restarted primary wait for replicas that are ahead of `loaded`, unless a registered
    /// sync set already protects them.
    fn protect_replicas(&mut self, loaded: Option<LoadedCopy>) {
        let sync = self.sync.as_ref();
        if !self.is_replica() && sync.is_none_or(|sync| sync.node.shard().members.is_empty()) {
            let timeout = self.settings.lost_data_timeout;
            self.lost_data
                .begin(loaded, &self.view, timeout, &mut self.outbox);
        }
    }

    /// Restores the replication ID and offset from the data files. This node can then request a
    /// partial resync from its primary, and grant one to its own replicas.
    fn restore_position(&mut self, position: ReplPosition) {
        if let Some(history) = position.history {
            let is_replica = self.is_replica();
            self.primary.restore(self.outbox.now, history, is_replica);
            if let Some(upstream) = self.upstream.take() {
                let config = link_config(&self.config, &self.view);
                let (host, port, now) = (&upstream.host, upstream.port, self.outbox.now);
                let mut fresh = PrimaryLink::new(host, port, config, Some(history), now);
                fresh.link.select_db(position.stream_db);
                if let Some(node) = upstream.node() {
                    fresh.set_node(node);
                }
                self.upstream = Some(Box::new(fresh));
            }
        } else if let Some(offset) = position
            .offset()
            .filter(|it| it.0 > 0 && !self.is_replica())
        {
            // Keep the offsets of the new history comparable with those of the old one.
            let replid = self.primary.replid();
            self.primary
                .restore(self.outbox.now, History { replid, offset }, false);
        }
        self.lineage.restore(position, &self.primary);
    }

    /// Deletes the expired keys that `loader` has kept, if this node expires keys now.
    fn delete_expired(&mut self, loader: &RdbLoader) {
        self.update_slow_path();
        if !self.keyspace.is_replica() {
            let now = self.outbox.now.unix();
            for (db, key) in &loader.expired {
                self.keyspace.expire_key(*db, key, now, &mut self.effects);
            }
            self.propagate_background_effects();
        }
    }

    /// Completes startup. `loader` is present if the dataset came from an RDB file.
    pub(crate) fn begin_service(&mut self, loader: Option<Box<RdbLoader>>) {
        self.loading.end_start();
        let aof = self.aof.loaded;
        let position = loader
            .as_ref()
            .map_or_else(|| aof.position(), |it| it.position());
        self.restore_position(position);
        if aof.is_diverged() {
            self.mark_diverged("the AOF is marked as diverged, or was edited");
        }
        if let Some(offset) = position.offset().or(aof.reached_offset()) {
            let history = aof.estimated_history().or(position.history);
            self.protect_replicas(Some(LoadedCopy {
                replid: history.map(|it| it.replid),
                offset: history.map_or(offset, |it| it.offset.max(offset)),
                report_timeout: self.config.cluster_node_timeout(),
            }));
        } else if self.keyspace.total_keys() == 0 && !self.lost_data.is_lost() {
            // A previous start without data may have created these files.
            self.note_empty_start();
        }
        self.check_maxmemory();
        self.restore_incarnation(position.history.map(LoadedData::Rdb));
        if let Some(sync) = &mut self.sync {
            sync.file.keeper.finish_startup();
        }
        self.update_sync_role();
        if self.is_replica() {
            self.serve_link();
        } else if let Some(loader) = &loader {
            self.delete_expired(loader);
        }
        self.dirty = 0;
        if self.settings.cluster_enabled {
            let slots = Box::new(slots_with_keys(&self.keyspace));
            if !slots.is_empty() && loader.is_none_or(|it| it.metadata.is_from_cluster) {
                self.outbox.send_to_control(ToControl::LoadedMemberData);
            }
            self.outbox.send_to_control(ToControl::Loaded { slots });
        }
        StatusReporter::of(self).report();
        self.outbox.send_to_control(ToControl::Heartbeat);
        self.loading.accept_clients(&mut self.outbox);
        self.aof
            .check_ignored_files(rdb_path(&self.config), &mut self.outbox);
    }
}

/// Returns the slots that contain at least one key, except those whose keys are only copies.
pub(crate) fn slots_with_keys(keyspace: &Keyspace) -> SlotSet {
    Slot::all()
        .filter(|slot| !keyspace.hidden_slots().contains(*slot))
        .filter(|slot| keyspace.count_keys_in_slot(*slot) > 0)
        .collect()
}
