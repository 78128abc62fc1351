//! Listpacks, which store many small strings in one allocation. They are the compact encoding of
//! hashes, sets, sorted sets, lists and streams.
//!
//! The layout is the total size (`u32`), the element count (`u16`; 65535 means unknown), the
//! elements, and the terminator `0xff`. The header is little-endian.
//!
//! [`ListpackRef::parse`] always validates every byte, so iterating over the result cannot fail.
//! [`Listpack`] builds and edits listpacks that are byte-identical to those of Redis.

mod append;
mod back;
pub mod bare;
mod distinct;
mod edit;
mod encode;
mod entry;

use alloc::vec::Vec;
use core::iter::FusedIterator;

pub use append::Appender;
pub(crate) use distinct::distinct_elements;
pub use edit::{Listpack, ListpackFull};
pub use encode::EncodedElement;
pub(crate) use entry::signed_le;
pub use entry::{Element, canonical_integer, first_element, last_element};

const HEADER: usize = 6;
const END: u8 = 0xff;
/// The element count that the header stores when the real count is unknown or does not fit in 16
/// bits. The elements must then be counted by traversal.
const UNCOUNTED: u16 = u16::MAX;

/// An error from parsing a listpack.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ListpackError {
    /// The input is too short for a listpack, or its length differs from the size in the header.
    #[error("listpack size does not match its header")]
    WrongSize,
    /// The last byte is not the terminator.
    #[error("listpack has no terminator")]
    NoEnd,
    /// The element at this offset is invalid or overlaps the terminator.
    #[error("invalid listpack element at offset {0}")]
    BadElement(usize),
    /// The back length of the element at this offset does not match the element's size.
    #[error("invalid back length for the listpack element at offset {0}")]
    BadBackLength(usize),
    /// The number of elements differs from the count in the header.
    #[error("listpack element count does not match its header")]
    WrongCount,
}

/// A borrowed, validated listpack.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct ListpackRef<'a> {
    bytes: &'a [u8],
    len: usize,
}

impl<'a> ListpackRef<'a> {
    /// Validates untrusted bytes as a listpack, including every element.
    ///
    /// # Errors
    /// Returns [`ListpackError`] if the listpack is malformed.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, ListpackError> {
        let (size, count) = read_header(bytes).ok_or(ListpackError::WrongSize)?;
        if size != bytes.len() as u64 || bytes.len() <= HEADER {
            return Err(ListpackError::WrongSize);
        }
        let end = bytes.len() - 1;
        if bytes.last() != Some(&END) {
            return Err(ListpackError::NoEnd);
        }
        let (mut rest, mut len) = (&bytes[HEADER..end], 0);
        while !rest.is_empty() {
            // Most elements are short enough for a back length of one byte.
            let (count, size) = match *rest {
                [0..=0x7f, 1, ..] => (1, 2),
                [first @ 0x80..=0xbf, ..]
                    if rest.get(usize::from(first) - 0x7f) == Some(&(first - 0x7f)) =>
                {
                    (1, usize::from(first) - 0x7e)
                }
                [0xc0..=0xdf, _, 2, ..] => (1, 3),
                [0xf1, _, _, 3, ..] => integer_run::<4>(0xf1, rest),
                [0xf2, _, _, _, 4, ..] => integer_run::<5>(0xf2, rest),
                [0xf3, _, _, _, _, 5, ..] => integer_run::<6>(0xf3, rest),
                [0xf4, _, _, _, _, _, _, _, _, 9, ..] => integer_run::<10>(0xf4, rest),
                _ => {
                    let position = end - rest.len();
                    (1, check_element(bytes, position, end)? - position)
                }
            };
            (rest, len) = (&rest[size..], len + count);
        }
        if count != UNCOUNTED && usize::from(count) != len {
            return Err(ListpackError::WrongCount);
        }
        Ok(Self { bytes, len })
    }

    /// Returns the number of elements.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Returns whether the listpack has no elements.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the encoded bytes.
    #[must_use]
    pub const fn as_bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the bytes between the header and the terminator. The inverse of [`framed`].
    #[must_use]
    pub fn body(&self) -> &'a [u8] {
        let end = self.bytes.len() - 1;
        self.bytes.get(HEADER..end).unwrap_or_default()
    }

    /// Returns an iterator over the elements.
    #[must_use]
    pub const fn iter(&self) -> ListpackIter<'a> {
        ListpackIter {
            bytes: self.bytes,
            position: HEADER,
        }
    }

    /// Returns the elements in pairs, as in hashes and sorted sets, ignoring an unpaired last one.
    pub fn pairs(&self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> + use<'a> {
        let mut elements = self.iter();
        core::iter::from_fn(move || Some((elements.next()?, elements.next()?)))
    }
}

/// Adds a listpack header and terminator to `encoded`, which holds `count` elements with back
/// lengths.
#[must_use]
pub fn framed(encoded: &[u8], count: usize) -> Vec<u8> {
    let size = u32::try_from(HEADER + encoded.len() + 1).unwrap_or(u32::MAX);
    let count = u16::try_from(count).unwrap_or(UNCOUNTED);
    let mut out = Vec::with_capacity(HEADER + encoded.len() + 1);
    out.extend_from_slice(&size.to_le_bytes());
    out.extend_from_slice(&count.to_le_bytes());
    // On AMD Zen 3, one longer `memcpy` is 20 times slower if the target's offset in its page is
    // just above the source's. The header causes exactly that when both buffers start at a page.
    for chunk in encoded.chunks(2048) {
        out.extend_from_slice(chunk);
    }
    out.push(END);
    out
}

impl<'a> IntoIterator for ListpackRef<'a> {
    type Item = Element<'a>;
    type IntoIter = ListpackIter<'a>;

    fn into_iter(self) -> ListpackIter<'a> {
        self.iter()
    }
}

fn read_header(bytes: &[u8]) -> Option<(u64, u16)> {
    let (size, rest) = bytes.split_first_chunk::<4>()?;
    let count = rest.first_chunk::<2>()?;
    Some((
        u64::from(u32::from_le_bytes(*size)),
        u16::from_le_bytes(*count),
    ))
}

/// Returns the number and the total size of the valid integers at the start of `encoded` that have
/// the type byte `kind`, and take `SIZE` bytes with their back length. With a constant size, the CPU
/// need not wait for each element to find the next.
fn integer_run<const SIZE: usize>(kind: u8, encoded: &[u8]) -> (usize, usize) {
    let is_valid = |it: &&[u8; SIZE]| it[0] == kind && usize::from(it[SIZE - 1]) == SIZE - 1;
    let count = encoded.as_chunks().0.iter().take_while(is_valid).count();
    (count, count * SIZE)
}

/// Validates the element at `position`, which must not extend past `end`. Returns the next offset.
#[inline(never)]
fn check_element(bytes: &[u8], position: usize, end: usize) -> Result<usize, ListpackError> {
    let body = bytes.get(position..end).unwrap_or_default();
    let (_, size) = entry::decode(body).ok_or(ListpackError::BadElement(position))?;
    let back_length = body.get(size..size + entry::back_length_size(size));
    let valid = back_length.is_some_and(|found| entry::back_length(size).eq(found.iter().copied()));
    if valid {
        Ok(position + size + entry::back_length_size(size))
    } else {
        Err(ListpackError::BadBackLength(position))
    }
}

/// An iterator over the elements of a listpack.
#[derive(Clone, Debug)]
pub struct ListpackIter<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl ListpackIter<'_> {
    /// Returns the offset of the next element, for [`Listpack::replace`] and [`Listpack::remove`].
    #[must_use]
    pub const fn position(&self) -> usize {
        self.position
    }

    /// Returns whether no elements remain.
    #[must_use]
    #[inline]
    pub fn is_at_end(&self) -> bool {
        self.bytes
            .get(self.position)
            .is_none_or(|&byte| byte == END)
    }
}

impl<'a> Iterator for ListpackIter<'a> {
    type Item = Element<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Element<'a>> {
        let at = self.position;
        let (element, size) = match usize::from(*self.bytes.get(at)?) {
            number @ 0..=0x7f => (Element::Int(number as i64), 2),
            first @ 0x80..=0xbf => {
                let len = first - 0x80;
                (Element::Str(self.bytes.get(at + 1..at + 1 + len)?), len + 2)
            }
            // The terminator does not decode as an element, which ends the iteration.
            _ => first_element(self.bytes.get(at..)?)?,
        };
        self.position = at + size;
        Some(element)
    }

    #[inline(always)]
    fn nth(&mut self, n: usize) -> Option<Element<'a>> {
        for _ in 0..n {
            self.next()?;
        }
        self.next()
    }
}

impl FusedIterator for ListpackIter<'_> {}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn wrong_back_length_anywhere_in_a_run_of_integers_is_reported_at_its_element() {
        for (number, size) in [(5_000, 4), (100_000, 5), (1 << 30, 6), (1_i64 << 40, 10)] {
            let mut list = Listpack::new();
            for _ in 0..5 {
                list.push(number.to_string().as_bytes()).unwrap();
            }
            assert_eq!(
                ListpackRef::parse(list.as_bytes()).map(|it| it.len()),
                Ok(5)
            );
            for start in (HEADER..).step_by(size).take(5) {
                let mut bytes = list.as_bytes().to_vec();
                bytes[start + size - 1] += 1;
                let error = ListpackError::BadBackLength(start);
                assert_eq!(ListpackRef::parse(&bytes), Err(error));
            }
        }
    }
}
