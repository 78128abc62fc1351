//! The file with which a node keeps its incarnation across a restart (rule S7).
//!
//! [`ClaimKeeper`] decides its contents. This module performs the disk operations.

use shoal_config::{AppendFsync, Config};
use shoal_replication::{ClaimKeeper, SyncNode};
use shoal_slots::{Incarnation, NodeId, ReplOffset};

use crate::data_plane::base::{
    DataEvent, DiskPurpose, DiskResult, FileStep, LogLevel, Outbox, ShutdownRequest, path_of,
};
use crate::data_plane::persistence::aof::Aof;
use crate::disk::{DiskDone, DiskErrorKind, DiskOperation, Lane};

pub(crate) use shoal_replication::LoadedData;

/// An upper bound on the size of the file, in bytes.
const FILE_LEN_MAX: usize = 512;

/// Keeps the file in step with the incarnation and the persistence options.
#[derive(Debug)]
pub(crate) struct IncarnationFile {
    pub(crate) keeper: ClaimKeeper,
    path: String,
    /// The value of `dir` that `path` includes. A restart reads the data from there.
    dir: String,
    has_failed: bool,
    /// The exit that waits for the final claim.
    exit: Option<ShutdownRequest>,
}

impl IncarnationFile {
    pub(super) fn new(config: &Config, me: NodeId) -> Self {
        let name = format!("{}.incarnation", config.cluster_config_file());
        Self {
            keeper: ClaimKeeper::new(me),
            path: if name.starts_with('/') {
                name
            } else {
                path_of(config, &name)
            },
            dir: config.dir(),
            has_failed: false,
            exit: None,
        }
    }

    pub(super) fn reconfigure(&mut self, config: &Config) {
        let aof = config.append_only();
        let syncs_always = aof.enabled
            && aof.fsync == AppendFsync::Always
            && !aof.no_fsync_on_rewrite
            && config.dir() == self.dir;
        self.keeper.set_syncs_always(syncs_always);
    }

    /// Reads the file at startup. The result precedes that of the AOF manifest, which uses the same
    /// lane, and therefore the end of loading.
    pub(super) fn read(&mut self, outbox: &mut Outbox) {
        self.keeper.begin_startup();
        let (path, len) = (self.path.clone(), FILE_LEN_MAX);
        submit(
            DiskOperation::Read {
                path,
                offset: 0,
                len,
            },
            FileStep::Read,
            outbox,
        );
    }

    /// Removes any claim that a crash has left behind when the mode was last turned off.
    pub(super) fn clear(&mut self, outbox: &mut Outbox) {
        self.keeper.clear();
        self.update(outbox);
    }

    /// Returns the stored incarnation if `loaded` is its data. Otherwise removes the claim, before the
    /// caller creates any data file.
    pub(super) fn check(
        &mut self,
        loaded: Option<LoadedData>,
        node: &SyncNode,
        outbox: &mut Outbox,
    ) -> Option<Incarnation> {
        let incarnation = self.keeper.check(loaded, node);
        self.update(outbox);
        incarnation
    }

    /// Returns whether the node would keep its incarnation if it crashed now.
    pub(super) fn survives_crash(&self) -> bool {
        !self.has_failed && self.keeper.survives_crash()
    }

    /// Updates the file. Returns the offset up to which the node may acknowledge the stream, or `None`
    /// if there is no limit. The node has applied the stream up to `offset`.
    pub(super) fn advance(
        &mut self,
        node: &SyncNode,
        aof: &mut Aof,
        offset: ReplOffset,
        outbox: &mut Outbox,
    ) -> Option<ReplOffset> {
        let synced = aof.synced_offset(offset);
        let limit = self
            .keeper
            .advance(node, aof.position(), |it| aof.has_synced(it), synced);
        self.update(outbox);
        if let Some(request) = self.exit.filter(|_| self.keeper.may_exit()) {
            outbox.push(DataEvent::Shutdown(request));
        }
        limit
    }

    /// Returns `true` if the exit must wait for the file. [`Self::advance`] then requests it.
    pub(crate) fn delay_exit(&mut self, request: ShutdownRequest) -> bool {
        self.exit = self.keeper.delay_exit().then_some(request);
        self.exit.is_some()
    }

    pub(crate) const fn cancel_shutdown(&mut self) {
        self.exit = None;
        self.keeper.cancel_shutdown();
    }

    /// Deletes the file, because synchronous replication is off.
    pub(super) fn remove(self, outbox: &mut Outbox) {
        let remove = DiskOperation::Remove { path: self.path };
        outbox.submit_disk_op(Lane::Log, remove, DiskPurpose::Cleanup);
        if let Some(request) = self.exit {
            outbox.push(DataEvent::Shutdown(request));
        }
    }

    pub(crate) fn handle_result(
        &mut self,
        step: FileStep,
        result: DiskResult,
        outbox: &mut Outbox,
    ) {
        let path = &self.path;
        let error = result.as_ref().err();
        let is_missing = error.is_some_and(|error| error.kind == DiskErrorKind::NotFound);
        match (step, error) {
            (FileStep::Read | FileStep::Clear, Some(error)) if !is_missing => {
                // The file may hold a claim that this process is about to make false.
                outbox.fatal(format!(
                    "Fatal error: cannot access the incarnation file {path}: {error}"
                ));
            }
            (FileStep::Read, _) => {
                if let Ok(DiskDone::Read { bytes }) = &result {
                    self.keeper.handle_read(bytes);
                }
            }
            (FileStep::Clear, _) => self.keeper.handle_cleared(),
            (FileStep::Write | FileStep::Rename, _) => {
                if let Some(error) = error
                    && !core::mem::replace(&mut self.has_failed, true)
                {
                    let text = format!(
                        "Cannot write {path}: {error}. After a restart, this node will \
                         leave the sync set until it has resynchronized"
                    );
                    outbox.log(LogLevel::Warning, text);
                }
                if step == FileStep::Rename {
                    self.keeper.handle_written();
                }
            }
        }
    }

    /// Starts the disk operations that the keeper has asked for, if any.
    fn update(&mut self, outbox: &mut Outbox) {
        let Some(contents) = self.keeper.poll_update() else {
            return;
        };
        let path = self.path.clone();
        self.has_failed = false;
        submit(
            DiskOperation::Truncate { path, len: 0 },
            FileStep::Clear,
            outbox,
        );
        if contents.is_empty() {
            return;
        }
        let (file, temp) = (outbox.new_file_key(), format!("{}.tmp", self.path));
        let bytes = contents.into();
        for operation in [
            DiskOperation::Create {
                file,
                path: temp.clone(),
            },
            DiskOperation::Write { file, bytes },
            DiskOperation::Sync { file },
            DiskOperation::Close { file },
        ] {
            submit(operation, FileStep::Write, outbox);
        }
        let (from, to) = (temp, self.path.clone());
        submit(DiskOperation::Rename { from, to }, FileStep::Rename, outbox);
    }
}

/// Submits an operation to the lane that also changes the set of AOF files, which orders the two.
fn submit(operation: DiskOperation, step: FileStep, outbox: &mut Outbox) {
    outbox.submit_disk_op(Lane::Log, operation, DiskPurpose::Incarnation(step));
}
