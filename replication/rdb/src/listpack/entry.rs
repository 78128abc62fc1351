//! The encodings of a listpack element, and the back length that follows it for backward traversal.
//!
//! | first byte | data |
//! | --- | --- |
//! | `0xxxxxxx` | unsigned 7-bit integer |
//! | `10xxxxxx` | string, 6-bit length |
//! | `110xxxxx` + 1 | signed 13-bit integer |
//! | `1110xxxx` + 1 | string, 12-bit length |
//! | `f0` + 4 | string, 32-bit length |
//! | `f1` … `f4` | signed 16, 24, 32, 64-bit integer |

use alloc::vec::Vec;

/// A decoded listpack element.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Element<'a> {
    /// A byte string.
    Str(&'a [u8]),
    /// An integer, which represents its decimal text.
    Int(i64),
}

impl<'a> Element<'a> {
    /// Returns the element as text, formatting an integer into `buffer`.
    #[inline]
    pub fn text<'b>(&self, buffer: &'b mut itoa::Buffer) -> &'b [u8]
    where
        'a: 'b,
    {
        match *self {
            Self::Str(bytes) => bytes,
            Self::Int(number) => buffer.format(number).as_bytes(),
        }
    }

    /// Returns a copy of the element's text.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        self.text(&mut itoa::Buffer::new()).to_vec()
    }

    /// Returns whether the element's text equals `text`.
    #[inline]
    #[must_use]
    pub fn is(&self, text: &[u8]) -> bool {
        match *self {
            Self::Str(bytes) => bytes == text,
            Self::Int(number) => canonical_integer(text) == Some(number),
        }
    }
}

/// Parses a 64-bit integer in canonical decimal form: no plus sign, no leading zeros and no `-0`.
#[inline]
#[must_use]
pub fn canonical_integer(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"-").unwrap_or(text);
    let negative = digits.len() != text.len();
    match digits {
        [b'0'] if !negative => return Some(0),
        [b'1'..=b'9', ..] if digits.len() <= 19 => {}
        _ => return None,
    }
    let mut number: i64 = 0;
    for &digit in digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        let digit = i64::from(digit - b'0');
        let shifted = number.checked_mul(10)?;
        // Accumulate negative numbers downward, because `i64::MIN` has no positive counterpart.
        number = if negative {
            shifted.checked_sub(digit)?
        } else {
            shifted.checked_add(digit)?
        };
    }
    Some(number)
}

/// Returns the element at the start of `bytes` and its size without the back length, or `None` if
/// the element is invalid or truncated.
#[inline(always)]
pub(super) fn decode(bytes: &[u8]) -> Option<(Element<'_>, usize)> {
    let (&first, rest) = bytes.split_first()?;
    let string = |head: usize, len: usize| {
        let end = head.checked_add(len)?;
        let text = bytes.get(head..end)?;
        Some((Element::Str(text), end))
    };
    match first {
        0..=0x7f => Some((Element::Int(i64::from(first)), 1)),
        0x80..=0xbf => string(1, usize::from(first) - 0x80),
        0xc0..=0xdf => {
            let number = (i64::from(first & 0x1f) << 8) | i64::from(*rest.first()?);
            Some((
                Element::Int(if number >= 1 << 12 {
                    number - (1 << 13)
                } else {
                    number
                }),
                2,
            ))
        }
        0xe0..=0xef => {
            let high = usize::from(first & 0x0f) << 8;
            string(2, high | usize::from(*rest.first()?))
        }
        0xf0 => {
            let len = u32::from_le_bytes(*rest.first_chunk()?);
            string(5, usize::try_from(len).ok()?)
        }
        0xf1 => integer::<2>(rest),
        0xf2 => integer::<3>(rest),
        0xf3 => integer::<4>(rest),
        0xf4 => integer::<8>(rest),
        0xf5..=0xff => None,
    }
}

#[inline(always)]
fn integer<const BYTES: usize>(rest: &[u8]) -> Option<(Element<'static>, usize)> {
    let number = sign_extended::<BYTES>(rest.first_chunk()?);
    Some((Element::Int(number), 1 + BYTES))
}

/// Decodes a signed little-endian integer of one to eight bytes.
#[inline(always)]
pub(crate) fn sign_extended<const BYTES: usize>(bytes: &[u8; BYTES]) -> i64 {
    let mut wide = [0; 8];
    wide[..BYTES].copy_from_slice(bytes);
    let unused = 64 - 8 * BYTES;
    i64::from_le_bytes(wide) << unused >> unused
}

pub(crate) fn signed_le(bytes: &[u8]) -> i64 {
    let sign = bytes.last().is_some_and(|&last| last >= 0x80);
    let start: u64 = if sign { u64::MAX } else { 0 };
    bytes
        .iter()
        .rev()
        .fold(start, |number, &byte| (number << 8) | u64::from(byte))
        .cast_signed()
}

/// Returns the first element of `encoded` and the offset of the next one. `encoded` holds elements
/// with back lengths, without a listpack header or terminator.
#[inline]
#[must_use]
pub fn first_element(encoded: &[u8]) -> Option<(Element<'_>, usize)> {
    let (element, size) = decode(encoded)?;
    Some((element, size + back_length_size(size)))
}

/// Returns the last element of `encoded` and its offset. `encoded` holds elements with back
/// lengths, without a listpack header or terminator.
#[inline]
#[must_use]
pub fn last_element(encoded: &[u8]) -> Option<(Element<'_>, usize)> {
    let (size, back_size) = size_before(encoded)?;
    let start = encoded.len().checked_sub(size + back_size)?;
    let (element, found) = decode(encoded.get(start..)?)?;
    (found == size).then_some((element, start))
}

/// Returns the value and the encoded size of the back length at the end of `encoded`.
#[inline]
fn size_before(encoded: &[u8]) -> Option<(usize, usize)> {
    let mut size = 0;
    for (index, &byte) in encoded.iter().rev().take(5).enumerate() {
        size |= usize::from(byte & 0x7f) << (7 * index);
        if byte & 0x80 == 0 {
            return Some((size, index + 1));
        }
    }
    None
}

/// Returns the number of bytes in the back length of an element of `size` bytes.
///
/// The thresholds must match those of Redis exactly, because readers use them to skip the back
/// length. For example, a size of 16383 takes three bytes although two would suffice.
#[inline]
pub(super) const fn back_length_size(size: usize) -> usize {
    match size {
        0..=127 => 1,
        128..=16382 => 2,
        16383..=2_097_150 => 3,
        2_097_151..=268_435_454 => 4,
        _ => 5,
    }
}

/// Encodes a back length in big-endian 7-bit groups. All bytes but the first have the top bit set.
pub(super) fn back_length(size: usize) -> impl Iterator<Item = u8> {
    let bytes = back_length_size(size);
    (0..bytes).rev().map(move |index| {
        let continuation = if index + 1 == bytes { 0 } else { 0x80 };
        low_byte((size >> (7 * index)) as u64 & 0x7f) | continuation
    })
}

/// Writes the back length of an element of `size` bytes to `target`, and returns its length.
#[inline(always)]
pub(super) fn write_back_length(size: usize, target: &mut [u8]) -> usize {
    if size <= 127 {
        target[0] = size as u8;
        return 1;
    }
    for (target, byte) in target.iter_mut().zip(back_length(size)) {
        *target = byte;
    }
    back_length_size(size)
}

pub(super) const fn low_byte(value: u64) -> u8 {
    (value & 0xff) as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_integer_rejects_overflow_leading_zeros_and_plus_sign() {
        for (text, number) in [
            (&b"0"[..], Some(0)),
            (b"-1", Some(-1)),
            (b"9223372036854775807", Some(i64::MAX)),
            (b"-9223372036854775808", Some(i64::MIN)),
            (b"9223372036854775808", None),
            (b"-9223372036854775809", None),
            (b"99999999999999999999", None),
            (b"", None),
            (b"-", None),
            (b"-0", None),
            (b"00", None),
            (b"01", None),
            (b"+1", None),
            (b"1a", None),
            (b" 1", None),
        ] {
            assert_eq!(canonical_integer(text), number, "{}", text.escape_ascii());
        }
    }

    #[test]
    fn listpack_backlen_field_is_encoded_as_in_redis() {
        for (size, bytes) in [
            (1, &[1_u8][..]),
            (127, &[127]),
            (128, &[1, 0x80]),
            (16382, &[0x7f, 0xfe]),
            (16383, &[0, 0xff, 0xff]),
            (2_097_150, &[0x7f, 0xff, 0xfe]),
            (2_097_151, &[0, 0xff, 0xff, 0xff]),
        ] {
            assert!(back_length(size).eq(bytes.iter().copied()), "{size}");
        }
    }
}
