//! Fast search for an element in a pack, without decoding.

use shoal_rdb::listpack::EncodedElement;

/// Number of leading bytes that are compared as one integer.
const PREFIX_LEN: usize = 16;

/// A search string, encoded as a pack element.
///
/// The encoded length and the first few bytes distinguish an element from nearly all others, so
/// that prefix is compared first, as a single integer.
#[derive(Clone, Copy, Debug)]
pub(super) struct EncodedNeedle<'a> {
    element: EncodedElement<'a>,
    first: u128,
    /// The valid bits of `first`, which are all bits unless the element is shorter.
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

    /// Returns `true` if the encoded elements in `row` start with this element.
    #[inline]
    pub(super) fn is_at(&self, row: &[u8]) -> bool {
        let Some(first) = row.first_chunk::<PREFIX_LEN>() else {
            return self.element.is_at(row);
        };
        let differing = (u128::from_le_bytes(*first) ^ self.first) & self.mask;
        differing == 0 && (self.element.bare_len() <= PREFIX_LEN || self.element.is_at(row))
    }
}
