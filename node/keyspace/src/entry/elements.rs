//! Changing the elements of a small collection where they lie: inside its entry.

use shoal_rdb::listpack::{EncodedElement, bare};

use super::{Entry, PACK_MAX, PackKind, Payload, Shape, View};

impl Entry {
    /// Puts another element in the place of the one at an offset. False if the elements are not in the entry or would
    /// leave it; then nothing happened, unless the same element was there already.
    pub(crate) fn replace_element(&mut self, at: usize, text: &[u8]) -> bool {
        let elements = match self.view() {
            View::Packed(_, elements) => elements,
            View::Boxed(value) => value.packed().map_or(&[][..], |(_, elements)| elements),
            View::Bytes(_) | View::Int(_) => return false,
        };
        let (element, row) = (EncodedElement::new(text), elements.get(at..).unwrap_or(&[]));
        element.is_at(row) || bare::size(row).is_some_and(|old| self.splice(at, old, &[element]))
    }

    /// Adds elements behind the last one. False if the elements are not in the entry or would leave it; then nothing
    /// happened.
    pub(crate) fn append_elements<const COUNT: usize>(&mut self, texts: [&[u8]; COUNT]) -> bool {
        let View::Packed(_, elements) = self.view() else {
            return false;
        };
        let end = elements.len();
        self.splice(end, 0, &texts.map(EncodedElement::new))
    }

    /// Puts elements in the place of `old` bytes at an offset.
    fn splice(&mut self, at: usize, old: usize, new: &[EncodedElement<'_>]) -> bool {
        let View::Packed(kind, elements) = self.view() else {
            return false;
        };
        let parts = elements.get(..at).zip(elements.get(at + old..));
        let Some((before, behind)) = parts.filter(|_| kind != PackKind::Ints) else {
            return false;
        };
        let added: usize = new.iter().map(EncodedElement::bare_len).sum();
        let (old_len, len) = (elements.len(), at + added + behind.len());
        if len > PACK_MAX {
            return false;
        }
        let was = self.shape();
        let shape = Shape::new(was.key_len, len, was.expires);
        if self.suits(shape) {
            let value = self.resize_value(len.max(old_len));
            value.copy_within(at + old..old_len, at + added);
        } else {
            let zeros = Payload::Packed(kind, &[0; PACK_MAX][..len]);
            let mut resized = Self::new(self.key(), zeros, self.expiry());
            let value = resized.resize_value(len);
            value[..at].copy_from_slice(before);
            value[at + added..].copy_from_slice(behind);
            self.become_entry(resized);
        }
        let (value, mut at) = (self.resize_value(len), at);
        for part in new.iter().flat_map(EncodedElement::bare_parts) {
            value[at..][..part.len()].copy_from_slice(part);
            at += part.len();
        }
        true
    }
}
