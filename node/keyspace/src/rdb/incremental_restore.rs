//! Incremental deserialization of `DUMP` payloads for `RESTORE`.
//!
//! A value is built in parts of about 1000 elements. A payload with duplicate elements is invalid.
//! Duplicates are detected during insertion into the collection, because checking the payload
//! beforehand could require sorting millions of elements.

use bytes::Bytes;
use shoal_rdb::dump::{DumpError, Parts};
use shoal_rdb::{Limits, RdbErrorKind, Value as RdbValue, VersionCheck};

use crate::encodings::context::EditContext;
use crate::entry::{Entry, Payload};
use crate::keyspace::Keyspace;
use crate::numbers::parse_int;
use crate::value::Value;

/// A partly deserialized `DUMP` payload. Valid only for the keyspace that created it.
#[derive(Debug)]
pub struct IncrementalRestore {
    parts: Parts,
    value: Option<PartialValue>,
    /// The error that ended deserialization.
    failure: Option<DumpError>,
    /// The footer (which includes the checksum) and the length of the payload. `RESTORE` compares
    /// them with its argument to check that this is the same payload.
    fingerprint: ([u8; FOOTER_LEN], usize),
}

/// Length of a payload's footer (RDB version and checksum) in bytes.
const FOOTER_LEN: usize = 10;

/// The part of a value that has been deserialized so far.
#[derive(Debug)]
enum PartialValue {
    Text(Bytes),
    Collection(Value),
}

impl IncrementalRestore {
    fn new(payload: &[u8], limits: &Limits, check: VersionCheck) -> Result<Self, DumpError> {
        let mut parts = Parts::with_version_check(payload, limits, check)?;
        parts.keep_extended_streams();
        Ok(Self {
            parts,
            value: None,
            failure: None,
            fingerprint: fingerprint_of(payload),
        })
    }

    /// Deserializes up to about 1000 more elements, or the whole value if it has a compact encoding
    /// such as a listpack. Returns `true` if more may remain.
    fn advance(&mut self, context: EditContext<'_>) -> bool {
        match self.take(context) {
            Ok(more) => more,
            Err(error) => {
                self.failure = Some(error);
                false
            }
        }
    }

    fn take(&mut self, context: EditContext<'_>) -> Result<bool, DumpError> {
        let Some(part) = self.parts.next()? else {
            return Ok(false);
        };
        let duplicate_error = match part {
            RdbValue::Hash(_) | RdbValue::TimedHash(_) => RdbErrorKind::DuplicateField,
            _ => RdbErrorKind::DuplicateMember,
        };
        let added = match &mut self.value {
            None => {
                self.value = from_first_part(part, context);
                self.value.is_some()
            }
            Some(PartialValue::Text(_)) => false,
            Some(PartialValue::Collection(value)) => value.load(part, context),
        };
        if added {
            Ok(!self.parts.is_empty())
        } else {
            Err(DumpError::BadFormat(duplicate_error))
        }
    }

    /// Converts the completely deserialized value to an entry.
    fn into_entry(self, key: &[u8], expiry: Option<i64>) -> Result<Entry, DumpError> {
        match (self.failure, self.value) {
            (Some(error), _) => Err(error),
            (None, Some(PartialValue::Text(text))) => Ok(entry_of_text(key, &text, expiry)),
            (None, Some(PartialValue::Collection(value))) => {
                Ok(Entry::of_value(key, value, expiry))
            }
            (None, None) => Err(DumpError::BadFormat(RdbErrorKind::EmptyAggregate)),
        }
    }
}

fn fingerprint_of(payload: &[u8]) -> ([u8; FOOTER_LEN], usize) {
    let fingerprint = payload.last_chunk().copied();
    (fingerprint.unwrap_or_default(), payload.len())
}

impl Keyspace {
    /// Starts deserializing a `DUMP` payload for an upcoming `RESTORE`. Returns `None` if the
    /// payload is invalid; `RESTORE` then reports the error.
    #[must_use]
    pub fn begin_restore(&self, payload: &[u8]) -> Option<IncrementalRestore> {
        IncrementalRestore::new(payload, &self.payload_limits(), self.options.version_check).ok()
    }

    /// Deserializes about 1000 more elements. Returns `true` if more may remain.
    pub fn advance_restore(&self, restore: &mut IncrementalRestore) -> bool {
        restore.advance(self.edit_context())
    }

    /// Provides a value that was deserialized in advance, which the next `RESTORE` of the same
    /// payload then uses. `None` discards the stored value.
    pub fn set_prepared_restore(&mut self, restore: Option<IncrementalRestore>) {
        let old = core::mem::replace(&mut self.prepared_restore, restore);
        if let Some(PartialValue::Collection(value)) = old.and_then(|old| old.value) {
            self.lazy_free_queue.lazy_free_value(value);
        }
    }

    /// Creates an entry from a `DUMP` payload. If the same payload was deserialized in advance and
    /// passed to [`Self::set_prepared_restore`], uses that result.
    pub(crate) fn restore_entry(
        &mut self,
        key: &[u8],
        payload: &[u8],
        expiry: Option<i64>,
    ) -> Result<Entry, DumpError> {
        let mut restore = match self
            .prepared_restore
            .take_if(|it| it.fingerprint == fingerprint_of(payload))
        {
            Some(prepared_restore) => prepared_restore,
            None => IncrementalRestore::new(
                payload,
                &self.payload_limits(),
                self.options.version_check,
            )?,
        };
        while restore.failure.is_none() && !restore.parts.is_empty() {
            restore.advance(self.edit_context());
        }
        restore.into_entry(key, expiry)
    }

    const fn payload_limits(&self) -> Limits {
        Limits {
            string_len_max: self.options.string_len_max as u64,
            verify_checksum: !self.options.skip_checksums,
        }
    }
}

/// Creates a string entry, which is integer-encoded if possible.
pub(super) fn entry_of_text(key: &[u8], text: &[u8], expiry: Option<i64>) -> Entry {
    let payload = parse_int(text).map_or(Payload::Bytes(text), Payload::Int);
    Entry::new(key, payload, expiry)
}

fn from_first_part(part: RdbValue, context: EditContext<'_>) -> Option<PartialValue> {
    if let RdbValue::String(text) = part {
        return Some(PartialValue::Text(text));
    }
    Value::from_rdb(part, context).map(PartialValue::Collection)
}
