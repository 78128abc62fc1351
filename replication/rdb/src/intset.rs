//! Intsets, which store a set of integers as a sorted array.
//!
//! The layout is the element width (2, 4 or 8) and the count, each a little-endian `u32`, followed
//! by the integers.

use crate::listpack::signed_le;

const HEADER: usize = 8;

/// An error from parsing an intset.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum IntsetError {
    /// The input is shorter than the header, or its length does not match the width and count.
    #[error("intset size does not match its header")]
    WrongSize,
    /// The element width is not 2, 4 or 8 bytes.
    #[error("intset has invalid element width {0}")]
    BadWidth(u32),
    /// The integers are not strictly increasing.
    #[error("intset members are out of order or duplicated")]
    Unsorted,
}

/// A borrowed, validated intset.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct IntsetRef<'a> {
    width: usize,
    members: &'a [u8],
}

impl<'a> IntsetRef<'a> {
    /// Validates untrusted bytes as an intset.
    ///
    /// # Errors
    /// Returns [`IntsetError`] if the intset is malformed.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, IntsetError> {
        let word = |at: usize| {
            let word = bytes.get(at..).and_then(<[u8]>::first_chunk);
            word.map(|word| u32::from_le_bytes(*word))
                .ok_or(IntsetError::WrongSize)
        };
        let (width, count) = (word(0)?, word(4)?);
        let members = bytes.get(HEADER..).unwrap_or_default();
        if !matches!(width, 2 | 4 | 8) {
            return Err(IntsetError::BadWidth(width));
        }
        if u64::from(width) * u64::from(count) != members.len() as u64 {
            return Err(IntsetError::WrongSize);
        }
        let set = Self {
            width: width as usize,
            members,
        };
        let is_sorted = match width {
            2 => is_increasing(members, i16::from_le_bytes),
            4 => is_increasing(members, i32::from_le_bytes),
            _ => is_increasing(members, i64::from_le_bytes),
        };
        if is_sorted {
            Ok(set)
        } else {
            Err(IntsetError::Unsorted)
        }
    }

    /// Returns the number of members.
    #[must_use]
    pub const fn len(&self) -> usize {
        self.members.len() / self.width
    }

    /// Returns whether the set has no members.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns an iterator over the members in ascending order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = i64> + Clone + use<'a> {
        self.members.chunks_exact(self.width).map(signed_le)
    }
}

/// Returns whether the integers of `WIDTH` bytes in `members` are strictly increasing.
fn is_increasing<const WIDTH: usize, T: Ord>(
    members: &[u8],
    decode: impl Fn([u8; WIDTH]) -> T,
) -> bool {
    let numbers = members.as_chunks().0;
    let pairs = numbers.iter().zip(numbers.get(1..).unwrap_or_default());
    // Without an early exit, the compiler can use vector instructions.
    pairs.fold(true, |sorted, (a, b)| sorted & (decode(*a) < decode(*b)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_reads_members_of_every_width() {
        for (width, numbers) in [
            (2, [-3, 0, 7]),
            (4, [-70_000, 1, 70_000]),
            (8, [i64::MIN, -1, i64::MAX]),
        ] {
            let mut bytes = [width as u32, 3].map(u32::to_le_bytes).concat();
            for number in numbers {
                let number: i64 = number;
                bytes.extend(number.to_le_bytes().iter().take(width));
            }
            let set = IntsetRef::parse(&bytes).unwrap();
            assert!(set.iter().eq(numbers));
            assert_eq!(set.len(), 3);
        }
    }
}
