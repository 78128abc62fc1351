//! Decides when snapshots start, and what follows when they end.

use shoal_aof::BaseFormat;
use shoal_config::Config;
use shoal_keyspace::{Effects, Keyspace, SnapshotWriter};
use shoal_rdb::Writer;
use shoal_replication::{Primary, SnapshotFraming};

use super::{Header, NewSnapshot, Purpose, SnapshotFile, SnapshotResult, Snapshots};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    DiskPurpose, Followup, LogLevel, Outbox, ProcessInfo, Settings, path_of, rdb_path,
};
use crate::data_plane::clients::Clients;
use crate::data_plane::dataset::scripts::Scripting;
use crate::data_plane::persistence::aof::Aof;
use crate::data_plane::persistence::loading::{FullResync, LoadState, Loading};
use crate::data_plane::replication::lineage::Lineage;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::slot_migration::SlotMigrations;
use crate::data_plane::replication::stream::Stream;
use crate::disk::{DiskOperation, Lane};

context! {
    /// A borrowed view of the data plane that starts, advances and ends the snapshots for saves,
    /// AOF rewrites and full resyncs.
    pub(crate) struct Scheduler from DataPlane, FullResync<'_> {
        mut {
            snapshots: Snapshots, keyspace: Keyspace, primary: Primary, aof: Aof, dirty: u64,
            effects: Effects, clients: Clients, outbox: Outbox,
        }
        ref {
            loading: Loading, upstream: Option<Box<PrimaryLink>>, scripts: Scripting,
            stream: Stream, settings: Settings, config: Config, process: ProcessInfo,
            slot_migrations: SlotMigrations, lineage: Lineage,
        }
    }
}

impl Scheduler<'_> {
    /// Starts a snapshot, or queues it if another one is running or the dataset is being loaded.
    pub(crate) fn want_snapshot(&mut self, purpose: Purpose) {
        if self.snapshots.is_busy() || LoadState::of(self).is_loading() {
            self.snapshots.enqueue(purpose);
        } else {
            self.begin_snapshot(purpose);
        }
    }

    /// Returns whether a snapshot would contain only a part of a load, a script or a transaction.
    /// The AOF and the replicas would also apply the writes of the latter two a second time.
    fn must_wait(&self) -> bool {
        self.stream.is_open() || LoadState::of(self).is_loading()
    }

    fn begin_snapshot(&mut self, purpose: Purpose) {
        let pid = self.process.pid;
        let paths = match purpose {
            Purpose::Sync(_) => None,
            // No target path is needed, because the AOF rewrite renames the temporary file itself.
            Purpose::Rewrite => Some((path_of(self.config, &self.aof.rewrite_file()), None)),
            _ => {
                let target = rdb_path(self.config);
                Some((
                    path_of(self.config, &format!("temp-{pid}.rdb")),
                    Some(target),
                ))
            }
        };
        let file = paths.map(|(temp_path, target)| {
            SnapshotFile::create(temp_path, target, &self.settings.saving, self.outbox)
        });
        let writer = if purpose == Purpose::Rewrite && self.aof.base_form() == BaseFormat::Commands
        {
            let with_time = self.aof.writes_timestamps();
            SnapshotWriter::Commands(self.snapshot_header().commands(with_time))
        } else {
            SnapshotWriter::Rdb(self.rdb_writer(purpose))
        };
        let new = NewSnapshot {
            purpose,
            writer,
            file,
            unsaved: *self.dirty,
            pid,
        };
        self.snapshots.begin(new, self.keyspace, self.outbox);
        // Run the first step at once, which is enough to serialize a small dataset completely.
        self.advance_snapshot();
    }

    /// Returns an RDB writer that has written everything that precedes the keys.
    pub(crate) fn rdb_writer(&self, purpose: Purpose) -> Writer {
        self.snapshot_header().rdb(purpose, &self.settings.saving)
    }

    fn snapshot_header(&self) -> Header<'_> {
        Header {
            is_from_cluster: self.settings.cluster_enabled,
            now: self.outbox.now,
            memory: self.keyspace.memory_used(),
            timed_fields: (self.keyspace.has_field_ttls())
                .then_some(self.keyspace.options().family),
            position: self
                .lineage
                .position(self.primary, self.upstream.as_deref()),
            functions: self.scripts.functions.sources().collect(),
            journal: self.slot_migrations.journal(),
        }
    }

    /// Serializes the next few keys of the running snapshot, if a step is due and the disk or the
    /// replicas can accept more.
    pub(crate) fn advance_snapshot(&mut self) {
        let ended = self.snapshots.advance(
            self.keyspace,
            self.primary,
            &self.settings.saving,
            self.outbox,
        );
        if let Some(ended) = ended {
            self.snapshot_ended(ended);
        }
    }

    /// Reports the result of a snapshot to the client, replicas or AOF rewrite that requested it,
    /// and starts the next snapshot.
    pub(crate) fn snapshot_ended(&mut self, ended: SnapshotResult) {
        let SnapshotResult {
            purpose,
            done,
            saved,
        } = ended;
        self.keyspace.abort_snapshot();
        *self.dirty = self.dirty.saturating_sub(saved);
        match purpose {
            Purpose::Background | Purpose::Flush => {}
            // Return early for `DEBUG RELOAD` and shutdown, so that the next queued snapshot does
            // not start yet. The handler of the `Followup` decides when to start it.
            Purpose::Reload(ticket, options) if done => {
                return self.outbox.then(Followup::ReloadSnapshot(ticket, options));
            }
            Purpose::Shutdown => return self.outbox.then(Followup::FinalSnapshotEnded { done }),
            Purpose::Save(ticket) | Purpose::Reload(ticket, _) => {
                let reply = if done { "+OK\r\n" } else { "-ERR\r\n" };
                self.outbox.answer(ticket, reply);
            }
            Purpose::Sync(_) | Purpose::SyncByFile(_) if !done => {
                self.primary.snapshot_failed(self.outbox.now);
            }
            Purpose::Sync(_) => {
                let receivers = self.primary.receivers();
                let text = format!(
                    "Diskless rdb transfer, done reading from pipe, {receivers} replicas still up."
                );
                self.outbox.log(LogLevel::Notice, text);
                self.primary.snapshot_done(self.outbox.now);
            }
            // Send the file only if a replica is still waiting for it. All of them may have
            // disconnected during the save.
            Purpose::SyncByFile(_) if self.primary.snapshot_running() => {
                let path = rdb_path(self.config);
                self.snapshots.transfer.begin(path.clone(), self.outbox);
                let text = "Removing the RDB file after full resynchronization, to comply with rdb-del-sync-files";
                self.remove_sync_file(path, Lane::Snapshot, text);
            }
            Purpose::SyncByFile(_) => {}
            Purpose::Rewrite => self.aof.snapshot_ended(done, self.outbox),
        }
        self.begin_next_job();
    }

    /// Deletes the RDB file of a full resync and logs `text`, but only if `rdb-del-sync-files` is
    /// set and persistence is off (no save points and no AOF).
    pub(crate) fn remove_sync_file(&mut self, path: String, lane: Lane, text: &str) {
        let saving = &self.settings.saving;
        if saving.delete_sync_files && saving.points.is_empty() && !self.config.appendonly() {
            self.outbox.log(LogLevel::Notice, text);
            let remove = DiskOperation::Remove { path };
            self.outbox
                .submit_disk_op(lane, remove, DiskPurpose::Cleanup);
        }
    }

    /// Starts the next waiting snapshot. Queued saves come first, then an AOF rewrite, and then a
    /// full resync.
    pub(crate) fn begin_next_job(&mut self) {
        if self.must_wait() {
            return;
        }
        if let Some(purpose) = self.snapshots.dequeue() {
            self.begin_snapshot(purpose);
        }
        if !self.snapshots.is_busy() {
            self.begin_queued_rewrite();
        }
        self.begin_sync_if_wanted();
    }

    /// Starts the next queued snapshot, or a background save that is due because of a save point or
    /// `BGSAVE SCHEDULE`.
    pub(crate) fn begin_due_snapshots(&mut self) {
        if self.must_wait() {
            return;
        }
        self.begin_next_job();
        if !self.aof.is_rewriting()
            && self
                .snapshots
                .is_save_due(*self.dirty, &self.settings.saving, self.outbox)
        {
            self.want_snapshot(Purpose::Background);
        }
    }

    /// Starts a snapshot for replicas that wait for a full resync, unless one is running.
    pub(crate) fn begin_sync_if_wanted(&mut self) {
        let now = self.outbox.now;
        if self.snapshots.is_busy() || self.must_wait() {
            return;
        }
        let timed_fields = self.keyspace.has_field_ttls();
        self.primary.set_has_field_ttls(timed_fields);
        if self.primary.snapshot_wanted(now).is_none() {
            return;
        }
        let Some(sync) = self.primary.full_sync_started(now) else {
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
        self.outbox.log(LogLevel::Notice, text);
        self.want_snapshot(purpose);
    }

    /// Stops sending a snapshot whose last receiver has disconnected.
    pub(crate) fn sync_abandoned(&mut self) {
        self.snapshots.transfer.stop(self.outbox);
        if self.snapshots.is_only_for_replicas(&self.settings.saving) {
            let text = "Diskless rdb transfer, last replica dropped, killing fork child.";
            self.outbox.log(LogLevel::Notice, text);
            self.cancel_job();
            self.begin_next_job();
        }
    }

    /// Cancels the running snapshot and returns its purpose.
    pub(super) fn cancel_job(&mut self) -> Option<Purpose> {
        self.snapshots.stop(self.keyspace, self.outbox)
    }

    /// Cancels a background save, if one is running. This does not count as a failure.
    pub(crate) fn stop_background_save(&mut self) {
        if self.snapshots.background_since().is_none() {
            return;
        }
        let purpose = self.cancel_job();
        let text = "Background saving terminated by signal 10";
        self.outbox.log(LogLevel::Warning, text);
        if matches!(purpose, Some(Purpose::Sync(_) | Purpose::SyncByFile(_))) {
            self.primary.snapshot_failed(self.outbox.now);
        }
        self.begin_next_job();
    }

    /// Replaces the RDB file after `FLUSHALL`, so that a restart does not restore the keys.
    pub(crate) fn save_flushed(&mut self) {
        self.stop_background_save();
        if !self.settings.saving.points.is_empty() && !LoadState::of(self).is_loading() {
            self.want_snapshot(Purpose::Flush);
        }
    }

    /// Starts the snapshot that an AOF rewrite waits for, unless another one is running or a full
    /// resync has discarded the data.
    pub(crate) fn begin_queued_rewrite(&mut self) {
        if self.lineage.is_discarded() {
            return;
        }
        if self.aof.wants_snapshot() && !self.snapshots.is_busy() && !self.must_wait() {
            self.want_snapshot(Purpose::Rewrite);
            self.aof.cut(self.outbox);
            // After `appendonly yes`, the AOF starts to accept commands here, when its first
            // rewrite begins. Enable the recording of writes at once, so that the AOF misses none.
            self.effects.enabled |= self.aof.is_appending();
        }
    }

    /// Cancels the snapshot of an abandoned AOF rewrite, and removes its file.
    pub(crate) fn drop_rewrite_snapshot(&mut self) {
        if self.snapshots.is_rewriting() {
            self.cancel_job();
            self.begin_next_job();
        }
        let path = path_of(self.config, &self.aof.rewrite_file());
        let remove = DiskOperation::Remove { path };
        self.outbox
            .submit_disk_op(Lane::Snapshot, remove, DiskPurpose::Cleanup);
    }
}
