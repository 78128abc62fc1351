//! The text format of slot ranges in CLUSTER NODES and nodes.conf: `5`, `0-5460` or `0-5460 7000`.

use core::fmt;
use core::ops::RangeInclusive;
use core::str::FromStr;

use crate::set::SlotSet;
use crate::slot::Slot;

/// An error from parsing a list of slots.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum ParseSlotsError {
    /// An entry is neither a number nor two numbers joined by `-`.
    #[error("expected a slot number or a range such as 0-5460")]
    NotANumber,
    /// A number is 16384 or more.
    #[error("slot number out of range")]
    OutOfRange,
    /// A range ends before it starts.
    #[error("slot range ends before it starts")]
    Backwards,
}

/// Parses one slot (`5`) or range (`0-5460`), as written in nodes.conf and CLUSTER NODES.
///
/// # Errors
/// Returns [`ParseSlotsError`] if the text is malformed, out of range or a reversed range.
pub fn parse_range(text: &str) -> Result<RangeInclusive<Slot>, ParseSlotsError> {
    let (start, end) = text.split_once('-').unwrap_or((text, text));
    let (start, end) = (parse_slot(start)?, parse_slot(end)?);
    if start <= end {
        Ok(start..=end)
    } else {
        Err(ParseSlotsError::Backwards)
    }
}

/// Parses a slot number. Unlike `str::parse`, rejects a leading plus sign.
fn parse_slot(text: &str) -> Result<Slot, ParseSlotsError> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return Err(ParseSlotsError::NotANumber);
    }
    text.parse()
        .ok()
        .and_then(Slot::new)
        .ok_or(ParseSlotsError::OutOfRange)
}

impl FromStr for Slot {
    type Err = ParseSlotsError;

    /// Parses a slot number. To hash a key, use [`Slot::of_key`].
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse_slot(text)
    }
}

impl TryFrom<u16> for Slot {
    type Error = ParseSlotsError;

    fn try_from(number: u16) -> Result<Self, ParseSlotsError> {
        Self::new(number).ok_or(ParseSlotsError::OutOfRange)
    }
}

impl FromStr for SlotSet {
    type Err = ParseSlotsError;

    /// Parses ranges separated by spaces or commas. Ranges may overlap.
    fn from_str(text: &str) -> Result<Self, ParseSlotsError> {
        let parts = text.split([' ', ',']).filter(|part| !part.is_empty());
        parts.map(parse_range).collect()
    }
}

impl fmt::Display for SlotSet {
    /// Writes ranges separated by spaces, such as `0-5460 7000`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, range) in self.ranges().enumerate() {
            if position > 0 {
                f.write_str(" ")?;
            }
            write!(f, "{}", range.start())?;
            if range.start() != range.end() {
                write!(f, "-{}", range.end())?;
            }
        }
        Ok(())
    }
}

impl fmt::Debug for SlotSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SlotSet({self})")
    }
}
