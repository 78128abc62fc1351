//! A set of slots, stored as the bitmap that cluster bus headers carry.
//!
//! Slot `n` is bit `n % 8` (least significant first) of byte `n / 8`. This is the wire format, so
//! decoding is a plain copy. The set has a fixed size and never allocates.

use core::iter::FusedIterator;
use core::ops::RangeInclusive;

use crate::slot::{SLOT_COUNT, Slot};

/// The size of the bitmap in bytes, with one bit for each of the 16384 slots.
pub const SLOT_BYTES: usize = SLOT_COUNT as usize / 8;

const WORD_BYTES: usize = 8;

/// A set of hash slots.
///
/// ```
/// use shoal_slots::{Slot, SlotSet};
///
/// let set: SlotSet = "0-99 200".parse()?;
/// assert_eq!(set.len(), 101);
/// assert!(Slot::new(200).is_some_and(|slot| set.contains(slot)));
/// assert_eq!(set.to_string(), "0-99 200");
/// # Ok::<(), shoal_slots::ParseSlotsError>(())
/// ```
#[derive(Clone, Eq, Hash, PartialEq)]
pub struct SlotSet([u8; SLOT_BYTES]);

impl SlotSet {
    /// Creates an empty set.
    #[must_use]
    pub const fn new() -> Self {
        Self([0; SLOT_BYTES])
    }

    /// Creates a set of all slots.
    #[must_use]
    pub const fn full() -> Self {
        Self([0xff; SLOT_BYTES])
    }

    /// Creates a set from a bitmap in the cluster bus format. Every bitmap is valid.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; SLOT_BYTES]) -> Self {
        Self(bytes)
    }

    /// Returns the bitmap in the cluster bus format.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; SLOT_BYTES] {
        &self.0
    }

    /// Returns whether the set contains `slot`.
    #[inline]
    #[must_use]
    pub const fn contains(&self, slot: Slot) -> bool {
        // A `Slot` is below 16384, so the index is in bounds.
        self.0[slot.index() / 8] & (1 << (slot.index() % 8)) != 0
    }

    /// Adds `slot` and returns whether it was newly inserted.
    #[inline]
    pub const fn insert(&mut self, slot: Slot) -> bool {
        let new = !self.contains(slot);
        self.0[slot.index() / 8] |= 1 << (slot.index() % 8);
        new
    }

    /// Removes `slot` and returns whether it was present.
    #[inline]
    pub const fn remove(&mut self, slot: Slot) -> bool {
        let present = self.contains(slot);
        self.0[slot.index() / 8] &= !(1 << (slot.index() % 8));
        present
    }

    /// Adds every slot in `range`. Does nothing if the range is empty.
    pub fn insert_range(&mut self, range: RangeInclusive<Slot>) {
        let (start, end) = (range.start().index(), range.end().index());
        if end < start {
            return;
        }
        let (from_start, to_end) = (0xff << (start % 8), 0xff >> (7 - end % 8));
        // Slots are below 16384, so the indices are in bounds.
        let (first, last) = (start / 8, end / 8);
        if first == last {
            self.0[first] |= from_start & to_end;
        } else {
            self.0[first] |= from_start;
            self.0[first + 1..last].fill(0xff);
            self.0[last] |= to_end;
        }
    }

    /// Returns the number of slots in the set.
    #[must_use]
    pub fn len(&self) -> usize {
        // Skip zero words, which are common. `count_ones` is slow when the target has no popcount
        // instruction.
        let words = self.words().filter(|word| *word != 0);
        words.map(|word| word.count_ones() as usize).sum()
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.words().all(|word| word == 0)
    }

    /// Returns whether the set contains all 16384 slots.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.words().all(|word| word == u64::MAX)
    }

    /// Returns the lowest slot, or `None` if the set is empty.
    #[must_use]
    pub fn first(&self) -> Option<Slot> {
        self.iter().next()
    }

    /// Adds all slots of `other`.
    pub fn union_with(&mut self, other: &Self) {
        self.combine(other, |a, b| a | b);
    }

    /// Removes all slots of `other`.
    pub fn subtract(&mut self, other: &Self) {
        self.combine(other, |a, b| a & !b);
    }

    /// Returns the slots that are in either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        let mut result = self.clone();
        result.union_with(other);
        result
    }

    /// Returns the slots of this set that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let mut result = self.clone();
        result.subtract(other);
        result
    }

    /// Returns the slots that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let mut result = self.clone();
        result.combine(other, |a, b| a & b);
        result
    }

    /// Returns whether the sets have a slot in common.
    #[must_use]
    pub fn intersects(&self, other: &Self) -> bool {
        // Combine all 64-bit words of the intersection with OR, and test the result once. Returning
        // at the first nonzero word would cost a branch per word.
        let common = self.words().zip(other.words()).map(|(a, b)| a & b);
        common.fold(0, |any, word| any | word) != 0
    }

    /// Returns whether every slot of this set is in `other`.
    #[must_use]
    pub fn is_subset(&self, other: &Self) -> bool {
        self.words().zip(other.words()).all(|(a, b)| a & !b == 0)
    }

    /// Returns an iterator over the slots in ascending order.
    #[must_use]
    pub fn iter(&self) -> SlotIter<'_> {
        SlotIter { set: self, next: 0 }
    }

    /// Returns the ascending ranges of consecutive slots, as in CLUSTER NODES and CLUSTER SLOTS.
    #[must_use]
    pub fn ranges(&self) -> SlotRanges<'_> {
        SlotRanges { set: self, next: 0 }
    }

    fn combine(&mut self, other: &Self, operation: impl Fn(u8, u8) -> u8) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine = operation(*mine, *theirs);
        }
    }

    fn words(&self) -> impl Iterator<Item = u64> + '_ {
        self.0
            .as_chunks::<WORD_BYTES>()
            .0
            .iter()
            .map(|bytes| u64::from_le_bytes(*bytes))
    }

    /// Returns the first slot number at or after `from` that is in the set (`wanted` is `true`) or
    /// not in the set (`wanted` is `false`). Checks 64 slots at a time.
    fn find(&self, from: u16, wanted: bool) -> Option<u16> {
        let chunks = self.0.as_chunks::<WORD_BYTES>().0;
        let mut base = usize::from(from) / 64;
        let mut mask = u64::MAX << (from % 64);
        while let Some(bytes) = chunks.get(base) {
            let word = u64::from_le_bytes(*bytes);
            let hits = mask & if wanted { word } else { !word };
            if hits != 0 {
                let position = base * 64 + hits.trailing_zeros() as usize;
                return u16::try_from(position).ok();
            }
            mask = u64::MAX;
            base += 1;
        }
        None
    }
}

impl Default for SlotSet {
    fn default() -> Self {
        Self::new()
    }
}

/// An iterator over the slots of a [`SlotSet`], in ascending order.
#[derive(Clone, Debug)]
pub struct SlotIter<'a> {
    set: &'a SlotSet,
    next: u16,
}

impl Iterator for SlotIter<'_> {
    type Item = Slot;

    fn next(&mut self) -> Option<Slot> {
        let slot = Slot::new(self.set.find(self.next, true)?)?;
        self.next = slot.get() + 1;
        Some(slot)
    }
}

impl FusedIterator for SlotIter<'_> {}

/// An iterator over the ranges of consecutive slots in a [`SlotSet`], in ascending order.
#[derive(Clone, Debug)]
pub struct SlotRanges<'a> {
    set: &'a SlotSet,
    next: u16,
}

impl Iterator for SlotRanges<'_> {
    type Item = RangeInclusive<Slot>;

    fn next(&mut self) -> Option<Self::Item> {
        let start = Slot::new(self.set.find(self.next, true)?)?;
        let after = self.set.find(start.get(), false).unwrap_or(SLOT_COUNT);
        self.next = after;
        Some(start..=Slot::new(after - 1)?)
    }
}

impl FusedIterator for SlotRanges<'_> {}

impl<'a> IntoIterator for &'a SlotSet {
    type Item = Slot;
    type IntoIter = SlotIter<'a>;

    fn into_iter(self) -> SlotIter<'a> {
        self.iter()
    }
}

impl FromIterator<Slot> for SlotSet {
    fn from_iter<I: IntoIterator<Item = Slot>>(slots: I) -> Self {
        let mut set = Self::new();
        set.extend(slots);
        set
    }
}

impl Extend<Slot> for SlotSet {
    fn extend<I: IntoIterator<Item = Slot>>(&mut self, slots: I) {
        for slot in slots {
            self.insert(slot);
        }
    }
}

impl FromIterator<RangeInclusive<Slot>> for SlotSet {
    fn from_iter<I: IntoIterator<Item = RangeInclusive<Slot>>>(ranges: I) -> Self {
        let mut set = Self::new();
        for range in ranges {
            set.insert_range(range);
        }
        set
    }
}
