//! Stream metadata, and the computation of a consumer group's `entries-read` and `lag`.
//!
//! `entries-read` counts all entries ever added to the stream up to the group's last delivered ID,
//! including entries that were removed later. It is normally incremented for each entry read.
//!
//! If entries were removed before the group read them, incrementing would leave them uncounted. The
//! counter then becomes unknown. It becomes known again when the group reaches the stream's first
//! or last entry, whose position can be computed from the stream's metadata.

use super::group::Group;
use super::id::{self, StreamId};

/// The metadata of a stream.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Metadata {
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

impl Metadata {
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

    /// Returns the new `entries-read` counter of `group` after the entry `id` is delivered to it,
    /// or `None` if the counter is unknown. `id` must be the group's next unread entry.
    pub(super) fn count_read(&self, group: &Group, id: StreamId) -> Option<u64> {
        let read = match self.valid_counter(group) {
            // A wrong `ENTRIESREAD` must not grow into a counter that no client could set again.
            Some(read) if read < self.entries_added => Some(read + 1),
            _ => self.entries_up_to(id),
        };
        // The counter is replicated as an `ENTRIESREAD` argument, which replicas parse as an `i64`.
        // Treat a larger value as unknown, because replicas would reject it.
        read.filter(|read| i64::try_from(*read).is_ok())
    }

    /// Returns the group's stored `entries-read` counter if it is still reliable. Returns `None` if
    /// entries that the group has not read may have been trimmed or deleted.
    fn valid_counter(&self, group: &Group) -> Option<u64> {
        let trimmed = group.last_id < self.first_id;
        let deleted = self.max_deleted_id != id::MIN && group.last_id <= self.max_deleted_id;
        group.entries_read.filter(|_| !trimmed && !deleted)
    }

    /// Returns the number of entries that were ever added with an ID of at most `id`, including
    /// deleted ones. The metadata determines this number only in these cases:
    ///
    /// - `id` is the stream's last ID.
    /// - The stream is empty, and `id` is below its last ID.
    /// - `id` is at or before the first entry, and `XDEL` has deleted nothing after that entry.
    ///
    /// Returns `None` if the number is unknown.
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
