//! Positions in the replication stream, and their text form.

use core::fmt;
use core::str::FromStr;

use shoal_slots::{ReplId, ReplOffset};

/// A point in a server's replication stream at which a capture can resume.
///
/// The text form is `<replication ID>:<offset>:<database>`.
///
/// ```
/// use shoal_capture::Position;
///
/// let text = "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb:1042:0";
/// let position: Position = text.parse().unwrap();
/// assert_eq!((position.offset.0, position.to_string().as_str()), (1042, text));
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Position {
    /// The replication ID, which identifies the history of the dataset.
    pub replid: ReplId,
    /// The number of bytes of the replication stream before this point.
    pub offset: ReplOffset,
    /// The selected database. The server does not repeat `SELECT` when a capture resumes.
    pub db: u32,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.replid, self.offset, self.db)
    }
}

impl FromStr for Position {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (replid, rest) = text.split_once(':').ok_or(ParsePositionError)?;
        let (offset, db) = rest.split_once(':').ok_or(ParsePositionError)?;
        Ok(Self {
            replid: ReplId::parse(replid.as_bytes()).map_err(|_| ParsePositionError)?,
            offset: ReplOffset(offset.parse().map_err(|_| ParsePositionError)?),
            db: db.parse().map_err(|_| ParsePositionError)?,
        })
    }
}

/// The error for text that is not a [`Position`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("invalid position: expected <replication ID>:<offset>:<database>")]
#[non_exhaustive]
pub struct ParsePositionError;
