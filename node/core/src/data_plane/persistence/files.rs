//! Operations on the disk that are under way, and who waits for them.
//!
//! The plane asks with a purpose; when the answer comes, the part that has that purpose goes on. Nothing is retried here,
//! and nothing is forgotten: each operation is answered once.

use shoal_config::Config;
use shoal_slots::Now;

use super::aof::{LogPurpose, Surroundings, Unread};
use super::loading::{FullResync, LoadStep};
use super::snapshots::{Scheduler, SnapshotStep, TransferStep};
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

/// Returns the path of a file in the configured `dir`.
pub(crate) fn path_of(config: &Config, name: &str) -> String {
    path_in(&config.dir(), name)
}

/// Returns the path of the RDB file.
pub(crate) fn rdb_path(config: &Config) -> String {
    path_of(config, &config.dbfilename())
}

impl DataPlane {
    /// The disk did, or could not do, what it was asked for.
    pub fn disk_answered(&mut self, now: Now, answer: DiskAnswer) {
        self.turn(now, |plane| {
            let Some(purpose) = plane.outbox.purpose_of(answer.ticket) else {
                return;
            };
            let (result, took) = (answer.result, answer.took);
            match purpose {
                DiskPurpose::Cleanup => {}
                DiskPurpose::Acl { step, ticket } => {
                    let path = plane.acl_path().unwrap_or_default();
                    let file = AclFile::new(path, plane.process.pid, ticket);
                    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
                    file.step_done(step, result, &mut plane.access, clients, outbox);
                }
                DiskPurpose::Log(purpose) => {
                    let around = Surroundings::new(&plane.snapshots, plane.is_replica());
                    plane
                        .aof
                        .answered(purpose, result, took, around, &mut plane.outbox);
                }
                DiskPurpose::Unread(what) => {
                    let empty = plane.keyspace.total_keys() == 0 && !plane.is_replica();
                    let (path, outbox) = (rdb_path(&plane.config), &mut plane.outbox);
                    plane.aof.report_unread(what, &result, &path, empty, outbox);
                }
                DiskPurpose::Snapshot { file, step } => {
                    if FullResync::of(plane).file_step_done(file, step, &result) {
                        return plane.serve_link();
                    }
                    let (config, outbox) = (&plane.config, &mut plane.outbox);
                    if let Some(ended) = plane
                        .snapshots
                        .step_done(file, step, result, config, outbox)
                    {
                        Scheduler::of(plane).snapshot_ended(ended);
                    }
                }
                DiskPurpose::Transfer { file, step } => {
                    let (primary, outbox) = (&mut plane.primary, &mut plane.outbox);
                    plane
                        .snapshots
                        .transfer
                        .step_done(file, step, result, primary, outbox);
                }
                DiskPurpose::Load { file, step } => {
                    let (saving, outbox) = (&plane.settings.saving, &mut plane.outbox);
                    if let Some(file) = plane.loading.step_done(file, step, result, saving, outbox)
                    {
                        plane.file_loaded(file);
                    }
                }
            }
        });
    }
}
