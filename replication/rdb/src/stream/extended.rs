//! The stream state that only the encodings of Redis 8.6 and later can store.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::stream::{PendingEntry, Stream, StreamConsumer, StreamGroup, StreamId};
use crate::value::Value;

/// A stream that has `XADD IDMP` state, or pending entries that `XNACK` has released.
///
/// Readers return this type only after
/// [`Reader::keep_extended_streams`](crate::Reader::keep_extended_streams) or
/// [`Parts::keep_extended_streams`](crate::dump::Parts::keep_extended_streams).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ExtendedStream {
    /// The stream, without the pending entries in `unowned`.
    pub stream: Stream,
    /// For each group of `stream`, the pending entries that have no consumer, in release order.
    pub unowned: Vec<Vec<PendingEntry>>,
    /// The deduplication state of `XADD IDMP`.
    pub idempotency: StreamIdempotency,
}

/// The deduplication settings, records and counters of `XADD IDMP`, as stored. The reader does not
/// validate them.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct StreamIdempotency {
    /// The lifetime of an idempotent ID in seconds, counted from the time part of its entry's ID.
    pub duration_secs: u64,
    /// The maximum number of idempotent IDs per producer.
    pub max_size: u64,
    /// The producers that have idempotent IDs.
    #[cfg_attr(feature = "serde", serde(with = "crate::readable"))]
    pub producers: Vec<StreamProducer>,
    /// The number of idempotent IDs ever recorded.
    pub added: u64,
    /// The number of duplicates ever detected.
    pub duplicates: u64,
}

/// A producer ID and its idempotent IDs, oldest first, each with the ID of the entry that it added.
pub type StreamProducer = (Bytes, Vec<(Bytes, StreamId)>);

impl Default for StreamIdempotency {
    /// Returns the state of a new stream: 100 seconds, 100 IDs per producer, and no records.
    fn default() -> Self {
        Self {
            duration_secs: 100,
            max_size: 100,
            producers: Vec::new(),
            added: 0,
            duplicates: 0,
        }
    }
}

impl ExtendedStream {
    /// Returns a [`Value::Stream`] if that loses no state, and a [`Value::ExtendedStream`]
    /// otherwise.
    pub(crate) fn into_value(self) -> Value {
        let is_plain = self.idempotency == StreamIdempotency::default()
            && self.unowned.iter().all(Vec::is_empty);
        if is_plain {
            Value::Stream(Box::new(self.stream))
        } else {
            Value::ExtendedStream(Box::new(self))
        }
    }

    /// Converts to a stream that every RDB version can store. Discards the `XADD IDMP` state, and
    /// assigns each group's unowned pending entries to a new consumer named `XNACK`. If that name
    /// is taken, `+` is appended until it is unique.
    #[must_use]
    pub fn into_plain(mut self) -> Stream {
        for (group, unowned) in self.stream.groups.iter_mut().zip(self.unowned) {
            if !unowned.is_empty() {
                assign_to_placeholder(group, unowned);
            }
        }
        self.stream
    }
}

fn assign_to_placeholder(group: &mut StreamGroup, mut unowned: Vec<PendingEntry>) {
    let mut name = b"XNACK".to_vec();
    while group.consumers.iter().any(|other| other.name == name) {
        name.push(b'+');
    }
    unowned.sort_unstable_by_key(|entry| entry.id);
    group.consumers.push(StreamConsumer {
        name: name.into(),
        pending: unowned.iter().map(|entry| entry.id).collect(),
        ..StreamConsumer::default()
    });
    group.pending.append(&mut unowned);
    group.pending.sort_by_key(|entry| entry.id);
}

impl Value {
    /// Converts a [`Value::ExtendedStream`] to a [`Value::Stream`], unless `keep` is set.
    pub(crate) fn with_extensions(self, keep: bool) -> Self {
        match self {
            Self::ExtendedStream(stream) if !keep => Self::Stream(Box::new(stream.into_plain())),
            other => other,
        }
    }
}
