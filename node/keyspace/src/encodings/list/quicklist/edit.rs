//! Changes in the middle of a quicklist. Full nodes are split, and sparse nodes are merged.

use std::collections::VecDeque;

use super::{Position, Quicklist, has_room, node_of};
use crate::encodings::list::{Direction, End, Limits, Node};
use crate::encodings::pack::Needle;

impl Quicklist {
    /// Replaces the element at `index`, which must exist.
    pub(in crate::encodings::list) fn set(&mut self, index: usize, text: &[u8], limits: &Limits) {
        let Some(position) = self.position_of(index) else {
            return;
        };
        if self.can_replace_in_node(position, text, limits) {
            self.edit(position.node, |node| {
                node.replace(node.offset_of(position.index), text)
            });
        } else {
            self.insert_at(position, End::Left, text, limits);
            self.remove(index + 1, 1);
        }
    }

    fn can_replace_in_node(&self, position: Position, text: &[u8], limits: &Limits) -> bool {
        let Some(node) = self.nodes.get(position.node) else {
            return false;
        };
        let lone = node.len() == 1;
        !node.is_plain()
            && !limits.is_plain(text.len())
            && (lone || !limits.exceeded_by(node.listpack_bytes() + text.len(), node.len()))
    }

    /// Inserts an element before (`End::Left`) or after (`End::Right`) the element at index
    /// `pivot`, which must exist.
    pub(in crate::encodings::list) fn insert(
        &mut self,
        pivot: usize,
        side: End,
        text: &[u8],
        limits: &Limits,
    ) {
        if let Some(mut position) = self.position_of(pivot) {
            position.index += usize::from(side == End::Right);
            self.insert_at(position, side, text, limits);
        }
    }

    /// Inserts an element at `position`, which is a node and an index within that node. The index
    /// may equal the node's length, to insert after the node's last element.
    fn insert_at(&mut self, position: Position, side: End, text: &[u8], limits: &Limits) {
        let Position { node: at, index } = position;
        let len = self.nodes.get(at).map_or(0, Node::len);
        if self.has_room(at, text, limits) {
            self.insert_inside(position, text);
        } else if index == 0 && at > 0 && self.has_room(at - 1, text, limits) {
            self.edit(at - 1, |node| node.push(End::Right, text));
            self.len += 1;
        } else if index == len && self.has_room(at + 1, text, limits) {
            self.edit(at + 1, |node| node.push(End::Left, text));
            self.len += 1;
        } else if index == 0 || index == len {
            self.put(at + usize::from(index > 0), node_of(text, limits));
        } else {
            self.insert_between_halves(position, side, text, limits);
        }
    }

    fn insert_inside(&mut self, position: Position, text: &[u8]) {
        self.edit(position.node, |node| {
            node.insert(node.offset_of(position.index), text);
        });
        self.len += 1;
    }

    /// Inserts an element into the middle of a full node, by splitting the node in two at
    /// `position`.
    ///
    /// `side` selects the new node that receives the element: `End::Left` for the first,
    /// `End::Right` for the second. If that node has no room, the element gets a node of its own
    /// between the two.
    fn insert_between_halves(
        &mut self,
        position: Position,
        side: End,
        text: &[u8],
        limits: &Limits,
    ) {
        self.split(position);
        let (pivot, other) = match side {
            End::Left => (position.node + 1, position.node),
            End::Right => (position.node, position.node + 1),
        };
        if self.has_room(other, text, limits) {
            let end = match side {
                End::Left => End::Right,
                End::Right => End::Left,
            };
            self.edit(other, |node| node.push(end, text));
            self.len += 1;
            self.merge_around(pivot, limits);
        } else {
            self.put(position.node + 1, node_of(text, limits));
        }
    }

    /// Returns `true` if node `at` exists and has room for `text`.
    fn has_room(&self, at: usize, text: &[u8], limits: &Limits) -> bool {
        let fits = |node: &Node| has_room(node, text.len(), limits);
        !limits.is_plain(text.len()) && self.nodes.get(at).is_some_and(fits)
    }

    /// Splits a node in two, so that the element at `position` starts the second node. `position`
    /// must not be the node's first element.
    fn split(&mut self, position: Position) {
        if let Some(tail) = self.edit(position.node, |node| node.split_off(position.index)) {
            self.len -= tail.len();
            self.put(position.node + 1, tail);
        }
    }

    /// Removes `count` elements, starting at index `from`.
    pub(in crate::encodings::list) fn remove(&mut self, from: usize, count: usize) {
        let Some(Position { mut node, index }) = self.position_of(from) else {
            return;
        };
        let mut left = count;
        if index > 0 {
            left -= self.remove_inside(node, index, left);
            node += 1;
        }
        let mut whole = node;
        while let Some(len) = self.nodes.get(whole).map(Node::len)
            && len <= left
        {
            left -= len;
            whole += 1;
        }
        self.discard(node..whole);
        if left > 0 {
            self.remove_inside(node, 0, left);
        }
    }

    /// Removes up to `count` elements from one node, starting at `index` within it, and returns the
    /// number removed. The caller must ensure that the node does not become empty.
    fn remove_inside(&mut self, node: usize, index: usize, count: usize) -> usize {
        let removed = self.edit(node, |node| {
            let here = count.min(node.len() - index);
            node.remove(index, here);
            here
        });
        self.len -= removed.unwrap_or(0);
        removed.unwrap_or(0)
    }

    /// Removes up to `max` elements equal to `wanted`, searching in `direction`. Returns the number
    /// removed.
    pub(in crate::encodings::list) fn remove_equal(
        &mut self,
        wanted: &Needle<'_>,
        max: usize,
        direction: Direction,
        limits: &Limits,
    ) -> usize {
        let mut left = max;
        for step in 0..self.nodes.len() {
            let at = match direction {
                Direction::Forward => step,
                Direction::Backward => self.nodes.len() - 1 - step,
            };
            if left == 0 {
                break;
            }
            let lacks_it = |node: &Node| node.count_equal(wanted) == 0;
            if self.has_original() && self.nodes.get(at).is_some_and(lacks_it) {
                continue;
            }
            left -= self
                .edit(at, |node| node.remove_equal(wanted, left, direction))
                .unwrap_or(0);
        }
        if left < max {
            self.len -= max - left;
            self.merge_sparse(limits);
        }
        max - left
    }

    /// Drops empty nodes. If the list has many nodes, also merges adjacent nodes whose combined
    /// size is at most half the node limit.
    fn merge_sparse(&mut self, limits: &Limits) {
        /// Nodes are merged only in lists with more nodes than this. Merging a short list into one
        /// node could change its `OBJECT ENCODING` to `listpack` earlier than Redis does.
        const MERGE_THRESHOLD: usize = 16;
        if let Some(original) = &mut self.original {
            original.removing_empty(&self.nodes);
        }
        // Merging would change nodes that a snapshot shares.
        let many = self.nodes.len() > MERGE_THRESHOLD && !self.has_original();
        let half = |bytes, len| limits.is_within_half(bytes, len);
        let mut merged: VecDeque<Node> = VecDeque::with_capacity(self.nodes.len());
        for node in self.nodes.drain(..).filter(|node| !node.is_empty()) {
            match merged.back_mut() {
                Some(last) if many && can_merge(last, &node, half) => last.append(&node),
                _ => merged.push_back(node),
            }
        }
        self.bytes = merged.iter().map(Node::heap_bytes).sum();
        self.nodes = merged;
        self.shrink_deque();
    }

    /// After a split, merges adjacent nodes that fit into one. Only `node` and the two nodes on
    /// each side of it are considered.
    fn merge_around(&mut self, node: usize, limits: &Limits) {
        let mut node = node;
        node -= usize::from(node > 1 && self.merge(node - 2, limits));
        self.merge(node + 1, limits);
        node -= usize::from(node > 0 && self.merge(node - 1, limits));
        self.merge(node, limits);
    }

    /// Merges a node with its successor if the limits allow. Returns `true` if they were merged.
    fn merge(&mut self, first: usize, limits: &Limits) -> bool {
        let (a, b) = (self.nodes.get(first), self.nodes.get(first + 1));
        let allowed = |bytes, len| !limits.exceeded_by(bytes, len);
        let merges = a.zip(b).is_some_and(|(a, b)| can_merge(a, b, allowed));
        if merges && let Some(second) = self.take(first + 1) {
            self.len += second.len();
            self.edit(first, |node| node.append(&second));
        }
        merges
    }
}

/// Returns `true` if two list nodes can be merged. A *plain* node, which holds one large unencoded
/// element, is never merged. `allowed` receives the merged size in bytes and the merged element
/// count, and must return `true`.
fn can_merge(a: &Node, b: &Node, allowed: impl Fn(usize, usize) -> bool) -> bool {
    let bytes = a.listpack_bytes() + b.as_bytes().len();
    !a.is_plain() && !b.is_plain() && allowed(bytes, a.len() + b.len())
}
