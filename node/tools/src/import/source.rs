//! Where keys come from.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use bytes::Bytes;

use super::entry::Entry;
use super::servers::Servers;
use super::snapshot::Snapshot;
use crate::remote::{Access, Address};

/// The RDB version of payloads, which every server since Redis 7.0 reads. Hashes with field TTLs
/// use version 12.
pub(super) const VERSION: u16 = 10;

/// The longest argument that servers take by default. With a longer one they end the connection, and all that is under way on it.
pub(super) const PAYLOAD_MAX: usize = 512 << 20;
pub(super) const TOO_LONG: &str = "its value is longer than 512 MB";

/// Some keys on their way.
pub(super) struct Batch {
    pub(super) entries: Vec<Entry>,
    /// What cannot be copied, and why.
    pub(super) refused: Vec<String>,
    /// How many keys of the source this is.
    pub(super) read: u64,
    /// From here it goes on when all of them have arrived.
    pub(super) place: Place,
}

/// A place in a source, to which an import can come back.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Place {
    /// The first keys may be on their way.
    Start,
    /// All keys were copied: what is left is to compare.
    End,
    /// The import ran to its end, with or without success: there is nothing to resume.
    Done,
    /// The cursor of a SCAN, in one database of one start of one server.
    Scan { server: String, cursor: String },
    /// So many keys of a file, which is known by its length and time.
    File { stamp: String, keys: u64 },
}

impl fmt::Display for Place {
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

impl FromStr for Place {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("'{text}' is no place of an import");
        let mut words = text.splitn(3, ' ');
        match (words.next(), words.next(), words.next()) {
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

/// Says which key cannot be copied.
pub(super) fn refusal(database: u32, key: &[u8], why: &str) -> String {
    let key: String = key.iter().take(100).copied().map(char::from).collect();
    format!("{} of database {database}: {why}", key.escape_debug())
}

/// A file or servers.
pub(super) enum Source {
    Servers(Box<Servers>, Access, Address),
    File(Box<Snapshot>),
}

impl Source {
    /// Opens whatever the text names.
    pub(super) async fn open(text: &str, access: Access) -> Result<Self, String> {
        let path = Path::new(text);
        if path.is_dir() {
            return Err(format!(
                "{text} is a directory. Name a snapshot file; an append-only log is read by a server: start one on it, \
                 and name that"
            ));
        }
        if path.exists() || text.contains('/') || text.ends_with(".rdb") {
            return Ok(Self::File(Box::new(Snapshot::open(path)?)));
        }
        let seed: Address = text.parse()?;
        let servers = Servers::open(access.clone(), &seed).await?;
        Ok(Self::Servers(Box::new(servers), access, seed))
    }

    /// How many keys each database has, the lowest first.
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

    /// Returns the number of keys that are still to be read.
    pub(super) fn key_count(&self) -> u64 {
        self.databases().iter().map(|(_, keys)| keys).sum()
    }

    /// Leaves out all databases but the first.
    pub(super) fn keep_first(&mut self) {
        match self {
            Self::Servers(servers, ..) => servers.keep_first(),
            Self::File(file) => file.keep_first(),
        }
    }

    /// Goes to a place where an import has stopped, if it is still there.
    pub(super) fn go_to(&mut self, place: &Place) -> bool {
        match self {
            _ if *place == Place::Start => true,
            Self::Servers(servers, ..) => servers.go_to(place),
            Self::File(file) => file.go_to(place),
        }
    }

    /// Returns to the beginning, and repeats the checks of [`Self::open`] for servers.
    ///
    /// Returns `false` if slots have changed their primary, so that the last pass may have missed
    /// keys.
    pub(super) async fn rewind(&mut self, only_first: bool) -> Result<bool, String> {
        let mut stable = true;
        match self {
            Self::Servers(servers, access, seed) => {
                let reopened = Servers::open(access.clone(), seed).await?;
                stable = reopened.has_layout_of(servers);
                **servers = reopened;
            }
            Self::File(file) => file.rewind()?,
        }
        if only_first {
            self.keep_first();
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

    /// The next keys; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Batch>, String> {
        match self {
            Self::Servers(servers, ..) => servers.next().await,
            Self::File(file) => file.next(),
        }
    }

    /// The libraries of functions.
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
    fn a_place_reads_back_as_the_same() {
        for place in [
            Place::Start,
            Place::End,
            Place::Done,
            Place::Scan {
                server: "127.0.0.1:7000 0123abcd 3".into(),
                cursor: "17592186044416".into(),
            },
            Place::File {
                stamp: "1024 99".into(),
                keys: 7,
            },
        ] {
            assert_eq!(place.to_string().parse(), Ok(place));
        }
        for text in ["", "scan", "scan 0", "file x 1 2", "end of it"] {
            assert!(text.parse::<Place>().is_err(), "{text}");
        }
    }
}
