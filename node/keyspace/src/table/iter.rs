//! Iteration over all entries of a table.

use core::iter::FusedIterator;
use core::slice;

use super::Table;
use super::leaves::{Leaf, Leaves};
use crate::entry::Entry;

/// The entries of a table, in the order of its segments.
#[derive(Clone, Debug)]
pub(crate) struct TableIter<'t> {
    cells: slice::Iter<'t, Option<Entry>>,
    leaves: slice::Iter<'t, Leaf>,
}

impl<'t> TableIter<'t> {
    pub(super) fn new(table: &'t Table) -> Self {
        let leaves = table.leaves.as_deref().map_or(&[][..], Leaves::as_slice);
        Self {
            cells: table.single.cells().iter(),
            leaves: leaves.iter(),
        }
    }
}

impl<'t> Iterator for TableIter<'t> {
    type Item = &'t Entry;

    #[inline]
    fn next(&mut self) -> Option<&'t Entry> {
        loop {
            if let Some(entry) = self.cells.by_ref().flatten().next() {
                return Some(entry);
            }
            self.cells = self.leaves.next()?.segment.cells().iter();
        }
    }
}

impl FusedIterator for TableIter<'_> {}
