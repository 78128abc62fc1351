//! The annotations that store the replication position in the AOF. Redis skips them.
//!
//! ```text
//! #REPL:<distance> <position>   the position after the preceding commands
//! #REPL:<distance> <offset>     the previous position, with another offset
//! #SETTLED:<offset>             no ordinary failover loses the writes up to this offset
//! #DIVERGED                     no position in this AOF is valid, and it proves no claim
//! #SKIPPED                      the AOF lacks a write, so its positions only show how new it is
//! ```
//!
//! A position follows each batch of commands. The distance is `-` in the first position that a
//! process appends to a file. Otherwise it is the number of bytes since the end of that first one,
//! and reveals commands that were removed in an editor.

use std::io::Write;

use shoal_replication::History;
use shoal_slots::ReplOffset;

use crate::data_plane::persistence::ancestry::Ancestry;
use crate::data_plane::persistence::position::ReplPosition;

const POSITION: &str = "#REPL:";
const SETTLED: &str = "#SETTLED:";
const DIVERGED: &str = "#DIVERGED";
const SKIPPED: &str = "#SKIPPED";

/// Appends the annotations to one file.
#[derive(Debug, Default)]
pub(super) struct PositionWriter {
    /// The last replication position, and the AOF position at which its annotation ends.
    last: Option<(ReplPosition, u64)>,
    /// The AOF position at which the first annotation ends.
    origin: u64,
    has_skipped: bool,
}

impl PositionWriter {
    /// Appends `position` to `out`, which ends at the AOF position `end`. Returns whether the
    /// replication ID has changed.
    ///
    /// An offset that has advanced without a command is written only if it `is_final`. Otherwise each
    /// `PING` and each commit marker in the stream would cost an fsync.
    pub(super) fn write(
        &mut self,
        position: ReplPosition,
        is_final: bool,
        out: &mut Vec<u8>,
        end: u64,
    ) -> bool {
        let (offset, start) = (position.offset().unwrap_or_default(), out.len());
        let last = self.last.map(|(last, _)| last).unwrap_or_default();
        // At offset 0, only a cluster node that replicates writes a position. It distinguishes the
        // files of an empty shard from those that a start without data has created.
        let is_shard_copy = position.history.is_some() && position.version.is_some();
        if offset.0 == 0 && last.offset().is_none_or(|it| it.0 == 0) && !is_shard_copy {
            return false;
        }
        let is_same_stream = last.at(offset) == position;
        let distance = end - self.origin;
        // Writing to a `Vec` cannot fail.
        let _ = match self.last.map(|(_, at)| end - at) {
            Some(0) if last == position || is_same_stream && !is_final => return false,
            Some(_) if is_same_stream => write!(out, "{POSITION}{distance} {offset}\r\n"),
            Some(_) => write!(out, "{POSITION}{distance} {position}\r\n"),
            None => write!(out, "{POSITION}- {position}\r\n"),
        };
        let end = end + (out.len() - start) as u64;
        if self.last.replace((position, end)).is_none() {
            self.origin = end;
        }
        last.history.map(|it| it.replid) != position.history.map(|it| it.replid)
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
    pub(super) fn write_skipped(&mut self, out: &mut Vec<u8>) {
        if !core::mem::replace(&mut self.has_skipped, true) {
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
    /// The number of bytes from the last position without a distance to the end of `last`.
    distance: u64,
    /// Whether a `SELECT` follows `last`. Every server appends one before its first command.
    has_select: bool,
    is_torn: bool,
    is_diverged: bool,
    is_edited: bool,
    has_skipped_data: bool,
    /// Whether Valkey wrote the base file, and no position has followed yet.
    pub(crate) is_from_valkey: bool,
}

impl PositionReader {
    /// Handles the position in an RDB base file.
    pub(super) const fn handle_base(&mut self, position: ReplPosition, ancestry: Ancestry) {
        (self.last, self.ancestry) = (position, ancestry);
    }

    /// Handles an annotation without its line terminator.
    pub(super) fn handle_annotation(&mut self, line: &[u8]) {
        let text = str::from_utf8(line).unwrap_or_default();
        // Damage that overwrites a line terminator turns the next commands into a part of this line.
        // A node writes only annotations with names in capital letters.
        let mut name = line.iter().skip(1).take_while(|it| **it != b':');
        self.is_edited |= self.distance > 0
            && (!name.all(u8::is_ascii_uppercase) || text.is_empty() || line.contains(&0));
        let Some(fields) = text.strip_prefix(POSITION) else {
            if let Some(Ok(offset)) = text.strip_prefix(SETTLED).map(str::parse) {
                self.ancestry.settled = offset;
            }
            self.is_diverged |= text == DIVERGED;
            self.has_skipped_data |= text == SKIPPED;
            self.tail_len += line.len() as u64 + 2;
            return;
        };
        let (distance, position) = fields.split_once(' ').unwrap_or_default();
        if distance == "-" {
            self.distance = 0;
        } else {
            self.distance += self.tail_len;
            self.is_edited |= distance.parse() != Ok(self.distance);
            self.distance += line.len() as u64 + 2;
        }
        self.last = match position.parse() {
            Ok(offset) => self.last.at(offset),
            Err(_) => ReplPosition::parse(position).unwrap_or_default(),
        };
        if let Some(history) = self.last.history {
            self.ancestry.record(history);
        }
        (self.tail_len, self.has_select) = (0, false);
        self.is_from_valkey = false;
    }

    pub(super) fn handle_command(&mut self, name: &[u8], len: usize) {
        self.tail_len += len as u64;
        self.has_select |= name.eq_ignore_ascii_case(b"select");
    }

    /// Records that the last file ends within a command, a transaction or an annotation.
    pub(super) const fn handle_torn_end(&mut self) {
        self.is_torn = true;
    }

    /// Records that a key or a command could not be loaded.
    pub(super) const fn handle_skipped_data(&mut self) {
        self.has_skipped_data = true;
    }

    /// Returns whether the AOF is marked as diverged, or was edited.
    pub(crate) const fn is_diverged(&self) -> bool {
        self.is_diverged || self.is_edited
    }

    /// Returns whether a distance shows that commands were removed or inserted.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overwritten_annotation_ends_the_claim_but_an_unknown_one_does_not() {
        for (line, is_intact) in [
            (&b"#TS:1\0\0 7"[..], false),
            (b"#REPLggL:9 7", false),
            (b"#RggPL:9 7", false),
            (b"#REPL:9\xff 7", false),
            (b"#LATER:1", true),
        ] {
            let mut reader = PositionReader::default();
            reader.handle_annotation(b"#REPL:0 7");
            reader.handle_annotation(line);
            assert_eq!(reader.is_intact(), is_intact, "{line:?}");
        }
    }
}
