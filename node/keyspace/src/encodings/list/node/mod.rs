//! A list node: one buffer of listpack-encoded elements. Each element is followed by its length, so
//! a node can be read from both ends. Saving a node only adds a listpack header and terminator.
//!
//! The buffer may have spare room before and after the elements. Pushing uses that room and popping
//! only moves a boundary, so both cost the same at either end, regardless of the node's size. A
//! change in the middle shifts the shorter side.

mod memory;

use core::ops::ControlFlow;

use shoal_rdb::listpack::{Element, EncodedElement, bare, first_element, last_element};

use super::limits::FRAME;
use super::{Direction, End};
use crate::encodings::pack::{Needle, Pack, PackRef};

#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    memory: Box<[u8]>,
    /// Start offset of the elements in `memory`.
    start: usize,
    /// End offset of the elements in `memory`.
    end: usize,
    count: u32,
    /// Whether the node is *plain*, that is, holds a single unencoded element.
    plain: bool,
}

impl Node {
    /// Creates a plain node, which holds a single unencoded element.
    pub(in crate::encodings::list) fn plain(text: &[u8]) -> Self {
        Self::from_buffer(text.into(), 1, true)
    }

    /// Creates a node with one encoded element.
    pub(in crate::encodings::list) fn of(text: &[u8]) -> Self {
        let element = EncodedElement::new(text);
        let mut memory = vec![0; element.len()].into_boxed_slice();
        element.write_to(&mut memory);
        Self::from_buffer(memory, 1, false)
    }

    pub(in crate::encodings::list) fn of_pack(pack: PackRef<'_>) -> Self {
        let mut encoded = Vec::with_capacity(pack.as_bytes().len() + pack.len() + pack.len() / 8);
        let mut count = 0;
        for element in pack.iter() {
            encode(element).append_to(&mut encoded);
            count += 1;
        }
        Self::from_buffer(encoded.into(), count, false)
    }

    /// Creates a node from the validated body of a listpack, without header and terminator.
    pub(in crate::encodings::list) fn from_encoded(encoded: &[u8], count: u32) -> Self {
        Self::from_buffer(encoded.into(), count, false)
    }

    fn from_buffer(memory: Box<[u8]>, count: u32, plain: bool) -> Self {
        Self {
            start: 0,
            end: memory.len(),
            memory,
            count,
            plain,
        }
    }

    pub(in crate::encodings::list) fn to_pack(&self) -> Pack {
        let mut encoded = Vec::with_capacity(self.as_bytes().len());
        self.for_each(|element| bare::encode_element(element, &mut encoded));
        Pack::from_bytes(encoded)
    }

    /// Returns the listpack-encoded elements, or the unencoded element of a plain node.
    #[inline]
    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.memory.get(self.start..self.end).unwrap_or_default()
    }

    pub(crate) const fn len(&self) -> usize {
        self.count as usize
    }

    pub(in crate::encodings::list) const fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns `true` if the node holds a single unencoded element.
    pub(crate) const fn is_plain(&self) -> bool {
        self.plain
    }

    /// Returns the size of the node as a complete listpack, in bytes.
    #[inline]
    pub(in crate::encodings::list) const fn listpack_bytes(&self) -> usize {
        self.end - self.start + FRAME
    }

    #[inline]
    pub(in crate::encodings::list) const fn heap_bytes(&self) -> usize {
        self.memory.len()
    }

    #[inline]
    pub(in crate::encodings::list) fn peek(&self, end: End) -> Option<Element<'_>> {
        if self.plain {
            return Some(Element::Str(self.as_bytes()));
        }
        let found = match end {
            End::Left => first_element(self.as_bytes()),
            End::Right => last_element(self.as_bytes()),
        };
        found.map(|(element, _)| element)
    }

    pub(in crate::encodings::list) fn get(&self, index: usize) -> Option<Element<'_>> {
        if self.plain {
            return (index == 0).then(|| Element::Str(self.as_bytes()));
        }
        let after = self.as_bytes().get(self.offset_of(index)..)?;
        first_element(after).map(|(element, _)| element)
    }

    /// Returns the byte offset of the element at `index`, or the end offset if there is none.
    pub(in crate::encodings::list) fn offset_of(&self, index: usize) -> usize {
        let (encoded, len) = (self.as_bytes(), self.len());
        if index <= len / 2 {
            let mut offset = 0;
            for _ in 0..index {
                offset += encoded
                    .get(offset..)
                    .and_then(first_element)
                    .map_or(0, size);
            }
            return offset;
        }
        let mut offset = encoded.len();
        for _ in index..len {
            offset = encoded.get(..offset).and_then(last_element).map_or(0, size);
        }
        offset
    }

    /// Calls `each` for the elements from index `from` onward in `direction`. Stops early if `each`
    /// returns `Break`.
    #[inline]
    pub(in crate::encodings::list) fn try_for_each<'n>(
        &'n self,
        from: usize,
        direction: Direction,
        each: &mut impl FnMut(Element<'n>) -> ControlFlow<()>,
    ) -> ControlFlow<()> {
        if self.plain {
            return each(Element::Str(self.as_bytes()));
        }
        match direction {
            Direction::Forward => {
                let offset = if from == 0 { 0 } else { self.offset_of(from) };
                let mut rest = self.as_bytes().get(offset..).unwrap_or_default();
                while let Some((element, size)) = first_element(rest) {
                    each(element)?;
                    rest = rest.get(size..).unwrap_or_default();
                }
            }
            Direction::Backward => {
                let offset = self.offset_of(from.saturating_add(1).min(self.len()));
                let mut rest = self.as_bytes().get(..offset).unwrap_or_default();
                while let Some((element, start)) = last_element(rest) {
                    each(element)?;
                    rest = rest.get(..start).unwrap_or_default();
                }
            }
        }
        ControlFlow::Continue(())
    }

    pub(in crate::encodings::list) fn for_each<'n>(&'n self, mut each: impl FnMut(Element<'n>)) {
        let _: ControlFlow<()> = self.try_for_each(0, Direction::Forward, &mut |element| {
            each(element);
            ControlFlow::Continue(())
        });
    }

    #[inline]
    pub(in crate::encodings::list) fn push(&mut self, end: End, text: &[u8]) {
        let at = match end {
            End::Left => 0,
            End::Right => self.end - self.start,
        };
        self.insert(at, text);
    }

    #[inline]
    pub(in crate::encodings::list) fn remove_end(&mut self, end: End) {
        let (encoded, plain) = (self.as_bytes(), self.plain);
        match end {
            End::Left if !plain => self.start += first_element(encoded).map_or(encoded.len(), size),
            End::Right if !plain => self.end = self.start + last_element(encoded).map_or(0, size),
            End::Left | End::Right => self.start = self.end,
        }
        self.count = self.count.saturating_sub(1);
        self.shrink_if_sparse();
    }

    /// Inserts an element at byte offset `at`, which must be an element boundary.
    #[inline]
    pub(in crate::encodings::list) fn insert(&mut self, at: usize, text: &[u8]) {
        let element = EncodedElement::new(text);
        element.write_to(self.reshape(at, 0, element.len()));
        self.count += 1;
    }

    /// Replaces the element at byte offset `at`.
    pub(in crate::encodings::list) fn replace(&mut self, at: usize, text: &[u8]) {
        let old = self
            .as_bytes()
            .get(at..)
            .and_then(first_element)
            .map_or(0, size);
        let element = EncodedElement::new(text);
        element.write_to(self.reshape(at, old, element.len()));
    }

    /// Removes `count` elements, starting at index `from`.
    pub(in crate::encodings::list) fn remove(&mut self, from: usize, count: usize) {
        let to = from.saturating_add(count).min(self.len());
        let (start, end) = (self.offset_of(from), self.offset_of(to));
        self.reshape(start, end - start, 0);
        self.count -= (to - from) as u32;
        self.shrink_if_sparse();
    }

    pub(in crate::encodings::list) fn count_equal(&self, wanted: &Needle<'_>) -> usize {
        let mut found = 0;
        self.for_each(|element| found += usize::from(wanted.is(element)));
        found
    }

    /// Removes up to `max` elements equal to `wanted`, searching in `direction`. Returns the number
    /// removed.
    pub(in crate::encodings::list) fn remove_equal(
        &mut self,
        wanted: &Needle<'_>,
        max: usize,
        direction: Direction,
    ) -> usize {
        let found = self.count_equal(wanted);
        let removed = found.min(max);
        if removed > 0 {
            let spared = match direction {
                Direction::Forward => 0,
                Direction::Backward => found - removed,
            };
            let (mut seen, gone) = (0, spared..spared + removed);
            self.retain(|element| {
                let equal = wanted.is(element);
                seen += usize::from(equal);
                !(equal && gone.contains(&(seen - 1)))
            });
        }
        removed
    }

    fn retain(&mut self, mut keep: impl FnMut(Element<'_>) -> bool) {
        if self.plain {
            if !keep(Element::Str(self.as_bytes())) {
                self.remove_end(End::Left);
            }
            return;
        }
        let (mut read, mut write) = (self.start, self.start);
        while let Some((element, size)) = self.memory.get(read..self.end).and_then(first_element) {
            let next = read + size;
            if keep(element) {
                if write < read {
                    self.memory.copy_within(read..next, write);
                }
                write += size;
            } else {
                self.count -= 1;
            }
            read = next;
        }
        self.end = write;
        self.shrink_if_sparse();
    }

    /// Splits the node, and returns the elements from `index` on as a new node.
    pub(in crate::encodings::list) fn split_off(&mut self, index: usize) -> Self {
        let (at, after) = (self.offset_of(index), self.len().saturating_sub(index));
        let other = Self::from_encoded(self.as_bytes().get(at..).unwrap_or_default(), after as u32);
        self.end = self.start + at;
        self.count -= other.count;
        self.shrink_if_sparse();
        other
    }

    pub(in crate::encodings::list) fn append(&mut self, other: &Self) {
        let at = self.end - self.start;
        self.reshape(at, 0, other.as_bytes().len())
            .copy_from_slice(other.as_bytes());
        self.count += other.count;
    }
}

/// Returns the second item of a decoded `(element, number)` pair. The number is the element's
/// encoded size if the pair came from `first_element`, and its start offset if it came from
/// `last_element`.
fn size(found: (Element<'_>, usize)) -> usize {
    found.1
}

fn encode(element: Element<'_>) -> EncodedElement<'_> {
    match element {
        Element::Str(text) => EncodedElement::new(text),
        Element::Int(number) => EncodedElement::number(number),
    }
}
