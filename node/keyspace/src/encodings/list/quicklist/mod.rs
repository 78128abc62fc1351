//! Large lists, stored as a deque of nodes. Both ends are modified in constant time. An index in
//! the middle is found by a linear scan over the nodes, and a change there affects only nearby
//! nodes.

mod edit;
mod original;

use core::ops::{ControlFlow, Range};
use std::collections::VecDeque;

use shoal_rdb::listpack::Element;

pub(crate) use original::OriginalList;

use super::limits::Limits;
use super::node::Node;
use super::{Direction, End};
use crate::defrag::{Mover, ValueCursor};

#[derive(Clone, Debug, Default)]
pub(crate) struct Quicklist {
    nodes: VecDeque<Node>,
    len: usize,
    /// Total size of the nodes' buffers in bytes.
    bytes: usize,
    /// Present during a write to a list that a snapshot has yet to finish.
    original: Option<Box<OriginalList>>,
}

/// The position of an element: the index of its node, and its index within that node.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Position {
    node: usize,
    index: usize,
}

impl Quicklist {
    pub(in crate::encodings::list) fn of_node(node: Node) -> Self {
        let mut list = Self::default();
        list.put(0, node);
        list
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(in crate::encodings::list) fn heap_bytes(&self) -> usize {
        self.bytes + self.nodes.capacity() * size_of::<Node>()
    }

    pub(crate) fn lend(&mut self, mut original: Box<OriginalList>, room: usize) {
        original.ceiling = (self.bytes + original.memory()).saturating_add(room);
        self.original = Some(original);
    }

    pub(crate) const fn take_original(&mut self) -> Option<Box<OriginalList>> {
        self.original.take()
    }

    /// Returns `true` if a snapshot refers to the nodes, so that the encoding must not change.
    pub(in crate::encodings::list) const fn has_original(&self) -> bool {
        self.original.is_some()
    }

    pub(crate) fn nodes(&self) -> impl ExactSizeIterator<Item = &Node> {
        self.nodes.iter()
    }

    pub(in crate::encodings::list) fn into_nodes(self) -> VecDeque<Node> {
        self.nodes
    }

    #[inline]
    pub(in crate::encodings::list) fn only_node(&self) -> Option<&Node> {
        self.nodes.front().filter(|_| self.nodes.len() == 1)
    }

    /// Returns the first and the last node.
    pub(crate) fn ends(&self) -> [Option<&Node>; 2] {
        [End::Left, End::Right].map(|end| self.outer_node(end))
    }

    fn outer_node(&self, end: End) -> Option<&Node> {
        match end {
            End::Left => self.nodes.front(),
            End::Right => self.nodes.back(),
        }
    }

    #[inline]
    pub(in crate::encodings::list) fn peek(&self, end: End) -> Option<Element<'_>> {
        self.outer_node(end)?.peek(end)
    }

    #[inline]
    pub(in crate::encodings::list) fn push(&mut self, end: End, text: &[u8], limits: &Limits) {
        let has_room = |node: &Node| has_room(node, text.len(), limits);
        if !limits.is_plain(text.len()) && self.outer_node(end).is_some_and(has_room) {
            self.push_inside(end, text);
        } else {
            self.push_node(end, text, limits);
        }
    }

    /// Adds an element to the existing node at `end`.
    #[inline]
    pub(in crate::encodings::list) fn push_inside(&mut self, end: End, text: &[u8]) {
        self.edit(self.outer_index(end), |node| node.push(end, text));
        self.len += 1;
    }

    /// Adds a new node with the element `text` at the head or the tail of the list. The node that
    /// was at that end will receive no more pushes, so its spare capacity is released.
    fn push_node(&mut self, end: End, text: &[u8], limits: &Limits) {
        self.edit_unshared(self.outer_index(end), Node::fit);
        let at = match end {
            End::Left => 0,
            End::Right => self.nodes.len(),
        };
        self.put(at, node_of(text, limits));
    }

    #[inline]
    pub(in crate::encodings::list) fn remove_end(&mut self, end: End) {
        let at = self.outer_index(end);
        if self.has_original() {
            if self.nodes.get(at).is_some_and(|node| node.len() == 1) {
                return self.discard(at..at + 1);
            }
            self.unshare(at);
        }
        self.len -= 1;
        if self.edit_unshared(at, |node| {
            node.remove_end(end);
            node.is_empty()
        }) == Some(true)
        {
            self.take(at);
        }
    }

    pub(in crate::encodings::list) fn get(&self, index: usize) -> Option<Element<'_>> {
        let position = self.position_of(index)?;
        self.nodes.get(position.node)?.get(position.index)
    }

    /// Calls `each` for the elements from index `from` onward in `direction`. Stops early if `each`
    /// returns `Break`.
    #[inline]
    pub(in crate::encodings::list) fn try_for_each<'l>(
        &'l self,
        from: usize,
        direction: Direction,
        each: &mut impl FnMut(Element<'l>) -> ControlFlow<()>,
    ) {
        let Some(position) = self.position_of(from) else {
            return;
        };
        let (mut at, mut first) = (position.node, Some(position.index));
        while let Some(node) = self.nodes.get(at) {
            let start = first.take().unwrap_or(match direction {
                Direction::Forward => 0,
                Direction::Backward => node.len() - 1,
            });
            if node.try_for_each(start, direction, each).is_break() {
                return;
            }
            at = match direction {
                Direction::Forward => at + 1,
                Direction::Backward => at.wrapping_sub(1),
            };
        }
    }

    /// Locates the element at `index`, scanning from the nearer end.
    fn position_of(&self, index: usize) -> Option<Position> {
        if index >= self.len {
            return None;
        }
        let mut left = index;
        if index < self.len / 2 {
            for (node, found) in self.nodes.iter().enumerate() {
                if left < found.len() {
                    return Some(Position { node, index: left });
                }
                left -= found.len();
            }
            return None;
        }
        left = self.len - index;
        for (node, found) in self.nodes.iter().enumerate().rev() {
            if left <= found.len() {
                let index = found.len() - left;
                return Some(Position { node, index });
            }
            left -= found.len();
        }
        None
    }

    fn outer_index(&self, end: End) -> usize {
        match end {
            End::Left => 0,
            End::Right => self.nodes.len().saturating_sub(1),
        }
    }

    /// Calls `change` on the node at index `at`, and updates the list's memory usage. If `change`
    /// adds or removes elements, the caller must update `self.len`.
    #[inline]
    fn edit<R>(&mut self, at: usize, change: impl FnOnce(&mut Node) -> R) -> Option<R> {
        if self.has_original() {
            self.unshare(at);
        }
        self.edit_unshared(at, change)
    }

    /// Gives the snapshot a copy of node `at`, if it still needs that node.
    #[cold]
    #[inline(never)]
    fn unshare(&mut self, at: usize) {
        if let (Some(original), Some(node)) = (&mut self.original, self.nodes.get(at))
            && original.keep(at, || node.clone())
            && self.bytes + original.memory() > original.ceiling
        {
            self.original = None;
        }
    }

    /// Like [`Self::edit`], for a node that no snapshot needs or whose elements stay the same.
    #[inline]
    fn edit_unshared<R>(&mut self, at: usize, change: impl FnOnce(&mut Node) -> R) -> Option<R> {
        let node = self.nodes.get_mut(at)?;
        let before = node.heap_bytes();
        let result = change(node);
        self.bytes = self.bytes + node.heap_bytes() - before;
        Some(result)
    }

    pub(in crate::encodings::list) fn append(&mut self, node: Node) {
        self.put(self.nodes.len(), node);
    }

    fn put(&mut self, at: usize, node: Node) {
        self.bytes += node.heap_bytes();
        self.len += node.len();
        self.nodes.insert(at, node);
        if let Some(original) = &mut self.original {
            original.inserted(at);
        }
    }

    /// Removes the nodes in `range`.
    fn discard(&mut self, range: Range<usize>) {
        let at = range.start;
        let gone = self.nodes.drain(range).inspect(|node| {
            self.bytes -= node.heap_bytes();
            self.len -= node.len();
        });
        match &mut self.original {
            Some(original) => original.removed(at, gone),
            None => gone.for_each(drop),
        }
        self.shrink_deque();
    }

    fn take(&mut self, at: usize) -> Option<Node> {
        let node = self.nodes.remove(at)?;
        if let Some(original) = &mut self.original {
            original.removed(at, core::iter::once(node.clone()));
        }
        self.bytes -= node.heap_bytes();
        self.len -= node.len();
        self.shrink_deque();
        Some(node)
    }

    /// Shrinks the deque of nodes if it is less than a quarter full.
    #[inline]
    fn shrink_deque(&mut self) {
        const KEPT: usize = 16;
        if self.nodes.capacity() > KEPT && self.nodes.len() < self.nodes.capacity() / 4 {
            self.nodes.shrink_to(self.nodes.len() * 2);
        }
    }

    /// Moves the nodes from `at` onward. Returns `false` if the budget ran out first.
    pub(crate) fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        if at.index == 0 {
            mover.deque(&mut self.nodes);
        }
        while let Some(node) = self.nodes.get_mut(at.index) {
            node.defragment(mover);
            at.index += 1;
            if mover.finish_part() {
                return false;
            }
        }
        true
    }
}

impl FromIterator<Node> for Quicklist {
    fn from_iter<I: IntoIterator<Item = Node>>(nodes: I) -> Self {
        let mut list = Self::default();
        for node in nodes.into_iter().filter(|node| !node.is_empty()) {
            list.put(list.nodes.len(), node);
        }
        list
    }
}

fn node_of(text: &[u8], limits: &Limits) -> Node {
    if limits.is_plain(text.len()) {
        Node::plain(text)
    } else {
        Node::of(text)
    }
}

/// Returns `true` if `node` can take another element of `len` bytes.
#[inline]
fn has_room(node: &Node, len: usize, limits: &Limits) -> bool {
    !node.is_plain() && limits.has_room(node.listpack_bytes(), node.len(), len)
}
