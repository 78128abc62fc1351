//! A stream node: a few dozen entries in one listpack, in the same layout as in RDB.
//!
//! ```text
//! live, deleted, field count, fields ..., 0                       header with the master fields
//! flags, ms, seq, values ..., element count                       entry with the master fields
//! flags, ms, seq, field count, field, value, ..., element count   entry with other fields
//! ```
//!
//! The *master fields* are the field names of the node's first entry. Entries with the same names
//! store only their values. IDs are relative to the node's ID, which is stored outside of the
//! listpack. Deleted entries remain in place with a flag, as *tombstones*. The element count after
//! each entry allows reverse iteration.

use shoal_rdb::listpack::{Appender, Listpack, ListpackFull, ListpackIter};

use super::entry::{DELETED, SAME_FIELDS};
use super::id::StreamId;
use super::node_entries::{NodeEntries, NodeEntriesBack, number};
use super::nodes::NodeLimits;
use crate::defrag::Mover;

/// The hard limit on the size of a node in bytes, regardless of the options.
const BYTES_MAX: usize = 1 << 30;

/// A listpack of consecutive stream entries.
#[derive(Clone, Debug)]
pub(crate) struct Node(Listpack);

#[derive(Clone, Debug)]
pub(super) struct Header<'a> {
    /// Number of entries that are not deleted.
    pub(super) live: u64,
    /// Number of entries that are marked as deleted but are still stored in the node.
    pub(super) deleted: u64,
    pub(super) field_count: usize,
    /// The field names in the node's header (the *master fields*). An entry with exactly these
    /// names stores only its values.
    pub(super) fields: ListpackIter<'a>,
}

impl Node {
    /// Creates an empty node. The names in `fields` go into its header, so that entries with the
    /// same field names need to store only their values.
    pub(super) fn new<'f>(
        fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone,
        capacity: usize,
    ) -> Result<Self, ListpackFull> {
        let mut list = Listpack::with_capacity(capacity);
        list.append(|out| {
            out.number(0);
            out.number(0);
            out.number(fields.clone().count() as i64);
            fields.for_each(|(field, _)| out.text(field));
            out.number(0);
        })?;
        Ok(Self(list))
    }

    /// Wraps a listpack that has been validated as a stream node.
    pub(super) const fn from_listpack(list: Listpack) -> Self {
        Self(list)
    }

    /// Returns the node in RDB format.
    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    pub(super) fn heap_bytes(&self) -> usize {
        self.0.capacity()
    }

    pub(super) fn shrink(&mut self) {
        self.0.shrink();
    }

    /// Parses the header. Returns `None` only for a malformed node, which validation rules out.
    pub(super) fn header(&self) -> Option<Header<'_>> {
        let mut elements = self.0.iter();
        let live = number(elements.next()?)?;
        let deleted = number(elements.next()?)?;
        let field_count = number(elements.next()?)?;
        Some(Header {
            live: live.cast_unsigned(),
            deleted: deleted.cast_unsigned(),
            field_count: usize::try_from(field_count).ok()?,
            fields: elements,
        })
    }

    /// Returns the number of entries that are not deleted.
    pub(super) fn live(&self) -> u64 {
        self.0
            .iter()
            .next()
            .and_then(number)
            .map_or(0, i64::cast_unsigned)
    }

    /// Returns `true` if the node can take an entry whose fields and values total `text_len` bytes.
    pub(super) fn has_room(&self, text_len: usize, limits: NodeLimits) -> bool {
        let bytes_max = match limits.bytes {
            0 => BYTES_MAX,
            bytes => bytes.min(BYTES_MAX),
        };
        let fits = self.as_bytes().len().saturating_add(text_len) < bytes_max;
        let few = || {
            self.header().is_some_and(|header| {
                header.live.saturating_add(header.deleted) < limits.entries as u64
            })
        };
        fits && (limits.entries == 0 || few())
    }

    /// Appends the entry `id`, which must be greater than all IDs in the node. The ID is stored as
    /// a difference from `from`, the node's base ID.
    pub(super) fn push<'f>(
        &mut self,
        from: StreamId,
        id: StreamId,
        fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone,
    ) -> Result<(), ListpackFull> {
        let Some(header) = self.header() else {
            return Err(ListpackFull);
        };
        let (live, master) = (header.live, header.has_fields(fields.clone()));
        self.0.append(|out| {
            out.number(if master { SAME_FIELDS } else { 0 });
            out.number(id.ms.wrapping_sub(from.ms).cast_signed());
            out.number(id.seq.wrapping_sub(from.seq).cast_signed());
            if master {
                push_values(out, fields);
            } else {
                push_fields(out, fields);
            }
        })?;
        self.set_count(0, live + 1)
    }

    /// Marks entries as deleted. `entries` holds one `(flags, byte offset of the flags)` pair per
    /// entry, in ascending order of offset.
    pub(super) fn mark_deleted(&mut self, entries: &[(i64, usize)]) -> Result<(), ListpackFull> {
        let Some(header) = self.header() else {
            return Ok(());
        };
        let count = entries.len() as u64;
        let (live, deleted) = (
            header.live.saturating_sub(count),
            header.deleted.saturating_add(count),
        );
        // Rewrite the flags from the last entry to the first. A rewrite can change the encoded size
        // of the flags, which shifts all later entries. In this order, the offsets still to be used
        // remain valid.
        for (flags, at) in entries.iter().rev() {
            self.0.replace_number(*at, flags | DELETED)?;
        }
        self.set_count(1, deleted)?;
        self.set_count(0, live)
    }

    /// Sets a counter in the header: index 0 for live entries, 1 for deleted ones.
    fn set_count(&mut self, index: usize, count: u64) -> Result<(), ListpackFull> {
        let mut elements = self.0.iter();
        for _ in 0..index {
            elements.next();
        }
        let at = elements.position();
        self.0.replace_number(at, count.cast_signed())
    }

    /// Iterates over all entries, including those marked as deleted. `from` is the node's base ID,
    /// to which the stored IDs are relative.
    pub(super) fn entries(&self, from: StreamId) -> NodeEntries<'_> {
        let mut elements = self.0.iter_end();
        let header = self.header();
        if let Some(header) = &header {
            elements = header.fields.clone();
            // Skip the rest of the header, which is the shared field names and a terminating zero.
            elements.nth(header.field_count);
        }
        NodeEntries::new(from, header, elements)
    }

    /// Like [`Self::entries`], but skips entries that take `skipped` bytes in total.
    pub(super) fn entries_after(&self, from: StreamId, skipped: usize) -> NodeEntries<'_> {
        let mut entries = self.entries(from);
        entries.move_to(self.0.iter_at(entries.position() + skipped));
        entries
    }

    /// Like [`Self::entries`], but skips most entries below `start` if that ID is near the end of
    /// the node, as it is for a consumer that keeps up with the stream.
    pub(super) fn entries_near_end(&self, from: StreamId, start: StreamId) -> NodeEntries<'_> {
        const NEAR: usize = 4;
        let mut entries = self.entries_back(from);
        match entries.by_ref().take(NEAR).any(|entry| entry.id <= start) {
            true => entries.into_forward(),
            false => self.entries(from),
        }
    }

    pub(super) fn entries_back(&self, from: StreamId) -> NodeEntriesBack<'_> {
        NodeEntriesBack::new(NodeEntries::new(from, self.header(), self.0.iter_end()))
    }

    pub(super) fn defragment(&mut self, mover: &mut Mover<'_>) {
        if mover.should_move(self.as_bytes().as_ptr(), self.heap_bytes()) {
            let mut bytes = Vec::with_capacity(self.heap_bytes());
            bytes.extend_from_slice(self.as_bytes());
            if let Ok(moved) = Listpack::from_bytes(bytes) {
                self.0 = moved;
            }
        }
    }
}

fn push_values<'f>(
    out: &mut Appender<'_>,
    fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone,
) {
    let mut count = 3;
    for (_, value) in fields {
        out.text(value);
        count += 1;
    }
    out.number(count);
}

fn push_fields<'f>(
    out: &mut Appender<'_>,
    fields: impl Iterator<Item = (&'f [u8], &'f [u8])> + Clone,
) {
    let count = fields.clone().count() as i64;
    out.number(count);
    for (field, value) in fields {
        out.text(field);
        out.text(value);
    }
    out.number(2 * count + 4);
}

impl Header<'_> {
    /// Returns `true` if `fields` has the same field names, in the same order, as the node's
    /// header.
    fn has_fields<'f>(&self, fields: impl Iterator<Item = (&'f [u8], &'f [u8])>) -> bool {
        let mut master = self.fields.clone().take(self.field_count);
        let mut fields = fields.map(|(field, _)| field);
        fields.all(|field| master.next().is_some_and(|known| known.is(field)))
            && master.next().is_none()
    }
}
