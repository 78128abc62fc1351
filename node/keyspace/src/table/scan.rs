//! Incremental scanning of a table that may change between steps.
//!
//! A scan position is the first 38 bits of a hash. Entries are visited in the order of these bits,
//! regardless of how the table is segmented. A scan therefore returns every entry that is present
//! throughout: a split only subdivides ranges that are either already scanned or still to come.

use super::{Table, tag_at};
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::key_counts::KeyFilter;

/// Number of bits in a scan position: the maximum directory depth plus the width of a tag.
pub(crate) const POSITION_BITS: u32 = 38;
/// The scan position after the last entry.
pub(crate) const END: u64 = 1 << POSITION_BITS;

const TAG_BITS: u32 = 16;

impl Table {
    /// Visits a few entries (usually one cache line of cells), starting at `position`. Returns the
    /// next position, which is [`END`] after the last entry.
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
    pub(crate) fn scan_filtered<'t>(
        &'t self,
        position: u64,
        filter: KeyFilter,
        visit: &mut dyn FnMut(&'t Entry),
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
        position_after(prefix, depth, segment.scan_filtered(from, filter, visit))
    }

    /// Like [`Self::scan`], but never visits an entry twice. After segments merge, their tags
    /// resolve fewer hash bits than `position` has, so entries with the first tag are rehashed and
    /// compared.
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

/// Converts between a scan position and a client's cursor by reversing the bits.
///
/// In a small table, the low bits of positions are zero. Reversing keeps cursors small, which
/// matters because some tools (`redis-cli --cluster import`) support only 31 bits.
#[inline]
pub(crate) const fn mirrored(position: u64) -> u64 {
    position.reverse_bits() >> (64 - POSITION_BITS)
}

/// Returns the scan position of a hash.
#[inline]
pub(crate) const fn position_of(hash: u64) -> u64 {
    hash >> (64 - POSITION_BITS)
}

/// Returns the lowest hash at a scan position.
const fn hash_at(position: u64) -> u64 {
    position << (64 - POSITION_BITS)
}
