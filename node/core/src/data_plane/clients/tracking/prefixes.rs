//! The prefixes of one client that tracks keys in broadcast mode.

use core::ops::Bound::{Included, Unbounded};
use std::collections::BTreeSet;

/// One client's `BCAST` prefixes. Among the non-empty prefixes, none starts with another. The set
/// may also contain the empty prefix.
#[derive(Debug, Default)]
pub(super) struct Prefixes {
    names: BTreeSet<Vec<u8>>,
    bytes: usize,
}

impl Prefixes {
    pub(super) fn insert(&mut self, prefix: &[u8]) {
        if self.names.insert(prefix.to_vec()) {
            // Count the prefix twice, because the node-wide prefix table holds a second copy.
            self.bytes += 2 * (size_of::<Vec<u8>>() + prefix.len());
        }
    }

    /// Returns a stored prefix that overlaps `prefix`, if any.
    pub(super) fn overlapping(&self, prefix: &[u8]) -> Option<&[u8]> {
        // Only three stored prefixes can overlap `prefix`: its two neighbors in sort order, and the
        // empty prefix, which sorts first. That holds because the non-empty prefixes do not overlap
        // each other.
        let mut before = self.names.range::<[u8], _>((Unbounded, Included(prefix)));
        let mut after = self.names.range::<[u8], _>((Included(prefix), Unbounded));
        let candidates = [self.names.first(), before.next_back(), after.next()];
        let mut candidates = candidates.into_iter().flatten();
        candidates
            .find(|other| overlap(other, prefix))
            .map(Vec::as_slice)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &[u8]> {
        self.names.iter().map(Vec::as_slice)
    }

    pub(super) const fn memory(&self) -> usize {
        self.bytes
    }
}

/// Returns whether a key can match both prefixes.
pub(super) fn overlap(a: &[u8], b: &[u8]) -> bool {
    a.starts_with(b) || b.starts_with(a)
}

#[cfg(test)]
mod tests {
    use super::Prefixes;

    #[test]
    fn two_tracking_prefixes_overlap_if_one_starts_with_the_other() {
        let mut prefixes = Prefixes::default();
        for name in ["b:", "b;1", "user:1:", "user:2:"] {
            prefixes.insert(name.as_bytes());
        }
        let overlapping = |prefix: &str| prefixes.overlapping(prefix.as_bytes());
        assert_eq!(overlapping("b:123"), Some(&b"b:"[..]));
        assert_eq!(overlapping("b"), Some(&b"b:"[..]));
        assert_eq!(overlapping("user:"), Some(&b"user:1:"[..]));
        assert_eq!(overlapping("user:2:"), Some(&b"user:2:"[..]));
        assert_eq!(overlapping(""), Some(&b"b:"[..]));
        assert_eq!(overlapping("a"), None);
        assert_eq!(overlapping("user:11"), None);
        prefixes.insert(b"");
        assert_eq!(prefixes.overlapping(b"zebra"), Some(&b""[..]));
    }
}
