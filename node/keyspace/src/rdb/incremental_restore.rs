//! Incremental deserialization of `DUMP` payloads for `RESTORE`.
//!
//! A value is built in parts of about 1000 elements. A payload with duplicate elements is invalid.
//! Duplicates are detected during insertion into the collection, because checking the payload
//! beforehand could require sorting millions of elements.

use core::panic::UnwindSafe;

use bytes::Bytes;
use shoal_rdb::dump::{DumpError, Parts};
use shoal_rdb::listpack::ListpackRef;
use shoal_rdb::{Limits, RdbErrorKind, Value as RdbValue};

use crate::encodings::context::EditContext;
use crate::encodings::hash::Hash;
use crate::encodings::list::List;
use crate::encodings::pack::Pack;
use crate::encodings::set::{Set, SetTable};
use crate::encodings::zset::Zset;
use crate::entry::{Entry, Payload};
use crate::extension::Extensions;
use crate::keyspace::Keyspace;
use crate::numbers::parse_int;
use crate::room::{Room, Shortage};
use crate::value::Value;

/// A partly deserialized `DUMP` payload. Valid only for the keyspace that created it.
#[derive(Debug)]
pub struct IncrementalRestore {
    parts: Parts,
    extensions: Extensions,
    value: Option<PartialValue>,
    /// The error that ended deserialization.
    failure: Option<DumpError>,
    /// The footer (which includes the checksum) and the length of the payload. `RESTORE` compares
    /// them with its argument to check that this is the same payload.
    fingerprint: ([u8; FOOTER_LEN], usize),
    len_max: usize,
    room: Room,
    /// The bytes of the elements that were discarded for lack of room. Deserialization continues, to
    /// find the size of the whole value.
    discarded: usize,
}

// This trait is part of the released interface. The compiler cannot derive it, because the value of
// an extension is a trait object. The restore owns that value.
impl UnwindSafe for IncrementalRestore {}

/// The reason why a payload is not restored.
#[derive(Clone, Copy, Debug)]
pub(crate) enum RestoreError {
    Invalid(DumpError),
    NoRoom(Shortage),
}

/// Length of a payload's footer (RDB version and checksum) in bytes.
const FOOTER_LEN: usize = 10;
/// LZF encodes at most 264 bytes in three. A payload that declares more is invalid.
const LZF_RATIO_MAX: u64 = 88;

/// The part of a value that has been deserialized so far.
#[derive(Debug)]
enum PartialValue {
    Text(Bytes),
    Collection(Value),
}

impl IncrementalRestore {
    /// Starts deserializing a payload whose strings may have `len_max` bytes.
    pub(crate) fn new(
        payload: &[u8],
        len_max: usize,
        room: Room,
        keyspace: &Keyspace,
    ) -> Result<Self, RestoreError> {
        // The decoder copies the payload, and decompresses a string before that is stored.
        room.admit(payload.len(), payload.len())
            .map_err(RestoreError::NoRoom)?;
        let options = keyspace.options();
        let limits = Limits {
            string_len_max: len_max.min(room.total() / 2) as u64,
            verify_checksum: !options.skip_checksums,
        };
        let mut parts = Parts::with_version_check(payload, &limits, options.version_check)
            .map_err(RestoreError::Invalid)?;
        parts.keep_extended_streams();
        parts.keep_module_values();
        Ok(Self {
            parts,
            extensions: keyspace.extensions().clone(),
            value: None,
            failure: None,
            fingerprint: fingerprint_of(payload),
            len_max,
            room,
            discarded: 0,
        })
    }

    /// Deserializes up to about 1000 more elements, or the whole value if it has a compact encoding
    /// such as a listpack. Returns `true` if more may remain.
    pub(crate) fn advance(&mut self, context: EditContext<'_>) -> bool {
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
        let error = match &part {
            RdbValue::Module(value)
                if self.extensions.type_names().any(|it| it == value.name()) =>
            {
                RdbErrorKind::BadModuleValue(value.name())
            }
            RdbValue::Module(value) => RdbErrorKind::Module(value.name()),
            RdbValue::Hash(_) | RdbValue::TimedHash(_) => RdbErrorKind::DuplicateField,
            _ => RdbErrorKind::DuplicateMember,
        };
        let added = match &mut self.value {
            None => {
                let remaining = if self.discarded == 0 {
                    self.parts.remaining_hint()
                } else {
                    0
                };
                self.value = from_first_part(part, remaining, context, &self.extensions);
                self.value.is_some()
            }
            Some(PartialValue::Text(_)) => false,
            Some(PartialValue::Collection(value)) => value.load(part, context),
        };
        let (size, payload_len) = (self.size(), self.fingerprint.1);
        if self.discarded > 0 || self.room.admit(size, payload_len).is_err() {
            (self.value, self.discarded) = (None, self.discarded + size);
        }
        if added {
            Ok(!self.parts.is_empty())
        } else {
            Err(DumpError::BadFormat(error))
        }
    }

    fn size(&self) -> usize {
        match &self.value {
            None => 0,
            Some(PartialValue::Text(text)) => text.len(),
            Some(PartialValue::Collection(value)) => value.heap_bytes(),
        }
    }

    /// Returns the stored and the temporary bytes that the value needs, if they did not fit.
    fn unmet_need(&self) -> Option<(usize, usize)> {
        match self.failure {
            Some(DumpError::BadFormat(RdbErrorKind::StringTooLong { len, .. }))
                if len <= self.len_max as u64
                    && len / LZF_RATIO_MAX <= self.fingerprint.1 as u64 =>
            {
                Some((self.discarded + self.size() + len as usize, len as usize))
            }
            _ => (self.discarded > 0).then_some((self.discarded, self.fingerprint.1)),
        }
    }

    /// Returns whether the value has lacked room, but would fit into `room`.
    pub(crate) fn is_worth_repeating(&self, room: Room) -> bool {
        self.unmet_need()
            .is_some_and(|(stored, temporary)| room.admit(stored, temporary).is_ok())
    }

    /// Returns `true` if `payload` is the payload that is being deserialized.
    pub(crate) fn is_of(&self, payload: &[u8]) -> bool {
        self.fingerprint == fingerprint_of(payload)
    }

    /// Returns the elements that were deserialized so far, unless the value is a string.
    pub(crate) fn into_collection(self) -> Option<Value> {
        match self.value? {
            PartialValue::Collection(value) => Some(value),
            PartialValue::Text(_) => None,
        }
    }

    /// Deserializes the rest of the value, and converts it to an entry.
    pub(crate) fn finish(
        mut self,
        key: &[u8],
        expiry: Option<i64>,
        context: EditContext<'_>,
    ) -> Result<Entry, RestoreError> {
        while self.failure.is_none() && !self.parts.is_empty() {
            self.advance(context);
        }
        if let Some((stored, temporary)) = self.unmet_need() {
            self.room
                .admit(stored, temporary)
                .map_err(RestoreError::NoRoom)?;
        }
        match (self.failure, self.value) {
            (Some(error), _) => Err(RestoreError::Invalid(error)),
            (None, Some(PartialValue::Text(text))) => Ok(entry_of_text(key, &text, expiry)),
            (None, Some(PartialValue::Collection(value))) => {
                Ok(Entry::of_value(key, value, expiry))
            }
            (None, None) => Err(RestoreError::Invalid(DumpError::BadFormat(
                RdbErrorKind::EmptyAggregate,
            ))),
        }
    }
}

fn fingerprint_of(payload: &[u8]) -> ([u8; FOOTER_LEN], usize) {
    let fingerprint = payload.last_chunk().copied();
    (fingerprint.unwrap_or_default(), payload.len())
}

/// Creates a string entry, which is integer-encoded if possible.
pub(crate) fn entry_of_text(key: &[u8], text: &[u8], expiry: Option<i64>) -> Entry {
    let payload = parse_int(text).map_or(Payload::Bytes(text), Payload::Int);
    Entry::new(key, payload, expiry)
}

/// Starts a value. `remaining` estimates the number of elements in the later parts.
fn from_first_part(
    part: RdbValue,
    remaining: usize,
    context: EditContext<'_>,
    extensions: &Extensions,
) -> Option<PartialValue> {
    let options = context.options;
    let filled = |mut value: Value, part| value.load(part, context).then_some(value);
    let value = match part {
        RdbValue::String(text) => return Some(PartialValue::Text(text)),
        // `Parts` has validated these two completely, so the costly checks are not repeated.
        RdbValue::List(nodes) => Value::List(List::from_validated(&nodes, options)?),
        RdbValue::ZsetListpack(bytes) => {
            let pack = Pack::from_listpack(ListpackRef::parse(&bytes).ok()?);
            Value::Zset(Zset::from_validated(pack, context)?)
        }
        // The first part already needs a hash table. At its final size, it is never rehashed.
        RdbValue::Hash(ref pairs) if pairs.len() > options.hash_max_listpack_entries => {
            let mut hash = Hash::default();
            hash.reserve(pairs.len() + remaining, context);
            filled(Value::Hash(hash), part)?
        }
        RdbValue::Set(ref members)
            if remaining > 0
                && members.len()
                    > options
                        .set_max_intset_entries
                        .max(options.set_max_listpack_entries) =>
        {
            let table = SetTable::with_capacity(members.len() + remaining);
            filled(Value::Set(Set::Table(table)), part)?
        }
        part => Value::from_rdb(part, context, extensions)?,
    };
    Some(PartialValue::Collection(value))
}
