//! Fast search for a listpack-encoded element, by comparing encoded bytes instead of decoding each
//! candidate.

use shoal_rdb::listpack::EncodedElement;

/// Number of leading bytes of an encoded element that are compared at once, as a `u128`.
const PREFIX_LEN: usize = 16;

/// A string to search for, in the encoding of a listpack element.
///
/// An element's encoded length and first few bytes distinguish it from nearly all other elements.
/// That prefix is therefore compared first, as a single integer.
#[derive(Clone, Copy, Debug)]
pub(super) struct EncodedNeedle<'a> {
    element: EncodedElement<'a>,
    first: u128,
    /// A mask that selects the element's bytes in `first`. An encoded element shorter than
    /// [`PREFIX_LEN`] is padded with zeros, which the comparison must ignore.
    mask: u128,
}

impl<'a> EncodedNeedle<'a> {
    #[inline(always)]
    pub(super) fn new(text: &'a [u8]) -> Self {
        let element = EncodedElement::new(text);
        let [head, text] = element.bare_parts();
        let len = element.bare_len().min(PREFIX_LEN);
        Self {
            element,
            first: prefix(head) | prefix(text) << (8 * head.len()),
            mask: u128::MAX >> (8 * (PREFIX_LEN - len)),
        }
    }

    /// Returns `true` if the first element encoded in `bytes` equals the search string.
    #[inline(always)]
    pub(super) fn is_at(&self, bytes: &[u8]) -> bool {
        let first = match bytes.first_chunk() {
            Some(first) => u128::from_le_bytes(*first),
            None => prefix(bytes),
        };
        first & self.mask == self.first
            && (self.element.bare_len() <= PREFIX_LEN || self.element.is_at(bytes))
    }
}

/// Returns the first [`PREFIX_LEN`] bytes as a little-endian number, padded with zeros.
#[inline]
fn prefix(bytes: &[u8]) -> u128 {
    let bytes = &bytes[..bytes.len().min(PREFIX_LEN)];
    match (bytes.first_chunk(), bytes.last_chunk()) {
        (Some(first), Some(last)) => {
            let (first, last) = (u64::from_le_bytes(*first), u64::from_le_bytes(*last));
            u128::from(first) | u128::from(last) << (8 * (bytes.len() - 8))
        }
        _ => bytes
            .iter()
            .rfold(0, |word, &it| word << 8 | u64::from(it))
            .into(),
    }
}
