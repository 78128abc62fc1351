//! Routes the result of each disk operation to the component that requested it.
//!
//! Every request carries a [`DiskPurpose`] and completes exactly once. Nothing is retried here.

use shoal_config::Config;
use shoal_slots::Now;

use super::aof::{AofContext, AofPurpose, IgnoredFile};
use super::loading::{FullResync, LoadStep};
use super::snapshots::{Scheduler, SnapshotStep, TransferStep};
use crate::data_plane::DataPlane;
use crate::data_plane::clients::acl::{AclFile, AclStep};
use crate::data_plane::replication::sync::FileStep;
use crate::disk::{DiskAnswer, DiskDone, DiskError, FileKey};
use crate::messages::Ticket;

pub(crate) type DiskResult = Result<DiskDone, DiskError>;

/// Identifies the component and the step that requested a disk operation.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum DiskPurpose {
    /// Best-effort cleanup, whose result is ignored.
    Cleanup,
    /// An operation on the AOF.
    Aof(AofPurpose),
    /// A check for data files that were not loaded at startup.
    IgnoredFile(IgnoredFile),
    /// An operation on the ACL file.
    Acl {
        step: AclStep,
        /// Identifies the client request to answer when the operation completes.
        ticket: Ticket,
    },
    /// A step in writing a snapshot file.
    Snapshot { file: FileKey, step: SnapshotStep },
    /// A step in sending an RDB file to replicas.
    Transfer { file: FileKey, step: TransferStep },
    /// An operation on the incarnation file.
    Incarnation(FileStep),
    /// A step in loading a file.
    Load { file: FileKey, step: LoadStep },
}

/// Joins `directory` and the file name `name`.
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
    /// Handles the result of a disk operation that the data plane requested.
    pub fn handle_disk_result(&mut self, now: Now, answer: DiskAnswer) {
        self.run_call(now, |plane| {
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
                DiskPurpose::Aof(purpose) => {
                    let context = AofContext::new(&plane.snapshots, plane.is_replica());
                    plane
                        .aof
                        .handle_result(purpose, result, took, context, &mut plane.outbox);
                }
                DiskPurpose::Incarnation(step) => {
                    if let Some(sync) = &mut plane.sync {
                        sync.file.handle_result(step, result, &mut plane.outbox);
                    }
                }
                DiskPurpose::IgnoredFile(what) => {
                    let empty = plane.keyspace.total_keys() == 0 && !plane.is_replica();
                    let (path, outbox) = (rdb_path(&plane.config), &mut plane.outbox);
                    plane
                        .aof
                        .report_ignored_file(what, &result, &path, empty, outbox);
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
