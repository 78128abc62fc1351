//! The annotations that store the replication position in the AOF. Redis skips them.
//!
//! ```text
//! #REPL:- <position>          the position after the preceding commands
//! #REPL:- <offset>            the previous position, with another offset
//! #REPL:<distance> <offset>   after a checksum: a repetition for releases without checksums
//! #SETTLED:<offset>           no ordinary failover loses the writes up to this offset
//! #DIVERGED                   no position in this AOF is valid, and it proves no claim
//! #SKIPPED                    the AOF lacks a write, so its positions only show how new it is
//! #EMPTY-START:<time>         in a base of commands: the AUX fields of the same names, and the
//! #IMPORTED-EMPTY-START:<time>  empty start in the journal of migrations
//! #LOST-AOF:<offset>
//! ```
//!
//! A position follows each batch of commands. The distance is the number of bytes since the end of
//! the last position with `-`. Only releases without checksums compare it.

use std::io::Write;

use shoal_aof::AofChecksum;
use shoal_replication::History;
use shoal_slots::{ReplOffset, UnixMillis};

use super::output::Output;
use crate::data_plane::persistence::ancestry::Ancestry;
use crate::data_plane::persistence::position::ReplPosition;

const POSITION: &str = "#REPL:";
const SETTLED: &str = "#SETTLED:";
const DIVERGED: &str = "#DIVERGED";
const SKIPPED: &str = "#SKIPPED";
const EMPTY_START: &str = "#EMPTY-START:";
const IMPORTED_EMPTY_START: &str = "#IMPORTED-EMPTY-START:";
const LOST_AOF: &str = "#LOST-AOF:";
const CHECKSUM: &[u8] = b"#CRC:";

/// The records of lost data in a base file of commands, which has no AUX fields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LossRecords {
    pub(crate) empty_start: Option<UnixMillis>,
    pub(crate) imported_empty_start: Option<UnixMillis>,
    /// The offset of the data, if it has replaced a lost AOF.
    pub(crate) lost_aof: Option<ReplOffset>,
}

impl LossRecords {
    pub(crate) fn to_annotations(self) -> Vec<u8> {
        let time = |name: &str, UnixMillis(time)| format!("{name}{time}\r\n");
        let lines = [
            self.empty_start.map(|start| time(EMPTY_START, start)),
            (self.imported_empty_start).map(|start| time(IMPORTED_EMPTY_START, start)),
            self.lost_aof
                .map(|offset| format!("{LOST_AOF}{offset}\r\n")),
        ];
        String::from_iter(lines.into_iter().flatten()).into_bytes()
    }
}

/// Appends the annotations to one file.
#[derive(Debug, Default)]
pub(super) struct PositionWriter {
    last: Option<Written>,
    has_skipped: bool,
}

/// A position in the file.
#[derive(Clone, Copy, Debug)]
struct Written {
    position: ReplPosition,
    /// The AOF position at which the annotation ends.
    end: u64,
    /// The value of [`Output::content_len`] there.
    content_len: u64,
}

impl PositionWriter {
    /// Appends `position`. Returns whether the replication ID has changed.
    ///
    /// An offset that has advanced without a command is written only if it `is_final`. Otherwise each
    /// `PING` and each commit marker in the stream would cost an fsync.
    pub(super) fn write(
        &mut self,
        position: ReplPosition,
        is_final: bool,
        out: &mut Output,
    ) -> bool {
        let offset = position.offset().unwrap_or_default();
        let last = self.last.map(|last| last.position).unwrap_or_default();
        // At offset 0, only a cluster node that replicates writes a position. It distinguishes the
        // files of an empty shard from those that a start without data has created.
        let is_shard_copy = position.history.is_some() && position.version.is_some();
        if offset.0 == 0 && last.offset().is_none_or(|it| it.0 == 0) && !is_shard_copy {
            return false;
        }
        let is_same_stream = last.at(offset) == position;
        // Writing to a `Vec` cannot fail.
        let _ = match self.last.map(|last| out.content_len() - last.content_len) {
            Some(0) if last == position || is_same_stream && !is_final => return false,
            Some(_) if is_same_stream => write!(out.buffer(), "{POSITION}- {offset}\r\n"),
            _ => write!(out.buffer(), "{POSITION}- {position}\r\n"),
        };
        self.last = Some(Written {
            position,
            end: out.appended(),
            content_len: out.content_len(),
        });
        last.history.map(|it| it.replid) != position.history.map(|it| it.replid)
    }

    /// Repeats the last position after its checksum, if no command has followed it. A release without
    /// checksums allows a partial resync only if the file ends with a position.
    pub(super) fn repeat(&self, out: &mut Output) {
        if let Some(last) = self.last
            && last.content_len == out.content_len()
            && let Some(offset) = last.position.offset()
        {
            out.write_checksum();
            let distance = out.appended() - last.end;
            out.write_trailer(format!("{POSITION}{distance} {offset}\r\n").as_bytes());
        }
    }

    /// A position must follow, because that of a file with a later line is inexact.
    pub(super) fn write_settled(offset: ReplOffset, out: &mut Vec<u8>) {
        let _ = write!(out, "{SETTLED}{offset}\r\n");
    }

    pub(super) fn write_diverged(out: &mut Vec<u8>) {
        out.extend_from_slice(DIVERGED.as_bytes());
        out.extend_from_slice(b"\r\n");
    }

    /// Marks the file as lacking a write, unless it already has that mark.
    pub(super) fn write_skipped(&mut self, out: &mut Output) {
        if !core::mem::replace(&mut self.has_skipped, true) {
            let out = out.buffer();
            out.extend_from_slice(SKIPPED.as_bytes());
            out.extend_from_slice(b"\r\n");
        }
    }
}

/// Follows the annotations through the files of an AOF.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PositionReader {
    last: ReplPosition,
    ancestry: Ancestry,
    /// The number of bytes after `last`.
    tail_len: u64,
    /// Whether only repetitions have followed the last checksum.
    follows_checksum: bool,
    /// Whether a `SELECT` follows `last`. Every server appends one before its first command.
    has_select: bool,
    is_torn: bool,
    is_diverged: bool,
    is_edited: bool,
    has_skipped_data: bool,
    /// Whether Valkey wrote the base file, and no position has followed yet.
    pub(crate) is_from_valkey: bool,
    /// Whether the base file has replaced a lost AOF, and the data has not advanced since.
    pub(crate) has_lost_aof: bool,
    /// The empty start that the base file records.
    pub(crate) empty_start: Option<UnixMillis>,
    /// The imported empty start that a base file of commands records.
    pub(crate) imported_empty_start: Option<UnixMillis>,
    /// The offset at which a base file of commands has replaced a lost AOF.
    lost_aof_offset: Option<ReplOffset>,
}

impl PositionReader {
    /// Handles the position in an RDB base file.
    pub(super) const fn handle_base(&mut self, position: ReplPosition, ancestry: Ancestry) {
        (self.last, self.ancestry) = (position, ancestry);
    }

    /// Handles an annotation without its line terminator.
    pub(super) fn handle_annotation(&mut self, line: &[u8]) {
        if line.starts_with(CHECKSUM) {
            self.is_edited |= line == AofChecksum::WAIVER.as_bytes();
            self.follows_checksum = true;
            return;
        }
        let follows_checksum = core::mem::take(&mut self.follows_checksum);
        let text = str::from_utf8(line).unwrap_or_default();
        let Some(fields) = text.strip_prefix(POSITION) else {
            if let Some(Ok(offset)) = text.strip_prefix(SETTLED).map(str::parse) {
                self.ancestry.settled = offset;
            }
            let time = |name: &str| text.strip_prefix(name)?.parse().ok().map(UnixMillis);
            self.empty_start = time(EMPTY_START).or(self.empty_start);
            self.imported_empty_start = time(IMPORTED_EMPTY_START).or(self.imported_empty_start);
            if let Some(Ok(offset)) = text.strip_prefix(LOST_AOF).map(str::parse) {
                self.has_lost_aof = true;
                self.lost_aof_offset = Some(offset);
            }
            self.is_diverged |= text == DIVERGED;
            self.has_skipped_data |= text == SKIPPED;
            self.tail_len += line.len() as u64 + 2;
            return;
        };
        let (distance, position) = fields.split_once(' ').unwrap_or_default();
        // No checksum covers a repetition, so it could be damaged.
        if follows_checksum && distance != "-" {
            self.follows_checksum = true;
            return;
        }
        let earlier = self.last.offset().or(self.lost_aof_offset);
        self.last = match position.parse() {
            Ok(offset) => self.last.at(offset),
            Err(_) => ReplPosition::parse(position).unwrap_or_default(),
        };
        self.has_lost_aof &= self.last.offset() <= earlier;
        if let Some(history) = self.last.history {
            self.ancestry.record(history);
        }
        (self.tail_len, self.has_select) = (0, false);
        self.is_from_valkey = false;
    }

    pub(super) fn handle_command(&mut self, name: &[u8], len: usize) {
        self.tail_len += len as u64;
        self.follows_checksum = false;
        self.has_select |= name.eq_ignore_ascii_case(b"select");
    }

    /// Records that the last file ends within a command, a transaction or an annotation.
    pub(super) const fn handle_torn_end(&mut self) {
        self.is_torn = true;
    }

    /// Records that the base file is not the one to which the positions refer.
    pub(super) const fn handle_replaced_base(&mut self) {
        self.is_diverged = true;
    }

    /// Records that a key or a command could not be loaded.
    pub(super) const fn handle_skipped_data(&mut self) {
        self.has_skipped_data = true;
    }

    /// Returns whether the AOF is marked as diverged, or was edited.
    pub(crate) const fn is_diverged(&self) -> bool {
        self.is_diverged || self.is_edited
    }

    /// Returns whether an operator has accepted an edit with `check-aof`.
    pub(crate) const fn is_edited(&self) -> bool {
        self.is_edited
    }

    /// Returns whether the loaded data is the data that the node had when it wrote the AOF.
    pub(super) const fn is_intact(&self) -> bool {
        !self.is_diverged() && !self.has_skipped_data
    }

    /// Returns the position of the loaded data.
    pub(crate) fn position(&self) -> ReplPosition {
        // A server that writes no annotations may have appended the writes of many later epochs.
        if !self.is_intact() || self.has_select && !self.is_torn {
            return ReplPosition::default();
        }
        let history = self.last.history.filter(|_| self.tail_len == 0);
        ReplPosition {
            history,
            inexact_replid: self.last.replid().filter(|_| history.is_none()),
            ..self.last
        }
    }

    /// Returns the ancestry of the loaded data, which is unknown without a position.
    pub(crate) fn ancestry(&self) -> Ancestry {
        match self.position().offset() {
            Some(_) => self.ancestry,
            None => Ancestry::default(),
        }
    }

    /// Returns the offset that the loaded data has reached, even if it lacks some earlier writes.
    pub(crate) fn reached_offset(&self) -> Option<ReplOffset> {
        let complete = Self {
            has_skipped_data: false,
            ..*self
        };
        complete.position().offset()
    }

    /// Returns the last replication ID, with an offset that includes the commands after its
    /// annotation.
    pub(crate) fn estimated_history(&self) -> Option<History> {
        let History { replid, mut offset } = self.last.reached()?;
        offset.0 = offset.0.saturating_add(self.tail_len);
        Some(History { replid, offset })
    }
}
