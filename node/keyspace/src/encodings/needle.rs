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
    #[inline]
    pub(super) fn new(text: &'a [u8]) -> Self {
        let element = EncodedElement::new(text);
        let mut first = [0; PREFIX_LEN];
        let mut rest = &mut first[..];
        for part in element.bare_parts() {
            let (target, tail) = rest.split_at_mut(part.len().min(rest.len()));
            target.copy_from_slice(part.get(..target.len()).unwrap_or_default());
            rest = tail;
        }
        let len = element.bare_len().min(PREFIX_LEN);
        Self {
            element,
            first: u128::from_le_bytes(first),
            mask: u128::MAX >> (8 * (PREFIX_LEN - len)),
        }
    }

    /// Returns `true` if the first element encoded in `bytes` equals the search string.
    #[inline]
    pub(super) fn is_at(&self, bytes: &[u8]) -> bool {
        let Some(first) = bytes.first_chunk::<PREFIX_LEN>() else {
            return self.element.is_at(bytes);
        };
        let differing = (u128::from_le_bytes(*first) ^ self.first) & self.mask;
        differing == 0 && (self.element.bare_len() <= PREFIX_LEN || self.element.is_at(bytes))
    }
}
