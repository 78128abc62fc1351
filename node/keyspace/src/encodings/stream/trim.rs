//! Trimming, which removes the oldest entries of a stream.

use super::id::{self, StreamId};
use super::node::Node;
use super::{Stream, nodes::Nodes};

/// The trimming strategy, which specifies the entries to keep.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Keep {
    /// `MAXLEN`: at most this number of entries.
    Length(u64),
    /// `MINID`: the entries with at least this ID.
    From(StreamId),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Trim {
    pub(crate) keep: Keep,
    /// Whether to remove only whole nodes, which is cheap but may leave extra entries.
    pub(crate) approximate: bool,
    /// Maximum number of entries to delete, or zero for no limit.
    pub(crate) limit: u64,
}

impl Stream {
    /// Deletes the oldest entries and returns their number.
    pub(crate) fn trim(&mut self, trim: Trim) -> u64 {
        let before = self.metadata.length;
        while let Some((from, node)) = self.nodes.first() {
            let (live, deleted) = (node.live(), before - self.metadata.length);
            let done = matches!(trim.keep, Keep::Length(max) if self.metadata.length <= max);
            if done || (trim.limit > 0 && deleted.saturating_add(live) > trim.limit) {
                break;
            }
            if self.trims_whole_node(trim.keep, from, node) {
                self.nodes.remove_first();
                self.metadata.length = self.metadata.length.saturating_sub(live);
                continue;
            }
            if !trim.approximate {
                self.trim_within(trim.keep, from);
            }
            break;
        }
        let deleted = before - self.metadata.length;
        if deleted > 0 {
            self.find_first_id();
        }
        deleted
    }

    /// Returns `true` if all entries of the first node are to be trimmed.
    fn trims_whole_node(&self, keep: Keep, from: StreamId, node: &Node) -> bool {
        match keep {
            Keep::Length(max) => self.metadata.length.saturating_sub(node.live()) >= max,
            Keep::From(first) => {
                let last = node.entries_back(from).next();
                last.map_or(id::MIN, |last| last.id) < first
            }
        }
    }

    /// Trims within the stream's first node, whose base ID is `from`. The entries that `MAXLEN` or
    /// `MINID` (`keep`) requires to be removed are only marked as deleted, and stay in the node.
    fn trim_within(&mut self, keep: Keep, from: StreamId) {
        let old = self.nodes.first_entries().map(|entries| {
            let live = entries.filter(|entry| !entry.is_deleted());
            let old = live.enumerate().take_while(|(index, entry)| match keep {
                Keep::Length(max) => self.metadata.length.saturating_sub(*index as u64) > max,
                Keep::From(first) => entry.id < first,
            });
            old.map(|(_, entry)| (entry.flags, entry.flags_at))
                .collect::<Vec<_>>()
        });
        let old = old.unwrap_or_default();
        self.mark_deleted(from, &old);
    }

    pub(super) fn mark_deleted(&mut self, from: StreamId, entries: &[(i64, usize)]) {
        let marked = Nodes::edit(&mut self.nodes, from, |node| node.mark_deleted(entries));
        // Marking entries as deleted can lengthen the entry counts in the node's header by a few
        // bytes. That fails only if the listpack is at its maximum size, and a node never gets so
        // large.
        debug_assert!(matches!(marked, None | Some(Ok(()))));
        self.metadata.length = self.metadata.length.saturating_sub(entries.len() as u64);
    }
}
