//! Forward and reverse iteration over the entries of a stream node.

use shoal_rdb::listpack::{Element, ListpackIter};

use super::entry::{Entry, Fields, SAME_FIELDS};
use super::id::StreamId;
use super::node::Header;

/// An iterator over the entries of a stream node, including those marked as deleted.
#[derive(Clone, Debug)]
pub(super) struct NodeEntries<'a> {
    from: StreamId,
    master: ListpackIter<'a>,
    master_count: usize,
    elements: ListpackIter<'a>,
}

impl<'a> NodeEntries<'a> {
    /// Creates an iterator over a stream node's entries, starting at the current position of
    /// `elements`. `from` is the node's base ID, to which the stored IDs are relative.
    pub(super) fn new(
        from: StreamId,
        header: Option<Header<'a>>,
        elements: ListpackIter<'a>,
    ) -> Self {
        let (master, master_count) = match header {
            Some(header) => (header.fields, header.field_count),
            None => (elements.clone(), 0),
        };
        Self {
            from,
            master,
            master_count,
            elements,
        }
    }

    /// Returns the byte offset of the next entry in the node.
    pub(super) const fn position(&self) -> usize {
        self.elements.position()
    }

    /// Continues the iteration at the position of `elements`, which must be the start of an entry.
    pub(super) const fn move_to(&mut self, elements: ListpackIter<'a>) {
        self.elements = elements;
    }

    /// Parses the flags, the ID and the field count of the next entry. Leaves `self.elements` at
    /// the entry's first field or value.
    #[inline]
    fn begin(&mut self) -> Option<Entry<'a>> {
        let flags_at = self.elements.position();
        let flags = number(self.elements.next()?)?;
        let ms = number(self.elements.next()?)?;
        let seq = number(self.elements.next()?)?;
        let same = flags & SAME_FIELDS != 0;
        let count = if same {
            self.master_count
        } else {
            usize::try_from(number(self.elements.next()?)?).ok()?
        };
        Some(Entry {
            id: StreamId {
                ms: self.from.ms.wrapping_add_signed(ms),
                seq: self.from.seq.wrapping_add_signed(seq),
            },
            flags,
            flags_at,
            fields: Fields::new(
                count,
                same.then(|| self.master.clone()),
                self.elements.clone(),
            ),
        })
    }
}

impl<'a> Iterator for NodeEntries<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let entry = self.begin()?;
        // Advance to the next entry by skipping this entry's fields and values, and the element
        // count that ends it.
        self.elements.nth(entry.fields.elements())?;
        Some(entry)
    }
}

#[derive(Clone, Debug)]
pub(super) struct NodeEntriesBack<'a>(NodeEntries<'a>);

impl<'a> NodeEntriesBack<'a> {
    /// Creates a reverse iterator from `at_end`, which must be positioned at the end of the node.
    pub(super) const fn new(at_end: NodeEntries<'a>) -> Self {
        Self(at_end)
    }

    /// Returns a forward iterator that starts with the entry that was returned last.
    pub(super) const fn into_forward(self) -> NodeEntries<'a> {
        self.0
    }
}

impl<'a> Iterator for NodeEntriesBack<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let elements = &mut self.0.elements;
        let count = usize::try_from(number(elements.back()?)?).ok()?;
        if count == 0 {
            // No entry is left: this zero is the last element of the node's header. It cannot be
            // the end of an entry, because each entry ends with its element count, which is
            // positive.
            return None;
        }
        elements.skip_back(count)?;
        let start = elements.clone();
        let entry = self.0.begin();
        self.0.elements = start;
        entry
    }
}

/// Decodes a listpack element that the node layout requires to be an integer, such as a count.
/// Returns `None` only for a malformed node.
#[inline]
pub(super) fn number(element: Element<'_>) -> Option<i64> {
    match element {
        Element::Int(number) => Some(number),
        Element::Str(text) => crate::numbers::parse_int(text),
    }
}
