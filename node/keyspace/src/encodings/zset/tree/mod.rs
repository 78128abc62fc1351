//! Large sorted sets, made of three structures: slab storage for the members, a hash index for
//! lookups by member, and a B+-tree ordered by score.
//!
//! Each member is stored once. The index and the tree refer to it by a four-byte ID (a [`Handle`]),
//! so they need no pointers and no unsafe code. A 16-byte member takes about 55 bytes: 32 in the
//! slab, 10 in the index and 14 in the tree. No operation moves more than a few kilobytes,
//! regardless of the set's size.

mod index;
mod members;
mod order;

use core::cmp::Ordering;

pub(crate) use index::END;

use shoal_prefetch::prefetch_all;

use super::Scored;
use crate::defrag::{Mover, ValueCursor};
use crate::hashing::KeyHasher;
use crate::lazy_free::LazyFree;
use index::Index;
use members::{Handle, Members};
use order::{Item, Order, Walk};

/// During iteration, the member this many positions ahead is prefetched into the CPU cache.
const PREFETCH_DISTANCE: usize = 8;
/// A shorter set takes only a few pages of memory, so prefetching would cost more than it saves.
const PREFETCH_LEN_MIN: usize = 2048;

/// The error for a sorted set that has reached its limit of about four billion members.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Full;

#[derive(Clone, Debug, Default)]
pub(crate) struct ZsetTree {
    members: Members,
    index: Index,
    order: Order,
}

impl ZsetTree {
    /// Builds a tree from members in ascending order. Returns `None` if a member is repeated, or if
    /// there are too many.
    pub(crate) fn from_sorted(sorted: &[Scored<'_>], hasher: &KeyHasher) -> Option<Self> {
        let (mut members, mut digits) = (Members::default(), itoa::Buffer::new());
        let mut hashes = Vec::with_capacity(sorted.len());
        let mut items = Vec::with_capacity(sorted.len());
        for &(member, score) in sorted {
            let text = member.text(&mut digits);
            let handle = members.insert(text, score)?;
            hashes.push((hasher.hash(text), handle));
            items.push(Item { score, handle });
        }
        Some(Self {
            index: Index::from_members(&hashes, |a, b| members.text(a) == members.text(b))?,
            order: Order::from_sorted(&items),
            members,
        })
    }

    pub(crate) const fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) const fn heap_bytes(&self) -> usize {
        self.members.bytes() + self.index.bytes() + self.order.bytes()
    }

    /// Prefetches the memory that a lookup of the member with this hash will access.
    ///
    /// Call this repeatedly, with `step` counting up from 0, until it returns `false`. Each step
    /// follows a pointer that the previous step brought into the CPU cache.
    pub(crate) fn prefetch(&self, hash: u64, step: usize) -> bool {
        match step {
            0 => prefetch_all(self),
            1 => {
                self.index.prefetch_segment(hash);
                self.order.prefetch_root();
            }
            2 => self.index.prefetch_buckets(hash),
            _ => {
                if let Some(likely) = self.index.find(hash, |_| true) {
                    self.members.prefetch(likely);
                }
                return false;
            }
        }
        true
    }

    #[inline]
    fn find(&self, hash: u64, member: &[u8]) -> Option<Handle> {
        self.index
            .find(hash, |handle| self.members.text(handle) == member)
    }

    #[inline]
    pub(crate) fn score(&self, member: &[u8], hasher: &KeyHasher) -> Option<f64> {
        let handle = self.find(hasher.hash(member), member)?;
        Some(self.members.score(handle))
    }

    pub(crate) fn rank(&self, member: &[u8], hasher: &KeyHasher) -> Option<(usize, f64)> {
        let score = self.score(member, hasher)?;
        Some((self.rank_of(score, member), score))
    }

    /// Returns the number of members that sort before `(score, member)`.
    #[inline]
    pub(crate) fn rank_of(&self, score: f64, member: &[u8]) -> usize {
        self.order
            .seek(|item| match item.score.partial_cmp(&score) {
                Some(Ordering::Equal) => self.members.text(item.handle) < member,
                order => order == Some(Ordering::Less),
            })
    }

    /// Finds a rank by binary search on the scores, like `slice::partition_point`. `before` must
    /// return `true` for exactly the scores that precede the wanted rank.
    #[inline]
    pub(crate) fn seek_score(&self, mut before: impl FnMut(f64) -> bool) -> usize {
        self.order.seek(|item| before(item.score))
    }

    /// Finds a rank by binary search on the member strings, like `slice::partition_point`. `before`
    /// must return `true` for exactly the members that precede the wanted rank.
    ///
    /// All scores must be equal, as for `ZRANGEBYLEX`, because only then are the members in
    /// lexicographical order.
    pub(crate) fn seek_text(&self, mut before: impl FnMut(&[u8]) -> bool) -> usize {
        self.order
            .seek(|item| before(self.members.text(item.handle)))
    }

    /// Sets the score of a member, and returns its old score. `score` must not be NaN.
    ///
    /// An equal score is left unchanged, so setting `-0.0` does not replace `0.0`, or vice versa.
    pub(crate) fn set(
        &mut self,
        member: &[u8],
        score: f64,
        hasher: &KeyHasher,
    ) -> Result<Option<f64>, Full> {
        let hash = hasher.hash(member);
        let Some(handle) = self.find(hash, member) else {
            let handle = self.members.insert(member, score).ok_or(Full)?;
            self.index.insert(hash, handle);
            let rank = self.rank_of(score, member);
            self.order.insert(rank, Item { score, handle });
            return Ok(None);
        };
        let old = self.members.score(handle);
        if old != score {
            self.move_member(handle, old, score, member);
        }
        Ok(Some(old))
    }

    fn move_member(&mut self, handle: Handle, old: f64, score: f64, member: &[u8]) {
        let rank = self.rank_of(old, member);
        if !self.order.rescore(rank, score) {
            self.order.remove(rank);
            let rank = self.rank_of(score, member);
            self.order.insert(rank, Item { score, handle });
        }
        self.members.set_score(handle, score);
    }

    /// Removes a member and returns its score.
    pub(crate) fn remove(&mut self, member: &[u8], hasher: &KeyHasher) -> Option<f64> {
        let hash = hasher.hash(member);
        let handle = self.find(hash, member)?;
        let score = self.members.score(handle);
        self.order.remove(self.rank_of(score, member));
        self.index.remove(hash, handle);
        self.members.remove(handle);
        Some(score)
    }

    /// Removes the member at `rank`. Returns `false` if there is none.
    pub(crate) fn remove_at(&mut self, rank: usize, hasher: &KeyHasher) -> bool {
        let removed = self.order.remove(rank);
        if let Some(Item { handle, .. }) = removed {
            let hash = hasher.hash(self.members.text(handle));
            self.index.remove(hash, handle);
            self.members.remove(handle);
        }
        removed.is_some()
    }

    #[cfg(test)]
    pub(crate) fn at(&self, rank: usize) -> Option<(&[u8], f64)> {
        let item = self.order.at(rank)?;
        Some((self.members.text(item.handle), item.score))
    }

    /// Iterates over members and scores starting at rank `from`, descending if `reverse` is set.
    pub(crate) fn walk(&self, from: usize, reverse: bool) -> MemberWalk<'_> {
        MemberWalk {
            tree: self,
            walk: self.order.walk(from, reverse),
        }
    }

    /// Performs one step of `ZSCAN`: calls `f` for a few members and their scores, starting at
    /// `cursor`. Returns the next cursor, or [`END`] if the scan is complete.
    pub(crate) fn scan<'t>(&'t self, cursor: u64, mut f: impl FnMut(&'t [u8], f64)) -> u64 {
        self.index.scan(cursor, |handle| {
            f(self.members.text(handle), self.members.score(handle));
        })
    }

    /// Moves the allocations from `at` onward. Returns `false` if the budget ran out first.
    pub(crate) fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        while at.index < self.members.pages().max(self.index.segments()) {
            self.members.defragment_page(at.index, mover);
            self.index.defragment_segment(at.index, mover);
            at.index += 1;
            if mover.finish_part() {
                return false;
            }
        }
        while let Some(next) = self.order.defragment_leaf(at.rank, mover) {
            at.rank = next;
            if mover.finish_part() {
                return false;
            }
        }
        true
    }
}

impl LazyFree for ZsetTree {
    /// Frees about `budget` allocations of at most a few kilobytes each, leaving the set unusable.
    /// Returns the unused budget, which is nonzero only if the set is completely freed.
    fn free_some(&mut self, budget: usize) -> usize {
        let mut left = budget;
        while left > 0 {
            let freed =
                self.order.free_leaf() || self.members.free_page() || self.index.free_segment();
            if !freed {
                return left;
            }
            left -= 1;
        }
        0
    }

    /// Estimates the work of freeing the set, as its approximate number of allocations.
    fn free_cost(&self) -> usize {
        self.order.leaves() + self.members.pages() + self.index.segments()
    }
}

/// An iterator over members and scores in rank order.
#[derive(Clone, Debug)]
pub(crate) struct MemberWalk<'t> {
    tree: &'t ZsetTree,
    walk: Walk<'t>,
}

impl<'t> Iterator for MemberWalk<'t> {
    type Item = (&'t [u8], f64);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        let item = self.walk.next()?;
        if self.tree.len() >= PREFETCH_LEN_MIN
            && let Some(later) = self.walk.ahead(PREFETCH_DISTANCE)
        {
            self.tree.members.prefetch(later);
        }
        Some((self.tree.members.text(item.handle), item.score))
    }
}

#[cfg(test)]
mod tests;
