//! Listpack edits that a stream performs for every new entry: appending several elements at once,
//! and updating an integer in place.

use alloc::vec::Vec;

use super::edit::{EMPTY, SIZE_MAX};
use super::{END, EncodedElement, HEADER, Listpack, ListpackFull};

/// Appends elements to a listpack during [`Listpack::append`].
#[derive(Debug)]
pub struct Appender<'a> {
    out: &'a mut Vec<u8>,
    added: u32,
}

impl Appender<'_> {
    /// Appends a string element.
    #[inline]
    pub fn text(&mut self, text: &[u8]) {
        EncodedElement::new(text).append_to(self.out);
        self.added = self.added.saturating_add(1);
    }

    /// Appends an integer element.
    #[inline]
    pub fn number(&mut self, number: i64) {
        EncodedElement::number(number).append_to(self.out);
        self.added = self.added.saturating_add(1);
    }
}

impl Listpack {
    /// Creates an empty listpack with a capacity of at least `bytes` bytes.
    #[must_use]
    pub fn with_capacity(bytes: usize) -> Self {
        let mut list = Self(Vec::with_capacity(bytes.max(EMPTY.len())));
        list.0.extend_from_slice(&EMPTY);
        list
    }

    /// Appends all elements that `write` produces, updating the header once.
    ///
    /// # Errors
    /// Returns [`ListpackFull`] if the result would be too large, leaving the listpack unchanged.
    pub fn append(&mut self, write: impl FnOnce(&mut Appender<'_>)) -> Result<(), ListpackFull> {
        let end = self.0.len() - 1;
        self.0.truncate(end);
        let mut appender = Appender {
            out: &mut self.0,
            added: 0,
        };
        write(&mut appender);
        let added = appender.added;
        let full = self.0.len() >= SIZE_MAX;
        if full {
            self.0.truncate(end);
        }
        self.0.push(END);
        self.update_header(if full { 0 } else { added.into() });
        if full { Err(ListpackFull) } else { Ok(()) }
    }

    /// Replaces the element at `position` with an integer. `position` must come from
    /// [`ListpackIter::position`](super::ListpackIter::position). Does nothing if no element is
    /// there.
    ///
    /// # Errors
    /// Returns [`ListpackFull`] if the result would be too large, leaving the listpack unchanged.
    pub fn replace_number(&mut self, position: usize, number: i64) -> Result<(), ListpackFull> {
        // Fast path: if the old and the new value are both below 128, each takes one byte, so
        // overwrite that byte in place. This covers almost all counters and flags.
        let small = u8::try_from(number).ok().filter(|small| *small < 0x80);
        let byte = self.0.get_mut(position).filter(|_| position >= HEADER);
        match (small, byte.filter(|first| **first < 0x80)) {
            (Some(small), Some(byte)) => {
                *byte = small;
                Ok(())
            }
            _ => self.replace(position, itoa::Buffer::new().format(number).as_bytes()),
        }
    }

    /// Shrinks the allocation to fit the contents.
    pub fn shrink(&mut self) {
        self.0.shrink_to_fit();
    }

    /// Returns the allocated capacity in bytes.
    #[must_use]
    pub fn capacity(&self) -> usize {
        self.0.capacity()
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn batch_append_builds_same_listpack_as_individual_pushes() {
        let (mut at_once, mut one_by_one) = (Listpack::with_capacity(100), Listpack::new());
        for round in 0..200_i64 {
            let appended = at_once.append(|out| {
                out.text(b"field");
                out.number(round * 1000);
                out.text(b"17");
            });
            assert_eq!(appended, Ok(()));
            for text in ["field", &(round * 1000).to_string(), "17"] {
                assert_eq!(one_by_one.push(text.as_bytes()), Ok(()));
            }
            assert_eq!(at_once, one_by_one);
        }
    }

    #[test]
    fn listpack_integer_can_be_replaced_by_one_with_a_longer_or_shorter_encoding() {
        for (old, new) in [(0, 127), (127, 128), (128, 1), (5000, -1), (-1, 1 << 40)] {
            let mut list = Listpack::new();
            let (mut expected, mut at) = (Listpack::new(), 0);
            for element in ["a", "b"] {
                assert_eq!(list.push(element.as_bytes()), Ok(()));
                assert_eq!(expected.push(element.as_bytes()), Ok(()));
                if element == "a" {
                    at = list.as_bytes().len() - 1;
                    assert_eq!(list.append(|out| out.number(old)), Ok(()));
                    assert_eq!(expected.push(new.to_string().as_bytes()), Ok(()));
                }
            }
            assert_eq!(list.replace_number(at, new), Ok(()));
            assert_eq!(list, expected, "{old} {new}");
        }
    }
}
