//! The [original](crate::encodings::original) of a list.
//!
//! The *rank* of a node is its index at the start of the snapshot.

use core::ops::Range;
use std::collections::{BTreeMap, VecDeque};

use shoal_rdb::{ValueWriter, Writer};

use super::{Node, Quicklist};
use crate::encodings::commands::{Commands, ITEMS_MAX};
use crate::encodings::parts::Parts as _;
use crate::lazy_free::LazyFree;

/// The estimated bytes that a kept node takes beside its buffer.
const NODE_BYTES: usize = 2 * size_of::<(usize, Node)>();

/// Each node that remains to be written is either in `shared` or in `kept`.
#[derive(Clone, Debug)]
pub(crate) struct OriginalList {
    /// The number of elements.
    len: usize,
    /// The ranks that remain to be written.
    unwritten: Range<usize>,
    /// The unchanged nodes of the live list, in order. No run is empty.
    shared: VecDeque<Run>,
    /// The nodes that the live list has changed or removed, by rank.
    kept: BTreeMap<usize, Node>,
    bytes: usize,
    /// The bytes that the live and the kept nodes may reach together in the current write.
    pub(super) ceiling: usize,
}

/// Nodes that are consecutive in both the original and the live list.
#[derive(Clone, Copy, Debug)]
struct Run {
    /// The live index of the first node.
    at: usize,
    rank: usize,
    len: usize,
}

impl Run {
    const fn skip(self, count: usize) -> Self {
        Self {
            at: self.at + count,
            rank: self.rank + count,
            len: self.len - count,
        }
    }
}

impl OriginalList {
    pub(crate) fn of(list: &Quicklist) -> Self {
        let (at, rank, len) = (0, 0, list.nodes.len());
        Self {
            len: list.len,
            unwritten: 0..len,
            shared: VecDeque::from_iter((len > 0).then_some(Run { at, rank, len })),
            kept: BTreeMap::new(),
            bytes: 0,
            ceiling: 0,
        }
    }

    pub(crate) const fn memory(&self) -> usize {
        self.bytes
    }

    /// Stops sharing the live node `at`, and keeps the result of `node` in its place. Returns
    /// `false` if that node was not shared.
    pub(super) fn keep(&mut self, at: usize, node: impl FnOnce() -> Node) -> bool {
        let run = self.split(at);
        if self.shared.get(run).is_some_and(|run| run.at == at)
            && let Some(Run { rank, .. }) = self.shorten(run)
        {
            let node = node();
            self.bytes += NODE_BYTES + node.heap_bytes();
            self.kept.insert(rank, node);
            return true;
        }
        false
    }

    /// Records that the live list has a new node at index `at`.
    #[cold]
    pub(super) fn inserted(&mut self, at: usize) {
        let first = self.split(at);
        self.shared.range_mut(first..).for_each(|run| run.at += 1);
    }

    /// Takes the consecutive `nodes` that were removed from the live list at index `at`.
    #[cold]
    pub(super) fn removed(&mut self, at: usize, nodes: impl ExactSizeIterator<Item = Node>) {
        let count = nodes.len();
        for (index, node) in (at..).zip(nodes) {
            self.keep(index, || node);
        }
        let first = self.split(at);
        (self.shared.range_mut(first..)).for_each(|run| run.at -= count);
    }

    /// Records that the empty ones of the live `nodes` are about to be removed.
    pub(super) fn removing_empty(&mut self, nodes: &VecDeque<Node>) {
        let (mut end, mut removed) = (0, 0);
        for run in &mut self.shared {
            removed += nodes.range(end..run.at).filter(|it| it.is_empty()).count();
            end = run.at + run.len;
            run.at -= removed;
        }
    }

    /// Splits the run that crosses the live index `at`. Returns the number of runs before `at`.
    fn split(&mut self, at: usize) -> usize {
        let index = self.shared.partition_point(|run| run.at + run.len <= at);
        let Some(run) = self.shared.get_mut(index).filter(|run| run.at < at) else {
            return index;
        };
        let tail = run.skip(at - run.at);
        run.len -= tail.len;
        self.shared.insert(index + 1, tail);
        index + 1
    }

    /// Removes the first node of a run, and returns the run as it was.
    fn shorten(&mut self, index: usize) -> Option<Run> {
        match self.shared.get_mut(index)? {
            Run { len: 1, .. } => self.shared.remove(index),
            run => Some(core::mem::replace(run, run.skip(1))),
        }
    }

    pub(crate) fn begin_rdb(&self, out: ValueWriter<'_>) {
        let _ = out.list(self.unwritten.len());
    }

    pub(crate) fn save_step(&mut self, live: &Quicklist, out: &mut Writer) -> Option<bool> {
        let mut out = out.resume_collection();
        self.step(live, |node| live.save_part(node, &mut out))
    }

    pub(crate) const fn begin_aof(&self, out: &mut Commands<'_>) {
        out.plan(Quicklist::COMMAND, self.len, ITEMS_MAX);
    }

    pub(crate) fn write_step(&mut self, live: &Quicklist, out: &mut Commands<'_>) -> Option<bool> {
        self.step(live, |node| Quicklist::write_part(node, out))
    }

    fn step(&mut self, live: &Quicklist, emit: impl FnOnce(&Node)) -> Option<bool> {
        let Some(rank) = self.unwritten.next() else {
            return Some(false);
        };
        if let Some(node) = self.kept.remove(&rank) {
            self.bytes -= NODE_BYTES + node.heap_bytes();
            emit(&node);
        } else {
            let run = self.shorten(0).filter(|run| run.rank == rank)?;
            emit(live.nodes.get(run.at)?);
        }
        Some(true)
    }
}

impl LazyFree for OriginalList {
    fn free_some(&mut self, mut budget: usize) -> usize {
        while budget > 0 && self.kept.pop_first().is_some() {
            budget -= 1;
        }
        budget
    }

    fn free_cost(&self) -> usize {
        self.kept.len()
    }
}
