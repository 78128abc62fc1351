//! Writes a snapshot to a temporary file, then syncs, closes and renames it.
//!
//! The old file is untouched until the new one is durable. Any error removes the temporary file.

use bytes::Bytes;
use shoal_aof::{AofChecksum, Fingerprint};

use crate::data_plane::base::{DiskPurpose, Outbox, PersistenceSettings, SnapshotStep};
use crate::disk::{DiskError, DiskOperation, FileKey, Lane};

/// A snapshot file that is being written.
#[derive(Debug)]
pub(crate) struct SnapshotFile {
    key: FileKey,
    /// The path of the temporary file.
    temp_path: String,
    /// The final path, or `None` for an AOF base file, which the rewrite renames.
    target: Option<String>,
    outstanding: usize,
    outstanding_max: usize,
    unsynced: usize,
    incremental: bool,
    /// The checksum of an AOF base file that consists of commands. An RDB writer has its own.
    checksum: Option<AofChecksum>,
    pub(super) fingerprint: Fingerprint,
}

impl SnapshotFile {
    /// Requests the creation of the temporary file.
    pub(crate) fn create(
        temp_path: String,
        target: Option<String>,
        saving: &PersistenceSettings,
        outbox: &mut Outbox,
    ) -> Self {
        let key = outbox.new_file_key();
        let path = temp_path.clone();
        let create = DiskOperation::Create { file: key, path };
        let incremental = match target {
            Some(_) => saving.incremental_fsync,
            None => saving.aof_incremental_fsync,
        };
        let file = Self {
            key,
            temp_path,
            target,
            outstanding: 0,
            outstanding_max: outbox.sizes.snapshot_outstanding,
            unsynced: 0,
            incremental,
            checksum: None,
            fingerprint: Fingerprint::default(),
        };
        file.submit(create, SnapshotStep::Created, outbox);
        file
    }

    pub(crate) fn is(&self, key: FileKey) -> bool {
        self.key == key
    }

    /// Returns whether the write queue can accept more bytes.
    pub(crate) const fn has_room(&self) -> bool {
        self.outstanding < self.outstanding_max
    }

    /// Returns the number of bytes queued for the disk.
    pub(crate) const fn outstanding(&self) -> usize {
        self.outstanding
    }

    pub(super) fn temp_path(&self) -> &str {
        &self.temp_path
    }

    /// Protects the commands that follow with a checksum.
    pub(crate) fn begin_checksum(&mut self, outbox: &mut Outbox) {
        let mut start = Vec::new();
        let checksum = AofChecksum::begin(&mut start);
        self.write(start.into(), outbox);
        self.checksum = Some(checksum);
    }

    /// Queues a write, followed by an incremental fsync if one is due.
    pub(crate) fn write(&mut self, bytes: Bytes, outbox: &mut Outbox) {
        let (file, len) = (self.key, bytes.len());
        if len == 0 {
            return;
        }
        if let Some(checksum) = &mut self.checksum {
            checksum.update(&bytes);
        }
        self.fingerprint.update(&bytes);
        self.outstanding += len;
        self.unsynced += len;
        let write = DiskOperation::Write { file, bytes };
        self.submit(write, SnapshotStep::Written(len), outbox);
        if self.incremental && self.unsynced >= outbox.sizes.snapshot_unsynced {
            self.unsynced = 0;
            self.submit(
                DiskOperation::Sync { file },
                SnapshotStep::IncrementalSync,
                outbox,
            );
        }
    }

    /// Requests the final fsync, after the last write.
    pub(crate) fn finish(&mut self, outbox: &mut Outbox) {
        if let Some(mut checksum) = self.checksum.take() {
            let mut end = Vec::new();
            checksum.write(&mut end);
            self.write(end.into(), outbox);
        }
        let sync = DiskOperation::Sync { file: self.key };
        self.submit(sync, SnapshotStep::Synced, outbox);
    }

    /// Requests the operation that follows a successful `step`. Returns `true` after the last one.
    pub(crate) fn step_done(&mut self, step: SnapshotStep, outbox: &mut Outbox) -> bool {
        match step {
            SnapshotStep::Created | SnapshotStep::IncrementalSync => {}
            SnapshotStep::Written(len) => self.outstanding = self.outstanding.saturating_sub(len),
            SnapshotStep::Synced => {
                let close = DiskOperation::Close { file: self.key };
                self.submit(close, SnapshotStep::Closed, outbox);
            }
            SnapshotStep::Closed => {
                let Some(to) = self.target.clone() else {
                    return true;
                };
                let from = self.temp_path.clone();
                let rename = DiskOperation::Rename { from, to };
                self.submit(rename, SnapshotStep::Renamed, outbox);
            }
            SnapshotStep::Renamed => return true,
        }
        false
    }

    /// Closes and removes the temporary file.
    pub(crate) fn discard(self, outbox: &mut Outbox) {
        let file = self.key;
        for operation in [
            DiskOperation::Close { file },
            DiskOperation::Remove {
                path: self.temp_path,
            },
        ] {
            outbox.submit_disk_op(Lane::Snapshot, operation, DiskPurpose::Cleanup);
        }
    }

    /// Formats a disk error in Redis' wording, because operators' tools search the log for it.
    /// `dir` is the working directory.
    pub(super) fn failure(&self, step: SnapshotStep, error: &DiskError, dir: &str) -> String {
        let (temp_path, target) = (&self.temp_path, self.target.as_deref().unwrap_or_default());
        match step {
            SnapshotStep::Created => format!(
                "Failed opening the temp RDB file {temp_path} (in server root dir {dir}) for saving: {error}"
            ),
            SnapshotStep::Renamed => format!(
                "Error moving temp DB file {temp_path} on the final destination {target} (in server root dir {dir}): {error}"
            ),
            step => {
                let what = match step {
                    SnapshotStep::Synced | SnapshotStep::IncrementalSync => "fsync",
                    SnapshotStep::Closed => "close",
                    _ => "write",
                };
                format!("Write error while saving DB to the disk({what}): {error}")
            }
        }
    }

    fn submit(&self, operation: DiskOperation, step: SnapshotStep, outbox: &mut Outbox) {
        let purpose = DiskPurpose::Snapshot {
            file: self.key,
            step,
        };
        outbox.submit_disk_op(Lane::Snapshot, operation, purpose);
    }
}
