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

use alloc::vec;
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
#[inline(always)]
#[must_use]
pub fn size(encoded: &[u8]) -> Option<usize> {
    let &first = encoded.first()?;
    if (0x80..=0xbf).contains(&first) {
        return Some(usize::from(first) - 0x7f);
    }
    match first {
        0..=0x7f => Some(1),
        0xc0..=0xdf => Some(2),
        0xf1..=0xf3 => Some(usize::from(first) - 0xf1 + 3),
        0xf4 if encoded.len() >= 9 => Some(9),
        _ => long_size(encoded),
    }
}

/// The rare cases of [`size`], which would enlarge every loop that calls it.
#[cold]
fn long_size(encoded: &[u8]) -> Option<usize> {
    decode(encoded).map(|(_, size)| size)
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
    let mut rest = list.body();
    // The shortest encoding of an element is never longer than another one.
    let (mut encoded, mut len) = (vec![0; rest.len()], 0);
    while let Some(size) = size(rest) {
        // Another server may have chosen a longer encoding than necessary, but lookups compare
        // encoded bytes. Copy only the elements that certainly have their shortest encoding.
        len += match rest {
            [0..=0x7f, ..]
            | [0x81..=0xbf, b':'..=0xff, ..]
            | [0xf2, _, _, 1..=0xfe, ..]
            | [0xf3, _, _, _, 1..=0xfe, ..] => {
                copy_prefix(rest, size, &mut encoded[len..]);
                size
            }
            _ => encode_again(rest, &mut encoded[len..]),
        };
        rest = match size {
            0..=127 => &rest[size + 1..],
            _ => &rest[size + entry::back_length_size(size)..],
        };
    }
    encoded.truncate(len);
    encoded
}

/// Writes the first element of `encoded` to `target` in its shortest encoding, and returns its size.
fn encode_again(encoded: &[u8], target: &mut [u8]) -> usize {
    let element = match decode(encoded) {
        Some((Element::Str(text), _)) => EncodedElement::new(text),
        Some((Element::Int(number), _)) => EncodedElement::number(number),
        None => return 0,
    };
    element.write_to(target);
    element.bare_len()
}

/// Copies at least `len` bytes from `source` to `target`. A short prefix needs no `memcpy` call.
#[inline(always)]
fn copy_prefix(source: &[u8], len: usize, target: &mut [u8]) {
    const SHORT: usize = 32;
    match (source.first_chunk::<SHORT>(), target.first_chunk_mut()) {
        (Some(source), Some(target)) if len <= SHORT => *target = *source,
        _ => target[..len].copy_from_slice(&source[..len]),
    }
}

/// Builds a listpack from `encoded`, a sequence of encoded elements, by adding the header, the back
/// lengths and the terminator. The result is byte-identical to the one that Redis would write.
#[must_use]
pub fn to_listpack(encoded: &[u8]) -> Vec<u8> {
    // A back length is never longer than its element.
    let (mut out, mut len) = (vec![0; HEADER + 2 * encoded.len() + 1], HEADER);
    let (mut rest, mut count) = (encoded, 0_usize);
    while let Some(size) = size(rest).filter(|&size| size <= rest.len()) {
        copy_prefix(rest, size, &mut out[len..]);
        len += size + entry::write_back_length(size, &mut out[len + size..]);
        rest = &rest[size..];
        count += 1;
    }
    out.truncate(len);
    out.push(END);
    let size = u32::try_from(out.len()).unwrap_or(u32::MAX);
    let count = u16::try_from(count).unwrap_or(UNCOUNTED);
    let header = size.to_le_bytes().into_iter().chain(count.to_le_bytes());
    for (byte, new) in out.iter_mut().zip(header) {
        *byte = new;
    }
    out
}
