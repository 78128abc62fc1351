//! The source of an import, and resumable positions in it.

use std::borrow::Cow;
use std::fmt;
use std::path::Path;
use std::str::FromStr;

use bytes::Bytes;
use shoal_rdb::dump::{self, DumpError};

use super::entry::{Databases, Entry, is_extended_stream, read_payload, write_payload};
use super::servers::Servers;
use super::snapshot::Snapshot;
use crate::remote::sentinels::Sentinels;
use crate::remote::{Access, Address, Endpoint};

/// The RDB version of the `RESTORE` payloads that the import sends, which Redis 7.0 and later
/// accept. Hashes with field TTLs need version 12 instead.
pub(super) const VERSION: u16 = 10;

/// The maximum size of a `RESTORE` payload, in bytes. This is the server's default limit for a
/// command argument. A larger argument makes the server close the connection, which aborts the
/// whole pipeline.
pub(super) const PAYLOAD_MAX: usize = 512 << 20;
pub(super) const TOO_LONG: &str = "the value is larger than 512 MiB";

pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    pub(super) refused: Vec<KeyError>,
    /// The number of source keys consumed, including skipped ones.
    pub(super) read: u64,
    /// The position to resume from once this batch has been written.
    pub(super) position: Position,
}

/// A position in the source from which an import can resume.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Position {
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
pub(super) fn convert_payload(payload: &Bytes, versions: [u16; 2]) -> Result<Bytes, String> {
    if payload.len() > PAYLOAD_MAX {
        return Err(TOO_LONG.into());
    }
    let [first, second] = versions;
    // `for_version` would discard the state of an extended stream.
    let converted = match is_extended_stream(payload) {
        true => read_payload(payload).map(|value| write_payload(&value, first).into()),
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
#[derive(Debug)]
pub(super) struct KeyError {
    pub(super) database: u32,
    pub(super) key: Bytes,
    pub(super) reason: String,
}

impl KeyError {
    pub(super) fn new(database: u32, key: &[u8], reason: &str) -> Self {
        Self {
            database,
            key: Bytes::copy_from_slice(key),
            reason: reason.into(),
        }
    }
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key: String = self.key.iter().take(100).copied().map(char::from).collect();
        let (key, database) = (key.escape_debug(), self.database);
        write!(f, "key '{key}' in database {database}: {}", self.reason)
    }
}

/// The way to find the current primaries of a live source.
pub(super) enum Seed {
    /// A standalone server, or any node of a cluster.
    Node(Address),
    Sentinels(Box<Sentinels>),
}

impl Seed {
    /// Finds the primaries and their databases.
    async fn open(&mut self, access: &Access) -> Result<Servers, String> {
        let servers = match self {
            Self::Node(address) => Servers::open(access.clone(), address).await?,
            Self::Sentinels(sentinels) => {
                let servers = Servers::open_primary(sentinels, access).await;
                servers.map_err(|why| {
                    format!(
                        "{why}. Run the command again when the primary and a majority of the \
                     Sentinels are available"
                    )
                })?
            }
        };
        servers.find_databases().await
    }
}

pub(super) enum Source {
    Servers(Box<Servers>, Access, Seed),
    File(Box<Snapshot>),
}

impl Source {
    /// Returns `true` if `text` looks like a path, and not like the address of a server.
    pub(super) fn is_file(text: &str) -> bool {
        let is_path = text.contains('/') || text.ends_with(".rdb");
        // A directory is never a source, so its name must not hide an address such as `7000`.
        let is_address = Path::new(text).is_dir() && text.parse::<Endpoint>().is_ok();
        (Path::new(text).exists() && !is_address) || (is_path && !text.contains("://"))
    }

    pub(super) fn open_file(path: &Path) -> Result<Self, String> {
        if path.is_dir() {
            return Err(format!(
                "{} is a directory. Specify an RDB file, or load a backup with 'shoal restore'. To \
                 import an AOF, start a server that loads it, and import from that server",
                path.display()
            ));
        }
        Ok(Self::File(Box::new(Snapshot::of_file(path)?)))
    }

    pub(super) async fn open_servers(mut seed: Seed, access: Access) -> Result<Self, String> {
        let servers = seed.open(&access).await?;
        Ok(Self::Servers(Box::new(servers), access, seed))
    }

    /// Returns the messages about data that the import may miss without failing.
    pub(super) fn warnings(&self) -> &[String] {
        match self {
            Self::Servers(servers, ..) => &servers.warnings,
            Self::File(file) => &file.warnings,
        }
    }

    /// Returns a `(database index, key count)` pair for each database, sorted by index.
    pub(super) fn databases(&self) -> Vec<(u32, u64)> {
        let parts = match self {
            Self::Servers(servers, ..) => servers.databases(),
            Self::File(file) => file.databases.clone(),
        };
        let mut databases = std::collections::BTreeMap::new();
        for (database, keys) in parts {
            *databases.entry(database).or_default() += keys;
        }
        databases.into_iter().collect()
    }

    /// Fails if `mode` copies all databases, and the source may have some that were not found.
    pub(super) fn check_databases_known(&self, mode: Databases) -> Result<(), String> {
        match self {
            Self::Servers(servers, ..) if mode != Databases::Skip => {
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
        match self {
            Self::Servers(servers, ..) => servers.keep_only_db0(),
            Self::File(file) => file.keep_only_db0(),
        }
    }

    /// Skips to the `position` that an interrupted import saved. Returns `false` if the position no
    /// longer applies to this source.
    pub(super) fn seek(&mut self, position: &Position) -> bool {
        match self {
            _ if *position == Position::Start => true,
            Self::Servers(servers, ..) => servers.seek(position),
            Self::File(file) => file.seek(position),
        }
    }

    /// Starts a new pass over the source, from the first key. If the source is a live server or
    /// cluster, reconnects, repeats the checks of [`Servers::open`], and searches all databases.
    ///
    /// Returns `false` if keys have moved to a different primary since the previous pass began.
    /// That pass may have missed them.
    pub(super) async fn rewind(&mut self, only_db0: bool) -> Result<bool, String> {
        let mut stable = true;
        match self {
            Self::Servers(servers, access, seed) => {
                let reopened = seed.open(access).await?;
                stable = reopened.has_layout_of(servers);
                **servers = reopened;
            }
            Self::File(file) => file.rewind()?,
        }
        if only_db0 {
            self.keep_only_db0();
        }
        Ok(stable)
    }

    /// Returns the number of keys that the source had evicted when it was opened or rewound.
    pub(super) fn evicted_keys(&self) -> u64 {
        match self {
            Self::Servers(servers, ..) => servers.evicted_keys(),
            Self::File(_) => 0,
        }
    }

    /// Reads the next batch of keys. Returns `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>, String> {
        match self {
            Self::Servers(servers, ..) => servers.next().await,
            Self::File(file) => file.next(),
        }
    }

    pub(super) async fn functions(&self) -> Result<Vec<Bytes>, String> {
        match self {
            Self::Servers(servers, ..) => servers.functions().await,
            Self::File(file) => Ok(file.functions.clone()),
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
