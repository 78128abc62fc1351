//! Sequences of *bare* listpack elements, which omit the listpack header, the terminator and the
//! back length after each element. They can only be traversed forward.
//!
//! For millions of small collections, this form takes about a fifth less memory than listpacks.
//! Convert it with [`to_listpack`] to save it in an RDB file.
//!
//! ```
//! use shoal_rdb::listpack::{Element, Listpack, ListpackRef, bare};
//!
//! let mut encoded = Vec::new();
//! bare::encode(b"field", &mut encoded);
//! bare::encode(b"17", &mut encoded);
//! assert_eq!(encoded.len(), 7);
//! assert_eq!(bare::decode(&encoded), Some((Element::Str(b"field"), 6)));
//!
//! let framed = bare::to_listpack(&encoded);
//! let list = ListpackRef::parse(&framed)?;
//! assert_eq!(bare::from_listpack(list), encoded);
//! # Ok::<(), shoal_rdb::listpack::ListpackError>(())
//! ```

use alloc::vec::Vec;

use super::{END, Element, EncodedElement, HEADER, ListpackRef, UNCOUNTED, entry};

/// Decodes the first element of `encoded`, a sequence of listpack elements without back lengths.
/// Returns the element and its size in bytes, or `None` if `encoded` is empty.
#[inline]
#[must_use]
pub fn decode(encoded: &[u8]) -> Option<(Element<'_>, usize)> {
    entry::decode(encoded)
}

/// Returns the size in bytes of the first listpack element in `encoded`, or `None` if `encoded` is
/// empty.
#[inline]
#[must_use]
pub fn size(encoded: &[u8]) -> Option<usize> {
    let &first = encoded.first()?;
    match first {
        0..=0x7f => Some(1),
        0x80..=0xbf => Some(1 + usize::from(first & 0x3f)),
        0xc0..=0xdf => Some(2),
        0xf1..=0xf3 => Some(usize::from(first - 0xf1) + 3),
        _ => decode(encoded).map(|(_, size)| size),
    }
}

/// Counts the elements in `encoded`, a sequence of listpack elements without back lengths. Does not
/// decode their values.
#[inline]
#[must_use]
pub fn count(encoded: &[u8]) -> usize {
    let (mut at, mut count) = (0, 0);
    while let Some(size) = encoded.get(at..).and_then(size) {
        at += size;
        count += 1;
    }
    count
}

/// Appends `text` to `encoded` as a listpack element without a back length. Uses an integer
/// encoding if `text` is a canonical integer.
#[inline]
pub fn encode(text: &[u8], encoded: &mut Vec<u8>) {
    EncodedElement::new(text).append_bare_to(encoded);
}

/// Appends `element` to `encoded` in its listpack encoding, without a back length.
#[inline]
pub fn encode_element(element: Element<'_>, encoded: &mut Vec<u8>) {
    match element {
        Element::Str(text) => EncodedElement::new(text).append_bare_to(encoded),
        Element::Int(number) => EncodedElement::number(number).append_bare_to(encoded),
    }
}

/// Returns the encoded elements of a validated listpack, without the header, the terminator and the
/// back lengths.
#[must_use]
pub fn from_listpack(list: ListpackRef<'_>) -> Vec<u8> {
    let mut encoded = Vec::with_capacity(list.as_bytes().len());
    let mut rest = list.body();
    while let Some((element, size)) = decode(rest) {
        // Another server may have chosen a longer encoding than necessary, but lookups compare
        // encoded bytes. Copy only the elements that certainly have their shortest encoding.
        match rest {
            [0..=0x7f, ..] | [0x81..=0xbf, b':'..=0xff, ..] => {
                append_prefix(rest, size, &mut encoded)
            }
            _ => encode_element(element, &mut encoded),
        }
        let next = size + entry::back_length_size(size);
        rest = rest.get(next..).unwrap_or_default();
    }
    encoded
}

/// Appends the first `len` bytes of `bytes` to `out`. A short prefix needs no `memcpy` call.
#[inline(always)]
fn append_prefix(bytes: &[u8], len: usize, out: &mut Vec<u8>) {
    const SHORT: usize = 32;
    match bytes.first_chunk::<SHORT>() {
        Some(chunk) if len <= SHORT && out.capacity() - out.len() >= SHORT => {
            let end = out.len() + len;
            out.extend_from_slice(chunk);
            out.truncate(end);
        }
        _ => out.extend_from_slice(bytes.get(..len).unwrap_or_default()),
    }
}

/// Builds a listpack from `encoded`, a sequence of encoded elements, by adding the header, the back
/// lengths and the terminator. The result is byte-identical to the one that Redis would write.
#[must_use]
pub fn to_listpack(encoded: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER + encoded.len() + encoded.len() / 4 + 1);
    out.resize(HEADER, 0);
    let (mut rest, mut count) = (encoded, 0_u32);
    while let Some((_, size)) = decode(rest) {
        append_prefix(rest, size, &mut out);
        entry::push_back_length(size, &mut out);
        rest = rest.get(size..).unwrap_or_default();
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
