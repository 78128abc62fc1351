//! The empty file that keeps a node's data [disputed](super::provenance::Provenance::is_disputed)
//! through a restart.

use core::time::Duration;

use shoal_config::Config;
use shoal_slots::Instant;

use crate::data_plane::base::{DiskPurpose, DiskResult, LogLevel, Outbox, rdb_path};
use crate::disk::{DiskDone, DiskOperation, Lane};

const RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct DisputeFile {
    has_loaded: bool,
    /// Whether `dir` has been searched for the file of an earlier process.
    is_listed: bool,
    /// The paths of the files that exist or are being created. A restart may load the data under an
    /// earlier `dir` or `dbfilename`, so each file stays until the dispute ends.
    paths: Vec<String>,
    retry_at: Instant,
}

impl DisputeFile {
    /// Records that the node has loaded its files, and is about to list `dir`.
    pub(crate) const fn begin_search(&mut self) {
        self.has_loaded = true;
    }

    /// Returns whether it is not known yet if the loaded data is disputed.
    pub(crate) const fn is_searching(&self) -> bool {
        self.has_loaded && !self.is_listed
    }

    /// Handles the names in `dir`. Returns `true`, once, if an earlier process has left the file, or
    /// if the listing has failed.
    pub(crate) fn handle_list(&mut self, result: &DiskResult, config: &Config) -> bool {
        if core::mem::replace(&mut self.is_listed, true) {
            return false;
        }
        let path = path(config);
        let own = path.rsplit('/').next().unwrap_or_default().as_bytes();
        let may_exist = match result {
            Ok(DiskDone::Read { bytes }) => bytes.split(|byte| *byte == 0).any(|name| name == own),
            _ => true,
        };
        self.paths.extend(may_exist.then_some(path));
        may_exist
    }

    /// Creates or removes files to match `is_disputed` and the options.
    pub(crate) fn update(&mut self, is_disputed: bool, config: &Config, outbox: &mut Outbox) {
        if !self.is_listed || outbox.now.instant < self.retry_at {
            return;
        }
        if !is_disputed {
            // A file that stays behind only makes the next process set its data aside needlessly.
            for path in self.paths.drain(..) {
                let remove = DiskOperation::Remove { path };
                outbox.submit_disk_op(Lane::Snapshot, remove, DiskPurpose::Cleanup);
            }
            return;
        }
        let to = path(config);
        if self.paths.last() == Some(&to) {
            return;
        }
        self.paths.retain(|path| *path != to);
        self.paths.push(to.clone());
        let file = outbox.new_file_key();
        let from = format!("{to}.new");
        let path = from.clone();
        for operation in [
            DiskOperation::Create { file, path },
            DiskOperation::Close { file },
        ] {
            outbox.submit_disk_op(Lane::Snapshot, operation, DiskPurpose::Cleanup);
        }
        // The rename syncs the directory.
        let rename = DiskOperation::Rename { from, to };
        outbox.submit_disk_op(Lane::Snapshot, rename, DiskPurpose::DisputeFile);
    }

    /// Handles the result of the file's creation.
    pub(crate) fn handle_created(&mut self, result: &DiskResult, outbox: &mut Outbox) {
        if let Err(error) = result {
            self.paths.pop();
            self.retry_at = outbox.now.instant + RETRY_DELAY;
            let text = format!("Cannot record that the copies of the data differ: {error}");
            outbox.log(LogLevel::Warning, text);
        }
    }
}

fn path(config: &Config) -> String {
    format!("{}.disputed", rdb_path(config))
}
