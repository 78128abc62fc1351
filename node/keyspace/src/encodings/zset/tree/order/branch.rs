//! An inner node of the B+-tree, which stores the first member and the member count of each child.

use shoal_prefetch::prefetch;

use super::array_vec::ArrayVec;
use super::{Edge, Grown, Item, Node};
use crate::encodings::zset::tree::members::Handle;

/// Maximum number of children of an inner node. With this fan-out, each of the node's arrays spans
/// only a few cache lines.
pub(super) const CAPACITY: usize = 64;

#[derive(Clone, Debug, Default)]
pub(super) struct Branch {
    /// The score of the first member in each child's subtree. A search compares against these first
    /// members to choose a child. `handles` holds their member IDs.
    scores: ArrayVec<f64, CAPACITY>,
    handles: ArrayVec<Handle, CAPACITY>,
    pub(super) counts: ArrayVec<u32, CAPACITY>,
    pub(super) children: Vec<Node>,
}

impl Branch {
    /// Memory usage of a branch in bytes, including its vector of children.
    pub(super) const BYTES: usize = size_of::<Self>() + CAPACITY * size_of::<Node>();

    fn new() -> Self {
        Self {
            children: Vec::with_capacity(CAPACITY),
            ..Self::default()
        }
    }

    /// Creates an inner node with at most [`CAPACITY`] children.
    pub(super) fn of(children: impl IntoIterator<Item = Node>) -> Self {
        let mut branch = Self::new();
        for child in children {
            branch.put(branch.len(), child);
        }
        branch
    }

    pub(super) fn len(&self) -> usize {
        self.children.len()
    }

    /// Prefetches this node into the CPU cache. Only the start of each array is fetched, because
    /// most inner nodes have few children.
    pub(super) fn prefetch(&self) {
        prefetch(core::ptr::from_ref(&self.scores));
        prefetch(core::ptr::from_ref(&self.handles));
        prefetch(core::ptr::from_ref(&self.counts));
        prefetch(core::ptr::from_ref(&self.children));
    }

    pub(super) fn count(&self) -> usize {
        self.counts.as_slice().iter().map(|&n| n as usize).sum()
    }

    pub(super) fn first(&self) -> Option<Item> {
        self.key(0)
    }

    #[inline]
    fn key(&self, at: usize) -> Option<Item> {
        Some(Item {
            score: self.scores.get(at)?,
            handle: self.handles.get(at)?,
        })
    }

    #[inline]
    pub(super) fn child(&self, at: usize) -> Option<&Node> {
        self.children.get(at)
    }

    /// Chooses the child in which a search continues: the last child for whose first member
    /// `before` returns `true`. Returns `None` if there is no such child.
    ///
    /// The result is `(skipped, child)`, where `skipped` is the number of members in all earlier
    /// children.
    #[inline]
    pub(super) fn seek(&self, before: &mut impl FnMut(Item) -> bool) -> Option<(usize, &Node)> {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = (low + high) / 2;
            if self.key(middle).is_some_and(&mut *before) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        let at = low.checked_sub(1)?;
        let skipped = self.counts.as_slice().iter().take(at);
        Some((skipped.map(|&n| n as usize).sum(), self.child(at)?))
    }

    /// Returns the index of the child that contains `rank`, and the rank within that child.
    #[inline]
    pub(super) fn child_with(&self, mut rank: usize) -> Option<(usize, usize)> {
        for (at, &count) in self.counts.as_slice().iter().enumerate() {
            if rank < count as usize {
                return Some((at, rank));
            }
            rank -= count as usize;
        }
        None
    }

    /// Returns the index of the child that receives an insertion at `rank`, and the rank within
    /// that child. If `rank` falls between two children, chooses the left one.
    fn child_for(&self, rank: usize) -> (usize, usize) {
        match rank.checked_sub(1).map(|before| self.child_with(before)) {
            None => (0, 0),
            Some(Some((at, before))) => (at, before + 1),
            Some(None) => {
                let last = self.len().saturating_sub(1);
                (last, self.counts.get(last).unwrap_or(0) as usize)
            }
        }
    }

    /// Inserts a member at `rank`. If that splits the branch, returns the new right sibling.
    pub(super) fn insert(
        &mut self,
        rank: usize,
        item: Item,
        edge: Edge,
        created: &mut (usize, usize),
    ) -> Option<Box<Self>> {
        let (mut at, mut inside) = self.child_for(rank);
        if self.spill(at) {
            (at, inside) = self.child_for(rank);
        }
        let edge = Edge {
            first: edge.first && at == 0,
            last: edge.last && at + 1 == self.len(),
        };
        let grown = self
            .children
            .get_mut(at)?
            .insert(inside, item, edge, created);
        self.refresh(at);
        match grown {
            Grown::No => None,
            Grown::Split(right) => self.insert_child(at + 1, right, edge),
        }
    }

    fn insert_child(&mut self, at: usize, child: Node, edge: Edge) -> Option<Box<Self>> {
        if self.len() < CAPACITY {
            self.put(at, child);
            return None;
        }
        let mut right = Box::new(Self::new());
        let keep = if edge.last { CAPACITY } else { CAPACITY / 2 };
        self.move_tail(keep, &mut right);
        if at < keep || (at == keep && !edge.last) {
            self.put(at, child);
        } else {
            right.put(at - keep, child);
        }
        Some(right)
    }

    fn put(&mut self, at: usize, child: Node) {
        let first = child.first().unwrap_or_default();
        self.scores.insert(at, first.score);
        self.handles.insert(at, first.handle);
        self.counts.insert(at, child.count() as u32);
        self.children.insert(at.min(self.children.len()), child);
    }

    pub(super) fn take(&mut self, at: usize) -> Option<Node> {
        self.scores.remove(at)?;
        self.handles.remove(at)?;
        self.counts.remove(at)?;
        Some(self.children.remove(at))
    }

    /// Updates the cached first member and member count of a child.
    pub(super) fn refresh(&mut self, at: usize) {
        let Some(child) = self.children.get(at) else {
            return;
        };
        let (first, count) = (child.first().unwrap_or_default(), child.count());
        set(self.scores.as_mut_slice(), at, first.score);
        set(self.handles.as_mut_slice(), at, first.handle);
        set(self.counts.as_mut_slice(), at, count as u32);
    }

    pub(super) fn remove(&mut self, rank: usize, freed: &mut (usize, usize)) -> Option<Item> {
        let (at, inside) = self.child_with(rank)?;
        let item = self.children.get_mut(at)?.remove(inside, freed)?;
        self.refresh(at);
        if self.counts.get(at) == Some(0) {
            // An empty child has no first member for searches to compare with. Merging would not
            // remove it if it has no sibling.
            match self.take(at) {
                Some(Node::Leaf(_)) => freed.0 += 1,
                Some(Node::Branch(_)) => freed.1 += 1,
                None => {}
            }
        } else {
            self.merge(at, freed);
        }
        Some(item)
    }

    /// Moves the children at indexes `at..` to the end of the branch `to`, which must have room.
    pub(super) fn move_tail(&mut self, at: usize, to: &mut Self) {
        self.scores.move_tail(at, &mut to.scores);
        self.handles.move_tail(at, &mut to.handles);
        self.counts.move_tail(at, &mut to.counts);
        let at = at.min(self.children.len());
        to.children.extend(self.children.drain(at..));
    }

    /// Removes and returns the only child, or returns `None` if there are several.
    pub(super) fn take_only(&mut self) -> Option<Node> {
        (self.len() <= 1).then(|| self.children.pop().unwrap_or_default())
    }

    pub(super) fn rescore(&mut self, rank: usize, score: f64) -> bool {
        let Some((at, inside)) = self.child_with(rank) else {
            return false;
        };
        let child = self.children.get_mut(at);
        child.is_some_and(|child| child.rescore(inside, score))
    }

    /// Frees one node of this subtree, as a step of incremental freeing: the last leaf, or an inner
    /// node that has become empty. Returns `false` if no child is left.
    pub(super) fn free_leaf(&mut self) -> bool {
        if let Some(Node::Branch(branch)) = self.children.last_mut()
            && branch.free_leaf()
        {
            return true;
        }
        self.children.pop().is_some()
    }
}

fn set<T>(items: &mut [T], at: usize, value: T) {
    if let Some(slot) = items.get_mut(at) {
        *slot = value;
    }
}

#[cfg(test)]
impl Branch {
    pub(super) fn check(&self, f: &mut dyn FnMut(&Node)) {
        assert!(self.len() <= CAPACITY && !self.children.is_empty());
        for (at, child) in self.children.iter().enumerate() {
            assert_eq!(self.key(at), child.first());
            assert_eq!(self.counts.get(at), Some(child.count() as u32));
            assert!(child.count() > 0);
            f(child);
        }
    }
}
