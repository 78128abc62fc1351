//! Routes the result of each disk operation to the component that requested it.
//!
//! Every request carries a [`DiskPurpose`] and completes exactly once. Nothing is retried here.

use shoal_config::Config;
use shoal_slots::Now;

use super::aof::{AofContext, AofPurpose, IgnoredFile};
use super::loading::{FullResync, LoadStep};
use super::snapshots::{Scheduler, SnapshotStep, TransferStep};
use crate::data_plane::clients::acl::{AclFile, AclStep};
use crate::data_plane::replication::sync::FileStep;
use crate::data_plane::{DataPlane, Input};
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
        /// Whether the file is `sentinel-aclfile`.
        is_sentinel_port: bool,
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
            if let Some(purpose) = plane.outbox.purpose_of(answer.ticket) {
                plane.submit(Input::Disk(purpose, answer));
            }
        });
    }

    pub(crate) fn apply_disk_result(&mut self, purpose: DiskPurpose, answer: DiskAnswer) {
        let (result, took) = (answer.result, answer.took);
        match purpose {
            DiskPurpose::Cleanup => {}
            DiskPurpose::Acl {
                step,
                ticket,
                is_sentinel_port,
            } => {
                let sentinel = self.sentinel.as_mut().filter(|_| is_sentinel_port);
                let access = sentinel.map_or(&mut self.access, |it| &mut it.access);
                let path = access.file_path(&self.config).unwrap_or_default();
                let file = AclFile::new(access, path, self.process.pid, ticket);
                let (clients, outbox) = (&mut self.clients, &mut self.outbox);
                file.step_done(step, result, access, clients, outbox);
            }
            DiskPurpose::Aof(purpose) => {
                let context = AofContext::new(&self.snapshots, self.is_replica());
                self.aof
                    .handle_result(purpose, result, took, context, &mut self.outbox);
            }
            DiskPurpose::Incarnation(step) => {
                if let Some(sync) = &mut self.sync {
                    sync.file.handle_result(step, result, &mut self.outbox);
                }
            }
            DiskPurpose::IgnoredFile(what) => {
                let empty = self.keyspace.total_keys() == 0 && !self.is_replica();
                let (path, outbox) = (rdb_path(&self.config), &mut self.outbox);
                self.aof
                    .report_ignored_file(what, &result, &path, empty, outbox);
            }
            DiskPurpose::Snapshot { file, step } => {
                if FullResync::of(self).file_step_done(file, step, &result) {
                    return self.serve_link();
                }
                let (config, outbox) = (&self.config, &mut self.outbox);
                if let Some(ended) = self.snapshots.step_done(file, step, result, config, outbox) {
                    Scheduler::of(self).snapshot_ended(ended);
                }
            }
            DiskPurpose::Transfer { file, step } => {
                let (primary, outbox) = (&mut self.primary, &mut self.outbox);
                self.snapshots
                    .transfer
                    .step_done(file, step, result, primary, outbox);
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
