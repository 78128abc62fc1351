//! A file that records a completed cut-over, so that a later import does not advise deleting the
//! writes that clients have made since.
//!
//! The file is named after a node ID, because several clusters can have one address in turn.

use std::path::PathBuf;
use std::{fs, io};

use indicatif::HumanDuration;
use shoal_slots::NodeId;

use super::state_files::StateFiles;

pub(super) struct CutOverRecord {
    /// One path for each node of the cluster. The record can be at any of them.
    paths: Vec<PathBuf>,
}

impl CutOverRecord {
    /// Returns the record of the cluster whose nodes have these `ids`.
    pub(super) fn of(ids: &[NodeId]) -> Self {
        let path = |id: &NodeId| StateFiles::default_path("cut-over", id.as_str());
        Self {
            paths: ids.iter().map(path).collect(),
        }
    }

    /// Returns a warning if a cut-over to the cluster has been recorded.
    pub(super) fn warning(&self) -> Option<String> {
        let file = self.paths.iter().find_map(|path| fs::metadata(path).ok())?;
        let age = file.modified().ok().and_then(|time| time.elapsed().ok());
        Some(format!(
            "An import into this cluster completed its cut-over {} ago. Importing again would lose \
             the writes that clients have made since",
            HumanDuration(age.unwrap_or_default())
        ))
    }

    pub(super) fn save(&self) -> io::Result<()> {
        let Some(path) = self.paths.first() else {
            return Ok(());
        };
        (path.parent()).map_or(Ok(()), |parent| {
            shoal_platform::fs::make_directories(parent, true)
        })?;
        fs::write(
            path,
            "shoal import --follow has completed a cut-over to this node's cluster.\n",
        )
    }

    /// Removes the record, because the cluster is being emptied.
    pub(super) fn remove(&self) {
        for path in &self.paths {
            // Most of the files do not exist, and a remaining one only causes a warning.
            let _ = fs::remove_file(path);
        }
    }
}
