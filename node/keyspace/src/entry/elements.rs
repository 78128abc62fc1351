//! In-place modification of a small collection that is packed inside its entry.

use shoal_rdb::listpack::{EncodedElement, bare};

use super::edit::room_to_grow;
use super::{Entry, PACK_MAX, PackKind, Payload, Shape, View};

impl Entry {
    /// Replaces the element at byte offset `at` of a small collection with `text`, in place.
    /// Returns `true` if the element equals `text` afterwards.
    ///
    /// The edit is possible only if the collection is stored inside the entry and still fits there.
    /// If it is not possible, nothing changes.
    pub(crate) fn replace_element(&mut self, at: usize, text: &[u8]) -> bool {
        let elements = match self.view() {
            View::Packed(_, elements) => elements,
            View::Boxed(value) => value.packed().map_or(&[][..], |(_, elements)| elements),
            View::Bytes(_) | View::Int(_) => return false,
        };
        let (element, tail) = (EncodedElement::new(text), elements.get(at..).unwrap_or(&[]));
        element.is_at(tail) || bare::size(tail).is_some_and(|old| self.splice(at, old, &[element]))
    }

    /// Appends elements to a collection that is stored inside the entry. Returns `false` and
    /// changes nothing if the collection is stored elsewhere, or would become too large for the
    /// entry.
    pub(crate) fn append_elements<const COUNT: usize>(&mut self, texts: [&[u8]; COUNT]) -> bool {
        let View::Packed(_, elements) = self.view() else {
            return false;
        };
        let end = elements.len();
        self.splice(end, 0, &texts.map(EncodedElement::new))
    }

    /// Replaces `old` bytes at offset `at` of an inline collection with the elements `new`. Returns
    /// `false` and changes nothing if the value is not an inline listpack-encoded collection, or
    /// would exceed `PACK_MAX` bytes.
    fn splice(&mut self, at: usize, old: usize, new: &[EncodedElement<'_>]) -> bool {
        let View::Packed(kind, elements) = self.view() else {
            return false;
        };
        let parts = elements.get(..at).zip(elements.get(at + old..));
        let Some((before, after)) = parts.filter(|_| kind != PackKind::Ints) else {
            return false;
        };
        let added: usize = new.iter().map(EncodedElement::bare_len).sum();
        let (old_len, len) = (elements.len(), at + added + after.len());
        if len > PACK_MAX {
            return false;
        }
        let expiry = self.expiry();
        let shape = Shape::new(self.shape().key_len, len, expiry);
        if self.can_reuse_for(shape, true) {
            let value = self.resize_value(len.max(old_len));
            value.copy_within(at + old..old_len, at + added);
        } else {
            let zeros = Payload::Packed(kind, &[0; PACK_MAX][..len]);
            let mut resized = Self::allocate(self.key(), zeros, expiry, room_to_grow(shape));
            let value = resized.resize_value(len);
            value[..at].copy_from_slice(before);
            value[at + added..].copy_from_slice(after);
            self.replace_with(resized);
        }
        let (value, mut at) = (self.resize_value(len), at);
        for part in new.iter().flat_map(EncodedElement::bare_parts) {
            value[at..][..part.len()].copy_from_slice(part);
            at += part.len();
        }
        true
    }
}
