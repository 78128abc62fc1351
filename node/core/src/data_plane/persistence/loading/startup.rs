//! Runs the steps of loading an RDB or AOF file, and acts on the result: completes startup, answers
//! `DEBUG RELOAD`, or finishes a full resync.

use shoal_keyspace::Keyspace;
use shoal_slots::{Slot, SlotSet};

use super::{
    Accepted, Content, Duplicates, FullResync, LoadChunk, LoadFor, LoadOutcome, LoadState,
    LoadedFile, RdbLoader,
};
use crate::data_plane::persistence::files::rdb_path;
use crate::data_plane::persistence::snapshots::ReloadOptions;
use crate::data_plane::replication::slot_migration::SlotMigrator;
use crate::data_plane::replication::sync::LoadedData;
use crate::data_plane::replication::{Propagator, StatusReporter, link_config};
use crate::data_plane::{DataPlane, LogLevel, PrimaryLink};
use crate::messages::{Ticket, ToControl};

impl DataPlane {
    /// Returns whether a dataset is being loaded. Most commands get a `-LOADING` error meanwhile.
    pub(crate) fn is_loading(&self) -> bool {
        LoadState::of(self).is_loading()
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

    /// Loads the next chunk of the file, if a step is due. Loading waits while a long-running
    /// script is suspended partway.
    pub(crate) fn advance_load(&mut self) {
        if self.scripts.is_suspended() {
            return;
        }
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
                LoadOutcome::Aof(replayed.map_or_else(Into::into, |_| loader.finish()))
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
            (LoadFor::Reload(ticket), LoadOutcome::Done(_)) => {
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

    /// Keeps a primary that has started without data from erasing its replicas. A registered sync set
    /// already does that.
    pub(crate) fn note_empty_start(&mut self) {
        let sync = self.sync.as_ref();
        if sync.is_none_or(|sync| sync.node.shard().members.is_empty()) {
            let timeout = self.settings.lost_data_timeout;
            self.lost_data
                .note_empty_start(&self.view, timeout, &mut self.outbox);
        }
    }

    /// Completes startup. `loader` is present if the dataset came from an RDB file.
    pub(crate) fn begin_service(&mut self, loader: Option<Box<RdbLoader>>) {
        self.dirty = 0;
        self.loading.end_start();
        self.check_maxmemory();
        let history = loader
            .as_ref()
            .and_then(|loader| Some((loader.metadata.history()?, loader.metadata.stream_db?)));
        if let Some((history, stream_db)) = history {
            // Restore the replication ID and offset from the RDB file. This node can then request a
            // partial resync from its primary, and grant one to its own replicas.
            let is_replica = self.is_replica();
            self.primary.restore(self.outbox.now, history, is_replica);
            if let Some(upstream) = self.upstream.take() {
                let config = link_config(&self.config, &self.view);
                let (host, port, now) = (&upstream.host, upstream.port, self.outbox.now);
                let mut fresh = PrimaryLink::new(host, port, config, Some(history), now);
                fresh.link.select_db(stream_db);
                if let Some(node) = upstream.node() {
                    fresh.set_node(node);
                }
                self.upstream = Some(Box::new(fresh));
            }
        }
        self.restore_incarnation(history.map(|(history, _)| LoadedData::Rdb(history)));
        if let Some(sync) = &mut self.sync {
            sync.file.finish_startup();
        }
        self.update_sync_role();
        if self.is_replica() {
            self.serve_link();
        } else if let Some(loader) = &loader {
            // Keys that had expired were not loaded, but a replica that does a partial resync still
            // has them. Propagate their deletion.
            let lazy = self.settings.lazy_expire;
            for (db, key) in &loader.expired {
                Propagator::of(self).delete(*db, key, lazy);
            }
        }
        if self.settings.cluster_enabled {
            let slots = Box::new(slots_with_keys(&self.keyspace));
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
