//! Long strings on their way into payloads of DUMP.

use bytes::Bytes;
use shoal_rdb::dump::LongString;
use shoal_slots::UnixMillis;

use super::PORTABLE_VERSION;
use crate::entry::{Entry, View};
use crate::keyspace::{Access, Keyspace};
use crate::value::Value;

/// The payload of a long string, while it is made. It shares the string with its key: a client that changes the key meanwhile
/// changes a copy, and the work is in vain.
#[derive(Debug)]
pub struct Packing(LongString);

impl Packing {
    /// Works through a quarter of a megabyte. Returns whether more is left.
    pub fn go_on(&mut self) -> bool {
        self.0.go_on()
    }

    /// The pieces of the payload, if the entry still has the string that was packed.
    pub(crate) fn payload_of(self, entry: &Entry) -> Option<[Bytes; 3]> {
        let is_same = core::ptr::eq(long_string(entry)?, self.0.text());
        is_same.then(|| self.0.finish())
    }
}

impl Keyspace {
    /// The length of the string at a key, if that is too long to live inside its entry. Changes nothing, counts nothing.
    #[must_use]
    pub fn long_string_len(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<usize> {
        let place = self.locate(Access::plain(db, now), key);
        long_string(self.entry(place)?).map(<[u8]>::len)
    }

    /// Begins the payload of a long string, for a DUMP that is to come. `None` if the key has none.
    #[must_use]
    pub fn begin_packing(&mut self, db: usize, key: &[u8], now: UnixMillis) -> Option<Packing> {
        let place = self.locate(Access::plain(db, now), key);
        // The value stays what it is, so no watcher is told.
        let text = self.databases.edit(place, |entry| match entry.boxed_mut() {
            Some(Value::String(text)) => Some(text.share()),
            _ => None,
        });
        Some(Packing(LongString::new(text??, PORTABLE_VERSION)))
    }

    /// Gives what was packed to the next DUMP, if that is about the same string. `None` ends the offer.
    pub fn offer_packed(&mut self, packing: Option<Packing>) {
        self.packed = packing.map(Box::new);
    }
}

fn long_string(entry: &Entry) -> Option<&[u8]> {
    match entry.view() {
        View::Boxed(Value::String(text)) => Some(text),
        _ => None,
    }
}
