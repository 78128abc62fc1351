//! Stream nodes. A node is a listpack that holds a header, called the master entry, followed by
//! consecutive stream entries.
//!
//! The master entry holds the number of live entries, the number of deleted entries, a field count,
//! that many field names, and a zero.
//!
//! Each stream entry holds:
//!
//! 1. Its flags.
//! 2. Its ID, as the differences from the node's ID in milliseconds and in sequence number.
//! 3. Its fields and values. The field names are omitted if they equal those of the master entry.
//! 4. The number of listpack elements that the entry used.

use crate::listpack::{Element, ListpackError, ListpackIter, ListpackRef};
use crate::stream::StreamId;

/// Entry flag: the entry is deleted but still occupies its space.
const DELETED: i64 = 1;
/// Entry flag: the entry has the same fields as the master entry.
const SAME_FIELDS: i64 = 2;

/// An error from parsing a stream node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum StreamNodeError {
    /// The node is not a valid listpack.
    #[error("{0}")]
    Listpack(ListpackError),
    /// A count, flag or ID difference is not an integer or is out of range.
    #[error("stream node has an invalid count, flag or ID")]
    BadNumber,
    /// The node ends in the middle of an entry.
    #[error("stream node is truncated")]
    Truncated,
    /// An entry's size differs from the element count that follows it.
    #[error("stream entry size does not match its stored element count")]
    WrongEntrySize,
    /// The entry IDs are not strictly increasing, or are below the node's ID.
    #[error("stream entries out of order")]
    Unordered,
    /// The number of live or deleted entries differs from the count in the master entry.
    #[error("stream node entry count does not match its master entry")]
    WrongCount,
}

/// A borrowed, validated stream node.
#[derive(Clone, Debug)]
pub struct StreamNodeRef<'a> {
    base: Base<'a>,
    entries: ListpackIter<'a>,
    live: u64,
    first_live: StreamId,
    last: StreamId,
}

/// The master entry, against which the other entries are encoded.
#[derive(Clone, Debug)]
struct Base<'a> {
    id: StreamId,
    fields: ListpackIter<'a>,
    field_count: u64,
}

impl<'a> StreamNodeRef<'a> {
    /// Validates `bytes` as the stream node with the given ID.
    ///
    /// # Errors
    /// Returns [`StreamNodeError`] if the node is malformed.
    pub fn parse(id: StreamId, bytes: &'a [u8]) -> Result<Self, StreamNodeError> {
        let list = ListpackRef::parse(bytes).map_err(StreamNodeError::Listpack)?;
        let mut elements = list.iter();
        let (live, deleted) = (count(&mut elements)?, count(&mut elements)?);
        let field_count = count(&mut elements)?;
        let fields = elements.clone();
        skip(&mut elements, field_count)?;
        if number(&mut elements)? != 0 {
            return Err(StreamNodeError::BadNumber);
        }
        let mut node = Self {
            base: Base {
                id,
                fields,
                field_count,
            },
            entries: elements,
            live,
            first_live: id,
            last: id,
        };
        if node.check()? == (live, deleted) {
            Ok(node)
        } else {
            Err(StreamNodeError::WrongCount)
        }
    }

    /// Validates the entries, and returns the numbers of live and deleted entries.
    fn check(&mut self) -> Result<(u64, u64), StreamNodeError> {
        let mut elements = self.entries.clone();
        let (mut live, mut deleted, mut previous) = (0, 0, None);
        while !elements.is_at_end() {
            let (id, flags) = head(self.base.id, &mut elements)?;
            check_body(flags, self.base.field_count, &mut elements)?;
            if id < self.base.id || previous.is_some_and(|previous| id <= previous) {
                return Err(StreamNodeError::Unordered);
            }
            previous = Some(id);
            self.last = id;
            if flags & DELETED != 0 {
                deleted += 1;
            } else {
                if live == 0 {
                    self.first_live = id;
                }
                live += 1;
            }
        }
        Ok((live, deleted))
    }

    /// Returns the number of entries that are not deleted.
    #[must_use]
    pub const fn live(&self) -> u64 {
        self.live
    }

    /// Returns the ID of the first entry that is not deleted. Returns the node's own ID if there is
    /// no such entry.
    #[must_use]
    pub const fn first_live(&self) -> StreamId {
        self.first_live
    }

    /// Returns the ID of the last entry, whether or not that entry is deleted. Returns the node's
    /// own ID if the node has no entries.
    #[must_use]
    pub const fn last(&self) -> StreamId {
        self.last
    }

    /// Returns an iterator over the live entries.
    pub fn entries(&self) -> impl Iterator<Item = StreamEntry<'a>> + use<'a> {
        let (base, mut elements) = (self.base.clone(), self.entries.clone());
        core::iter::from_fn(move || {
            loop {
                let (entry, deleted) = next_entry(&base, &mut elements)?;
                if !deleted {
                    return Some(entry);
                }
            }
        })
    }
}

/// A stream entry, which iterates over its field-value pairs.
#[derive(Clone, Debug)]
pub struct StreamEntry<'a> {
    /// The entry ID.
    pub id: StreamId,
    /// The master entry's field names, if this entry shares them.
    fields: Option<ListpackIter<'a>>,
    elements: ListpackIter<'a>,
    left: u64,
}

impl<'a> Iterator for StreamEntry<'a> {
    type Item = (Element<'a>, Element<'a>);

    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        let field = match &mut self.fields {
            Some(fields) => fields.next()?,
            None => self.elements.next()?,
        };
        Some((field, self.elements.next()?))
    }
}

/// Returns the next entry of a validated node, and whether the entry is deleted.
fn next_entry<'a>(
    base: &Base<'a>,
    elements: &mut ListpackIter<'a>,
) -> Option<(StreamEntry<'a>, bool)> {
    let (id, flags) = head(base.id, elements).ok()?;
    let same = flags & SAME_FIELDS != 0;
    let (left, size) = if same {
        (base.field_count, base.field_count)
    } else {
        let fields = count(elements).ok()?;
        (fields, fields.checked_mul(2)?)
    };
    let entry = StreamEntry {
        id,
        fields: same.then(|| base.fields.clone()),
        elements: elements.clone(),
        left,
    };
    skip(elements, size).ok()?;
    number(elements).ok()?;
    Some((entry, flags & DELETED != 0))
}

#[inline(always)]
fn head(
    node: StreamId,
    elements: &mut ListpackIter<'_>,
) -> Result<(StreamId, i64), StreamNodeError> {
    let flags = number(elements)?;
    if !(0..=DELETED | SAME_FIELDS).contains(&flags) {
        return Err(StreamNodeError::BadNumber);
    }
    let (ms, seq) = (number(elements)?, number(elements)?);
    // ID differences are computed and stored modulo 2^64.
    let id = StreamId {
        ms: node.ms.wrapping_add(ms.cast_unsigned()),
        seq: node.seq.wrapping_add(seq.cast_unsigned()),
    };
    Ok((id, flags))
}

/// Validates and skips the rest of an entry after its ID.
#[inline(always)]
fn check_body(
    flags: i64,
    field_count: u64,
    elements: &mut ListpackIter<'_>,
) -> Result<(), StreamNodeError> {
    let size = if flags & SAME_FIELDS != 0 {
        skip(elements, field_count)?;
        field_count.checked_add(3)
    } else {
        let fields = count(elements)?;
        let both = fields.checked_mul(2).ok_or(StreamNodeError::BadNumber)?;
        skip(elements, both)?;
        both.checked_add(4)
    };
    if Some(count(elements)?) == size {
        Ok(())
    } else {
        Err(StreamNodeError::WrongEntrySize)
    }
}

#[inline(always)]
fn number(elements: &mut ListpackIter<'_>) -> Result<i64, StreamNodeError> {
    match elements.next() {
        Some(Element::Int(number)) => Ok(number),
        Some(Element::Str(_)) => Err(StreamNodeError::BadNumber),
        None => Err(StreamNodeError::Truncated),
    }
}

#[inline(always)]
fn count(elements: &mut ListpackIter<'_>) -> Result<u64, StreamNodeError> {
    u64::try_from(number(elements)?).map_err(|_| StreamNodeError::BadNumber)
}

/// Skips `count` elements. Fails as soon as the listpack ends, so a huge `count` cannot cause a
/// long loop.
#[inline(always)]
fn skip(elements: &mut ListpackIter<'_>, count: u64) -> Result<(), StreamNodeError> {
    for _ in 0..count {
        elements.next().ok_or(StreamNodeError::Truncated)?;
    }
    Ok(())
}
