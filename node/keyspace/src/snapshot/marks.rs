//! Entry marks, which make a snapshot skip entries that it must not write.
//!
//! Only entries that the traversal has not reached are marked, and the traversal clears each mark,
//! so none remain after a complete snapshot. An aborted snapshot leaves its marks in place, which
//! makes aborting free: the next snapshot uses a different number and ignores the old marks.

use crate::database::Database;

/// The mark of an unmarked entry.
pub(crate) const NONE: u8 = 0;

/// Allocates the mark numbers for successive snapshots.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// The highest mark that entries may still have.
    last: u8,
}

impl Marks {
    /// Returns a mark that no entry has.
    ///
    /// After 255 consecutive aborted snapshots the numbers run out, and this clears the marks of
    /// all entries in a full scan.
    pub(crate) fn begin(&mut self, databases: &[Database]) -> u8 {
        self.last = self.last.checked_add(1).unwrap_or_else(|| {
            let entries = databases.iter().flat_map(Database::entries);
            entries.for_each(|entry| entry.set_mark(NONE));
            1
        });
        self.last
    }

    /// Records the end of a snapshot. A complete snapshot has cleared all marks.
    pub(crate) const fn end(&mut self, complete: bool) {
        if complete {
            self.last = NONE;
        }
    }

    /// Returns `true` if any entry may still be marked.
    pub(crate) const fn may_be_left(&self) -> bool {
        self.last != NONE
    }
}
