//! Listpack elements without the header, terminator and back lengths. Such a sequence of elements
//! is called a *row*.
//!
//! For millions of small collections, rows take about a fifth less memory than listpacks. Convert a
//! row to a listpack to save it.
//!
//! ```
//! use shoal_rdb::listpack::{Element, Listpack, ListpackRef, bare};
//!
//! let mut row = Vec::new();
//! bare::encode(b"field", &mut row);
//! bare::encode(b"17", &mut row);
//! assert_eq!(row.len(), 7);
//! assert_eq!(bare::decode(&row), Some((Element::Str(b"field"), 6)));
//!
//! let framed = bare::to_listpack(&row);
//! let list = ListpackRef::parse(&framed)?;
//! assert_eq!(bare::from_listpack(list), row);
//! # Ok::<(), shoal_rdb::listpack::ListpackError>(())
//! ```

use alloc::vec::Vec;

use super::{END, Element, EncodedElement, HEADER, ListpackRef, UNCOUNTED, entry};

/// Returns the first element of `row` and its size in bytes, or `None` if the row is empty.
#[inline]
#[must_use]
pub fn decode(row: &[u8]) -> Option<(Element<'_>, usize)> {
    entry::decode(row)
}

/// Returns the size in bytes of the first element of `row`, or `None` if the row is empty.
#[inline]
#[must_use]
pub fn size(row: &[u8]) -> Option<usize> {
    let &first = row.first()?;
    match first {
        0..=0x7f => Some(1),
        0x80..=0xbf => Some(1 + usize::from(first & 0x3f)),
        0xc0..=0xdf => Some(2),
        0xf1..=0xf3 => Some(usize::from(first - 0xf1) + 3),
        _ => decode(row).map(|(_, size)| size),
    }
}

/// Counts the elements in `row` without decoding their values.
#[inline]
#[must_use]
pub fn count(row: &[u8]) -> usize {
    let (mut at, mut count) = (0, 0);
    while let Some(size) = row.get(at..).and_then(size) {
        at += size;
        count += 1;
    }
    count
}

/// Appends `text`, using an integer encoding if it is a canonical integer.
#[inline]
pub fn encode(text: &[u8], row: &mut Vec<u8>) {
    EncodedElement::new(text).append_bare_to(row);
}

/// Appends an element.
#[inline]
pub fn encode_element(element: Element<'_>, row: &mut Vec<u8>) {
    match element {
        Element::Str(text) => EncodedElement::new(text).append_bare_to(row),
        Element::Int(number) => EncodedElement::number(number).append_bare_to(row),
    }
}

/// Converts a validated listpack to a row.
#[must_use]
pub fn from_listpack(list: ListpackRef<'_>) -> Vec<u8> {
    let mut row = Vec::with_capacity(list.as_bytes().len());
    for element in list {
        encode_element(element, &mut row);
    }
    row
}

/// Converts a row to a listpack that is byte-identical to the one Redis would write.
#[must_use]
pub fn to_listpack(row: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER + row.len() + row.len() / 4 + 1);
    out.resize(HEADER, 0);
    let (mut rest, mut count) = (row, 0_u32);
    while let Some((_, size)) = decode(rest) {
        let (element, tail) = rest.split_at_checked(size).unwrap_or((rest, &[]));
        out.extend_from_slice(element);
        entry::push_back_length(size, &mut out);
        rest = tail;
        count = count.saturating_add(1);
    }
    out.push(END);
    let size = u32::try_from(out.len()).unwrap_or(u32::MAX);
    let count = u16::try_from(count).unwrap_or(UNCOUNTED);
    let header = size.to_le_bytes().into_iter().chain(count.to_le_bytes());
    for (byte, new) in out.iter_mut().zip(header) {
        *byte = new;
    }
    out
}
