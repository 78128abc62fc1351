//! Operations on the disk that are under way, and who waits for them.
//!
//! The plane asks with a purpose; when the answer comes, the part that has that purpose goes on. Nothing is retried here,
//! and nothing is forgotten: each operation is answered once.

use core::time::Duration;

use shoal_slots::Now;

use super::aof::{LogPurpose, Unread};
use super::loading::LoadStep;
use super::snapshots::{SnapshotStep, TransferStep};
use crate::data_plane::DataPlane;
use crate::data_plane::clients::acl::{AclFile, AclStep};
use crate::disk::{DiskAnswer, DiskDone, DiskError, FileKey};
use crate::messages::Ticket;

/// What an operation led to.
pub(crate) type DiskResult = Result<DiskDone, DiskError>;

/// Who asked for an operation, and what for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum DiskPurpose {
    /// No part waits: what it does is a matter of tidiness.
    Cleanup,
    /// The append-only log.
    Log(LogPurpose),
    /// Data that the start has not read.
    Unread(Unread),
    /// The ACL file.
    Acl {
        /// Which step.
        step: AclStep,
        /// Who waits for it.
        ticket: Ticket,
    },
    /// A snapshot on its way into a file.
    Snapshot {
        /// The file.
        file: FileKey,
        /// Which step of it.
        step: SnapshotStep,
    },
    /// A file on its way to replicas.
    Transfer {
        /// The file.
        file: FileKey,
        /// Which step.
        step: TransferStep,
    },
    /// A file that is being loaded.
    Load {
        /// The file.
        file: FileKey,
        /// Which step.
        step: LoadStep,
    },
}

/// Where a file of this name is: in this directory.
pub(crate) fn path_in(directory: &str, name: &str) -> String {
    match directory {
        "" | "." => name.to_owned(),
        "/" => format!("/{name}"),
        _ => format!("{directory}/{name}"),
    }
}

impl DataPlane {
    /// Where a file of this name is: in `dir`.
    pub(crate) fn path_of(&self, name: &str) -> String {
        path_in(&self.config.dir(), name)
    }

    /// The disk did, or could not do, what it was asked for.
    pub fn disk_answered(&mut self, now: Now, answer: DiskAnswer) {
        self.turn(now, |plane| {
            if let Some(purpose) = plane.outbox.purpose_of(answer.ticket) {
                plane.go_on_after_disk(purpose, answer.result, answer.took);
            }
        });
    }

    fn go_on_after_disk(&mut self, purpose: DiskPurpose, result: DiskResult, took: Duration) {
        match purpose {
            DiskPurpose::Cleanup => {}
            DiskPurpose::Acl { step, ticket } => {
                let path = self.acl_path().unwrap_or_default();
                let file = AclFile::new(path, self.process.pid, ticket);
                let (clients, outbox) = (&mut self.clients, &mut self.outbox);
                file.step_done(step, result, &mut self.access, clients, outbox);
            }
            DiskPurpose::Log(purpose) => self.log_answered(purpose, result, took),
            DiskPurpose::Unread(what) => self.unread_file_answered(what, &result),
            DiskPurpose::Snapshot { file, step } => {
                if self.incoming_step_done(file, step, &result) {
                    return;
                }
                let (config, outbox) = (&self.config, &mut self.outbox);
                if let Some(ended) = self.snapshots.step_done(file, step, result, config, outbox) {
                    self.snapshot_ended(ended);
                }
            }
            DiskPurpose::Transfer { file, step } => {
                let (primary, outbox) = (&mut self.primary, &mut self.outbox);
                self.transfer.step_done(file, step, result, primary, outbox);
            }
            DiskPurpose::Load { file, step } => {
                let (saving, outbox) = (&self.settings.saving, &mut self.outbox);
                if let Some(file) = self.loading.step_done(file, step, result, saving, outbox) {
                    self.file_loaded(file);
                }
            }
        }
    }
}
