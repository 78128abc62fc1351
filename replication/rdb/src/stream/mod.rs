//! The RDB representation of a stream: nodes of entries, and consumer groups with pending entries.

pub(crate) mod extended;
pub(crate) mod writer;

use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use bytes::Bytes;

/// The ID of a stream entry.
///
/// ```
/// use shoal_rdb::StreamId;
///
/// let id = StreamId { ms: 1526919030474, seq: 55 };
/// assert_eq!(id.to_string(), "1526919030474-55");
/// assert_eq!("1526919030474-55".parse(), Ok(id));
/// assert!("1526919030474-*".parse::<StreamId>().is_err());
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StreamId {
    /// The time part, normally in milliseconds since the Unix epoch. Clients may choose any value.
    pub ms: u64,
    /// The sequence number, which orders entries with the same time part.
    pub seq: u64,
}

impl StreamId {
    /// Encodes the ID as two big-endian integers, as in node keys and pending entries lists.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        ((u128::from(self.ms) << 64) | u128::from(self.seq)).to_be_bytes()
    }

    /// Decodes an ID from two big-endian integers.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        let both = u128::from_be_bytes(bytes);
        Self {
            ms: (both >> 64) as u64,
            seq: (both & u64::MAX as u128) as u64,
        }
    }
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

impl FromStr for StreamId {
    type Err = ParseStreamIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (ms, seq) = text.split_once('-').ok_or(ParseStreamIdError)?;
        Ok(Self {
            ms: ms.parse().map_err(|_| ParseStreamIdError)?,
            seq: seq.parse().map_err(|_| ParseStreamIdError)?,
        })
    }
}

/// The error for text that is not a [`StreamId`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("invalid stream ID: expected <milliseconds>-<sequence number>")]
#[non_exhaustive]
pub struct ParseStreamIdError;

/// A stream node: the base ID of its entries, and a listpack of them (see [`crate::stream_node`]).
pub type StreamNode = (StreamId, Bytes);

/// A fully validated stream. The nodes are well formed and ordered, `length` is recounted, and
/// every pending entry belongs to exactly one consumer of its group.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Stream {
    /// The nodes in ID order, each with at least one live entry. For a large stream, this excludes
    /// the nodes that the reader returned in earlier parts.
    pub nodes: Vec<StreamNode>,
    /// The number of live (not deleted) entries in the whole stream.
    pub length: u64,
    /// The last ID assigned to an entry.
    pub last_id: StreamId,
    /// The ID of the first entry, as recorded by the writer.
    pub first_id: StreamId,
    /// The greatest ID of a deleted entry.
    pub max_deleted_id: StreamId,
    /// The number of entries ever added.
    pub entries_added: u64,
    /// The consumer groups, which have unique names.
    pub groups: Vec<StreamGroup>,
}

/// A consumer group.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct StreamGroup {
    /// The group name.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    pub name: Bytes,
    /// The last ID delivered to the group.
    pub last_id: StreamId,
    /// The number of entries delivered to the group, if known.
    pub entries_read: Option<u64>,
    /// The delivered but unacknowledged entries, in ID order.
    pub pending: Vec<PendingEntry>,
    /// The consumers, which have unique names.
    pub consumers: Vec<StreamConsumer>,
}

/// A stream entry that was delivered but not yet acknowledged.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct PendingEntry {
    /// The ID of the entry, which may since have been deleted.
    pub id: StreamId,
    /// The time of the last delivery, in milliseconds since the Unix epoch.
    pub delivery_time_ms: i64,
    /// The number of deliveries.
    pub delivery_count: u64,
}

/// A consumer of a group.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StreamConsumer {
    /// The consumer name.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    pub name: Bytes,
    /// The time at which the consumer last tried to read or claim entries, successfully or not, in
    /// milliseconds since the Unix epoch.
    pub seen_time_ms: i64,
    /// The time of the last successful read or claim, in milliseconds since the Unix epoch.
    pub active_time_ms: Option<i64>,
    /// The IDs of the group's pending entries that this consumer owns, in order.
    pub pending: Vec<StreamId>,
}

impl Stream {
    /// Infers the `entries_read` counter of a consumer group from `id`, the group's last delivered
    /// ID. The oldest RDB stream encoding does not store the counter.
    ///
    /// Returns `None` if `id` is in the middle of the stream, where the counter cannot be inferred.
    pub(crate) fn guess_entries_read(&self, id: StreamId) -> Option<u64> {
        if self.length == 0 || id < self.first_id {
            Some(0)
        } else if id == self.last_id {
            Some(self.length)
        } else if id == self.first_id {
            Some(1)
        } else {
            None
        }
    }
}
