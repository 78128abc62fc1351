//! The replica's side of a full resync: replaces the dataset with the primary's RDB snapshot.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;
use shoal_config::{Config, DisklessLoad};
use shoal_keyspace::{Effects, Keyspace};
use shoal_replication::{History, Primary};

use super::incoming::{ResyncPlan, ResyncStep, log_loading};
use super::{Accepted, Duplicates, IncomingSnapshot, LoadError, LoadFor, Loading, RdbLoader};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    DiskResult, Followup, LogLevel, Outbox, ProcessInfo, Settings, SnapshotStep, path_of, rdb_path,
    settings,
};
use crate::data_plane::clients::Clients;
use crate::data_plane::dataset::large_payloads::LargePayloads;
use crate::data_plane::dataset::replica_ttl_keys::ReplicaTtlKeys;
use crate::data_plane::dataset::scripts::Scripting;
use crate::data_plane::persistence::aof::{Aof, AofContext};
use crate::data_plane::persistence::snapshots::{Scheduler, Snapshots};
use crate::data_plane::replication::lineage::Lineage;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::slot_changes::open_slots;
use crate::data_plane::replication::slot_migration::SlotMigrations;
use crate::data_plane::replication::stream::Stream;
use crate::data_plane::replication::sync::SyncReplication;
use crate::disk::{FileKey, Lane};
use crate::messages::ToControl;

context! {
    /// A borrowed view of the data plane that receives and loads the RDB snapshot of a full resync.
    pub(crate) struct FullResync from DataPlane {
        mut {
            upstream: Option<Box<PrimaryLink>>, loading: Loading, scripts: Scripting,
            replica_ttl_keys: ReplicaTtlKeys, large_payloads: LargePayloads, rng: Pcg64Mcg,
            slot_migrations: SlotMigrations, sync: Option<Box<SyncReplication>>, lineage: Lineage,
            // The fields below are needed to build a snapshot `Scheduler`. A full resync uses the
            // `Scheduler` to cancel any background save of the old dataset.
            snapshots: Snapshots, keyspace: Keyspace, primary: Primary, aof: Aof, dirty: u64,
            effects: Effects, clients: Clients, outbox: Outbox,
        }
        ref { stream: Stream, settings: Settings, config: Config, process: ProcessInfo }
    }
}

impl FullResync<'_> {
    /// Prepares to receive a snapshot of `len` bytes. If `len` is `None`, an EOF marker ends it.
    pub(crate) fn begin(&mut self, len: Option<u64>, history: Option<History>) {
        let empty =
            self.keyspace.total_keys() == 0 && self.scripts.functions.sources().next().is_none();
        let mode = match self.config.repl_diskless_load() {
            DisklessLoad::OnEmptyDb if !empty => DisklessLoad::Disabled,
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
        self.outbox.log(LogLevel::Notice, text);
        let (now, pid) = (self.outbox.now, self.process.pid);
        let incoming = IncomingSnapshot::new(ResyncPlan {
            len,
            started: now,
            mode,
            same_history: history.is_some_and(|history| history.replid == self.primary.replid()),
            accepted: Accepted::new(self.keyspace, self.settings, self.config),
            databases: self.settings.databases,
            keyspace: settings::keyspace_config(self.config),
            seed: self.rng.next_u64(),
            temp_path: path_of(
                self.config,
                &format!("temp-{}.{pid}.rdb", now.unix().secs()),
            ),
            target: rdb_path(self.config),
        });
        if let Some(upstream) = &mut self.upstream {
            upstream.incoming = Some(Box::new(incoming));
        }
    }

    /// Handles the result of a disk operation. Returns `false` if it is for another file.
    pub(crate) fn file_step_done(
        &mut self,
        file: FileKey,
        step: SnapshotStep,
        result: &DiskResult,
    ) -> bool {
        let upstream = self.upstream.as_mut();
        let incoming = upstream.and_then(|upstream| upstream.incoming.as_mut());
        let handled = incoming
            .is_some_and(|incoming| incoming.file_step_done(file, step, result, self.outbox));
        if handled {
            self.advance();
        }
        handled
    }

    /// Loads or stores the snapshot bytes received from the primary. Returns when further progress
    /// needs more bytes, a disk result or a timer.
    pub(crate) fn advance(&mut self) {
        while let Some(link) = &mut self.upstream
            && let Some(incoming) = &mut link.incoming
        {
            let (saving, outbox) = (&self.settings.saving, &mut *self.outbox);
            match incoming.advance(self.keyspace, saving, outbox) {
                ResyncStep::Wait => return,
                ResyncStep::DiscardDataset => self.discard_dataset(),
                ResyncStep::ValidateFunctions(sources, offset) => {
                    match self.scripts.functions.try_all(&sources, outbox) {
                        Ok(()) => incoming.functions_accepted(outbox),
                        Err(reason) => {
                            let error = LoadError::Function { offset, reason };
                            self.fail(&error.report(self.outbox.redaction));
                        }
                    }
                }
                ResyncStep::LoadFile(path) => {
                    self.discard_dataset();
                    let accepted = Accepted::new(self.keyspace, self.settings, self.config);
                    let loader = RdbLoader::new(accepted, Duplicates::Refused);
                    self.loading
                        .open_rdb(path, LoadFor::Primary, loader, self.outbox);
                }
                ResyncStep::Complete => self.install(),
                ResyncStep::Fail(why) => self.fail(&why),
            }
        }
    }

    /// Discards the dataset and its replication history before the primary's snapshot is loaded.
    pub(crate) fn discard_dataset(&mut self) {
        if let Some(sync) = self.sync {
            sync.node.begin_resync();
        }
        self.lineage.begin_resync();
        self.primary.abandon_history();
        if let Some(upstream) = &mut self.upstream {
            upstream.link.discard_history();
        }
        Scheduler::of(self).stop_background_save();
        let text = "MASTER <-> REPLICA sync: Flushing old data";
        self.outbox.log(LogLevel::Notice, text);
        self.empty_data();
        log_loading(self.outbox);
    }

    fn empty_data(&mut self) {
        self.keyspace.flush(None);
        self.keyspace.set_replica(true);
        self.scripts.functions.forget();
        self.replica_ttl_keys.clear();
        self.slot_migrations.clear_journal(self.outbox.now);
    }

    /// Replaces the dataset with the snapshot that has been loaded from the primary.
    fn install(&mut self) {
        let Some(link) = &mut self.upstream else {
            return;
        };
        let incoming = link.incoming.as_mut();
        let Some(loader) = incoming.and_then(|incoming| incoming.loader()) else {
            return;
        };
        self.loading.note_loaded(loader.counts);
        // If one of the new function libraries fails to load, the current ones are restored.
        let (functions, outbox) = (&mut self.scripts.functions, &mut *self.outbox);
        let previous: Vec<Vec<u8>> = functions.sources().map(<[u8]>::to_vec).collect();
        functions.forget();
        if let Err(error) = loader.load_functions(functions, outbox) {
            functions.forget();
            for source in &previous {
                // These libraries loaded successfully before, so this cannot fail.
                let _ = functions.load(source, true, outbox);
            }
            return self.fail(&error.report(self.outbox.redaction));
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
            self.outbox.log(LogLevel::Notice, text);
            if !incoming.streamed {
                log_loading(self.outbox);
            }
            if let Some(link) = &mut self.upstream {
                link.link.discard_history();
            }
            Scheduler::of(self).stop_background_save();
            self.replace_keyspace(keyspace);
            if incoming.streamed {
                let text = "MASTER <-> REPLICA sync: Discarding old DB in background";
                self.outbox.log(LogLevel::Notice, text);
            }
        }
        if self.settings.cluster_enabled {
            let journal = &incoming.loader.metadata.journal;
            self.slot_migrations.restore(self.outbox.now, journal);
        }
        self.finish(&mut incoming.loader);
        if let Some(path) = incoming.file {
            self.remove_file(path);
        }
    }

    /// Swaps in `keyspace`, and frees the old one lazily.
    fn replace_keyspace(&mut self, mut keyspace: Keyspace) {
        if self.large_payloads.forget(None, self.keyspace) {
            self.outbox.then(Followup::ReleaseHeld);
        }
        // `CONFIG SET` may have changed the keyspace options since the new keyspace was created.
        *keyspace.options_mut() = self.keyspace.options().clone();
        let mut old = core::mem::replace(self.keyspace, keyspace);
        self.keyspace.inherit_signals(&mut old);
        self.keyspace.take_over_from(old);
        self.slot_migrations.clear_journal(self.outbox.now);
        self.replica_ttl_keys.clear();
    }

    /// Completes the full resync after the snapshot is loaded: rebuilds the AOF, and adopts the
    /// primary's replication ID and offset.
    pub(super) fn finish(&mut self, loader: &mut RdbLoader) {
        if let Some(link) = &mut self.upstream {
            link.incoming = None;
            link.has_skipped_keys = loader.counts.left_out > 0;
            let created = loader.metadata.created;
            if let Some(text) = created.and_then(|created| link.compare_clocks(created)) {
                self.outbox.log(LogLevel::Warning, text);
            }
        }
        let context = AofContext::new(self.snapshots, self.upstream.is_some());
        self.aof.restart(context, self.outbox);
        let Some(link) = &mut self.upstream else {
            return;
        };
        link.link
            .snapshot_loaded(self.outbox.now, loader.metadata.stream_db);
        match link.link.history() {
            Some(history) => self.primary.adopt(history),
            // A legacy `SYNC` does not report the primary's replication ID.
            None => self.primary.adopt_without_replid(),
        }
        self.lineage.finish_resync(loader.position().version);
        if link.has_skipped_keys {
            // The link stays up, because another full resync would skip the same keys.
            let (reason, sync) = ("the full resync has skipped keys", self.sync.as_deref_mut());
            self.lineage
                .diverge(reason, self.primary, self.aof, sync, self.outbox);
        }
        if let Some(sync) = self.sync {
            sync.finish_resync(!link.has_skipped_keys, self.clients, self.outbox);
        }
        if self.settings.cluster_enabled {
            // Notify the control plane that the full resync is complete, and send it the primary's
            // migrating and importing slots. Only Valkey lists those slots in its RDB file. Other
            // primaries send them in the replication stream.
            self.outbox.send_to_control(ToControl::Copied);
            for args in open_slots(&core::mem::take(&mut loader.metadata.open_slots)) {
                self.outbox.send_to_control(ToControl::SlotChange { args });
            }
        }
        *self.dirty += 1;
        let text = "MASTER <-> REPLICA sync: Finished with success";
        self.outbox.log(LogLevel::Notice, text);
    }

    /// Deletes the RDB file received from the primary, if `rdb-del-sync-files` requires that.
    pub(super) fn remove_file(&mut self, path: String) {
        let text =
            "Removing the RDB file obtained from the master. This replica has persistence disabled";
        Scheduler::of(self).remove_sync_file(path, Lane::Load, text);
    }

    /// Discards a snapshot that cannot be stored or loaded, and restarts the replication handshake.
    pub(super) fn fail(&mut self, why: &str) {
        self.abort(why);
        if let Some(link) = &mut self.upstream {
            link.failure = Some(format!(
                "Cannot load the full resync snapshot from the primary: {why}"
            ));
            link.link.snapshot_failed(self.outbox.now);
        }
    }

    /// Discards the snapshot that is being received from the primary, if there is one.
    pub(crate) fn abort(&mut self, why: &str) {
        let link = self.upstream.as_mut();
        let Some(incoming) = link.and_then(|link| link.incoming.take()) else {
            return;
        };
        if incoming.discard(why, self.keyspace, self.outbox) {
            self.loading.cancel_resync_load(self.outbox);
            // Part of the snapshot may already be in the keyspace, so flush it.
            self.empty_data();
        }
    }
}
