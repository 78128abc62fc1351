//! Incremental scanning of a table that may change between steps.
//!
//! A scan position is the first 38 bits of a hash. Entries are visited in the order of these bits,
//! regardless of how the table is divided into segments. Splitting a segment does not change this
//! order, so a scan returns every entry that exists for the whole scan.

use super::{Table, tag_at};
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::key_counts::KeyFilter;

/// Number of hash bits in a scan position: up to 22 bits that select a segment, plus the 16 bits
/// that order the entries within a segment.
pub(crate) const POSITION_BITS: u32 = 38;
/// The scan position after the last entry.
pub(crate) const END: u64 = 1 << POSITION_BITS;

const TAG_BITS: u32 = 16;

impl Table {
    /// Calls `f` for the next few entries, starting at `position`. One call usually covers up to
    /// eight entries. Returns the next position, which is [`END`] after the last entry.
    pub(crate) fn scan<'t>(&'t self, position: u64, f: &mut dyn FnMut(&'t Entry)) -> u64 {
        if position >= END {
            return END;
        }
        let hash = hash_at(position);
        let (segment, prefix, depth) = match &self.leaves {
            None => (&self.single, 0, 0),
            Some(leaves) => match leaves.leaf_of(hash) {
                Some(leaf) => (&leaf.segment, leaf.prefix, leaf.depth),
                None => return END,
            },
        };
        position_after(prefix, depth, segment.scan(tag_at(hash, depth), f))
    }

    /// Like [`Self::scan`], but calls `f` only for entries that match `filter`. One call yields up
    /// to about eight entries.
    ///
    /// With a TTL filter and `n` matching entries, a complete scan takes at most `n + 1` calls,
    /// regardless of the table's size.
    pub(crate) fn scan_filtered<'t>(
        &'t self,
        position: u64,
        filter: KeyFilter,
        f: &mut dyn FnMut(&'t Entry),
    ) -> u64 {
        if position >= END {
            return END;
        }
        let (segment, prefix, depth) = match &self.leaves {
            None => (&self.single, 0, 0),
            Some(leaves) => match leaves.leaf_with(hash_at(position), filter) {
                Some(leaf) => (&leaf.segment, leaf.prefix, leaf.depth),
                None => return END,
            },
        };
        let position = position.max(u64::from(prefix) << (POSITION_BITS - depth));
        let from = tag_at(hash_at(position), depth);
        position_after(prefix, depth, segment.scan_filtered(from, filter, f))
    }

    /// Like [`Self::scan`], but never returns an entry twice, even if the table shrinks between
    /// calls.
    ///
    /// `scan` can repeat an entry because it compares `position` only with the entry's tag, the 16
    /// hash bits that the table stores. When segments merge, each tag loses its lowest bit. An
    /// entry just before `position` may then have the same tag as `position`. For entries with that
    /// tag, this method recomputes the full hash and skips those before `position`.
    pub(crate) fn scan_once<'t>(
        &'t self,
        position: u64,
        hasher: &KeyHasher,
        f: &mut dyn FnMut(&'t Entry),
    ) -> u64 {
        let first_tag = self.segment_of(hash_at(position)).map(|(_, tag)| tag);
        self.scan(position, &mut |entry| {
            let is_first = Some(entry.tag()) == first_tag;
            if !is_first || position_of(hasher.hash(entry.key())) >= position {
                f(entry);
            }
        })
    }
}

/// Converts a scan cursor within one segment to a scan position in the whole table.
///
/// The segment holds the hashes that start with the `depth` bits of `prefix`. `tag` is the cursor
/// within the segment, or `None` for the position just after the segment.
fn position_after(prefix: u32, depth: u32, tag: Option<u16>) -> u64 {
    let start = u64::from(prefix) << (POSITION_BITS - depth);
    match tag {
        Some(tag) => start + (u64::from(tag) << (POSITION_BITS - depth - TAG_BITS)),
        None => start + (1 << (POSITION_BITS - depth)),
    }
}

/// Converts between an internal scan position and a client's `SCAN` cursor by reversing the bits.
///
/// The reversal keeps cursors small, because some tools (`redis-cli --cluster import`) support only
/// 31-bit cursors. In a small table, the low bits of a position are zero, so the high bits of the
/// cursor are zero.
#[inline]
pub(crate) const fn reverse_cursor_bits(position: u64) -> u64 {
    position.reverse_bits() >> (64 - POSITION_BITS)
}

/// Returns the position at which a table scan visits `hash`, which is the hash's top
/// `POSITION_BITS` bits.
#[inline]
pub(crate) const fn position_of(hash: u64) -> u64 {
    hash >> (64 - POSITION_BITS)
}

/// Returns the lowest hash at a scan position.
const fn hash_at(position: u64) -> u64 {
    position << (64 - POSITION_BITS)
}
