//! The empty file that keeps a node's data [disputed](super::provenance::Provenance::is_disputed)
//! through a restart.

use shoal_config::Config;

use crate::data_plane::base::{DiskPurpose, DiskResult, Outbox, rdb_path};
use crate::disk::{DiskDone, DiskOperation, Lane};

#[derive(Debug, Default)]
pub(crate) struct DisputeFile {
    /// Whether the file exists. `None` until `dir` has been listed.
    exists: Option<bool>,
}

impl DisputeFile {
    /// Handles the names in `dir`. Returns `true`, once, if an earlier process has left the file.
    pub(crate) fn handle_list(&mut self, result: &DiskResult, config: &Config) -> bool {
        if self.exists.is_some() {
            return false;
        }
        let path = path(config);
        let own = path.rsplit('/').next().unwrap_or_default().as_bytes();
        let exists = matches!(result, Ok(DiskDone::Read { bytes })
            if bytes.split(|byte| *byte == 0).any(|name| name == own));
        self.exists = Some(exists);
        exists
    }

    /// Creates or removes the file if `is_disputed` has changed.
    pub(crate) fn update(&mut self, is_disputed: bool, config: &Config, outbox: &mut Outbox) {
        if self.exists != Some(!is_disputed) {
            return;
        }
        self.exists = Some(is_disputed);
        let path = path(config);
        let operations = if is_disputed {
            // The rename syncs the directory.
            let file = outbox.new_file_key();
            let temporary = format!("{path}.new");
            vec![
                DiskOperation::Create {
                    file,
                    path: temporary.clone(),
                },
                DiskOperation::Close { file },
                DiskOperation::Rename {
                    from: temporary,
                    to: path,
                },
            ]
        } else {
            vec![DiskOperation::Remove { path }]
        };
        for operation in operations {
            outbox.submit_disk_op(Lane::Snapshot, operation, DiskPurpose::Cleanup);
        }
    }
}

fn path(config: &Config) -> String {
    format!("{}.disputed", rdb_path(config))
}
