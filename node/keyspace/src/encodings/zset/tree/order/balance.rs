//! Rebalancing of the children of a B+-tree branch.

use super::Node;
use super::branch::{self, Branch};
use super::leaf::{self, Leaf};

/// A branch with at most this number of children tries to merge with a sibling.
const MERGE_THRESHOLD: usize = branch::CAPACITY / 3;
/// A full leaf moves members to a sibling, instead of splitting, only if the sibling has room for
/// at least this many members.
const SPILL_MIN: usize = 8;

impl Branch {
    /// Tries to avoid a split: if the child at index `at` is a full leaf and an adjacent leaf has
    /// room, distributes their members evenly. Returns `true` if members were moved.
    pub(super) fn spill(&mut self, at: usize) -> bool {
        let count = |at: usize| self.counts.get(at).map_or(usize::MAX, |n| n as usize);
        let is_leaf = matches!(self.children.get(at), Some(Node::Leaf(_)));
        if !is_leaf || count(at) < leaf::CAPACITY {
            return false;
        }
        let has_room = |other: usize| count(other) <= leaf::CAPACITY - SPILL_MIN;
        let left = at.checked_sub(1).filter(|&left| has_room(left));
        let Some(first) = left.or_else(|| has_room(at + 1).then_some(at)) else {
            return false;
        };
        let Some((left, right)) = self.two_leaves(first) else {
            return false;
        };
        let half = (left.len() + right.len()) / 2;
        if left.len() > half {
            left.give_right(left.len() - half, right);
        } else {
            right.give_left(half - left.len(), left);
        }
        self.refresh(first);
        self.refresh(first + 1);
        true
    }

    fn two_leaves(&mut self, first: usize) -> Option<(&mut Leaf, &mut Leaf)> {
        match self.children.get_mut(first..first + 2)? {
            [Node::Leaf(left), Node::Leaf(right)] => Some((left, right)),
            _ => None,
        }
    }

    /// Merges an underfull child with an adjacent sibling, if both fit into one node.
    pub(super) fn merge(&mut self, at: usize, freed: &mut (usize, usize)) {
        let Some(size) = self.children.get(at).map(Node::size) else {
            return;
        };
        if size > self.few() {
            return;
        }
        let fits = |first: usize| {
            let sizes = self.children.get(first..first + 2).unwrap_or_default();
            let both: usize = sizes.iter().map(Node::size).sum();
            sizes.len() == 2 && both <= self.most()
        };
        let before = at.checked_sub(1).filter(|&left| fits(left));
        let Some(first) = before.or_else(|| fits(at).then_some(at)) else {
            return;
        };
        let Some(right) = self.take(first + 1) else {
            return;
        };
        if let Some(left) = self.children.get_mut(first) {
            left.append(right, freed);
        }
        self.refresh(first);
    }

    const fn few(&self) -> usize {
        if self.above_leaves() {
            leaf::MERGE_THRESHOLD
        } else {
            MERGE_THRESHOLD
        }
    }

    const fn most(&self) -> usize {
        if self.above_leaves() {
            leaf::CAPACITY
        } else {
            branch::CAPACITY
        }
    }

    const fn above_leaves(&self) -> bool {
        matches!(self.children.as_slice().first(), Some(Node::Leaf(_)))
    }
}

impl Node {
    /// Returns the number of members of a leaf, or of children of a branch.
    fn size(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.len(),
            Self::Branch(branch) => branch.len(),
        }
    }

    /// Appends the contents of the right sibling, which must be the same kind of node.
    fn append(&mut self, right: Self, freed: &mut (usize, usize)) {
        match (self, right) {
            (Self::Leaf(left), Self::Leaf(mut right)) => {
                right.move_tail(0, left);
                freed.0 += 1;
            }
            (Self::Branch(left), Self::Branch(mut right)) => {
                right.move_tail(0, left);
                freed.1 += 1;
            }
            _ => {}
        }
    }
}
