//! The nodes of a stream, ordered by ID.
//!
//! The last node is stored separately, so that an append needs no search. Once full, it moves into
//! the B-tree that holds all other nodes.

use std::collections::{BTreeMap, btree_map};
use std::option;

use shoal_prefetch::prefetch;
use shoal_rdb::listpack::ListpackFull;

use super::id::{self, StreamId};
use super::node::Node;
use super::node_entries::NodeEntries;
use super::original::OriginalStream;
use crate::defrag::{Mover, ValueCursor};

#[derive(Clone, Copy, Debug)]
pub(crate) struct NodeLimits {
    /// Maximum size of a node in bytes (`stream-node-max-bytes`). If zero, only the hard size limit
    /// of a listpack applies.
    pub(crate) bytes: usize,
    /// Maximum number of entries per node (`stream-node-max-entries`), or zero for no limit.
    /// Entries that are marked as deleted count too.
    pub(crate) entries: usize,
}

/// The nodes of a stream. No node is empty.
#[derive(Debug, Default)]
pub(super) struct Nodes {
    /// All nodes except the last.
    full: BTreeMap<StreamId, Node>,
    /// The node that receives appends, with its base ID. `None` only if the stream has no nodes.
    last: Option<(StreamId, Node)>,
    /// Memory usage of all nodes, in bytes.
    bytes: usize,
    /// The size in bytes of some deleted entries at the start of the first node. Trimming skips
    /// them, so that it does not parse them again after every append.
    trimmed: usize,
    /// Present during a write to a stream that a snapshot has yet to finish.
    pub(super) original: Option<Box<OriginalStream>>,
}

/// Estimated memory in bytes that each stream node takes in the `BTreeMap`. The factor 3/2 assumes
/// that the map's own nodes are two thirds full.
pub(super) const NODE_BYTES: usize = (size_of::<(StreamId, Node)>() * 3).div_ceil(2);

pub(super) type Forward<'a> = std::iter::Chain<
    btree_map::Range<'a, StreamId, Node>,
    option::IntoIter<(&'a StreamId, &'a Node)>,
>;
pub(super) type Backward<'a> = std::iter::Chain<
    option::IntoIter<(&'a StreamId, &'a Node)>,
    std::iter::Rev<btree_map::Range<'a, StreamId, Node>>,
>;

impl Clone for Nodes {
    /// Clones the nodes. The memory usage is recomputed instead of copied, because the cloned
    /// buffers have no spare capacity.
    fn clone(&self) -> Self {
        let mut copy = Self {
            full: self.full.clone(),
            last: self.last.clone(),
            bytes: 0,
            trimmed: self.trimmed,
            original: None,
        };
        let all = copy
            .full
            .values()
            .chain(copy.last.iter().map(|(_, last)| last));
        copy.bytes = all.map(|node| NODE_BYTES + node.heap_bytes()).sum();
        copy
    }
}

impl Nodes {
    pub(super) fn len(&self) -> usize {
        self.full.len() + usize::from(self.last.is_some())
    }

    pub(super) const fn heap_bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn first(&self) -> Option<(StreamId, &Node)> {
        let first = self.full.first_key_value().or_else(|| self.last());
        first.map(|(id, node)| (*id, node))
    }

    /// Iterates over the entries of the first node, except for some deleted ones at its start.
    pub(super) fn first_entries(&self) -> Option<NodeEntries<'_>> {
        let (from, node) = self.first()?;
        Some(node.entries_after(from, self.trimmed))
    }

    /// Returns the ID of the first entry that is not deleted, if the first node has one. Later
    /// calls of [`Self::first_entries`] start at that entry.
    pub(super) fn skip_deleted(&mut self) -> Option<StreamId> {
        let mut entries = self.first_entries()?;
        let start = entries.position();
        let first = entries.find(|entry| !entry.is_deleted())?;
        let (id, skipped) = (first.id, first.flags_at - start);
        self.trimmed += skipped;
        Some(id)
    }

    fn last(&self) -> Option<(&StreamId, &Node)> {
        self.last.as_ref().map(|(id, node)| (id, node))
    }

    /// Prefetches the start and the end of the last node.
    pub(super) fn prefetch_last(&self) {
        if let Some((_, node)) = &self.last {
            let bytes = node.as_bytes().as_ptr_range();
            prefetch(bytes.start);
            prefetch(bytes.end.wrapping_sub(1));
        }
    }

    /// Appends an entry whose ID is greater than all others.
    pub(super) fn append<'f>(
        &mut self,
        id: StreamId,
        fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone,
        text_len: usize,
        limits: NodeLimits,
    ) -> Result<(), ListpackFull> {
        if let Some((from, node)) = &mut self.last
            && node.has_room(text_len, limits)
        {
            if let Some(original) = &mut self.original {
                original.nodes.keep(*from, || node.clone());
            }
            let before = node.heap_bytes();
            let pushed = node.push(*from, id, fields);
            self.bytes = self.bytes + node.heap_bytes() - before;
            return pushed;
        }
        let mut node = Node::new(fields.clone(), self.first_capacity(text_len))?;
        node.push(id, id, fields)?;
        self.push(id, node);
        Ok(())
    }

    /// Returns the initial buffer capacity of a new node, in bytes.
    ///
    /// A node will probably grow as large as the previous one, so that size is reserved. The first
    /// node starts small, because the stream may stay small.
    fn first_capacity(&self, text_len: usize) -> usize {
        const SMALL: usize = 64;
        /// Cap on the bytes reserved for a new node when its size is predicted from the previous
        /// node. The cap equals the default of `stream-node-max-bytes`.
        const MAX: usize = 4096;
        let predecessor = self.last.as_ref().map_or(0, |(_, node)| node.heap_bytes());
        predecessor.clamp(SMALL, MAX).max(text_len + SMALL)
    }

    /// Appends a node whose ID is greater than all others.
    pub(super) fn push(&mut self, id: StreamId, node: Node) {
        if let Some(original) = &mut self.original {
            original.nodes.appended(id);
        }
        self.bytes += NODE_BYTES + node.heap_bytes();
        if let Some((before, mut full)) = self.last.replace((id, node)) {
            self.bytes -= full.heap_bytes();
            full.shrink();
            self.bytes += full.heap_bytes();
            self.full.insert(before, full);
        }
    }

    /// Removes the first node. Returns `false` if there is none.
    pub(super) fn remove_first(&mut self) -> bool {
        self.trimmed = 0;
        let Some((id, node)) = self.full.pop_first().or_else(|| self.last.take()) else {
            return false;
        };
        self.discard(id, node);
        true
    }

    pub(super) fn remove(&mut self, id: StreamId) {
        self.trimmed = 0;
        let removed = match &self.last {
            Some((last, _)) if *last == id => {
                let new_last = self.full.pop_last();
                core::mem::replace(&mut self.last, new_last).map(|(_, node)| node)
            }
            _ => self.full.remove(&id),
        };
        if let Some(node) = removed {
            self.discard(id, node);
        }
    }

    fn discard(&mut self, id: StreamId, node: Node) {
        self.bytes = self.bytes.saturating_sub(NODE_BYTES + node.heap_bytes());
        if let Some(original) = &mut self.original {
            original.nodes.keep(id, || node);
        }
    }

    /// Modifies a node and updates the memory accounting.
    pub(super) fn edit<R>(
        &mut self,
        id: StreamId,
        change: impl FnOnce(&mut Node) -> R,
    ) -> Option<R> {
        let node = match &mut self.last {
            Some((last, node)) if *last == id => node,
            _ => self.full.get_mut(&id)?,
        };
        if let Some(original) = &mut self.original
            && original.nodes.keep(id, || node.clone())
            && !original.fits_beside(self.bytes)
        {
            self.original = None;
        }
        let before = node.heap_bytes();
        let result = change(node);
        self.bytes = (self.bytes + node.heap_bytes()).saturating_sub(before);
        Some(result)
    }

    /// Returns the node whose ID range covers `id`, with the node's base ID. The entry itself may
    /// not exist.
    pub(super) fn node_of(&self, id: StreamId) -> Option<(StreamId, &Node)> {
        self.backward(id).next().map(|(from, node)| (*from, node))
    }

    /// Returns the nodes that may have entries with IDs of at least `start`.
    pub(super) fn forward(&self, start: StreamId) -> Forward<'_> {
        let begin = match &self.last {
            // The range starts within the last node, so skip the tree search.
            Some((last, _)) if *last <= start => {
                return self.full.range(*last..).chain(self.last());
            }
            _ => self.full.range(..=start).next_back(),
        };
        let begin = begin.map_or(start, |(id, _)| *id);
        self.full.range(begin..).chain(self.last())
    }

    /// Returns the nodes that may have entries with IDs of at most `end`, in descending order.
    pub(super) fn backward(&self, end: StreamId) -> Backward<'_> {
        let last = self.last().filter(|(id, _)| **id <= end);
        last.into_iter().chain(self.full.range(..=end).rev())
    }

    /// Moves the nodes from `at` onward. Returns `false` if the budget ran out first.
    pub(super) fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        for (&id, node) in self.full.range_mut(at.id..) {
            node.defragment(mover);
            // The last node has a higher ID, so `id` has a successor.
            at.id = id::next(id).unwrap_or(id::MAX);
            if mover.finish_part() {
                return false;
            }
        }
        if let Some((_, node)) = &mut self.last {
            node.defragment(mover);
        }
        true
    }
}
