//! [`Pack`], the compact encoding of small collections.
//!
//! A *pack* is a single buffer of listpack-encoded elements. It omits the listpack's header, its
//! terminator and the length that follows each element, so it can only be read forward (see
//! [`shoal_rdb::listpack::bare`]).
//!
//! Every lookup scans a pack from its start, so packs suit only collections of a few kilobytes.
//! Larger collections are converted to an indexed encoding.

use core::cell::Cell;

use shoal_rdb::listpack::{Element, ListpackRef, bare, canonical_integer};

use super::needle::EncodedNeedle;
use crate::defrag::Mover;

/// Maximum size of a [`Pack`] in bytes. Saving converts it to a full listpack, which can be up to
/// twice as large and must stay within the listpack limit of 1 GiB.
const BYTES_MAX: usize = 1 << 29;

/// The elements of a small collection, stored in one buffer in a compact, forward-only variant of
/// the listpack encoding.
#[derive(Clone, Debug, Default)]
pub(crate) struct Pack {
    bytes: Vec<u8>,
    /// The cached number of elements.
    len: Cell<Option<u32>>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct PackRef<'a> {
    bytes: &'a [u8],
    /// The number of elements, if known.
    len: Option<u32>,
}

/// A key-value pair that [`PackRef::find_pair`] found, with its byte offsets in the buffer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pair<'a> {
    /// The number of pairs before this one.
    pub(crate) index: usize,
    /// The byte offset of the pair's key in the buffer.
    pub(crate) key_at: usize,
    /// The byte offset of the value.
    pub(crate) value_at: usize,
    pub(crate) value: Element<'a>,
}

impl<'a> PackRef<'a> {
    #[inline]
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self { bytes, len: None }
    }

    pub(crate) const fn as_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the number of elements, which takes linear time unless it is cached.
    #[inline]
    pub(crate) fn len(self) -> usize {
        self.len
            .map_or_else(|| bare::count(self.bytes), |len| len as usize)
    }

    /// Returns `true` if there are more than `elements` elements.
    ///
    /// The buffer's length is checked first, because counting can take linear time. Each element
    /// takes at least one byte, so a short buffer cannot hold that many.
    #[inline]
    pub(crate) fn has_more_than(self, elements: usize) -> bool {
        self.bytes.len() > elements && self.len() > elements
    }

    #[inline]
    pub(crate) const fn iter(self) -> PackIter<'a> {
        self.iter_from(0)
    }

    /// Returns the elements starting at a byte offset, which must be an element boundary.
    #[inline]
    pub(crate) const fn iter_from(self, position: usize) -> PackIter<'a> {
        PackIter {
            bytes: self.bytes,
            position,
        }
    }

    #[inline]
    pub(crate) fn pairs(self) -> impl Iterator<Item = (Element<'a>, Element<'a>)> {
        let mut elements = self.iter();
        core::iter::from_fn(move || Some((elements.next()?, elements.next()?)))
    }

    pub(crate) fn nth(self, index: usize) -> Option<Element<'a>> {
        self.iter_from(self.position_of(index)).next()
    }

    /// Returns the byte offset of the element at `index`, or the end offset if there is none.
    pub(crate) fn position_of(self, index: usize) -> usize {
        let mut at = 0;
        for _ in 0..index {
            match self.bytes.get(at..).and_then(bare::size) {
                Some(size) => at += size,
                None => break,
            }
        }
        at
    }

    /// Returns the byte offset of the first element equal to `text`.
    pub(crate) fn find(self, text: &[u8]) -> Option<usize> {
        let wanted = EncodedNeedle::new(text);
        let mut at = 0;
        loop {
            let encoded = self.bytes.get(at..)?;
            let size = bare::size(encoded)?;
            if wanted.is_at(encoded) {
                return Some(at);
            }
            at += size;
        }
    }

    /// Treats the elements as alternating keys and values, and returns the pair with this `key`.
    /// Only the matching value is decoded.
    #[inline]
    pub(crate) fn find_pair(self, key: &[u8]) -> Option<Pair<'a>> {
        let wanted = EncodedNeedle::new(key);
        let (mut index, mut key_at) = (0, 0);
        loop {
            let encoded = self.bytes.get(key_at..)?;
            let value_at = key_at + bare::size(encoded)?;
            let rest = self.bytes.get(value_at..)?;
            if wanted.is_at(encoded) {
                let (value, _) = bare::decode(rest)?;
                return Some(Pair {
                    index,
                    key_at,
                    value_at,
                    value,
                });
            }
            key_at = value_at + bare::size(rest)?;
            index += 1;
        }
    }

    /// Returns the elements as a standard Redis listpack, as stored in RDB.
    pub(crate) fn to_listpack(self) -> Vec<u8> {
        bare::to_listpack(self.bytes)
    }
}

/// A string to search for among decoded listpack elements.
///
/// A listpack stores numeric strings as integers. The needle therefore parses its string as an
/// integer once, so that each comparison with an integer element needs no parsing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Needle<'a> {
    text: &'a [u8],
    number: Option<i64>,
}

impl<'a> Needle<'a> {
    #[inline]
    pub(crate) fn new(text: &'a [u8]) -> Self {
        Self {
            text,
            number: canonical_integer(text),
        }
    }

    #[inline]
    pub(crate) fn is(&self, element: Element<'_>) -> bool {
        match element {
            // Similar strings tend to differ at the end, so check there before calling `memcmp`.
            Element::Str(text) => text.last() == self.text.last() && text == self.text,
            Element::Int(number) => Some(number) == self.number,
        }
    }
}

impl Pack {
    pub(crate) fn from_bytes(bytes: Vec<u8>) -> Self {
        let len = Cell::new(None);
        Self { bytes, len }
    }

    /// Creates a `Pack` with the elements of a standard listpack that has already been validated.
    pub(crate) fn from_listpack(list: ListpackRef<'_>) -> Self {
        Self {
            bytes: bare::from_listpack(list),
            len: Cell::new(Some(list.len() as u32)),
        }
    }

    #[inline]
    pub(crate) const fn as_ref(&self) -> PackRef<'_> {
        PackRef {
            bytes: self.bytes.as_slice(),
            len: self.len.get(),
        }
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub(crate) const fn heap_bytes(&self) -> usize {
        self.bytes.capacity()
    }

    pub(crate) fn len(&self) -> usize {
        let len = self.as_ref().len();
        self.len.set(Some(len as u32));
        len
    }

    /// Returns `true` if there are more than `elements` elements.
    ///
    /// The buffer's length is checked first, because counting can take linear time. Each element
    /// takes at least one byte, so a short buffer cannot hold that many.
    #[inline]
    pub(crate) fn has_more_than(&self, elements: usize) -> bool {
        self.bytes.len() > elements && self.len() > elements
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Updates the cached number of elements, if it is known.
    #[inline]
    fn count(&mut self, change: impl FnOnce(u32) -> u32) {
        self.len.set(self.len.get().map(change));
    }

    /// Returns `true` if `more` bytes can be added without reaching [`BYTES_MAX`].
    pub(crate) fn has_room_for(&self, more: usize) -> bool {
        self.bytes
            .len()
            .checked_add(more)
            .is_some_and(|len| len < BYTES_MAX)
    }

    #[inline]
    pub(crate) fn push(&mut self, text: &[u8]) {
        bare::encode(text, &mut self.bytes);
        self.count(|len| len + 1);
    }

    pub(crate) fn push_integer(&mut self, number: i64) {
        bare::encode_element(Element::Int(number), &mut self.bytes);
        self.count(|len| len + 1);
    }

    /// Inserts an element at byte offset `at`, which must be an element boundary.
    pub(crate) fn insert(&mut self, at: usize, text: &[u8]) {
        self.splice(at, at, text);
        self.count(|len| len + 1);
    }

    /// Replaces the element at byte offset `at`.
    pub(crate) fn replace(&mut self, at: usize, text: &[u8]) {
        let end = self.end_of(at);
        self.splice(at, end, text);
    }

    /// Removes `count` elements, starting at byte offset `at`.
    pub(crate) fn remove(&mut self, at: usize, count: usize) {
        let mut elements = self.as_ref().iter_from(at);
        let removed = elements.by_ref().take(count).count();
        let end = elements.position();
        self.bytes.drain(at.min(end)..end);
        self.count(|len| len - removed as u32);
    }

    fn end_of(&self, at: usize) -> usize {
        let mut elements = self.as_ref().iter_from(at);
        let _: Option<Element<'_>> = elements.next();
        elements.position()
    }

    /// Replaces the bytes in `start..end` with the encoding of `text`. To avoid a temporary buffer,
    /// the element is encoded at the end of the buffer and then rotated into place.
    fn splice(&mut self, start: usize, end: usize, text: &[u8]) {
        let old_len = self.bytes.len();
        bare::encode(text, &mut self.bytes);
        let added = self.bytes.len() - old_len;
        if added == end - start {
            // The new element has the same size as the old one, which is common, so it can be
            // copied into place without shifting the following elements.
            self.bytes.copy_within(old_len.., start);
            self.bytes.truncate(old_len);
            return;
        }
        if let Some(rest) = self.bytes.get_mut(start..) {
            rest.rotate_right(added);
        }
        self.bytes.drain(start + added..end + added);
    }

    pub(crate) fn defragment(&mut self, mover: &mut Mover<'_>) {
        mover.vec(&mut self.bytes);
    }
}

#[derive(Clone, Debug)]
pub(crate) struct PackIter<'a> {
    bytes: &'a [u8],
    position: usize,
}

impl PackIter<'_> {
    /// Returns the byte offset of the next element.
    #[inline]
    pub(crate) const fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for PackIter<'a> {
    type Item = Element<'a>;

    #[inline(always)]
    fn next(&mut self) -> Option<Element<'a>> {
        let (element, size) = match self.bytes.get(self.position..)? {
            // A short string is by far the most common element, so it is decoded without a call.
            [first @ 0x80..=0xbf, rest @ ..] => {
                let len = usize::from(*first) - 0x80;
                (Element::Str(rest.get(..len)?), len + 1)
            }
            encoded => bare::decode(encoded)?,
        };
        self.position += size;
        Some(element)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn texts(pack: PackRef<'_>) -> Vec<Vec<u8>> {
        pack.iter().map(|element| element.to_vec()).collect()
    }

    fn text() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            any::<i64>().prop_map(|n| n.to_string().into_bytes()),
            (0i64..200).prop_map(|n| n.to_string().into_bytes()),
            proptest::collection::vec(any::<u8>(), 0..100),
            (0usize..5000).prop_map(|len| vec![b'x'; len]),
        ]
    }

    proptest! {
        #[test]
        fn packed_elements_match_vec_after_random_edits(
            edits in proptest::collection::vec((0u8..4, any::<prop::sample::Index>(), text()), 0..40)
        ) {
            let (mut pack, mut model) = (Pack::default(), Vec::<Vec<u8>>::new());
            for (op, pick, text) in edits {
                let index = pick.index(model.len() + 1);
                let at = pack.as_ref().position_of(index);
                match op {
                    0 => {
                        pack.push(&text);
                        model.push(text);
                    }
                    1 => {
                        pack.insert(at, &text);
                        model.insert(index, text);
                    }
                    2 if index < model.len() => {
                        pack.replace(at, &text);
                        model[index] = text;
                    }
                    _ => {
                        let count = text.len().min(3).min(model.len() - index);
                        pack.remove(at, count);
                        model.drain(index..index + count);
                    }
                }
                prop_assert_eq!(texts(pack.as_ref()), model.clone());
                prop_assert_eq!((pack.len(), pack.is_empty()), (model.len(), model.is_empty()));
            }
            for text in &model {
                let first = model.iter().position(|other| other == text).unwrap();
                prop_assert_eq!(pack.as_ref().find(text), Some(pack.as_ref().position_of(first)));
                prop_assert_eq!(pack.as_ref().nth(first).map(|found| found.to_vec()), Some(text.clone()));
            }
            let framed = pack.as_ref().to_listpack();
            let back = Pack::from_listpack(ListpackRef::parse(&framed).unwrap());
            prop_assert_eq!(back.as_bytes(), pack.as_bytes());
            prop_assert_eq!(Pack::from_bytes(pack.into_bytes()).len(), model.len());
        }
    }

    #[test]
    fn field_lookup_in_a_packed_hash_does_not_match_a_value_with_the_same_text() {
        let mut pack = Pack::default();
        for text in [&b"a"[..], b"b", b"b", b"17", b"17", b"a"] {
            pack.push(text);
        }
        let value = |key: &[u8]| pack.as_ref().find_pair(key).map(|pair| pair.value.to_vec());
        assert_eq!(value(b"b"), Some(b"17".to_vec()));
        assert_eq!(value(b"17"), Some(b"a".to_vec()));
        assert_eq!(value(b"017"), None);
    }
}
