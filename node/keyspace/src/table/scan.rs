//! Walking a table piece by piece while it changes.
//!
//! A position is the first 38 bits of a hash. Entries are met in the order of these bits, whatever the
//! segments look like, so a walk that goes on from a position misses nothing that was there all the
//! time: growth only divides ranges that are still to come or already done.

use super::{Table, tag_at};
use crate::census::Among;
use crate::entry::Entry;
use crate::hashing::KeyHasher;

/// How many bits a position has: enough for the deepest directory and a tag.
pub(crate) const POSITION_BITS: u32 = 38;
/// The position behind the last entry.
pub(crate) const END: u64 = 1 << POSITION_BITS;

const TAG_BITS: u32 = 16;

impl Table {
    /// Visits a few entries (those of one cache line, as a rule) from a position on, and returns the
    /// position to go on with: [`END`] after the last.
    pub(crate) fn scan<'t>(&'t self, position: u64, visit: &mut dyn FnMut(&'t Entry)) -> u64 {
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
        position_after(prefix, depth, segment.scan(tag_at(hash, depth), visit))
    }

    /// Like [`Self::scan`], but visits only entries of one kind, about eight per call at most.
    ///
    /// For volatile entries, a complete scan takes at most one call per such entry plus one,
    /// whatever the size of the table.
    pub(crate) fn scan_among<'t>(
        &'t self,
        position: u64,
        among: Among,
        visit: &mut dyn FnMut(&'t Entry),
    ) -> u64 {
        if position >= END {
            return END;
        }
        let (segment, prefix, depth) = match &self.leaves {
            None => (&self.single, 0, 0),
            Some(leaves) => match leaves.leaf_with(hash_at(position), among) {
                Some(leaf) => (&leaf.segment, leaf.prefix, leaf.depth),
                None => return END,
            },
        };
        let position = position.max(u64::from(prefix) << (POSITION_BITS - depth));
        let from = tag_at(hash_at(position), depth);
        position_after(prefix, depth, segment.scan_among(from, among, visit))
    }

    /// As `scan`, but a walk never meets an entry twice. Segments that were joined since the last call know fewer
    /// bits of a hash than the position has, so their first entries have to be looked at closely.
    pub(crate) fn scan_once<'t>(
        &'t self,
        position: u64,
        hasher: &KeyHasher,
        visit: &mut dyn FnMut(&'t Entry),
    ) -> u64 {
        let first_tag = self.segment_of(hash_at(position)).map(|(_, tag)| tag);
        self.scan(position, &mut |entry| {
            let is_first = Some(entry.tag()) == first_tag;
            if !is_first || position_of(hasher.hash(entry.key())) >= position {
                visit(entry);
            }
        })
    }
}

/// Returns the position of `tag` in a segment, or the position after the segment for `None`.
fn position_after(prefix: u32, depth: u32, tag: Option<u16>) -> u64 {
    let start = u64::from(prefix) << (POSITION_BITS - depth);
    match tag {
        Some(tag) => start + (u64::from(tag) << (POSITION_BITS - depth - TAG_BITS)),
        None => start + (1 << (POSITION_BITS - depth)),
    }
}

/// A position as a client gets it, and the other way round. The last bits of positions are zeros, the more the smaller the table is;
/// in front they keep cursors short, and some tools have no more than 31 bits for one (`redis-cli --cluster import`).
#[inline]
pub(crate) const fn mirrored(position: u64) -> u64 {
    position.reverse_bits() >> (64 - POSITION_BITS)
}

/// The position of the entries with this hash.
#[inline]
pub(crate) const fn position_of(hash: u64) -> u64 {
    hash >> (64 - POSITION_BITS)
}

/// The lowest hash at a position.
const fn hash_at(position: u64) -> u64 {
    position << (64 - POSITION_BITS)
}
