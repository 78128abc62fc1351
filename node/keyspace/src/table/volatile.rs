//! An index for finding the entries with a TTL in a table where most have none.
//!
//! An entry is *volatile* if it has a TTL or is a hash with field TTLs. Each segment counts its
//! volatile entries. A table with several segments also keeps bitmaps of the segments that have
//! any, so a scan can skip all other segments. The index needs no memory per entry.

use crate::entry::Entry;
use crate::key_counts::KeyFilter;

/// Counts the entries with TTLs in one segment of a hash table. The counts are 16 bits wide, so
/// that they fit in the padding of the `Segment` struct.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct VolatileCounts {
    /// Entries with a TTL.
    pub(super) expiring: u16,
    /// Hashes with field TTLs.
    pub(super) timed: u16,
}

impl VolatileCounts {
    /// Returns the TTL counts for the single entry `entry`. Each count is 0 or 1.
    #[inline]
    pub(super) fn of(entry: &Entry) -> Self {
        Self {
            expiring: entry.has_expiry().into(),
            timed: entry.has_field_ttls().into(),
        }
    }

    #[inline]
    pub(super) fn is_zero(self) -> bool {
        self == Self::default()
    }

    // The 16-bit counts never actually wrap, because a segment holds only about a thousand entries
    // even in the largest possible table.
    #[inline]
    pub(super) const fn add(&mut self, other: Self) {
        self.expiring = self.expiring.wrapping_add(other.expiring);
        self.timed = self.timed.wrapping_add(other.timed);
    }

    #[inline]
    pub(super) const fn subtract(&mut self, other: Self) {
        self.expiring = self.expiring.wrapping_sub(other.expiring);
        self.timed = self.timed.wrapping_sub(other.timed);
    }
}

const WORD_BITS: usize = u64::BITS as usize;

/// One 64-bit word from each of the two bitmaps in [`VolatileIndex`].
#[derive(Clone, Copy, Debug, Default)]
struct Word {
    expiring: u64,
    timed: u64,
}

/// Two bitmaps that show which segments of a hash table hold entries with TTLs. One bitmap is for
/// key TTLs, and the other for hash field TTLs.
///
/// Each bitmap has one bit per element of the table's directory, the array that maps hash prefixes
/// to segments. If several elements point to the same segment, only the first one's bit is used.
///
/// A 64-bit word covers several thousand entries, so a linear search takes microseconds even with a
/// hundred million entries.
#[derive(Clone, Debug)]
pub(super) struct VolatileIndex(Box<[Word]>);

impl VolatileIndex {
    /// Creates empty bitmaps for a table directory of length `slots`.
    pub(super) fn new(slots: usize) -> Self {
        Self(vec![Word::default(); slots.div_ceil(WORD_BITS)].into())
    }

    /// Returns the heap memory in bytes.
    pub(super) const fn bytes(&self) -> usize {
        size_of_val::<[Word]>(&self.0)
    }

    /// Records whether a segment holds keys with a TTL, and whether it holds hashes with field
    /// TTLs. `counts` are the segment's current counts. `slot` is the first directory index that
    /// points to the segment.
    #[inline]
    pub(super) fn set(&mut self, slot: usize, counts: VolatileCounts) {
        if let Some(word) = self.0.get_mut(slot / WORD_BITS) {
            let shift = slot % WORD_BITS;
            let with = |bits: u64, count: u16| bits & !(1 << shift) | u64::from(count > 0) << shift;
            word.expiring = with(word.expiring, counts.expiring);
            word.timed = with(word.timed, counts.timed);
        }
    }

    /// Returns the first directory index at or after `slot` whose segment may hold entries that
    /// match `filter`.
    pub(super) fn next(&self, slot: usize, filter: KeyFilter) -> Option<usize> {
        let first = slot / WORD_BITS;
        let mut mask = u64::MAX << (slot % WORD_BITS);
        for (index, word) in self.0.iter().enumerate().skip(first) {
            let bits = mask
                & match filter {
                    KeyFilter::All => u64::MAX,
                    KeyFilter::Expiring => word.expiring,
                    KeyFilter::FieldTtls => word.timed,
                };
            if bits != 0 {
                return Some(index * WORD_BITS + bits.trailing_zeros() as usize);
            }
            mask = u64::MAX;
        }
        None
    }

    /// Returns the bitmaps for a table directory that has doubled to length `slots`. Doubling moves
    /// the segment at directory index `n` to index `2 * n`.
    pub(super) fn doubled(&self, slots: usize) -> Self {
        let mut doubled = Self::new(slots);
        for (halves, old) in doubled.0.chunks_mut(2).zip(&self.0) {
            for (half, shift) in halves.iter_mut().zip([0, WORD_BITS / 2]) {
                half.expiring = spread((old.expiring >> shift) as u32);
                half.timed = spread((old.timed >> shift) as u32);
            }
        }
        doubled
    }
}

/// Moves bit `n` to bit `2 * n`.
fn spread(mut bits: u32) -> u64 {
    let mut spread = 0;
    while bits != 0 {
        spread |= 1 << (2 * bits.trailing_zeros());
        bits &= bits - 1;
    }
    spread
}
