//! The source of an import, and resumable positions in it.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use bytes::Bytes;
use shoal_rdb::dump::{self, DumpError};

use super::database_mode::DatabaseMode;
use super::entry::{Entry, is_extended_stream, read_payload, write_payload};
use super::reader::Reader;
use super::servers::Servers;
use crate::io::Io;
use crate::writer::Demand;

/// The RDB version of the `RESTORE` payloads that the import sends, which Redis 7.0 and later
/// accept. Hashes with field TTLs need version 12 instead.
pub const VERSION: u16 = 10;

/// The maximum size of a `RESTORE` payload, in bytes. This is the server's default limit for a
/// command argument. A larger argument makes the server close the connection, which aborts the
/// whole pipeline.
pub const PAYLOAD_MAX: usize = 512 << 20;
pub const TOO_LONG: &str = "the value is larger than 512 MiB";

/// Keys of the source that are written together.
#[derive(Debug)]
#[non_exhaustive]
pub struct Batch {
    pub entries: Vec<Entry>,
    pub refused: Vec<KeyError>,
    /// The number of source keys consumed, including skipped ones.
    pub read: u64,
    /// The position to resume from once this batch has been written.
    pub(super) position: Position,
}

impl Batch {
    /// Returns a batch with these fields.
    pub const fn new(
        entries: Vec<Entry>,
        refused: Vec<KeyError>,
        read: u64,
        position: Position,
    ) -> Self {
        Self {
            entries,
            refused,
            read,
            position,
        }
    }
}

/// A position in the source from which an import can resume.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Position {
    /// The import has started but has saved no progress. Some keys may already have been written to
    /// the target.
    Start,
    /// All keys were copied, and only the comparison remains.
    End,
    /// The import has finished, successfully or not, so there is nothing to resume.
    Done,
    /// A position in a live server: the `SCAN` cursor to continue from. The cursor is valid only
    /// for `server`, a string that combines the server's address, its `run_id` and the database
    /// number.
    Scan { server: String, cursor: String },
    /// The number of keys read from a file. `stamp` holds the file's size and modification time.
    File { stamp: String, keys: u64 },
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Start => f.write_str("start"),
            Self::End => f.write_str("end"),
            Self::Done => f.write_str("done"),
            Self::Scan { server, cursor } => write!(f, "scan {cursor} {server}"),
            Self::File { stamp, keys } => write!(f, "file {keys} {stamp}"),
        }
    }
}

impl FromStr for Position {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("'{text}' is not a valid import position");
        let mut tokens = text.splitn(3, ' ');
        match (tokens.next(), tokens.next(), tokens.next()) {
            (Some("start"), None, None) => Ok(Self::Start),
            (Some("end"), None, None) => Ok(Self::End),
            (Some("done"), None, None) => Ok(Self::Done),
            (Some("scan"), Some(cursor), Some(server)) => Ok(Self::Scan {
                server: server.into(),
                cursor: cursor.into(),
            }),
            (Some("file"), Some(keys), Some(stamp)) => Ok(Self::File {
                stamp: stamp.into(),
                keys: keys.parse().map_err(|_| wrong())?,
            }),
            _ => Err(wrong()),
        }
    }
}

/// Converts a `DUMP` payload to the first of two RDB `versions` that can represent its value.
/// Returns the reason if the value cannot be copied.
pub(super) fn convert_payload(
    payload: &Bytes,
    versions: [u16; 2],
    now: i64,
) -> Result<Bytes, String> {
    if payload.len() > PAYLOAD_MAX {
        return Err(TOO_LONG.into());
    }
    let [first, second] = versions;
    // `for_version` would discard the state of an extended stream.
    let converted = match is_extended_stream(payload) {
        true => read_payload(payload).map(|value| write_payload(&value, first, now).into()),
        false => dump::for_version(payload, first).or_else(|_| dump::for_version(payload, second)),
    };
    match converted {
        Ok(Cow::Borrowed(_)) => Ok(payload.clone()),
        Ok(Cow::Owned(converted)) if converted.len() > PAYLOAD_MAX => Err(TOO_LONG.into()),
        Ok(Cow::Owned(converted)) => Ok(converted.into()),
        Err(error) => Err(describe_dump_error(error)),
    }
}

/// Describes why a payload is unreadable. For a value type that Shoal lacks, names the type.
pub(super) fn describe_dump_error(error: DumpError) -> String {
    match error {
        DumpError::BadFormat(kind) => kind.to_string(),
        DumpError::VersionOrChecksum => error.to_string(),
    }
}

/// A key that cannot be copied, and the reason.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyError {
    pub database: u32,
    pub key: Bytes,
    pub reason: String,
}

impl KeyError {
    pub fn new(database: u32, key: &[u8], reason: &str) -> Self {
        Self {
            database,
            key: Bytes::copy_from_slice(key),
            reason: reason.into(),
        }
    }
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = describe_key(self.database, &self.key);
        write!(f, "key {key}: {}", self.reason)
    }
}

/// Returns the name and the database of a key for a message.
pub(super) fn describe_key(database: u32, name: &[u8]) -> String {
    let name: String = name.iter().take(100).copied().map(char::from).collect();
    format!("'{}' in database {database}", name.escape_debug())
}

/// One or more RDB files as the source of an import. The driver reads them.
pub trait Files {
    /// Returns pairs of a database number and a key count. A number may appear several times.
    fn databases(&self) -> Vec<(u32, u64)>;

    /// Returns the memory of the unexpired keys, by their databases in the files.
    fn demand(&self) -> &Demand;

    /// Returns the code of each function library.
    fn functions(&self) -> Vec<Bytes>;

    /// Skips the keys of other databases from now on.
    fn keep_only_db0(&mut self);

    /// Skips to `position`. Returns `false` if that is of other files.
    fn seek(&mut self, position: &Position) -> bool;

    /// Reads the next keys. Returns `None` at the end.
    fn next(&mut self) -> Result<Option<Batch>, String>;

    /// Returns to the first key.
    fn rewind(&mut self) -> Result<(), String>;
}

/// The keys and the function libraries to import.
pub(super) struct Source(Kind);

enum Kind {
    Servers(Box<Reader>),
    File(Box<dyn Files>),
}

impl Source {
    /// Searches `servers` for databases with keys. `io` is the handle for the source.
    pub(super) async fn of_servers(io: Io, servers: Servers) -> Result<Self, String> {
        let servers = servers.find_databases(&io).await?;
        Ok(Self(Kind::Servers(Box::new(Reader::new(io, servers)))))
    }

    /// Returns a source that reads `files`.
    pub(super) fn of_files(files: Box<dyn Files>) -> Self {
        Self(Kind::File(files))
    }

    /// Returns the servers of a live source, and the means to reach them.
    pub(super) fn servers(&self) -> Option<(&Servers, &Io)> {
        match &self.0 {
            Kind::Servers(reader) => Some((&reader.servers, &reader.io)),
            Kind::File(_) => None,
        }
    }

    pub(super) fn files(&self) -> Option<&dyn Files> {
        match &self.0 {
            Kind::Servers(_) => None,
            Kind::File(files) => Some(&**files),
        }
    }

    /// Returns a `(database index, key count)` pair for each database, sorted by index.
    pub(super) fn databases(&self) -> Vec<(u32, u64)> {
        let parts = match &self.0 {
            Kind::Servers(reader) => reader.databases(),
            Kind::File(file) => file.databases(),
        };
        let mut databases = std::collections::BTreeMap::new();
        for (database, keys) in parts {
            *databases.entry(database).or_default() += keys;
        }
        databases.into_iter().collect()
    }

    /// Fails if `mode` copies all databases, and the source may have some that were not found.
    pub(super) fn check_databases_known(&self, mode: DatabaseMode) -> Result<(), String> {
        match self.servers() {
            Some((servers, _)) if mode != DatabaseMode::Skip => {
                servers.gap().map_or(Ok(()), |gap| Err(gap.into()))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of keys that are still to be read.
    pub(super) fn key_count(&self) -> u64 {
        self.databases().iter().map(|(_, keys)| keys).sum()
    }

    pub(super) fn keep_only_db0(&mut self) {
        match &mut self.0 {
            Kind::Servers(reader) => reader.keep_only_db0(),
            Kind::File(file) => file.keep_only_db0(),
        }
    }

    /// Skips to the `position` that an interrupted import saved. Returns `false` if the position no
    /// longer applies to this source.
    pub(super) fn seek(&mut self, position: &Position) -> bool {
        match &mut self.0 {
            _ if *position == Position::Start => true,
            Kind::Servers(reader) => reader.seek(position),
            Kind::File(file) => file.seek(position),
        }
    }

    /// Returns to the first key, without looking for changes of the servers.
    pub(super) fn rewind(&mut self) -> Result<(), String> {
        match &mut self.0 {
            Kind::Servers(reader) => reader.rewind(),
            Kind::File(file) => file.rewind()?,
        }
        Ok(())
    }

    /// Returns the number of keys that the source had evicted when it was opened.
    pub(super) fn evicted_keys(&self) -> u64 {
        self.servers()
            .map_or(0, |(servers, _)| servers.evicted_keys())
    }

    /// Reads the next batch of keys. Returns `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>, String> {
        match &mut self.0 {
            Kind::Servers(reader) => reader.next().await,
            Kind::File(file) => file.next(),
        }
    }

    pub(super) async fn functions(&self) -> Result<Vec<Bytes>, String> {
        match &self.0 {
            Kind::Servers(reader) => reader.servers.functions(&reader.io).await,
            Kind::File(file) => Ok(file.functions()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resume_position_round_trips_through_text() {
        for position in [
            Position::Start,
            Position::End,
            Position::Done,
            Position::Scan {
                server: "127.0.0.1:7000 0123abcd 3".into(),
                cursor: "17592186044416".into(),
            },
            Position::File {
                stamp: "1024 99".into(),
                keys: 7,
            },
        ] {
            assert_eq!(position.to_string().parse(), Ok(position));
        }
        for text in ["", "scan", "scan 0", "file x 1 2", "end of it"] {
            assert!(text.parse::<Position>().is_err(), "{text}");
        }
    }
}
