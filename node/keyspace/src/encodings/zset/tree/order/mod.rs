//! The B+-tree that keeps a large sorted set in order. Inner nodes store the size of each subtree,
//! so members can be accessed by rank.
//!
//! The tree behaves like a sorted array: members are inserted and removed by rank, and a rank is
//! found by a binary search with a predicate. The same search function serves member lookups, score
//! ranges and lexicographical ranges, all of which reduce to ranks.
//!
//! A leaf holds up to 63 items of 12 bytes, each a score and a member ID. To keep leaves full, a
//! full leaf moves members to a sibling before it splits, and an insertion at either end of the
//! tree starts a new leaf instead of splitting one in half.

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
use crate::defrag::Mover;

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

/// Whether a node is the first or the last node on its level of the tree. Such nodes split
/// unevenly, so that inserting members in sorted order produces full nodes instead of half-full
/// ones.
#[derive(Clone, Copy, Debug)]
struct Edge {
    first: bool,
    last: bool,
}

/// Whether an insertion split a node.
enum Grown {
    No,
    /// The node was split. Holds the new right sibling, which the parent must insert.
    Split(Node),
}

impl Order {
    /// Builds a tree from the bottom up, with full nodes except at the end of each level.
    pub(super) fn from_sorted(items: &[Item]) -> Self {
        let leaves = items.chunks(leaf::CAPACITY).map(Leaf::from_sorted);
        let mut level = Vec::from_iter(leaves.map(Node::Leaf));
        let (leaves, mut branches) = (level.len().saturating_sub(1), 0);
        while level.len() > 1 {
            let count = level.len().div_ceil(branch::CAPACITY);
            let mut children = level.into_iter();
            let parent = |_| Box::new(Branch::of(children.by_ref().take(branch::CAPACITY)));
            level = (0..count).map(parent).map(Node::Branch).collect();
            branches += count;
        }
        Self {
            root: level.pop().unwrap_or_default(),
            len: items.len(),
            leaves,
            branches,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the heap memory in bytes.
    pub(super) const fn bytes(&self) -> usize {
        (self.leaves + 1) * size_of::<Leaf>() + self.branches * Branch::BYTES
    }

    /// Returns the number of leaves minus one. The first leaf is not counted, because even an empty
    /// tree has it.
    pub(super) const fn leaves(&self) -> usize {
        self.leaves
    }

    pub(super) fn prefetch_root(&self) {
        match &self.root {
            Node::Leaf(leaf) => prefetch_all(&**leaf),
            Node::Branch(branch) => branch.prefetch(),
        }
    }

    /// Finds a rank by binary search, like `slice::partition_point`. `before` must return `true`
    /// for exactly the members that precede the wanted rank.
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

    /// Iterates starting at rank `from`, descending if `reverse` is set.
    pub(super) fn walk(&self, from: usize, reverse: bool) -> Walk<'_> {
        Walk::new(self, from, reverse)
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
            self.root = Node::Branch(Box::new(Branch::of([left, right])));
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

    /// Tries to change the score of the member at `rank` without moving the member. Returns `false`
    /// if the new score might change the order; the caller must then remove and reinsert the
    /// member.
    pub(super) fn rescore(&mut self, rank: usize, score: f64) -> bool {
        self.root.rescore(rank, score)
    }

    /// Frees one node, as a step of freeing the tree incrementally. The tree is unusable
    /// afterwards. Returns `false` if nothing is left to free.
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

    /// Moves the leaf that contains `rank`, and the branches whose first member has that rank.
    /// Returns the rank that follows the leaf, or `None` if no member has `rank`.
    pub(super) fn defragment_leaf(&mut self, rank: usize, mover: &mut Mover<'_>) -> Option<usize> {
        let (mut node, mut inside) = (&mut self.root, rank);
        loop {
            match node {
                Node::Leaf(leaf) => {
                    let rest = leaf.len().checked_sub(inside).filter(|&rest| rest > 0)?;
                    mover.boxed(leaf);
                    return Some(rank + rest);
                }
                Node::Branch(branch) => {
                    if inside == 0 {
                        mover.boxed(branch);
                        mover.vec(&mut branch.children);
                    }
                    let (at, rest) = branch.child_with(inside)?;
                    (node, inside) = (branch.children.get_mut(at)?, rest);
                }
            }
        }
    }
}

impl Node {
    fn count(&self) -> usize {
        match self {
            Self::Leaf(leaf) => leaf.len(),
            Self::Branch(branch) => branch.count(),
        }
    }

    /// Returns the first member of this subtree. Returns `None` only for the root of an empty tree.
    fn first(&self) -> Option<Item> {
        match self {
            Self::Leaf(leaf) => leaf.get(0),
            Self::Branch(branch) => branch.first(),
        }
    }

    /// Inserts a member at `rank` within this subtree. Adds the numbers of newly allocated leaves
    /// and branches to `created.0` and `created.1`.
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

    /// Removes the member at `rank` within this subtree. Adds the numbers of freed leaves and
    /// branches to `freed.0` and `freed.1`.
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
