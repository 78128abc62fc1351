//! Validating reader for ziplists, the compact encoding before Redis 7.0.
//!
//! The layout is the total size (`u32`), the offset of the last entry (`u32`), the count (`u16`;
//! 65535 means unknown), the entries, and the terminator `0xff`. The header is little-endian. Each
//! entry holds the length of the previous entry (one byte, or `0xfe` and four bytes), an encoding
//! and the data.

use crate::listpack::{Element, signed_le};

const HEADER: usize = 10;
const END: u8 = 0xff;
const UNCOUNTED: u16 = u16::MAX;

/// An error from parsing a ziplist.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ZiplistError {
    /// The input is too short for a ziplist, or its length differs from the size in the header.
    #[error("ziplist size does not match its header")]
    WrongSize,
    /// The last byte is not the terminator.
    #[error("ziplist has no terminator")]
    NoEnd,
    /// The entry at this offset is invalid or overlaps the terminator.
    #[error("invalid ziplist entry at offset {0}")]
    BadEntry(usize),
    /// The entry at this offset stores a wrong length for the previous entry.
    #[error("invalid previous-entry length in the ziplist entry at offset {0}")]
    BadPreviousLength(usize),
    /// The tail offset in the header does not point to the last entry.
    #[error("ziplist tail offset does not point to the last entry")]
    BadTail,
    /// The number of entries differs from the count in the header.
    #[error("ziplist entry count does not match its header")]
    WrongCount,
}

/// A ziplist whose header has been checked.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ziplist<'a> {
    bytes: &'a [u8],
    tail: usize,
    count: u16,
}

impl<'a> Ziplist<'a> {
    pub(crate) fn parse(bytes: &'a [u8]) -> Result<Self, ZiplistError> {
        let word = |at: usize| {
            bytes
                .get(at..)
                .and_then(<[u8]>::first_chunk)
                .map(|word| u32::from_le_bytes(*word))
        };
        let (size, tail) = (
            word(0).ok_or(ZiplistError::WrongSize)?,
            word(4).ok_or(ZiplistError::WrongSize)?,
        );
        if u64::from(size) != bytes.len() as u64 || bytes.len() <= HEADER {
            return Err(ZiplistError::WrongSize);
        }
        if bytes.last() != Some(&END) {
            return Err(ZiplistError::NoEnd);
        }
        let count = bytes
            .get(8..)
            .and_then(<[u8]>::first_chunk)
            .map_or(0, |count| u16::from_le_bytes(*count));
        Ok(Self {
            bytes,
            tail: usize::try_from(tail).map_err(|_| ZiplistError::BadTail)?,
            count,
        })
    }

    /// Returns an iterator over the entries, which verifies the header's count and tail at the end.
    pub(crate) const fn entries(self) -> Entries<'a> {
        Entries {
            list: self,
            position: HEADER,
            previous: 0,
            seen: 0,
            last: HEADER,
            done: false,
        }
    }
}

/// An iterator over the entries of a ziplist, which stops after an error.
#[derive(Clone, Debug)]
pub(crate) struct Entries<'a> {
    list: Ziplist<'a>,
    position: usize,
    /// Size of the previous entry in bytes.
    previous: usize,
    seen: usize,
    /// Offset of the most recent entry.
    last: usize,
    done: bool,
}

impl<'a> Entries<'a> {
    fn read(&mut self) -> Result<Option<Element<'a>>, ZiplistError> {
        let end = self.list.bytes.len() - 1;
        if self.position >= end {
            return self.check_header();
        }
        let bytes = self.list.bytes.get(self.position..end).unwrap_or_default();
        let bad = ZiplistError::BadEntry(self.position);
        let (previous, head) = previous_length(bytes).ok_or(bad)?;
        if previous != self.previous {
            return Err(ZiplistError::BadPreviousLength(self.position));
        }
        let (element, size) = decode(bytes.get(head..).unwrap_or_default()).ok_or(bad)?;
        (self.last, self.previous) = (self.position, head + size);
        self.position += head + size;
        self.seen += 1;
        Ok(Some(element))
    }

    fn check_header(&self) -> Result<Option<Element<'a>>, ZiplistError> {
        if self.list.count != UNCOUNTED && usize::from(self.list.count) != self.seen {
            Err(ZiplistError::WrongCount)
        } else if self.list.tail == self.last {
            Ok(None)
        } else {
            Err(ZiplistError::BadTail)
        }
    }
}

impl<'a> Iterator for Entries<'a> {
    type Item = Result<Element<'a>, ZiplistError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        let entry = self.read();
        self.done = !matches!(entry, Ok(Some(_)));
        entry.transpose()
    }
}

/// Returns the value and the encoded size of an entry's previous-length field.
fn previous_length(bytes: &[u8]) -> Option<(usize, usize)> {
    match bytes.split_first()? {
        (&0xff, _) => None,
        (&0xfe, rest) => Some((
            usize::try_from(u32::from_le_bytes(*rest.first_chunk()?)).ok()?,
            5,
        )),
        (&len, _) => Some((usize::from(len), 1)),
    }
}

/// Returns the element at the start of `bytes`, and the size of its encoding and data.
fn decode(bytes: &[u8]) -> Option<(Element<'_>, usize)> {
    let (&first, rest) = bytes.split_first()?;
    let string = |head: usize, len: usize| {
        let end = head.checked_add(len)?;
        bytes.get(head..end).map(|text| (Element::Str(text), end))
    };
    let integer = |width: usize| {
        rest.get(..width)
            .map(|number| (Element::Int(signed_le(number)), 1 + width))
    };
    match first {
        0..=0x3f => string(1, usize::from(first)),
        0x40..=0x7f => string(
            2,
            (usize::from(first & 0x3f) << 8) | usize::from(*rest.first()?),
        ),
        0x80 => string(
            5,
            usize::try_from(u32::from_be_bytes(*rest.first_chunk()?)).ok()?,
        ),
        0xc0 => integer(2),
        0xd0 => integer(4),
        0xe0 => integer(8),
        0xf0 => integer(3),
        0xfe => integer(1),
        0xf1..=0xfd => Some((Element::Int(i64::from(first) - 0xf1), 1)),
        _ => None,
    }
}
