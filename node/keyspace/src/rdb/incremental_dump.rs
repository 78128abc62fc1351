//! Incremental serialization of long strings for `DUMP`.

use bytes::Bytes;
use shoal_rdb::dump::LongString;
use shoal_slots::UnixMillis;

use super::PORTABLE_VERSION;
use crate::access::Access;
use crate::entry::{Entry, View};
use crate::keyspace::Keyspace;
use crate::value::Value;

/// The partly built `DUMP` payload of a long string.
///
/// The string's buffer is shared with the keyspace, copy-on-write. If a client modifies the string
/// before `DUMP` runs, this payload is stale and is discarded.
#[derive(Debug)]
pub struct IncrementalDump(LongString);

impl IncrementalDump {
    /// Processes the next 256 KiB of the string. Returns `true` if more remains.
    pub fn advance(&mut self) -> bool {
        self.0.step()
    }

    /// Finishes the `DUMP` payload and returns it as three buffers to be concatenated. Returns
    /// `None` if `entry` no longer holds the string that was serialized.
    pub(crate) fn payload_of(self, entry: &Entry) -> Option<[Bytes; 3]> {
        let is_same = core::ptr::eq(long_string(entry)?, self.0.text());
        is_same.then(|| self.0.finish())
    }
}

impl Keyspace {
    /// Returns the length of the string at `key`, if it is too long to be stored inside its entry.
    /// Has no side effects, even on statistics.
    #[must_use]
    pub fn long_string_len(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<usize> {
        let location = self.locate(Access::plain(db, now), key);
        long_string(self.entry(location)?).map(<[u8]>::len)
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
        // `Text::share` needs mutable access to the entry, but does not change the value. Snapshots,
        // `WATCH` and client tracking must not see a modification.
        let database = self.databases.for_relocation(db)?;
        let text = database.edit(location.table, location.position?, |entry| {
            match entry.boxed_mut() {
                Some(Value::String(text)) => Some(text.share()),
                _ => None,
            }
        });
        Some(IncrementalDump(LongString::new(text??, PORTABLE_VERSION)))
    }

    /// Provides a payload that was serialized in advance, which the next `DUMP` of the same string
    /// then returns. `None` discards the stored payload.
    pub fn set_prepared_dump(&mut self, dump: Option<IncrementalDump>) {
        self.prepared_dump = dump.map(Box::new);
    }
}

fn long_string(entry: &Entry) -> Option<&[u8]> {
    match entry.view() {
        View::Boxed(Value::String(text)) => Some(text),
        _ => None,
    }
}
