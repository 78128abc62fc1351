//! Active defragmentation of a table.

use super::Table;
use super::leaves::Leaves;
use crate::defrag::{Mover, ValueCursor};
use crate::entry::Entry;

/// The next cell of a table that a defragmentation pass visits.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct TableCursor {
    segment: u32,
    cell: usize,
}

impl Table {
    /// Moves the table's own allocations, and calls `visit` for each entry from `at` onward.
    /// Returns `false` if the budget ran out first.
    ///
    /// `visit` returns `false` to be called again for the same entry in the next step. It must
    /// change neither the contents nor the memory usage of the entry.
    pub(crate) fn defragment(
        &mut self,
        at: &mut TableCursor,
        mover: &mut Mover<'_>,
        mut visit: impl FnMut(&mut Entry, &mut Mover<'_>) -> bool,
    ) -> bool {
        if *at == TableCursor::default() {
            let leaves = self.leaves.take();
            self.leaves = leaves.map(|leaves| Leaves::defragment(leaves, mover));
        }
        loop {
            let segment = match &mut self.leaves {
                None => (at.segment == 0).then_some(&mut self.single),
                Some(leaves) => leaves.segment_mut(at.segment),
            };
            let Some(segment) = segment else {
                return true;
            };
            if at.cell == 0 {
                segment.defragment(mover);
                segment.prefetch_all();
            }
            while at.cell < segment.capacity() {
                let entry = segment.get_mut(at.cell);
                let visited = entry.map(|entry| visit(entry, mover));
                if visited == Some(false) {
                    return false;
                }
                at.cell += 1;
                if visited.is_some() && mover.finish_part() {
                    return false;
                }
            }
            (at.segment, at.cell) = (at.segment + 1, 0);
            if mover.finish_part() {
                return false;
            }
        }
    }

    /// Like [`Self::defragment`], for the table of a hash or a set.
    pub(crate) fn defragment_elements(
        &mut self,
        at: &mut TableCursor,
        mover: &mut Mover<'_>,
    ) -> bool {
        self.defragment(at, mover, |entry, mover| {
            entry.defragment(mover);
            let string = entry.boxed_mut();
            string.is_none_or(|string| string.defragment(&mut ValueCursor::default(), mover))
        })
    }
}
