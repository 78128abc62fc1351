//! Tracks the keys with uncommitted writes, which a read lease does not cover.

use shoal_keyspace::KeyHashing;
use shoal_slots::ReplOffset;

/// The offset of a write whose end in the stream is not known yet.
const UNASSIGNED: ReplOffset = ReplOffset(u64::MAX);
/// The size of the table of keys. Keys that share a bucket only make each other's reads wait.
const BUCKETS: u16 = 1 << 14;

/// The part of the data that a command reads or writes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Extent<'a> {
    /// Only data other than keys, such as the function libraries.
    NoKey,
    /// The key with this name in all databases, because `MOVE` and `COPY` write to another one.
    Key(&'a [u8]),
    Everything,
}

/// For each part of the data, an offset at or after the end of its last write.
#[derive(Debug)]
pub(super) struct UncommittedWrites {
    hashing: KeyHashing,
    buckets: Box<[ReplOffset]>,
    /// The buckets whose offset is [`UNASSIGNED`].
    unassigned: Vec<u16>,
    /// The last write that was not limited to its keys.
    unlimited: ReplOffset,
    latest: ReplOffset,
}

impl UncommittedWrites {
    /// Creates the state for a stream whose earlier writes are unknown.
    pub(super) fn new(hashing: KeyHashing) -> Self {
        Self {
            hashing: hashing.without_slots(),
            buckets: vec![ReplOffset(0); BUCKETS.into()].into(),
            unassigned: Vec::new(),
            unlimited: UNASSIGNED,
            latest: UNASSIGNED,
        }
    }

    pub(super) fn add(&mut self, extent: Extent<'_>) {
        self.latest = UNASSIGNED;
        match extent {
            Extent::Key(key) => {
                let bucket = self.bucket_of(key);
                let offset = &mut self.buckets[usize::from(bucket)];
                if core::mem::replace(offset, UNASSIGNED) != UNASSIGNED {
                    self.unassigned.push(bucket);
                }
            }
            Extent::NoKey | Extent::Everything => self.unlimited = UNASSIGNED,
        }
    }

    /// Records that all writes so far are in the stream, which ends at `end`.
    pub(super) fn assign(&mut self, end: ReplOffset) {
        for bucket in self.unassigned.drain(..) {
            self.buckets[usize::from(bucket)] = end;
        }
        self.unlimited = self.unlimited.min(end);
        self.latest = self.latest.min(end);
    }

    /// Returns the offset that must be committed before a client may see `extent`.
    #[inline]
    pub(super) fn end_of(&self, extent: Extent<'_>) -> ReplOffset {
        match extent {
            Extent::NoKey => self.unlimited,
            Extent::Key(key) => self.buckets[usize::from(self.bucket_of(key))].max(self.unlimited),
            Extent::Everything => self.latest,
        }
    }

    #[inline]
    fn bucket_of(&self, key: &[u8]) -> u16 {
        self.hashing.hash_key(key).hash() as u16 % BUCKETS
    }
}
