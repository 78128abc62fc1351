//! Snapshot marks: a byte in each entry that makes a snapshot skip the entry.
//!
//! Each snapshot has a number. An entry is marked with that number if it was created after the
//! snapshot began, or was written ahead of the snapshot's traversal because it was about to change.
//!
//! Only entries that the traversal has not reached are marked, and the traversal clears each mark,
//! so none remain after a complete snapshot. An aborted snapshot leaves its marks in place, so
//! aborting needs no scan. The next snapshot uses a different number and ignores the old marks.

use crate::database::Database;

/// The mark of an unmarked entry.
pub(crate) const NONE: u8 = 0;

/// Allocates the mark numbers for successive snapshots.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// The number of the latest snapshot. No entry has a higher mark. Reset to `NONE` when a
    /// snapshot completes.
    last: u8,
}

impl Marks {
    /// Returns the number for a new snapshot, which no entry has as its mark yet.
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

    /// Records the end of a snapshot. If it was complete, it has cleared the marks of all entries,
    /// so the numbering starts over.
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
