//! The memory that one command may allocate.
//!
//! A handler whose allocations can far exceed its request checks the [`Room`] before it changes
//! anything. If the command fails for lack of room, the host can therefore free memory and run it
//! again.

use shoal_rdb::listpack::Element;

use crate::error_reply::ErrorReply;
use crate::extension::Error;

pub(crate) const NO_ROOM: &str = "OOM The command needs more memory than 'maxmemory-rss' leaves";
/// The estimated bytes of an element besides its text, in a collection or in a list of results.
pub(crate) const ELEMENT_BYTES: usize = 48;
/// The copies of a result that is propagated in place of its command: the arguments, their
/// encoding, the replication stream and the AOF.
pub(crate) const PROPAGATED_COPIES: usize = 4;

/// The memory that the host lets one command allocate.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    /// The bytes by which the dataset may grow.
    data: usize,
    /// The bytes for that growth and for temporary allocations together.
    total: usize,
    /// The bytes to which one value may grow.
    value: usize,
}

impl Room {
    #[doc(hidden)]
    pub const UNLIMITED: Self = Self::new(usize::MAX, usize::MAX, usize::MAX);

    #[doc(hidden)]
    #[must_use]
    pub const fn new(data: usize, total: usize, value: usize) -> Self {
        Self { data, total, value }
    }

    /// Checks that a value of `size` bytes may grow by `added` bytes. A new value has the size zero.
    ///
    /// # Errors
    /// Returns an `OOM` error. If the handler returns that error before any change, a node may free
    /// memory and call the handler again.
    #[inline]
    pub fn check_growth(self, size: usize, added: usize) -> Result<(), Error> {
        self.pad(size, size.saturating_add(added))
            .map_err(Error::no_room)
    }

    /// Checks that a value may reach `size` bytes by allocating `added` bytes.
    #[inline]
    pub(crate) const fn grow(self, size: usize, added: usize) -> Result<(), Shortage> {
        if size > self.value {
            Err(Shortage(usize::MAX))
        } else if added > self.data {
            Err(Shortage(added))
        } else {
            Ok(())
        }
    }

    /// Checks that a value of `len` bytes may be extended to `end` bytes, if it is shorter.
    #[inline]
    pub(crate) const fn pad(self, len: usize, end: usize) -> Result<(), Shortage> {
        match end > len {
            true => self.grow(end, end - len),
            false => Ok(()),
        }
    }

    /// Checks that a new value of `stored` bytes fits beside `temporary` bytes.
    pub(crate) const fn admit(self, stored: usize, temporary: usize) -> Result<(), Shortage> {
        let total = stored.saturating_add(temporary);
        if stored <= self.value && total > self.total {
            return Err(Shortage(total));
        }
        self.grow(stored, stored)
    }

    pub(crate) const fn total(self) -> usize {
        self.total
    }
}

/// The bytes that a refused command needs in all, or `usize::MAX` if no amount suffices.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Shortage(pub(crate) usize);

impl From<Shortage> for ErrorReply {
    fn from(shortage: Shortage) -> Self {
        Self::NoRoom(shortage)
    }
}

/// The number of elements of a result, and the bytes of their texts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extent {
    pub(crate) count: usize,
    pub(crate) text: usize,
}

impl Extent {
    pub(crate) fn of<'e>(elements: impl Iterator<Item = Element<'e>>) -> Self {
        let mut extent = Self::default();
        elements.for_each(|element| extent.add(element));
        extent
    }

    pub(crate) const fn add(&mut self, element: Element<'_>) {
        self.count += 1;
        self.text += match element {
            Element::Str(text) => text.len(),
            Element::Int(_) => size_of::<i64>(),
        };
    }

    /// Estimates the bytes of a collection of these elements.
    pub(crate) const fn memory(self) -> usize {
        (self.count.saturating_mul(ELEMENT_BYTES)).saturating_add(self.text)
    }
}
