//! The `SLOTSRANGE first last [first last …]` arguments of `MIGRATESLOTS` and `SYNCSLOTS`.

use alloc::string::ToString;
use alloc::vec::Vec;

use shoal_resp::{Args, canonical_integer};
use shoal_slots::{Slot, SlotSet};

/// An invalid list of slot ranges. The texts are Valkey's error replies.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RangeError {
    /// The list is empty.
    #[error("No slot ranges specified")]
    Empty,
    /// The last range has no end.
    #[error("No end slot for final slot range")]
    NoEnd,
    /// An argument is not a slot.
    #[error("Invalid or out of range slot")]
    InvalidSlot,
    /// The first slot of a range is greater than its last.
    #[error("Start slot number {0} is greater than end slot number {1}.")]
    Reversed(Slot, Slot),
    /// A range, given by its first and last slot, overlaps an earlier range.
    #[error("Slot range {0}-{1} overlaps with previous range {2}-{3}.")]
    Overlap(Slot, Slot, Slot, Slot),
}

/// Parses pairs of slots from the start of `args`, up to the first argument that is not a number.
/// Returns the slots and the remaining arguments.
///
/// ```
/// use shoal_migration::{Args, parse_slot_ranges};
///
/// let args: [&[u8]; 5] = [b"0", b"9", b"20", b"20", b"NODE"];
/// let (slots, rest) = parse_slot_ranges(Args::from_slices(&args)).unwrap();
/// assert_eq!((slots.len(), rest.len()), (11, 1));
/// ```
///
/// # Errors
/// Returns an error if there is no range, or if a range is invalid or overlaps another.
pub fn parse_slot_ranges(mut args: Args<'_>) -> Result<(SlotSet, Args<'_>), RangeError> {
    let mut slots = SlotSet::new();
    let mut earlier: Vec<(Slot, Slot)> = Vec::new();
    while let Some(first) = args.first().filter(|arg| canonical_integer(arg).is_some()) {
        let first = parse_slot(first)?;
        let last = parse_slot(args.get(1).ok_or(RangeError::NoEnd)?)?;
        if first > last {
            return Err(RangeError::Reversed(first, last));
        }
        // Search the earlier ranges only after an overlap is known, to keep parsing linear.
        let mut range = (first.get()..=last.get()).filter_map(Slot::new);
        if let Some(shared) = range.find(|slot| !slots.insert(*slot))
            && let Some(&(start, end)) = earlier.iter().find(|it| (it.0..=it.1).contains(&shared))
        {
            return Err(RangeError::Overlap(first, last, start, end));
        }
        earlier.push((first, last));
        args = args.slice(2..);
    }
    if earlier.is_empty() {
        return Err(RangeError::Empty);
    }
    Ok((slots, args))
}

fn parse_slot(arg: &[u8]) -> Result<Slot, RangeError> {
    let number = canonical_integer(arg).and_then(|number| u16::try_from(number).ok());
    number.and_then(Slot::new).ok_or(RangeError::InvalidSlot)
}

/// Appends `SLOTSRANGE` and the ranges of `slots` to `args`.
pub(crate) fn push_slot_ranges(slots: &SlotSet, args: &mut Vec<Vec<u8>>) {
    args.push(b"SLOTSRANGE".into());
    for range in slots.ranges() {
        args.extend([range.start(), range.end()].map(|slot| slot.to_string().into_bytes()));
    }
}
