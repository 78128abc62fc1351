//! The counters of a stream, and the `entries-read` and `lag` of consumer groups derived from them.
//!
//! A group's `entries-read` is the number of entries ever added up to its last delivered ID,
//! including removed ones. It can be incremented only while no unread entry has been removed.
//! Otherwise it is unknown until the group reaches a position where it can be derived again.

use super::group::Group;
use super::id::{self, StreamId};

/// The metadata of a stream.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Numbers {
    /// Number of entries.
    pub(crate) length: u64,
    /// The ID of the first entry, or 0-0 if the stream is empty.
    pub(crate) first_id: StreamId,
    /// The last ID that was assigned to an entry.
    pub(crate) last_id: StreamId,
    /// The highest ID of a deleted entry. Trimming does not update it.
    pub(crate) max_deleted_id: StreamId,
    /// Number of entries ever added.
    pub(crate) entries_added: u64,
}

impl Numbers {
    /// Returns the number of entries that a group has yet to read, if it is known.
    pub(crate) fn lag(&self, group: &Group) -> Option<i64> {
        if self.entries_added == 0 || self.length == 0 {
            return Some(0);
        }
        let read = self
            .valid_counter(group)
            .or_else(|| self.entries_up_to(group.last_id))?;
        Some(self.entries_added.wrapping_sub(read).cast_signed())
    }

    /// Returns the `entries-read` of a group after it reads `id`, its next entry.
    pub(super) fn count_read(&self, group: &Group, id: StreamId) -> Option<u64> {
        let read = match self.valid_counter(group) {
            Some(read) => read.checked_add(1),
            None => self.entries_up_to(id),
        };
        // Replicas reject an `ENTRIESREAD` argument that does not fit a signed integer.
        read.filter(|read| i64::try_from(*read).is_ok())
    }

    /// Returns the `entries-read` of a group, unless entries that it has not read may have been
    /// trimmed or deleted.
    fn valid_counter(&self, group: &Group) -> Option<u64> {
        let trimmed = group.last_id < self.first_id;
        let deleted = self.max_deleted_id != id::MIN && group.last_id <= self.max_deleted_id;
        group.entries_read.filter(|_| !trimmed && !deleted)
    }

    /// Returns the number of entries ever added up to `id`. This is known only at the ends of the
    /// stream, and at its start only if no later entry was deleted.
    fn entries_up_to(&self, id: StreamId) -> Option<u64> {
        if self.entries_added == 0 {
            return Some(0);
        }
        if id == self.last_id || (self.length == 0 && id < self.last_id) {
            return Some(self.entries_added);
        }
        let whole = self.max_deleted_id == id::MIN || self.max_deleted_id < self.first_id;
        if id > self.last_id || id > self.first_id || !whole {
            return None;
        }
        let before_first = self.entries_added.wrapping_sub(self.length);
        Some(before_first.wrapping_add(u64::from(id == self.first_id)))
    }
}
