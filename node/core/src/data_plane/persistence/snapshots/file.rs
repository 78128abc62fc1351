//! A snapshot on its way into a file: written aside, synced, closed, renamed.
//!
//! The old file stays what it is until the new one is whole and on the disk. After the first error what was written is
//! removed.

use bytes::Bytes;

use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::files::DiskPurpose;
use crate::data_plane::settings::Saving;
use crate::disk::{DiskError, DiskOperation, FileKey, Lane};

/// How many bytes may be on their way to the disk before the snapshot waits for it.
const OUTSTANDING_MAX: usize = 8 * 1024 * 1024;
/// What is written between two syncs (`rdb-save-incremental-fsync`, `aof-rewrite-incremental-fsync`), so that the last
/// one is short.
const SYNC_EVERY: usize = 4 * 1024 * 1024;

/// A step that the disk answers.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SnapshotStep {
    /// The file is there.
    Created,
    /// So many bytes were written.
    Written(usize),
    /// A part is on the disk.
    SyncedSome,
    /// All is on the disk.
    Synced,
    /// The file is closed.
    Closed,
    /// It has its name.
    Renamed,
}

/// The file.
#[derive(Debug)]
pub(crate) struct SnapshotFile {
    key: FileKey,
    /// Where it is written.
    aside: String,
    /// The name it gets here; `None`: it is the base of a log, which names it.
    target: Option<String>,
    outstanding: usize,
    unsynced: usize,
    incremental: bool,
}

impl SnapshotFile {
    /// Begins a file.
    pub(crate) fn create(
        aside: String,
        target: Option<String>,
        saving: &Saving,
        outbox: &mut Outbox,
    ) -> Self {
        let key = outbox.name_file();
        let path = aside.clone();
        let (incremental, create) = match target.clone() {
            Some(replaced) => (
                saving.incremental_fsync,
                DiskOperation::CreateToReplace {
                    file: key,
                    path,
                    replaced,
                },
            ),
            None => (
                saving.incremental_fsync_of_log,
                DiskOperation::Create { file: key, path },
            ),
        };
        let file = Self {
            key,
            aside,
            target,
            outstanding: 0,
            unsynced: 0,
            incremental,
        };
        file.ask(create, SnapshotStep::Created, outbox);
        file
    }

    /// Whether it is this one.
    pub(crate) fn is(&self, key: FileKey) -> bool {
        self.key == key
    }

    /// Whether it takes more.
    pub(crate) const fn has_room(&self) -> bool {
        self.outstanding < OUTSTANDING_MAX
    }

    /// How many bytes are on their way to the disk.
    pub(super) const fn outstanding(&self) -> usize {
        self.outstanding
    }

    /// Where it is written until it is complete.
    pub(super) fn aside(&self) -> &str {
        &self.aside
    }

    /// Hands bytes to the disk.
    pub(crate) fn write(&mut self, bytes: Bytes, outbox: &mut Outbox) {
        let (file, len) = (self.key, bytes.len());
        if len == 0 {
            return;
        }
        self.outstanding += len;
        self.unsynced += len;
        let write = DiskOperation::Write { file, bytes };
        self.ask(write, SnapshotStep::Written(len), outbox);
        if self.incremental && self.unsynced >= SYNC_EVERY {
            self.unsynced = 0;
            self.ask(
                DiskOperation::Sync { file },
                SnapshotStep::SyncedSome,
                outbox,
            );
        }
    }

    /// All bytes were handed over.
    pub(crate) fn finish(&self, outbox: &mut Outbox) {
        let sync = DiskOperation::Sync { file: self.key };
        self.ask(sync, SnapshotStep::Synced, outbox);
    }

    /// The disk did a step: asks for the next one. True when the file is complete and has its name.
    pub(crate) fn step_done(&mut self, step: SnapshotStep, outbox: &mut Outbox) -> bool {
        match step {
            SnapshotStep::Created | SnapshotStep::SyncedSome => {}
            SnapshotStep::Written(len) => self.outstanding = self.outstanding.saturating_sub(len),
            SnapshotStep::Synced => {
                let close = DiskOperation::Close { file: self.key };
                self.ask(close, SnapshotStep::Closed, outbox);
            }
            SnapshotStep::Closed => {
                let Some(to) = self.target.clone() else {
                    return true;
                };
                let from = self.aside.clone();
                let rename = DiskOperation::Rename { from, to };
                self.ask(rename, SnapshotStep::Renamed, outbox);
            }
            SnapshotStep::Renamed => return true,
        }
        false
    }

    /// Nothing will come of it.
    pub(crate) fn discard(self, outbox: &mut Outbox) {
        let file = self.key;
        for operation in [
            DiskOperation::Close { file },
            DiskOperation::Remove { path: self.aside },
        ] {
            outbox.ask_disk(Lane::Snapshot, operation, DiskPurpose::Cleanup);
        }
    }

    /// What went wrong, in the words that operators' tools look for. `dir`: the working directory.
    pub(super) fn failure(&self, step: SnapshotStep, error: &DiskError, dir: &str) -> String {
        let (aside, target) = (&self.aside, self.target.as_deref().unwrap_or_default());
        match step {
            SnapshotStep::Created => format!(
                "Failed opening the temp RDB file {aside} (in server root dir {dir}) for saving: {error}"
            ),
            SnapshotStep::Renamed => format!(
                "Error moving temp DB file {aside} on the final destination {target} (in server root dir {dir}): {error}"
            ),
            step => {
                let what = match step {
                    SnapshotStep::Synced | SnapshotStep::SyncedSome => "fsync",
                    SnapshotStep::Closed => "close",
                    _ => "write",
                };
                format!("Write error while saving DB to the disk({what}): {error}")
            }
        }
    }

    fn ask(&self, operation: DiskOperation, step: SnapshotStep, outbox: &mut Outbox) {
        let purpose = DiskPurpose::Snapshot {
            file: self.key,
            step,
        };
        outbox.ask_disk(Lane::Snapshot, operation, purpose);
    }
}
