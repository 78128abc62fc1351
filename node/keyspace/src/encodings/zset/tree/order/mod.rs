//! The order of a large sorted set: a B+-tree with subtree counts, for rank queries.
//!
//! The tree behaves like a sequence: modifications take a rank, and a rank is found by a binary
//! search with a predicate. One search function thus serves member lookups, score ranges and
//! lexicographical ranges. A range is an interval of ranks.
//!
//! A leaf holds up to 63 pairs of a score and a handle, of 12 bytes each. A full leaf moves members
//! to a sibling before it splits, and insertions at either end of the tree produce full leaves.

mod array_vec;
mod balance;
mod branch;
mod leaf;
mod walk;

use branch::Branch;
use leaf::Leaf;
pub(super) use walk::Walk;

use shoal_prefetch::prefetch_all;

use super::members::Handle;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Item {
    pub(super) score: f64,
    pub(super) handle: Handle,
}

/// A B+-tree of all members in rank order.
#[derive(Clone, Debug, Default)]
pub(super) struct Order {
    root: Node,
    len: usize,
    leaves: usize,
    branches: usize,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Box<Leaf>),
    Branch(Box<Branch>),
}

impl Default for Node {
    fn default() -> Self {
        Self::Leaf(Box::default())
    }
}

/// Whether a node is on the leftmost or the rightmost path of the tree.
#[derive(Clone, Copy, Debug)]
struct Edge {
    first: bool,
    last: bool,
}

/// Whether an insertion split a node.
enum Grown {
    No,
    /// The new right sibling.
    Split(Node),
}

impl Order {
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the heap memory in bytes.
    pub(super) const fn bytes(&self) -> usize {
        (self.leaves + 1) * size_of::<Leaf>() + self.branches * Branch::BYTES
    }

    /// Returns the number of leaves minus one.
    pub(super) const fn leaves(&self) -> usize {
        self.leaves
    }

    pub(super) fn prefetch_root(&self) {
        match &self.root {
            Node::Leaf(leaf) => prefetch_all(&**leaf),
            Node::Branch(branch) => branch.prefetch(),
        }
    }

    /// Returns the number of leading members that satisfy `before`, like `slice::partition_point`.
    #[inline]
    pub(super) fn seek(&self, mut before: impl FnMut(Item) -> bool) -> usize {
        let (mut node, mut rank) = (&self.root, 0);
        loop {
            match node {
                Node::Leaf(leaf) => return rank + leaf.seek(before),
                Node::Branch(branch) => {
                    let Some((skipped, child)) = branch.seek(&mut before) else {
                        return rank;
                    };
                    rank += skipped;
                    node = child;
                }
            }
        }
    }

    /// Returns the leaf that contains `rank`, and the index within that leaf.
    #[inline]
    fn leaf_at(&self, mut rank: usize) -> Option<(&Leaf, usize)> {
        let mut node = &self.root;
        loop {
            match node {
                Node::Leaf(leaf) => return (rank < leaf.len()).then_some((leaf, rank)),
                Node::Branch(branch) => {
                    let (at, inside) = branch.child_with(rank)?;
                    rank = inside;
                    node = branch.child(at)?;
                }
            }
        }
    }

    #[cfg(test)]
    pub(super) fn at(&self, rank: usize) -> Option<Item> {
        let (leaf, at) = self.leaf_at(rank)?;
        leaf.get(at)
    }

    /// Iterates starting at rank `from`, descending if `down` is set.
    pub(super) fn walk(&self, from: usize, down: bool) -> Walk<'_> {
        Walk::new(self, from, down)
    }

    /// Inserts a member at `rank`, which must be its correct position in the order.
    pub(super) fn insert(&mut self, rank: usize, item: Item) {
        let edge = Edge {
            first: true,
            last: true,
        };
        let mut created = (0, 0);
        if let Grown::Split(right) = self.root.insert(rank, item, edge, &mut created) {
            let left = core::mem::take(&mut self.root);
            self.root = Node::Branch(Box::new(Branch::of(left, right)));
            created.1 += 1;
        }
        self.len += 1;
        self.leaves += created.0;
        self.branches += created.1;
    }

    pub(super) fn remove(&mut self, rank: usize) -> Option<Item> {
        let mut freed = (0, 0);
        let item = self.root.remove(rank, &mut freed)?;
        self.len -= 1;
        self.leaves -= freed.0;
        self.branches -= freed.1;
        while let Node::Branch(branch) = &mut self.root {
            let Some(only) = branch.take_only() else {
                break;
            };
            self.root = only;
            self.branches -= 1;
        }
        Some(item)
    }

    /// Updates the score at `rank` in place, if that certainly preserves the order. Otherwise
    /// returns `false`, and the caller must remove and reinsert the member.
    pub(super) fn rescore(&mut self, rank: usize, score: f64) -> bool {
        self.root.rescore(rank, score)
    }

    /// Frees about one leaf, leaving the tree unusable. Returns `false` if nothing remains.
    pub(super) fn free_leaf(&mut self) -> bool {
        self.len = 0;
        let Node::Branch(branch) = &mut self.root else {
            return false;
        };
        if !branch.free_leaf() {
            self.root = Node::default();
        }
        self.leaves = self.leaves.saturating_sub(1);
        true
    }
}

impl Node {
    fn count(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.len(),
            Self::Branch(branch) => branch.count(),
        }
    }

    /// Returns the first member. Only the root of an empty tree has none.
    fn first(&self) -> Option<Item> {
        match self {
            Self::Leaf(leaf) => leaf.get(0),
            Self::Branch(branch) => branch.first(),
        }
    }

    /// Inserts a member at `rank`. `created` counts the new leaves and branches.
    fn insert(
        &mut self,
        rank: usize,
        item: Item,
        edge: Edge,
        created: &mut (usize, usize),
    ) -> Grown {
        match self {
            Self::Leaf(leaf) => match leaf.insert(rank, item, edge) {
                None => Grown::No,
                Some(right) => {
                    created.0 += 1;
                    Grown::Split(Self::Leaf(right))
                }
            },
            Self::Branch(branch) => match branch.insert(rank, item, edge, created) {
                None => Grown::No,
                Some(right) => {
                    created.1 += 1;
                    Grown::Split(Self::Branch(right))
                }
            },
        }
    }

    /// Removes the member at `rank`. `freed` counts the freed leaves and branches.
    fn remove(&mut self, rank: usize, freed: &mut (usize, usize)) -> Option<Item> {
        match self {
            Self::Leaf(leaf) => leaf.remove(rank),
            Self::Branch(branch) => branch.remove(rank, freed),
        }
    }

    fn rescore(&mut self, rank: usize, score: f64) -> bool {
        match self {
            Self::Leaf(leaf) => leaf.rescore(rank, score),
            Self::Branch(branch) => branch.rescore(rank, score),
        }
    }
}

#[cfg(test)]
mod tests;
