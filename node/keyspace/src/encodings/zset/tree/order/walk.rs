//! Iteration over the B+-tree in rank order.

use super::leaf::Leaf;
use super::{Item, Order};
use crate::encodings::zset::tree::members::Handle;

/// An ascending or descending iterator that starts at a given rank.
#[derive(Clone, Debug)]
pub(in crate::encodings::zset::tree) struct Walk<'o> {
    order: &'o Order,
    /// The rank of the next member. After a descending iteration has returned rank 0, this wraps
    /// around to `usize::MAX`, which ends the iteration.
    next: usize,
    reverse: bool,
    leaf: Option<&'o Leaf>,
    /// The index of the next member in `leaf`.
    at: usize,
}

impl<'o> Walk<'o> {
    pub(super) const fn new(order: &'o Order, from: usize, reverse: bool) -> Self {
        Self {
            order,
            next: from,
            reverse,
            leaf: None,
            at: 0,
        }
    }
}

impl Walk<'_> {
    /// Returns the ID of the member that is `steps` positions ahead in the iteration, for
    /// prefetching. Returns `None` if that member is not in the current leaf.
    #[inline]
    pub(in crate::encodings::zset::tree) fn ahead(&self, steps: usize) -> Option<Handle> {
        let at = if self.reverse {
            self.at.wrapping_sub(steps)
        } else {
            self.at.wrapping_add(steps)
        };
        self.leaf?.handles().get(at).copied()
    }
}

impl Iterator for Walk<'_> {
    type Item = Item;

    #[inline]
    fn next(&mut self) -> Option<Item> {
        let item = match self.leaf.and_then(|leaf| leaf.get(self.at)) {
            Some(item) => item,
            None => {
                // The iteration needs the next leaf. Leaves have no sibling pointers, so find it
                // from the root, which costs one search per leaf.
                let (leaf, at) = self.order.leaf_at(self.next)?;
                self.leaf = Some(leaf);
                self.at = at;
                leaf.get(at)?
            }
        };
        let step = if self.reverse { usize::MAX } else { 1 };
        self.next = self.next.wrapping_add(step);
        self.at = self.at.wrapping_add(step);
        Some(item)
    }
}
