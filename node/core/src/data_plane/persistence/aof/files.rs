//! The files of a multi-part AOF: their manifest, their paths, and the disk operations that create,
//! replace and delete them.

use bytes::Bytes;
use shoal_aof::{BaseFormat, Manifest, Names};
use shoal_config::AppendOnly;

use super::chain::{Chain, Continuation, Step};
use crate::data_plane::base::{DiskPurpose, LogLevel, Outbox, path_in};
use crate::disk::{DiskOperation, FileKey, Lane};

/// The AOF's manifest, file names and pending file operations.
#[derive(Debug)]
pub(super) struct Files {
    options: AppendOnly,
    /// The working directory of the node.
    directory: String,
    names: Names,
    /// The manifest that is on disk or is being written.
    manifest: Manifest,
    chain: Chain,
    /// The process ID, which appears in temporary file names.
    pid: u32,
}

impl Files {
    pub(super) fn new(options: AppendOnly, directory: String) -> Self {
        Self {
            names: Names::new(options.directory.clone(), options.file.clone()),
            options,
            directory,
            manifest: Manifest::default(),
            chain: Chain::default(),
            pid: 0,
        }
    }

    pub(super) fn set_options(&mut self, options: AppendOnly, directory: String) {
        self.options = options;
        self.directory = directory;
    }

    pub(super) const fn options(&self) -> &AppendOnly {
        &self.options
    }

    pub(super) const fn set_pid(&mut self, pid: u32) {
        self.pid = pid;
    }

    pub(super) const fn pid(&self) -> u32 {
        self.pid
    }

    pub(super) const fn names(&self) -> &Names {
        &self.names
    }

    pub(super) const fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// Records the manifest that is on disk or is being written.
    pub(super) fn set_manifest(&mut self, manifest: Manifest) {
        self.manifest = manifest;
    }

    pub(super) const fn chain(&mut self) -> &mut Chain {
        &mut self.chain
    }

    /// Returns the path of a file in the AOF directory.
    pub(super) fn path(&self, name: &str) -> String {
        self.working_path(&self.names.path(name))
    }

    /// Returns the path of a file in the working directory.
    pub(super) fn working_path(&self, name: &str) -> String {
        path_in(&self.directory, name)
    }

    /// Returns the path of the file that [reserves space](super::reserve).
    pub(super) fn reserve_path(&self) -> String {
        self.path(&format!("{}.reserve", self.options.file))
    }

    /// Returns the temporary file name of a new base file.
    pub(super) fn rewrite_file(&self) -> String {
        format!("temp-rewriteaof-bg-{}.aof", self.pid)
    }

    pub(super) const fn base_form(&self) -> BaseFormat {
        if self.options.rdb_preamble {
            BaseFormat::Rdb
        } else {
            BaseFormat::Commands
        }
    }

    /// Returns the disk operation that creates the AOF directory.
    pub(super) fn directory_step(&self) -> Step {
        let directory = self.names.directory();
        let failure = format!("Can't open or create append-only dir {directory}");
        let path = self.working_path(directory);
        Step::new(DiskOperation::MakeDirectory { path }, failure)
    }

    /// Returns the disk operation that creates an empty file in the AOF directory.
    pub(super) fn create_step(&self, file: FileKey, name: &str) -> Step {
        let failure = format!("Can't open the append-only file {name}");
        let path = self.path(name);
        Step::new(DiskOperation::Create { file, path }, failure)
    }

    /// Returns the disk operations that sync a file in the AOF directory that is not open.
    pub(super) fn sync_steps(&self, name: &str, outbox: &mut Outbox) -> [Step; 3] {
        let (file, path) = (outbox.new_file_key(), self.path(name));
        let failure = format!("Can't sync the append-only file {name}");
        [
            DiskOperation::OpenAppend { file, path },
            DiskOperation::Sync { file },
            DiskOperation::Close { file },
        ]
        .map(|operation| Step::new(operation, &failure))
    }

    /// Returns the disk operations that create a base file containing `bytes` at startup.
    pub(super) fn base_steps(&self, name: &str, bytes: Vec<u8>, outbox: &mut Outbox) -> Vec<Step> {
        let file = outbox.new_file_key();
        let temp_path = format!("temp-rewriteaof-{}.aof", self.pid);
        let (from, to) = (self.working_path(&temp_path), self.path(name));
        let (path, bytes) = (from.clone(), Bytes::from(bytes));
        let failed = "Write error writing append only file on disk";
        let moved = "Error moving temp append only file on the final destination";
        let success = format!("Creating AOF base file {name} on server start");
        vec![
            Step::new(DiskOperation::Create { file, path }, failed),
            Step::new(DiskOperation::Write { file, bytes }, failed),
            Step::new(DiskOperation::Sync { file }, failed),
            Step::new(DiskOperation::Close { file }, failed),
            Step::new(DiskOperation::Rename { from, to }, moved).then_log(success),
        ]
    }

    /// Returns the disk operations that atomically replace the manifest file.
    pub(super) fn manifest_steps(&self, manifest: &Manifest, outbox: &mut Outbox) -> Vec<Step> {
        let file = outbox.new_file_key();
        let (name, temporary) = (self.names.manifest(), self.names.temporary_manifest());
        let path = self.path(&temporary);
        let bytes = Bytes::from(manifest.with_checksums());
        vec![
            Step::new(
                DiskOperation::Create {
                    file,
                    path: path.clone(),
                },
                format!("Can't open the AOF manifest file {temporary}"),
            ),
            Step::new(
                DiskOperation::Write { file, bytes },
                format!("Error trying to write the temporary AOF manifest file {temporary}"),
            ),
            Step::new(
                DiskOperation::Sync { file },
                format!("Fail to fsync the temp AOF file {temporary}"),
            ),
            Step::new(
                DiskOperation::Close { file },
                format!("Cannot close {temporary}"),
            ),
            Step::new(
                DiskOperation::Rename {
                    from: path,
                    to: self.path(&name),
                },
                format!(
                    "Error trying to rename the temporary AOF manifest file {temporary} into {name}"
                ),
            ),
        ]
    }

    /// Deletes the history files, which a rewrite has superseded, and removes them from the
    /// manifest. Returns `false` if there is nothing to delete.
    pub(super) fn remove_history(&mut self, then: Continuation, outbox: &mut Outbox) -> bool {
        if self.options.keep_history || self.manifest.history().is_empty() {
            return false;
        }
        for file in self.manifest.take_history() {
            let text = format!("Removing the history file {} in the background", file.name);
            outbox.log(LogLevel::Notice, text);
            let discard = DiskOperation::Discard {
                path: self.path(&file.name),
            };
            outbox.submit_disk_op(Lane::Snapshot, discard, DiskPurpose::Cleanup);
        }
        let steps = self.manifest_steps(&self.manifest, outbox);
        self.chain.run(steps, then, outbox);
        true
    }
}
