//! The nodes of a stream at the start of a snapshot.

use std::collections::BTreeMap;

use crate::encodings::stream::id::{self, StreamId};
use crate::encodings::stream::node::Node;
use crate::encodings::stream::nodes::{NODE_BYTES, Nodes};

#[derive(Debug)]
pub(in crate::encodings::stream) struct OriginalNodes {
    /// The ID of the last node that was written.
    written: Option<StreamId>,
    /// Live nodes with a greater ID are newer than the snapshot.
    last: Option<StreamId>,
    /// The unwritten nodes that the live stream has changed or removed.
    pub(super) kept: BTreeMap<StreamId, Node>,
    pub(super) bytes: usize,
}

impl OriginalNodes {
    pub(super) fn of(live: &Nodes) -> Self {
        Self {
            written: None,
            last: live.node_of(id::MAX).map(|(id, _)| id),
            kept: BTreeMap::new(),
            bytes: 0,
        }
    }

    /// Returns `true` if the live node `id` is unchanged and remains to be written.
    fn shares(&self, id: StreamId) -> bool {
        self.written < Some(id) && Some(id) <= self.last && !self.kept.contains_key(&id)
    }

    /// Stops sharing the live node `id`, and keeps the result of `node` in its place. Returns
    /// `false` if that node was not shared.
    #[cold]
    pub(in crate::encodings::stream) fn keep(
        &mut self,
        id: StreamId,
        node: impl FnOnce() -> Node,
    ) -> bool {
        let is_shared = self.shares(id);
        if is_shared {
            let node = node();
            self.bytes += NODE_BYTES + node.heap_bytes();
            self.kept.insert(id, node);
        }
        is_shared
    }

    /// Records a new live node. After `XSETID`, its ID can be below those of removed nodes.
    pub(in crate::encodings::stream) fn appended(&mut self, id: StreamId) {
        self.last = self.last.min(id::previous(id));
    }

    /// Returns `true` if an unwritten node has the entry `id`.
    pub(super) fn contains(&self, live: &Nodes, id: StreamId) -> bool {
        let kept = self.kept.range(..=id).next_back();
        let kept = kept.map(|(from, node)| (*from, node));
        let shared = live.node_of(id).filter(|(from, _)| self.shares(*from));
        shared.into_iter().chain(kept).any(|(from, node)| {
            let entry = node.entries(from).find(|entry| entry.id >= id);
            entry.is_some_and(|entry| entry.id == id && !entry.is_deleted())
        })
    }

    /// Calls `emit` for the next node. Returns `false` if none is left.
    pub(super) fn step(&mut self, live: &Nodes, emit: impl FnOnce(StreamId, &Node)) -> bool {
        let mut later = live.forward(self.written.unwrap_or(id::MIN));
        let next = later.find(|(id, _)| Some(**id) > self.written);
        if let Some((&id, node)) = next
            && Some(id) <= self.last
            && self.kept.keys().next().is_none_or(|kept| id < *kept)
        {
            self.written = Some(id);
            emit(id, node);
            return true;
        }
        let Some((id, node)) = self.kept.pop_first() else {
            return false;
        };
        self.written = Some(id);
        self.bytes -= NODE_BYTES + node.heap_bytes();
        emit(id, &node);
        true
    }
}
