//! Incremental serialization of long strings for `DUMP`.

use bytes::Bytes;
use shoal_rdb::dump::LongString;

use super::PORTABLE_VERSION;
use crate::entry::Entry;

/// The partly built `DUMP` payload of a long string.
///
/// The string's buffer is shared with the keyspace, copy-on-write. If a client modifies the string
/// before `DUMP` runs, this payload is stale and is discarded.
#[derive(Debug)]
pub struct IncrementalDump(LongString);

impl IncrementalDump {
    pub(crate) fn new(text: Bytes) -> Self {
        Self(LongString::new(text, PORTABLE_VERSION))
    }

    /// Processes the next 256 KiB of the string. Returns `true` if more remains.
    pub fn advance(&mut self) -> bool {
        self.0.step()
    }

    /// Finishes the `DUMP` payload and returns it as three buffers to be concatenated. Returns
    /// `None` if `entry` no longer holds the string that was serialized.
    pub(crate) fn payload_of(self, entry: &Entry) -> Option<[Bytes; 3]> {
        let is_same = core::ptr::eq(entry.long_string()?, self.0.text());
        is_same.then(|| self.0.finish())
    }
}
