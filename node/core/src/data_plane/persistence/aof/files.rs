//! Which files make up the log: the manifest, their paths, and the steps that change them.

use bytes::Bytes;
use shoal_aof::{BaseForm, Manifest, Names};
use shoal_config::AppendOnly;

use super::chain::{Chain, Step, Then};
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::files::{DiskPurpose, path_in};
use crate::disk::{DiskOperation, FileKey, Lane};

/// See the module.
#[derive(Debug)]
pub(super) struct Files {
    options: AppendOnly,
    /// The working directory of the node.
    directory: String,
    names: Names,
    /// What the disk has, or is about to have.
    manifest: Manifest,
    chain: Chain,
    /// The process: its temporary files are named after it.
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

    /// The disk has this manifest, or is about to.
    pub(super) fn set_manifest(&mut self, manifest: Manifest) {
        self.manifest = manifest;
    }

    /// Steps that change which files there are.
    pub(super) const fn chain(&mut self) -> &mut Chain {
        &mut self.chain
    }

    /// The path of a file of the log.
    pub(super) fn path(&self, name: &str) -> String {
        self.path_beside(&self.names.path(name))
    }

    /// The path of a file that lies beside the directory of the log.
    pub(super) fn path_beside(&self, name: &str) -> String {
        path_in(&self.directory, name)
    }

    /// Where a new base is written.
    pub(super) fn rewrite_file(&self) -> String {
        format!("temp-rewriteaof-bg-{}.aof", self.pid)
    }

    /// How bases are written.
    pub(super) const fn base_form(&self) -> BaseForm {
        match self.options.rdb_preamble {
            true => BaseForm::Rdb,
            false => BaseForm::Commands,
        }
    }

    /// Makes the directory of the log.
    pub(super) fn directory_step(&self) -> Step {
        let directory = self.names.directory();
        let failure = format!("Can't open or create append-only dir {directory}");
        let path = self.path_beside(directory);
        Step::new(DiskOperation::MakeDirectory { path }, failure)
    }

    /// Makes an empty file of the log.
    pub(super) fn create_step(&self, file: FileKey, name: &str) -> Step {
        let failure = format!("Can't open the append-only file {name}");
        let path = self.path(name);
        Step::new(DiskOperation::Create { file, path }, failure)
    }

    /// Makes a base of these bytes when the node starts.
    pub(super) fn base_steps(&self, name: &str, bytes: Vec<u8>, outbox: &mut Outbox) -> Vec<Step> {
        let file = outbox.name_file();
        let aside = format!("temp-rewriteaof-{}.aof", self.pid);
        let (from, to) = (self.path_beside(&aside), self.path(name));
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

    /// Puts this manifest in the place of the old one.
    pub(super) fn manifest_steps(&self, manifest: &Manifest, outbox: &mut Outbox) -> Vec<Step> {
        let file = outbox.name_file();
        let (name, temporary) = (self.names.manifest(), self.names.temporary_manifest());
        let path = self.path(&temporary);
        let bytes = Bytes::from(manifest.to_string());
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

    /// Removes the files that are no part of the log any more, and then forgets them. False if there is none.
    pub(super) fn remove_history(&mut self, then: Then, outbox: &mut Outbox) -> bool {
        if self.options.keep_history || self.manifest.history().is_empty() {
            return false;
        }
        for file in self.manifest.take_history() {
            let text = format!("Removing the history file {} in the background", file.name);
            outbox.log(LogLevel::Notice, text);
            let discard = DiskOperation::Discard {
                path: self.path(&file.name),
            };
            outbox.ask_disk(Lane::Snapshot, discard, DiskPurpose::Cleanup);
        }
        let steps = self.manifest_steps(&self.manifest, outbox);
        self.chain.run(steps, then, outbox);
        true
    }
}
