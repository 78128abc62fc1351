//! Forward and reverse iteration over a range of stream IDs.

use super::entry::Entry;
use super::id::StreamId;
use super::node_entries::{NodeEntries, NodeEntriesBack};
use super::nodes::{Backward, Forward, Nodes};

/// A read-only view of a stream's entries.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entries<'a>(&'a Nodes);

impl<'a> Entries<'a> {
    pub(super) const fn new(nodes: &'a Nodes) -> Self {
        Self(nodes)
    }

    /// Returns the entries from `start` to `end`, inclusive.
    pub(crate) fn range(self, start: StreamId, end: StreamId) -> Range<'a> {
        Range {
            nodes: self.0.forward(start),
            entries: None,
            start,
            end,
        }
    }

    pub(crate) fn range_back(self, start: StreamId, end: StreamId) -> RangeBack<'a> {
        RangeBack {
            nodes: self.0.backward(end),
            entries: None,
            start,
            end,
        }
    }

    pub(crate) fn get(self, id: StreamId) -> Option<Entry<'a>> {
        self.range(id, id).next()
    }
}

#[derive(Debug)]
pub(crate) struct Range<'a> {
    nodes: Forward<'a>,
    entries: Option<NodeEntries<'a>>,
    start: StreamId,
    end: StreamId,
}

impl<'a> Iterator for Range<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        loop {
            for entry in self.entries.iter_mut().flatten() {
                if entry.id > self.end {
                    return None;
                }
                if entry.id >= self.start && !entry.is_deleted() {
                    return Some(entry);
                }
            }
            let (id, node) = self.nodes.next()?;
            self.entries = Some(match *id < self.start {
                true => node.entries_near_end(*id, self.start),
                false => node.entries(*id),
            });
        }
    }
}

#[derive(Debug)]
pub(crate) struct RangeBack<'a> {
    nodes: Backward<'a>,
    entries: Option<NodeEntriesBack<'a>>,
    start: StreamId,
    end: StreamId,
}

impl<'a> Iterator for RangeBack<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        loop {
            for entry in self.entries.iter_mut().flatten() {
                if entry.id < self.start {
                    return None;
                }
                if entry.id <= self.end && !entry.is_deleted() {
                    return Some(entry);
                }
            }
            let (id, node) = self.nodes.next()?;
            self.entries = Some(node.entries_back(*id));
        }
    }
}
