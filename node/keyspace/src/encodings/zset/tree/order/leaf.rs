//! A leaf of a sorted set's B+-tree, which stores scores and member IDs in sorted order.

use super::array_vec::ArrayVec;
use super::{Edge, Item};
use crate::encodings::zset::tree::members::Handle;

/// Maximum number of members. A leaf then takes 768 bytes, which is an allocator size class.
pub(super) const CAPACITY: usize = 63;
/// A leaf with at most this number of members tries to merge with a sibling.
pub(super) const MERGE_THRESHOLD: usize = CAPACITY / 3;

const _: () = assert!(size_of::<Leaf>() == 768);

#[derive(Clone, Debug, Default)]
pub(super) struct Leaf {
    scores: ArrayVec<f64, CAPACITY>,
    handles: ArrayVec<Handle, CAPACITY>,
}

impl Leaf {
    /// Creates a leaf from at most [`CAPACITY`] members.
    pub(super) fn from_sorted(items: &[Item]) -> Box<Self> {
        let mut leaf = Box::<Self>::default();
        for (at, &item) in items.iter().enumerate() {
            leaf.put(at, item);
        }
        leaf
    }

    pub(super) const fn len(&self) -> usize {
        self.scores.len()
    }

    #[inline]
    pub(super) fn get(&self, at: usize) -> Option<Item> {
        Some(Item {
            score: self.scores.get(at)?,
            handle: self.handles.get(at)?,
        })
    }

    #[inline]
    pub(super) fn handles(&self) -> &[Handle] {
        self.handles.as_slice()
    }

    /// Finds an index in this leaf by binary search, like `slice::partition_point`. `before` must
    /// return `true` for exactly the members that precede the wanted index.
    #[inline]
    pub(super) fn seek(&self, mut before: impl FnMut(Item) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = (low + high) / 2;
            if self.get(middle).is_some_and(&mut before) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// Inserts a member at index `at`. If that splits the leaf, returns the new right sibling.
    pub(super) fn insert(&mut self, at: usize, item: Item, edge: Edge) -> Option<Box<Self>> {
        if self.len() < CAPACITY {
            self.put(at, item);
            return None;
        }
        let mut right = Box::<Self>::default();
        if edge.last && at == CAPACITY {
            right.put(0, item);
        } else if edge.first && at == 0 {
            core::mem::swap(self, &mut right);
            self.put(0, item);
        } else {
            let half = CAPACITY / 2;
            self.move_tail(half, &mut right);
            if at <= half {
                self.put(at, item);
            } else {
                right.put(at - half, item);
            }
        }
        Some(right)
    }

    fn put(&mut self, at: usize, item: Item) {
        self.scores.insert(at, item.score);
        self.handles.insert(at, item.handle);
    }

    pub(super) fn remove(&mut self, at: usize) -> Option<Item> {
        Some(Item {
            score: self.scores.remove(at)?,
            handle: self.handles.remove(at)?,
        })
    }

    /// Changes the score of the member at index `at` in place, if that cannot affect the order.
    /// Both neighbors of the member must be in this leaf, and `score` must be strictly between
    /// their scores. Returns `false` if nothing was changed.
    pub(super) fn rescore(&mut self, at: usize, score: f64) -> bool {
        let neighbors = (
            at.checked_sub(1).and_then(|left| self.scores.get(left)),
            self.scores.get(at + 1),
        );
        let (Some(left), Some(right)) = neighbors else {
            return false;
        };
        let stays = left < score && score < right;
        if let Some(slot) = self.scores.as_mut_slice().get_mut(at).filter(|_| stays) {
            *slot = score;
        }
        stays
    }

    /// Moves the members at indexes `at..` to the end of the leaf `to`, which must have room.
    pub(super) fn move_tail(&mut self, at: usize, to: &mut Self) {
        self.scores.move_tail(at, &mut to.scores);
        self.handles.move_tail(at, &mut to.handles);
    }

    /// Moves the last `count` members to the front of the next leaf.
    pub(super) fn give_right(&mut self, count: usize, right: &mut Self) {
        self.scores.move_to_front(count, &mut right.scores);
        self.handles.move_to_front(count, &mut right.handles);
    }

    /// Moves the first `count` members to the end of the previous leaf.
    pub(super) fn give_left(&mut self, count: usize, left: &mut Self) {
        self.scores.move_to_back(count, &mut left.scores);
        self.handles.move_to_back(count, &mut left.handles);
    }
}
