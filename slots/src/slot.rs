//! Hash slots, and the mapping from keys to slots.

use core::fmt;

use crc::{CRC_16_XMODEM, Crc, Table};

/// The number of hash slots in a cluster.
pub const SLOT_COUNT: u16 = 16384;

/// One of the 16384 hash slots. Constructors such as [`Slot::new`] and [`Slot::of_key`] guarantee
/// that a `Slot` is always in range.
///
/// ```
/// use shoal_slots::Slot;
///
/// assert_eq!(Slot::of_key(b"foo"), Slot::of_key(b"{foo}bar"));
/// assert_eq!(Slot::of_key(b"foo").get(), 12182);
/// assert_eq!(Slot::new(16384), None);
/// ```
#[derive(Clone, Copy, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Slot(u16);

impl Slot {
    /// Returns the slot with this number, or `None` if the number is 16384 or more.
    #[must_use]
    pub const fn new(number: u16) -> Option<Self> {
        if number < SLOT_COUNT {
            Some(Self(number))
        } else {
            None
        }
    }

    /// Returns the slot of a key: the CRC16 (XMODEM) of the key or its hash tag, modulo 16384.
    #[inline]
    #[must_use]
    pub fn of_key(key: &[u8]) -> Self {
        Self(crc16(hash_tag(key)) & (SLOT_COUNT - 1))
    }

    /// Returns the slot of all keys of the database `db` while that is
    /// [unsharded](crate::DatabaseSet), or `None` unless `db` is from 1 to 255.
    /// [`DatabaseSet::slot_of`](crate::DatabaseSet::slot_of) also covers database 0.
    ///
    /// The slot is 64 times the number with its eight bits reversed, plus 32. Each further database
    /// thus halves the largest gap, and none is at the edge of an even division of the slots.
    #[inline]
    #[must_use]
    pub const fn of_database(db: usize) -> Option<Self> {
        match db {
            1..=255 => Some(Self::of_unsharded(db as u8)),
            _ => None,
        }
    }

    #[inline]
    pub(crate) const fn of_unsharded(db: u8) -> Self {
        Self(db.reverse_bits() as u16 * 64 + 32)
    }

    /// Returns the slot shared by all keys that match a glob pattern, or `None` if the keys can be
    /// in different slots.
    ///
    /// A pattern has a single slot if it contains no special characters, or if a complete hash tag
    /// precedes its first special character.
    ///
    /// ```
    /// use shoal_slots::Slot;
    ///
    /// assert_eq!(Slot::of_pattern(b"{foo}*"), Some(Slot::of_key(b"foo")));
    /// assert_eq!(Slot::of_pattern(b"foo*"), None);
    /// ```
    #[must_use]
    pub fn of_pattern(pattern: &[u8]) -> Option<Self> {
        let special = pattern.iter().position(|byte| b"*?[\\".contains(byte));
        let literal = pattern.get(..special.unwrap_or(pattern.len()))?;
        let has_tag = hash_tag(literal).len() < literal.len();
        (special.is_none() || has_tag).then(|| Self::of_key(literal))
    }

    /// Returns the slot number, from 0 to 16383.
    #[inline]
    #[must_use]
    pub const fn get(self) -> u16 {
        self.0
    }

    /// Returns the slot number as a `usize`, for indexing.
    #[inline]
    #[must_use]
    pub const fn index(self) -> usize {
        self.0 as usize
    }

    /// Returns an iterator over all slots in ascending order.
    pub fn all() -> impl DoubleEndedIterator<Item = Self> + ExactSizeIterator {
        (0..SLOT_COUNT).map(Self)
    }

    /// Returns four printable characters that hash to this slot, for use as a hash tag.
    ///
    /// ```
    /// use shoal_slots::Slot;
    ///
    /// assert!(Slot::all().all(|slot| Slot::of_key(&slot.tag()) == slot));
    /// ```
    #[must_use]
    pub fn tag(self) -> [u8; 4] {
        // No search is needed, because CRC16 is linear. The tag `@@@@` maps to `BASE_SLOT`, and
        // flipping the tag bits in `BIT_FLIPS[n]` flips exactly bit `n` of the slot.
        const BASE_SLOT: u16 = 13881;
        const BIT_FLIPS: [u16; 14] = [
            0x88d4, 0x808a, 0x9007, 0x9efb, 0x19a2, 0x0c93, 0x1184, 0x8eed, 0x1efb, 0x8022, 0x89c4,
            0x82aa, 0x9447, 0x967b,
        ];
        let changed = self.0 ^ BASE_SLOT;
        let changes = BIT_FLIPS.iter().enumerate();
        let changes = changes.filter(|(bit, _)| changed >> bit & 1 == 1);
        let letters = changes.fold(0, |letters, (_, change)| letters ^ change);
        [0, 4, 8, 12].map(|shift| b'@' + (letters >> shift & 15) as u8)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Slot({})", self.0)
    }
}

/// Minimum input length in bytes at which slice-by-16 CRC is faster than the bytewise algorithm.
const SLICING_MIN: usize = 16;

static SLICING: Crc<u16, Table<16>> = Crc::<u16, Table<16>>::new(&CRC_16_XMODEM);

/// Computes CRC16 (XMODEM) with the faster implementation for the input length. Slice-by-16 takes a
/// third of the bytewise time for a 16-byte key, but twice the time for an 8-byte key.
#[inline]
fn crc16(bytes: &[u8]) -> u16 {
    if bytes.len() < SLICING_MIN {
        crc16::State::<crc16::XMODEM>::calculate(bytes)
    } else {
        SLICING.checksum(bytes)
    }
}

/// Returns the part of a key that is hashed: the bytes between the first `{` and the next `}` if
/// there are any, or else the whole key.
#[inline]
#[must_use]
pub fn hash_tag(key: &[u8]) -> &[u8] {
    let Some(open) = key.iter().position(|&b| b == b'{') else {
        return key;
    };
    let rest = &key[open + 1..];
    match rest.iter().position(|&b| b == b'}') {
        None | Some(0) => key,
        Some(close) => &rest[..close],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_with_empty_or_unclosed_hash_tag_is_hashed_whole() {
        for (key, slot) in [
            (&b"foo{}{bar}"[..], 8363),
            (b"", 0),
            (b"{foo}bar", 12182),
            (b"user:1", 10778),
        ] {
            assert_eq!(Slot::of_key(key).get(), slot);
        }
        assert_eq!(hash_tag(b"a{b}c{d}"), b"b");
        assert_eq!(hash_tag(b"a}b{}c{d}"), b"a}b{}c{d}");
        assert_eq!(hash_tag(b"a{bc"), b"a{bc");
    }

    #[test]
    fn crc16_implementations_agree_for_all_lengths() {
        let bytes: alloc::vec::Vec<u8> = (0..200_u8).map(|n| n.wrapping_mul(37)).collect();
        for len in 0..bytes.len() {
            let expected = crc16::State::<crc16::XMODEM>::calculate(&bytes[..len]);
            assert_eq!(
                (crc16(&bytes[..len]), SLICING.checksum(&bytes[..len])),
                (expected, expected),
                "{len}"
            );
        }
        assert_eq!(crc16(b"123456789"), 0x31c3);
    }

    #[test]
    fn glob_pattern_maps_to_one_slot_only_if_it_has_no_wildcard_or_a_hash_tag_comes_first() {
        for (pattern, key) in [
            ("x", Some("x")),
            ("{a}*", Some("a")),
            ("b{a}*", Some("a")),
            ("*{a}", None),
            ("a*", None),
            ("{a*}", None),
            ("{}{a}*", None),
        ] {
            let slot = key.map(|key| Slot::of_key(key.as_bytes()));
            assert_eq!(Slot::of_pattern(pattern.as_bytes()), slot, "{pattern}");
        }
    }
}
