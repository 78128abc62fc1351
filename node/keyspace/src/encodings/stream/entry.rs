//! A view of one stream entry inside its node.

use core::iter::FusedIterator;

use shoal_rdb::listpack::{Element, ListpackIter};

use super::id::StreamId;

/// The flag of a deleted entry (a tombstone).
pub(super) const DELETED: i64 = 1;
/// The flag of an entry that stores only its values, because its field names equal those in the
/// node's header (the *master fields*).
pub(super) const SAME_FIELDS: i64 = 2;

/// A stream entry, borrowed from its node.
#[derive(Clone, Debug)]
pub(crate) struct Entry<'a> {
    pub(crate) id: StreamId,
    pub(super) flags: i64,
    /// The byte offset of the flags in the node.
    pub(super) flags_at: usize,
    pub(crate) fields: Fields<'a>,
}

impl Entry<'_> {
    pub(crate) const fn is_deleted(&self) -> bool {
        self.flags & DELETED != 0
    }
}

/// An iterator over the field-value pairs of an entry.
#[derive(Clone, Debug)]
pub(crate) struct Fields<'a> {
    left: usize,
    /// The field names from the node's header, if the entry shares them and stores only values.
    master: Option<ListpackIter<'a>>,
    elements: ListpackIter<'a>,
}

impl<'a> Fields<'a> {
    pub(super) const fn new(
        left: usize,
        master: Option<ListpackIter<'a>>,
        elements: ListpackIter<'a>,
    ) -> Self {
        Self {
            left,
            master,
            elements,
        }
    }

    /// Returns the number of listpack elements in the remaining field-value pairs. A pair normally
    /// takes two elements. It takes only one, the value, if the entry shares the field names in the
    /// node's header.
    pub(super) const fn elements(&self) -> usize {
        match self.master {
            Some(_) => self.left,
            None => self.left.saturating_mul(2),
        }
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = (Element<'a>, Element<'a>);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let field = match &mut self.master {
            Some(master) => master.next()?,
            None => self.elements.next()?,
        };
        Some((field, self.elements.next()?))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for Fields<'_> {}
impl FusedIterator for Fields<'_> {}
