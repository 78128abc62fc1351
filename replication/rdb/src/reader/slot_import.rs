//! Decoding of the records that Valkey 9 saves for unfinished atomic slot migrations.
//!
//! A record holds the name of the migration, the number of slot ranges, and the first and last slot
//! of each range. The keys imported so far are stored like all other keys.

use alloc::vec::Vec;

use super::{Reader, State, Step};
use crate::cursor::{Cursor, Stop};
use crate::error::RdbErrorKind;

/// Number of hash slots. Imports do not overlap, so this also limits the ranges in a file.
const SLOT_COUNT: u16 = 16384;
/// Maximum length in bytes of a migration's name. Valkey uses 40 bytes.
const NAME_LEN_MAX: u64 = 256;

/// An atomic slot migration that the server was importing when it saved the file.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct SlotImport {
    /// The name of the migration, at most 256 bytes long.
    pub name: Vec<u8>,
    /// The first and last slot of each range, with `first <= last < 16384`.
    pub ranges: Vec<(u16, u16)>,
}

/// The slot imports of one file.
#[derive(Debug, Default)]
pub(super) struct SlotImports {
    pub(super) complete: Vec<SlotImport>,
    /// Number of ranges that all records have declared so far. A record without ranges counts as
    /// one, which bounds the number of records.
    declared: u64,
}

impl Reader {
    /// Reads a slot import's opcode, name and number of ranges.
    pub(super) fn slot_import(&mut self) -> Result<Step, Stop> {
        let mut cursor = Cursor::new(self.input.as_slice(), NAME_LEN_MAX);
        cursor.byte()?;
        let name = cursor.string()?;
        let count_at = cursor.position();
        let count = cursor.number()?;
        let declared = self.slot_imports.declared.saturating_add(count.max(1));
        if declared > u64::from(SLOT_COUNT) {
            return Err(Stop::bad(RdbErrorKind::TooManyImportRanges, count_at));
        }
        let used = cursor.position();
        let name = self.input.consume(used, |bytes| name.to_vec(bytes))?;
        let ranges = Vec::new();
        self.slot_imports.declared = declared;
        self.state = State::SlotRanges(SlotImport { name, ranges }, count);
        Ok(Step::Continue)
    }

    /// Reads the next range of the current slot import, or stores the import if it is complete.
    pub(super) fn slot_range(&mut self) -> Result<Step, Stop> {
        let State::SlotRanges(import, left) = &mut self.state else {
            return Ok(Step::Continue);
        };
        if *left == 0 {
            self.slot_imports.complete.push(core::mem::take(import));
            self.state = State::Body;
            return Ok(Step::Continue);
        }
        let mut cursor = self.input.cursor();
        let (first, last) = (cursor.number()?, cursor.number()?);
        if first > last || last >= u64::from(SLOT_COUNT) {
            return Err(Stop::bad(RdbErrorKind::BadImportRange { first, last }, 0));
        }
        import.ranges.push((first as u16, last as u16));
        *left -= 1;
        let used = cursor.position();
        self.skip(used);
        Ok(Step::Continue)
    }
}
