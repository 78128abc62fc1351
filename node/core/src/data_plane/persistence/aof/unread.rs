//! Files with data that a start has not read, because the options send it elsewhere.
//!
//! An operator who has just put a backup there would otherwise find an empty node, and lose the backup with its next save.

use shoal_rdb::{Item, Reader};

use super::files::Files;
use crate::data_plane::event::LogLevel;
use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::files::{DiskPurpose, DiskResult};
use crate::disk::{DiskDone, DiskOperation, Lane};

/// How much of a snapshot is looked at: whether it has a key shows soon.
const START_LEN: usize = 64 * 1024;

/// What is looked at.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Unread {
    /// `dbfilename`, beside an append-only log.
    Snapshot,
    /// An append-only log that is switched off.
    Log,
    /// The same, of before Redis 7.
    OldLog,
}

impl Unread {
    /// Asks what there is. `snapshot` is the path of `dbfilename`.
    pub(super) fn ask(files: &Files, snapshot: String, outbox: &mut Outbox) {
        let mut ask = |operation, what| {
            outbox.ask_disk(Lane::Log, operation, DiskPurpose::Unread(what));
        };
        if files.options().enabled {
            let (path, offset, len) = (snapshot, 0, START_LEN);
            return ask(DiskOperation::Read { path, offset, len }, Self::Snapshot);
        }
        let path = files.path(&files.names().manifest());
        ask(DiskOperation::Length { path }, Self::Log);
        let path = files.path_beside(files.names().file());
        ask(DiskOperation::Length { path }, Self::OldLog);
    }

    /// Says so if there is data. `empty`: this node has none, and no primary to give it some.
    pub(super) fn report(
        self,
        result: &DiskResult,
        files: &Files,
        snapshot: &str,
        empty: bool,
        outbox: &mut Outbox,
    ) {
        let there = match result {
            Ok(DiskDone::Read { bytes }) => has_data(bytes),
            Ok(DiskDone::Length { len }) => *len > 0,
            _ => false,
        };
        if !there {
            return;
        }
        let text = match self {
            Self::Snapshot => format!(
                "{snapshot} was not loaded: with 'appendonly yes' the data comes from the append only file"
            ),
            Self::Log => format!(
                "The append only file in {} was not loaded, because of 'appendonly no'",
                files.path_beside(files.names().directory())
            ),
            Self::OldLog => format!(
                "{} was not loaded, because of 'appendonly no'",
                files.path_beside(files.names().file())
            ),
        };
        if !empty {
            return outbox.log(LogLevel::Notice, text);
        }
        let way = match self {
            Self::Snapshot => {
                "start with 'appendonly no', and then switch the log on: CONFIG SET appendonly yes"
            }
            Self::Log | Self::OldLog => "start with 'appendonly yes'",
        };
        let text = format!(
            "{text}, and this node is empty. To load it, end the node before it saves (SHUTDOWN NOSAVE), {way}"
        );
        outbox.log(LogLevel::Warning, text);
    }
}

/// Whether a snapshot that begins like this has more in it than what an empty server writes.
fn has_data(start: &[u8]) -> bool {
    let mut reader = Reader::new(Default::default());
    reader.feed(start);
    loop {
        match reader.next() {
            Ok(Some(Item::Eof(_))) => return false,
            Ok(Some(Item::Entry { .. } | Item::Function(_))) => return true,
            Ok(Some(_)) => {}
            // A large value, or a file that is damaged or of another kind: something is there.
            Ok(None) | Err(_) => return !start.is_empty(),
        }
    }
}
