//! The AOF writer, which inserts `SELECT` commands and timestamp annotations.
//!
//! The caller encodes each command; the writer only copies its bytes.

use alloc::vec::Vec;

use shoal_resp::write_command;
use shoal_slots::UnixMillis;

/// Appends commands to an AOF, tracking the selected database and the last timestamp.
///
/// ```
/// use shoal_aof::{AofWriter, UnixMillis};
///
/// let mut file = Vec::new();
/// AofWriter::default().command(&mut file, UnixMillis(0), 0, b"*1\r\n$7\r\nFLUSHDB\r\n");
/// assert!(file.starts_with(b"*2\r\n$6\r\nSELECT\r\n") && file.ends_with(b"FLUSHDB\r\n"));
/// ```
#[derive(Clone, Debug, Default)]
pub struct AofWriter {
    db: Option<u32>,
    timestamps: bool,
    /// Unix time in seconds of the last timestamp annotation.
    last_timestamp: i64,
}

impl AofWriter {
    /// Sets whether timestamps are written (`aof-timestamp-enabled`), at most once per second.
    pub const fn set_timestamps(&mut self, on: bool) {
        self.timestamps = on;
    }

    /// Forces a `SELECT` before the next command. Call this when starting a new file, or after
    /// another writer has appended to the file.
    pub const fn forget_db(&mut self) {
        self.db = None;
    }

    /// Appends an encoded command, preceded by `SELECT` if `db` is not the selected database.
    #[inline]
    pub fn command(&mut self, out: &mut Vec<u8>, now: UnixMillis, db: u32, command: &[u8]) {
        self.write_timestamp_if_due(out, now);
        if self.db != Some(db) {
            self.db = Some(db);
            select(out, db);
        }
        out.extend_from_slice(command);
    }

    /// Appends an encoded `MULTI` or `EXEC`, which needs no `SELECT`.
    #[inline]
    pub fn multi_or_exec(&mut self, out: &mut Vec<u8>, now: UnixMillis, command: &[u8]) {
        self.write_timestamp_if_due(out, now);
        out.extend_from_slice(command);
    }

    #[inline]
    fn write_timestamp_if_due(&mut self, out: &mut Vec<u8>, now: UnixMillis) {
        if self.timestamps && self.last_timestamp < now.secs() {
            self.last_timestamp = now.secs();
            write_timestamp(out, now);
        }
    }
}

/// Appends a `#TS:<unix seconds>` annotation. A base file in command format starts with one.
pub fn write_timestamp(out: &mut Vec<u8>, now: UnixMillis) {
    out.extend_from_slice(b"#TS:");
    out.extend_from_slice(alloc::format!("{}", now.secs()).as_bytes());
    out.extend_from_slice(b"\r\n");
}

#[cold]
fn select(out: &mut Vec<u8>, db: u32) {
    write_command(out, &[b"SELECT", alloc::format!("{db}").as_bytes()]);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn select_is_written_when_database_changes() {
        let (mut writer, mut out) = (AofWriter::default(), Vec::new());
        let now = UnixMillis(5_000);
        writer.command(&mut out, now, 0, b"a");
        writer.command(&mut out, now, 0, b"b");
        writer.multi_or_exec(&mut out, now, b"m");
        writer.command(&mut out, now, 12, b"c");
        writer.forget_db();
        writer.command(&mut out, now, 12, b"d");
        let zero = b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n";
        let twelve = b"*2\r\n$6\r\nSELECT\r\n$2\r\n12\r\n";
        assert_eq!(
            out,
            [&zero[..], b"abm", twelve, b"c", twelve, b"d"].concat()
        );
    }

    #[test]
    fn timestamp_is_written_once_per_second() {
        let (mut writer, mut out) = (AofWriter::default(), Vec::new());
        writer.set_timestamps(true);
        writer.multi_or_exec(&mut out, UnixMillis(5_000), b"a");
        writer.multi_or_exec(&mut out, UnixMillis(5_999), b"b");
        writer.multi_or_exec(&mut out, UnixMillis(6_000), b"c");
        writer.multi_or_exec(&mut out, UnixMillis(5_000), b"d");
        assert_eq!(out, b"#TS:5\r\nab#TS:6\r\ncd");
    }
}
