//! Snapshot marks: a byte in each entry that makes a snapshot skip the entry.
//!
//! Each snapshot has a number, and marks an entry by storing that number in the byte. Two kinds of
//! entries are marked:
//!
//! - entries that were created after the snapshot began;
//! - entries that were written early, because they were about to change.
//!
//! An entry is marked only if the snapshot's traversal has not reached it yet. The traversal clears
//! each mark that it passes, so none remain after a complete snapshot.
//!
//! An aborted snapshot leaves its marks in place, so aborting needs no scan. The next snapshot uses
//! a different number and ignores the old marks.

use crate::database::Database;

/// The value of an entry's mark byte when no snapshot has marked the entry to be skipped.
pub(crate) const NONE: u8 = 0;

/// Assigns a number to each snapshot. A snapshot stores its number in the entries that it must
/// skip, which is called marking them.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// The number of the latest snapshot, and so the highest mark that any entry can have. A
    /// snapshot that completes has cleared all marks, and resets this field to `NONE`.
    last: u8,
}

impl Marks {
    /// Returns the number with which a new snapshot marks the entries that it must skip. No entry
    /// has this mark yet.
    ///
    /// Each aborted snapshot uses up one number. After 255 aborts in a row, this method scans the
    /// whole keyspace to clear all marks, and starts again at 1.
    pub(crate) fn begin(&mut self, databases: &[Database]) -> u8 {
        self.last = self.last.checked_add(1).unwrap_or_else(|| {
            let entries = databases.iter().flat_map(Database::entries);
            entries.for_each(|entry| entry.set_mark(NONE));
            1
        });
        self.last
    }

    /// Records the end of a snapshot. A complete snapshot has cleared the marks of all entries, so
    /// all snapshot numbers can be used again.
    pub(crate) const fn end(&mut self, complete: bool) {
        if complete {
            self.last = NONE;
        }
    }

    /// Returns `true` if entries may still have marks from a running or aborted snapshot.
    pub(crate) const fn may_be_left(&self) -> bool {
        self.last != NONE
    }
}
