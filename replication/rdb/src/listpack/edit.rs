//! Building and editing a listpack in place.

use alloc::vec::Vec;

use super::{END, Element, HEADER, ListpackError, ListpackIter, ListpackRef, UNCOUNTED};
use crate::listpack::encode::encode;

/// Maximum listpack size in bytes (1 GiB), as in Redis.
pub(super) const SIZE_MAX: usize = 1 << 30;
pub(super) const EMPTY: [u8; 7] = [7, 0, 0, 0, 0, 0, END];

/// The error returned when a listpack would exceed the 1 GiB that readers accept.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("listpack would exceed 1 GiB")]
pub struct ListpackFull;

/// An owned, mutable listpack.
///
/// ```
/// use shoal_rdb::listpack::{Element, Listpack};
///
/// let mut fields = Listpack::new();
/// fields.push(b"field")?;
/// fields.push(b"17")?;
/// assert_eq!(fields.iter().collect::<Vec<_>>(), [Element::Str(b"field"), Element::Int(17)]);
/// # Ok::<(), shoal_rdb::listpack::ListpackFull>(())
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Listpack(pub(super) Vec<u8>);

impl Listpack {
    /// Creates an empty listpack.
    #[must_use]
    pub fn new() -> Self {
        Self(EMPTY.to_vec())
    }

    /// Creates a listpack from untrusted bytes, after validating all of them.
    ///
    /// # Errors
    /// Returns [`ListpackError`] if the listpack is malformed.
    pub fn from_bytes(bytes: Vec<u8>) -> Result<Self, ListpackError> {
        ListpackRef::parse(&bytes)?;
        Ok(Self(bytes))
    }

    /// Returns the encoded bytes.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Converts the listpack into its encoded bytes.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.0
    }

    /// Returns the number of elements. Takes linear time above 65534 elements.
    #[must_use]
    pub fn len(&self) -> usize {
        match self.count() {
            UNCOUNTED => self.iter().count(),
            count => usize::from(count),
        }
    }

    /// Returns whether the listpack has no elements.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.len() <= HEADER + 1
    }

    /// Returns an iterator over the elements.
    #[must_use]
    pub fn iter(&self) -> ListpackIter<'_> {
        ListpackIter {
            bytes: &self.0,
            position: HEADER,
        }
    }

    /// Appends an element.
    ///
    /// # Errors
    /// Returns [`ListpackFull`] if the result would be too large, leaving the listpack unchanged.
    pub fn push(&mut self, text: &[u8]) -> Result<(), ListpackFull> {
        self.check_size(text)?;
        self.0.pop();
        encode(text, &mut self.0);
        self.0.push(END);
        self.update_header(1);
        Ok(())
    }

    /// Replaces the element at `position`, which must come from [`ListpackIter::position`]. Does
    /// nothing if no element is there.
    ///
    /// # Errors
    /// Returns [`ListpackFull`] if the result would be too large, leaving the listpack unchanged.
    pub fn replace(&mut self, position: usize, text: &[u8]) -> Result<(), ListpackFull> {
        self.check_size(text)?;
        if let Some(end) = self.element_end(position) {
            let mut element = Vec::new();
            encode(text, &mut element);
            self.0.splice(position..end, element);
            self.update_header(0);
        }
        Ok(())
    }

    /// Removes up to `count` elements, starting at `position`. The position must come from
    /// [`ListpackIter::position`].
    pub fn remove(&mut self, position: usize, count: usize) {
        let (mut end, mut removed) = (position, 0);
        while removed < count
            && let Some(next) = self.element_end(end)
        {
            end = next;
            removed += 1;
        }
        if removed > 0 {
            self.0.drain(position..end);
            self.update_header(-i64::try_from(removed).unwrap_or(0));
        }
    }

    fn element_end(&self, position: usize) -> Option<usize> {
        if position < HEADER {
            return None;
        }
        let mut elements = ListpackIter {
            bytes: &self.0,
            position,
        };
        let _: Element<'_> = elements.next()?;
        Some(elements.position())
    }

    fn check_size(&self, text: &[u8]) -> Result<(), ListpackFull> {
        // An element takes at most ten bytes more than its text: five for the encoding header and
        // five for the back length.
        let size = self.0.len().saturating_add(text.len()).saturating_add(10);
        if size > SIZE_MAX {
            Err(ListpackFull)
        } else {
            Ok(())
        }
    }

    fn count(&self) -> u16 {
        self.0
            .get(4..HEADER)
            .and_then(<[u8]>::first_chunk)
            .map_or(0, |bytes| u16::from_le_bytes(*bytes))
    }

    /// Updates the size in the header, and adjusts the element count by `change`.
    pub(super) fn update_header(&mut self, change: i64) {
        let count = match self.count() {
            // The header holds `UNCOUNTED` once there are too many elements for its 16-bit count.
            // Only a removal can make the count fit again, so recount only then.
            UNCOUNTED if change < 0 => i64::try_from(self.iter().count()).unwrap_or(i64::MAX),
            UNCOUNTED => i64::from(UNCOUNTED),
            count => i64::from(count) + change,
        };
        let count = u16::try_from(count).unwrap_or(UNCOUNTED);
        let size = u32::try_from(self.0.len()).unwrap_or(u32::MAX);
        let header = size.to_le_bytes().into_iter().chain(count.to_le_bytes());
        for (byte, new) in self.0.iter_mut().zip(header) {
            *byte = new;
        }
    }
}

impl Default for Listpack {
    fn default() -> Self {
        Self::new()
    }
}
