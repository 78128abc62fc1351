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
    /// Whether every check fails, so that a handler reports its need instead of making a change.
    is_probe: bool,
}

impl Room {
    #[doc(hidden)]
    pub const UNLIMITED: Self = Self::new(usize::MAX, usize::MAX, usize::MAX);

    #[doc(hidden)]
    #[must_use]
    pub const fn new(data: usize, total: usize, value: usize) -> Self {
        Self {
            data,
            total,
            value,
            is_probe: false,
        }
    }

    pub(crate) const fn for_probe(self) -> Self {
        Self {
            is_probe: true,
            ..self
        }
    }

    /// Ends a [probe](crate::Forecast) on a path that makes a change without needing any room.
    #[inline]
    pub(crate) const fn end_probe(self) -> Result<(), Shortage> {
        match self.is_probe {
            true => Err(Shortage::new(0, 0)),
            false => Ok(()),
        }
    }

    /// Checks that the command may allocate `bytes` in all to compute and hold its reply.
    ///
    /// # Errors
    /// Returns an `OOM` error, as [`Self::check_growth`] does.
    #[inline]
    pub fn check_reply(self, bytes: usize) -> Result<(), Error> {
        let shortage = Shortage {
            reply: bytes,
            ..Shortage::default()
        };
        self.admit(0, bytes).map_err(|_| Error::no_room(shortage))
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
            Err(Shortage::new(usize::MAX, 0))
        } else if added > self.data || self.is_probe {
            Err(Shortage::new(added, 0))
        } else {
            Ok(())
        }
    }

    /// Checks that a value of `len` bytes may be extended to `end` bytes, if it is shorter.
    #[inline]
    pub(crate) const fn pad(self, len: usize, end: usize) -> Result<(), Shortage> {
        match end > len {
            true => self.grow(end, end - len),
            false => self.end_probe(),
        }
    }

    /// Checks that a new value of `stored` bytes fits beside `temporary` bytes.
    #[inline]
    pub(crate) const fn admit(self, stored: usize, temporary: usize) -> Result<(), Shortage> {
        let total = stored.saturating_add(temporary);
        if stored <= self.value && (total > self.total || self.is_probe) {
            return Err(Shortage::new(stored, temporary));
        }
        self.grow(stored, stored)
    }

    pub(crate) const fn total(self) -> usize {
        self.total
    }
}

/// The bytes that a refused command needs.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Shortage {
    /// The growth of the dataset, or `usize::MAX` if no room suffices.
    pub stored: usize,
    /// The length of the reply, if it is known.
    pub reply: usize,
    /// The memory that is free again when the command ends.
    pub temporary: usize,
}

impl Shortage {
    /// Returns a need for `stored` bytes of data, and for `temporary` bytes beside them.
    #[must_use]
    pub const fn new(stored: usize, temporary: usize) -> Self {
        Self {
            stored,
            reply: 0,
            temporary,
        }
    }

    /// Returns the sum of all parts.
    #[must_use]
    pub const fn total(self) -> usize {
        self.stored
            .saturating_add(self.reply)
            .saturating_add(self.temporary)
    }
}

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
