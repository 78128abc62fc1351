//! The preparation of the next command. See [`CallState`](crate::call_state::CallState).

use bytes::Bytes;
use shoal_slots::UnixMillis;

use super::Keyspace;
use crate::access::Access;
use crate::entry::Entry;
use crate::rdb::{IncrementalDump, IncrementalRestore, RestoreError};
use crate::room::{Room, Shortage};
use crate::value::Value;

#[doc(hidden)]
impl Keyspace {
    /// Limits the memory that each later command may allocate, unless it comes from a primary.
    #[inline]
    pub const fn set_room(&mut self, room: Room) {
        self.room = room;
    }

    /// Limits the memory of the commands from a primary. The caller must run a command that has
    /// [failed](Self::needed_room) again, with `usize::MAX`.
    #[inline]
    pub const fn set_replicated_room(&mut self, bytes: usize) {
        (self.replicated_room, self.call.shortage) = (bytes, None);
    }

    /// Returns the bytes that the current command needs, if it has failed for lack of room. It has
    /// then changed nothing.
    #[must_use]
    pub fn needed_room(&self) -> Option<Shortage> {
        self.call.shortage
    }

    /// Sets whether accesses leave the LRU or LFU data of keys unchanged (`CLIENT NO-TOUCH`).
    #[inline]
    pub const fn set_no_touch(&mut self, no_touch: bool) {
        self.call.no_touch = no_touch;
    }

    /// Sets whether the client of the next commands may continue a `SCAN` on another node.
    #[doc(hidden)]
    #[inline]
    pub const fn set_checks_scans(&mut self, checks_scans: bool) {
        self.checks_scans = checks_scans;
    }

    /// Closes the empty databases from the number `limit` on, or reopens all for `None`.
    #[doc(hidden)]
    pub const fn limit_databases(&mut self, limit: Option<usize>) {
        self.database_limit = limit;
    }

    /// Returns whether the database `db` exists, and [`Self::limit_databases`] has not closed it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_database_open(&self, db: usize) -> bool {
        let is_below_limit = self.database_limit.is_none_or(|limit| db < limit);
        db < self.database_count() && (is_below_limit || self.db_size(db) > 0)
    }

    /// Lets the next commands store a large string by referencing `input` instead of copying from
    /// it. `input` is the buffer that holds the commands' arguments. Pass `None` to release the
    /// buffer.
    ///
    /// A stored string keeps the whole buffer alive, so the copy is avoided only if the string
    /// makes up nearly all of the buffer. Sharing is worthwhile only for buffers of several
    /// megabytes.
    pub fn share_input(&mut self, input: Option<Bytes>) {
        self.payloads.share_input(input);
    }

    /// Lets the next commands store large `arguments` without copying them. Use this in addition to
    /// [`Self::share_input`] for arguments that have their own allocations.
    pub fn share_arguments(&mut self, arguments: impl Iterator<Item = Bytes>) {
        self.payloads.share_arguments(arguments);
    }

    /// Lets the next command omit its reply if that is a long bulk string of at most `len_max`
    /// bytes. Call [`Self::take_shared_reply`] after the command, and send the returned string.
    #[inline]
    pub const fn allow_shared_reply(&mut self, len_max: usize) {
        self.call.allow_shared_reply(len_max);
    }

    /// Returns the string that the last command did not write to its reply, if any. The string
    /// shares the memory of a stored value. Ends the effect of [`Self::allow_shared_reply`].
    #[inline]
    pub const fn take_shared_reply(&mut self) -> Option<Bytes> {
        self.call.take_shared_reply()
    }

    /// Like [`Self::take_shared_reply`], and also ends the effect of [`Self::set_no_touch`].
    #[inline]
    pub fn end_command(&mut self) -> Option<Bytes> {
        core::mem::take(&mut self.call).take_shared_reply()
    }

    /// Lets the next command omit long strings of `len_max` bytes in total from an array reply.
    /// Call [`Self::take_shared_elements`] after the command.
    #[inline]
    pub const fn allow_shared_elements(&mut self, len_max: usize) {
        self.payloads.elements.room = len_max;
    }

    /// Returns the strings that the last command omitted, each with the offset in the reply buffer
    /// at which it must be sent. Ends the effect of [`Self::allow_shared_elements`].
    #[inline]
    pub fn take_shared_elements(&mut self) -> Vec<(usize, Bytes)> {
        core::mem::take(&mut self.payloads.elements).strings
    }

    /// Returns the length of the string at `key`, if it is too long to be stored inside its entry.
    /// Has no side effects, even on statistics.
    #[must_use]
    pub fn long_string_len(&self, db: usize, key: &[u8], _now: UnixMillis) -> Option<usize> {
        self.tables.get(db, key)?.long_string().map(<[u8]>::len)
    }

    /// Starts serializing the long string at `key`, if there is one, for an upcoming `DUMP`.
    #[must_use]
    pub fn begin_dump(
        &mut self,
        db: usize,
        key: &[u8],
        now: UnixMillis,
    ) -> Option<IncrementalDump> {
        let location = self.locate(Access::plain(db, now), key);
        crate::rdb::admit_dump(self.entry(location)?, self.room).ok()?;
        // `Text::share` needs mutable access to the entry, but does not change the value.
        // Snapshots, `WATCH` and client tracking must not see a modification.
        let database = self.tables.for_maintenance().0.for_relocation(db)?;
        let text = database.edit(location.table, location.position?, |entry| {
            match entry.boxed_mut() {
                Some(Value::String(text)) => Some(text.share()),
                _ => None,
            }
        });
        text?.map(IncrementalDump::new)
    }

    /// Provides a payload that was serialized in advance, which the next `DUMP` of the same string
    /// then returns. `None` discards the stored payload.
    pub fn set_prepared_dump(&mut self, dump: Option<IncrementalDump>) {
        self.payloads.dump = dump.map(Box::new);
    }

    /// Starts deserializing a `DUMP` payload for an upcoming `RESTORE`. Returns `None` if the
    /// payload is invalid; `RESTORE` then reports the error.
    #[must_use]
    pub fn begin_restore(&self, payload: &[u8]) -> Option<IncrementalRestore> {
        IncrementalRestore::new(payload, self.options.string_len_max, self.room, self).ok()
    }

    /// Deserializes about 1000 more elements. Returns `true` if more may remain.
    pub fn advance_restore(&self, restore: &mut IncrementalRestore) -> bool {
        restore.advance(self.edit_context())
    }

    /// Provides a value that was deserialized in advance, which the next `RESTORE` of the same
    /// payload then uses. `None` discards the stored value.
    pub fn set_prepared_restore(&mut self, restore: Option<IncrementalRestore>) {
        let old = core::mem::replace(&mut self.payloads.restore, restore);
        if let Some(value) = old.and_then(IncrementalRestore::into_collection) {
            self.lazy_free_queue_mut().lazy_free_value(value);
        }
    }

    /// Creates an entry from a `DUMP` payload. If the same payload was deserialized in advance and
    /// passed to [`Self::set_prepared_restore`], uses that result. Otherwise, the payload's strings
    /// may have `len_max` bytes.
    pub(crate) fn restore_entry(
        &mut self,
        key: &[u8],
        payload: &[u8],
        expiry: Option<i64>,
        len_max: usize,
        room: Room,
    ) -> Result<Entry, RestoreError> {
        let prepared = self.payloads.restore.take_if(|it| it.is_of(payload));
        let restore = match prepared.filter(|it| !it.is_worth_repeating(room)) {
            Some(prepared) => prepared,
            None => IncrementalRestore::new(payload, len_max, room, self)?,
        };
        restore.finish(key, expiry, self.edit_context())
    }
}
