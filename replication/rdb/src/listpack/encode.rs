//! Encoding one element of a listpack.

use alloc::vec::Vec;

use super::entry::{back_length, canonical_integer, low_byte};

/// An encoded listpack element with its back length, for callers that manage their own memory and
/// need the size before writing.
///
/// ```
/// use shoal_rdb::listpack::EncodedElement;
///
/// let element = EncodedElement::new(b"hi");
/// let mut target = vec![0; element.len()];
/// element.write_to(&mut target);
/// assert_eq!(target, b"\x82hi\x03");
/// ```
#[derive(Clone, Copy, Debug)]
pub struct EncodedElement<'a> {
    /// The string header, or the whole encoded integer.
    head: ShortBytes<9>,
    text: &'a [u8],
    back: ShortBytes<5>,
}

impl<'a> EncodedElement<'a> {
    /// Encodes `text`, using an integer encoding if it is a canonical integer.
    #[inline(always)]
    #[must_use]
    pub fn new(text: &'a [u8]) -> Self {
        match canonical_integer(text) {
            Some(number) => Self::number(number),
            None => Self::with_back(string_head(text.len() as u64), text),
        }
    }

    /// Encodes an integer.
    #[inline]
    #[must_use]
    pub fn number(number: i64) -> Self {
        Self::with_back(integer_bytes(number), &[])
    }

    #[inline(always)]
    fn with_back(head: ShortBytes<9>, text: &'a [u8]) -> Self {
        let size = usize::from(head.len) + text.len();
        let back = match size {
            0..=127 => ShortBytes::new([low_byte(size as u64), 0, 0, 0, 0], 1),
            _ => long_back_length(size),
        };
        Self { head, text, back }
    }

    /// Returns the encoded size in bytes, including the back length.
    #[inline]
    #[must_use]
    #[expect(clippy::len_without_is_empty, reason = "an element is never empty")]
    pub const fn len(&self) -> usize {
        self.head.len as usize + self.text.len() + self.back.len as usize
    }

    /// Writes the element to the start of `target`, which should have at least [`len`](Self::len)
    /// bytes.
    ///
    /// A shorter `target` causes no panic, but receives an incomplete element.
    #[inline]
    pub fn write_to(&self, target: &mut [u8]) {
        let mut at = 0;
        for part in [self.head.as_slice(), self.text, self.back.as_slice()] {
            match (target.get_mut(at..at + part.len()), part) {
                (None, _) | (_, []) => {}
                (Some([target]), [byte]) => *target = *byte,
                (Some(target), _) => target.copy_from_slice(part),
            }
            at += part.len();
        }
    }

    /// Returns whether `encoded`, a sequence of [listpack elements without back
    /// lengths](super::bare), starts with this element. An encoded string starts with its length,
    /// so a longer string with the same prefix does not match.
    ///
    /// ```
    /// use shoal_rdb::listpack::{EncodedElement, bare};
    ///
    /// let mut encoded = Vec::new();
    /// bare::encode(b"12", &mut encoded);
    /// assert!(EncodedElement::new(b"12").is_at(&encoded));
    /// assert!(!EncodedElement::new(b"1").is_at(&encoded));
    /// ```
    #[inline]
    #[must_use]
    pub fn is_at(&self, encoded: &[u8]) -> bool {
        encoded
            .strip_prefix(self.head.as_slice())
            .is_some_and(|rest| rest.starts_with(self.text))
    }

    /// Returns the encoded size in bytes, without the back length.
    #[inline]
    #[must_use]
    pub const fn bare_len(&self) -> usize {
        self.head.len as usize + self.text.len()
    }

    /// Returns the encoding without the back length, as a header and the string data.
    #[inline]
    #[must_use]
    pub fn bare_parts(&self) -> [&[u8]; 2] {
        [self.head.as_slice(), self.text]
    }

    /// Appends the element without its back length.
    #[inline(always)]
    pub(super) fn append_bare_to(&self, out: &mut Vec<u8>) {
        append(self.head.as_slice(), out);
        append(self.text, out);
    }

    /// Appends the element, including its back length.
    #[inline]
    pub fn append_to(&self, out: &mut Vec<u8>) {
        self.append_bare_to(out);
        append(self.back.as_slice(), out);
    }
}

/// Appends a part of an element. Most parts are too short to be worth a `memcpy` call.
#[inline(always)]
fn append(part: &[u8], out: &mut Vec<u8>) {
    match part {
        [] => {}
        [byte] => out.push(*byte),
        _ => out.extend_from_slice(part),
    }
}

#[derive(Clone, Copy, Debug)]
struct ShortBytes<const MAX: usize> {
    bytes: [u8; MAX],
    len: u8,
}

impl<const MAX: usize> ShortBytes<MAX> {
    const fn new(bytes: [u8; MAX], len: u8) -> Self {
        Self { bytes, len }
    }

    #[inline]
    fn as_slice(&self) -> &[u8] {
        self.bytes.get(..usize::from(self.len)).unwrap_or_default()
    }
}

impl<const MAX: usize> FromIterator<u8> for ShortBytes<MAX> {
    fn from_iter<I: IntoIterator<Item = u8>>(items: I) -> Self {
        let (mut bytes, mut len) = ([0; MAX], 0);
        for (target, item) in bytes.iter_mut().zip(items) {
            *target = item;
            len += 1;
        }
        Self { bytes, len }
    }
}

fn long_back_length(size: usize) -> ShortBytes<5> {
    back_length(size).collect()
}

pub(super) fn encode(text: &[u8], out: &mut Vec<u8>) {
    EncodedElement::new(text).append_to(out);
}

#[inline]
fn integer_bytes(number: i64) -> ShortBytes<9> {
    let [a, b, c, d, e, f, g, h] = number.to_le_bytes();
    match number {
        0..=127 => ShortBytes::new([a, 0, 0, 0, 0, 0, 0, 0, 0], 1),
        -4096..=4095 => ShortBytes::new([0xc0 | (b & 0x1f), a, 0, 0, 0, 0, 0, 0, 0], 2),
        -0x8000..=0x7fff => ShortBytes::new([0xf1, a, b, 0, 0, 0, 0, 0, 0], 3),
        -0x80_0000..=0x7f_ffff => ShortBytes::new([0xf2, a, b, c, 0, 0, 0, 0, 0], 4),
        -0x8000_0000..=0x7fff_ffff => ShortBytes::new([0xf3, a, b, c, d, 0, 0, 0, 0], 5),
        _ => ShortBytes::new([0xf4, a, b, c, d, e, f, g, h], 9),
    }
}

#[inline(always)]
fn string_head(len: u64) -> ShortBytes<9> {
    let [a, b, c, d, ..] = len.to_le_bytes();
    match len {
        0..=0x3f => ShortBytes::new([0x80 | a, 0, 0, 0, 0, 0, 0, 0, 0], 1),
        0x40..=0xfff => ShortBytes::new([0xe0 | b, a, 0, 0, 0, 0, 0, 0, 0], 2),
        // The length fits in 32 bits, because callers keep the whole listpack below 4 GiB.
        _ => ShortBytes::new([0xf0, a, b, c, d, 0, 0, 0, 0], 5),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::listpack::entry::decode;
    use crate::listpack::{Element, first_element, last_element};

    #[test]
    fn integers_of_every_width_round_trip() {
        let mut numbers = Vec::from([0, 1, 127, 128, i64::MAX, i64::MIN]);
        for bits in [7, 12, 13, 15, 16, 23, 24, 31, 32, 62] {
            let edge = 1_i64 << bits;
            numbers.extend([edge - 1, edge, edge + 1, -edge - 1, -edge, -edge + 1]);
        }
        for number in numbers {
            let mut out = Vec::new();
            encode(alloc::format!("{number}").as_bytes(), &mut out);
            let (element, size) = decode(&out).unwrap();
            assert_eq!((element, size + 1), (Element::Int(number), out.len()));
        }
    }

    #[test]
    fn encoded_elements_decode_both_forward_and_backward() {
        let texts: [&[u8]; 6] = [
            b"",
            b"a",
            b"-5",
            &[b'x'; 127],
            &[b'y'; 5000],
            &[b'z'; 20_000],
        ];
        let mut encoded = Vec::new();
        for text in texts {
            let (start, element) = (encoded.len(), EncodedElement::new(text));
            encoded.resize(start + element.len(), 0);
            element.write_to(&mut encoded[start..]);
        }
        let (mut front, mut back) = (&encoded[..], &encoded[..]);
        for (first, last) in texts.iter().zip(texts.iter().rev()) {
            let (element, next) = first_element(front).unwrap();
            assert!(element.is(first));
            front = &front[next..];
            let (element, start) = last_element(back).unwrap();
            assert!(element.is(last));
            back = &back[..start];
        }
        assert_eq!((first_element(front), last_element(back)), (None, None));
        // Invalid back lengths: one out of range and one unterminated.
        assert_eq!(last_element(&[0x81, b'a', 5]), None);
        assert_eq!(last_element(&[0xff; 9]), None);
    }
}
