//! Routes the result of each disk operation to the component that requested it.
//!
//! Nothing is retried here.

use shoal_slots::Now;

use super::aof::AofContext;
use super::loading::FullResync;
use super::snapshots::Scheduler;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DiskPurpose, rdb_path};
use crate::data_plane::clients::acl::AclFile;
use crate::data_plane::gate::Input;
use crate::disk::DiskAnswer;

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
