//! Warns about data files that startup ignored because of the `appendonly` setting.
//!
//! Without the warning, an operator who restored a backup would find an empty node, and the next
//! save would overwrite the backup.

use shoal_rdb::{Item, Reader};

use super::files::Files;
use crate::data_plane::base::{DiskPurpose, DiskResult, IgnoredFile, LogLevel, Outbox};
use crate::disk::{DiskDone, DiskOperation, Lane};

/// The number of bytes to read from an RDB file to detect whether it has keys.
const START_LEN: usize = 64 * 1024;

impl IgnoredFile {
    /// Submits the disk operations that look for data files that startup ignored. `snapshot` is the
    /// path of `dbfilename`.
    pub(super) fn probe(files: &Files, snapshot: String, outbox: &mut Outbox) {
        let mut submit = |operation, what| {
            outbox.submit_disk_op(Lane::Log, operation, DiskPurpose::IgnoredFile(what));
        };
        if files.options().enabled {
            let (path, offset, len) = (snapshot, 0, START_LEN);
            return submit(DiskOperation::Read { path, offset, len }, Self::Snapshot);
        }
        let path = files.path(&files.names().manifest());
        submit(DiskOperation::Length { path }, Self::Aof);
        let path = files.working_path(files.names().file());
        submit(DiskOperation::Length { path }, Self::LegacyAof);
    }

    /// Logs that startup ignored this data file. Does nothing if the file is missing or has no
    /// data.
    ///
    /// If this node is a primary without keys (`empty`), the message is a warning that explains how
    /// to load the file.
    pub(super) fn report(
        self,
        result: &DiskResult,
        files: &Files,
        snapshot: &str,
        empty: bool,
        outbox: &mut Outbox,
    ) {
        let found = match result {
            Ok(DiskDone::Read { bytes }) => has_data(bytes),
            Ok(DiskDone::Length { len }) => *len > 0,
            _ => false,
        };
        if !found {
            return;
        }
        let text = match self {
            Self::Snapshot => format!(
                "{snapshot} was not loaded: with 'appendonly yes' the data comes from the append only file"
            ),
            Self::Aof => format!(
                "The append only file in {} was not loaded, because of 'appendonly no'",
                files.working_path(files.names().directory())
            ),
            Self::LegacyAof => format!(
                "{} was not loaded, because of 'appendonly no'",
                files.working_path(files.names().file())
            ),
        };
        if !empty {
            return outbox.log(LogLevel::Notice, text);
        }
        let advice = match self {
            Self::Snapshot => "move the directory of the append only file away, and restart it",
            Self::Aof | Self::LegacyAof => "then restart it with 'appendonly yes'",
        };
        let text = format!(
            "{text}, and this node is empty. To load the file, stop the node before it saves \
             (SHUTDOWN NOSAVE), {advice}"
        );
        outbox.log(LogLevel::Warning, text);
    }
}

/// Returns whether the RDB file that begins with `start` may contain keys or functions.
fn has_data(start: &[u8]) -> bool {
    let mut reader = Reader::new(Default::default());
    reader.feed(start);
    loop {
        match reader.next() {
            Ok(Some(Item::Eof(_))) => return false,
            Ok(Some(Item::Entry { .. } | Item::Function(_))) => return true,
            Ok(Some(_)) => {}
            // Assume that a nonempty file has data if neither a key nor the EOF marker could be
            // parsed. The file may start with a large value, be corrupt, or have another format.
            Ok(None) | Err(_) => return !start.is_empty(),
        }
    }
}
