//! DUMP and RESTORE payloads.
//!
//! A payload is a value without its key, followed by a footer: the RDB version (2 bytes) and a
//! CRC-64 of all preceding bytes (8 bytes), both little-endian.

use alloc::borrow::Cow;
use alloc::vec::Vec;

#[doc(hidden)]
pub use crate::compat::dump::*;
pub use crate::long_string::LongString;
pub use crate::parts::Parts;

use crate::check::Unique;
use crate::crc64::Crc64;
use crate::cursor::Stop;
use crate::error::{DamagedValue, RdbErrorKind};
use crate::header::{Family, Header, VersionCheck};
use crate::item::Limits;
use crate::types::{VERSION_MAX, VERSION_WITH_EXTENDED_STREAMS, ValueType};
use crate::value::Value;
use crate::value_writer::ValueWriter;
use crate::writer::{VERSION_VALKEY, Writer, WriterConfig};

const FOOTER: usize = 10;

/// An error from reading a payload. `Display` prints the error message of RESTORE.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum DumpError {
    /// The footer is missing, or has an unsupported version or a wrong checksum.
    #[error("DUMP payload version or checksum are wrong")]
    VersionOrChecksum,
    /// The footer is valid, but the value cannot be decoded.
    #[error("Bad data format")]
    BadFormat(RdbErrorKind),
}

impl DumpError {
    pub(crate) const fn of(stop: Stop) -> Self {
        match stop {
            Stop::Incomplete => Self::BadFormat(RdbErrorKind::UnexpectedEnd),
            Stop::Bad(kind, _) => Self::BadFormat(kind),
        }
    }

    /// Returns the feature of a newer server that caused this error, such as a value type that this
    /// crate cannot represent, or an unsupported module type. Returns `None` if the error has
    /// another cause. `payload` must be the rejected payload.
    #[must_use]
    pub fn unsupported_feature(self, payload: &[u8]) -> Option<RdbErrorKind> {
        match self {
            Self::BadFormat(kind @ RdbErrorKind::Module(_)) => Some(kind),
            Self::BadFormat(kind) if version_of(payload) > Some(VERSION_MAX) => {
                Some(kind).filter(|kind| kind.is_unsupported())
            }
            _ => None,
        }
    }

    /// Describes the corrupt value that caused this error, for logging. `payload` must be the
    /// rejected payload. Returns `None` if the error is in the footer instead of the value.
    #[must_use]
    pub fn damage(self, payload: &[u8]) -> Option<DamagedValue> {
        let Self::BadFormat(kind) = self else {
            return None;
        };
        let form = payload.first().and_then(|id| ValueType::from_id(*id));
        Some(DamagedValue { form, kind })
    }
}

/// Builds a DUMP payload. The closure `write` writes the value, and this function adds the footer.
///
/// The footer normally declares RDB `version`. Hash field TTLs need at least version 12, so the
/// version is raised to 12 if the value has any. An [extended
/// stream](ValueWriter::extended_stream) always has version 14.
///
/// ```
/// use shoal_rdb::{Limits, Value, dump};
///
/// let payload = dump::write(11, true, |value| {
///     let mut set = value.set(2);
///     set.member(b"a");
///     set.member(b"b");
/// });
/// let value = Value::Set(vec!["a".into(), "b".into()]);
/// assert_eq!(dump::read(&payload, &Limits::default()), Ok(value));
/// ```
#[must_use]
pub fn write(version: u16, compress: bool, write: impl FnOnce(ValueWriter<'_>)) -> Vec<u8> {
    let mut writer = Writer::headless(WriterConfig {
        version,
        compress,
        checksum: false,
    });
    let initial = writer.version();
    write(ValueWriter::new(&mut writer, None));
    let raised = writer.version() > initial;
    let version = if raised { writer.version() } else { version };
    let body = writer.take();
    if body.first() == Some(&ValueType::Stream5.id()) {
        return append_footer(body, VERSION_WITH_EXTENDED_STREAMS);
    }
    append_footer(body, version)
}

/// Returns the payload of a string.
#[must_use]
pub fn string(text: &[u8], version: u16, compress: bool) -> Vec<u8> {
    write(version, compress, |value| value.string(text))
}

/// Returns the payload of a hash with the given field-value pairs.
#[must_use]
pub fn hash<'a, I>(pairs: I, version: u16, compress: bool) -> Vec<u8>
where
    I: IntoIterator<Item = (&'a [u8], &'a [u8]), IntoIter: ExactSizeIterator>,
{
    write(version, compress, |value| value.hash_of(pairs))
}

/// Returns the payload of a hash that is already encoded as a listpack.
#[must_use]
pub fn hash_listpack(listpack: &[u8], version: u16, compress: bool) -> Vec<u8> {
    write(version, compress, |value| value.hash_listpack(listpack))
}

/// Appends the DUMP footer (the RDB version and a checksum) to `body`. `body` normally holds a type
/// byte and a value. It may be empty, as for `FUNCTION DUMP` on a server without libraries.
#[must_use]
pub fn append_footer(mut body: Vec<u8>, version: u16) -> Vec<u8> {
    body.extend_from_slice(&version.to_le_bytes());
    let checksum = Crc64::of(&body);
    body.extend_from_slice(&checksum.to_le_bytes());
    body
}

/// Returns the server family that can read `payload`, if only Redis or only Valkey can.
#[must_use]
pub fn family(payload: &[u8]) -> Option<Family> {
    let version = version_of(payload).filter(|version| *version > VERSION_MAX)?;
    Header::of_payload(version, VersionCheck::Strict).map(|header| header.family)
}

fn version_of(payload: &[u8]) -> Option<u16> {
    let footer = payload.get(payload.len().checked_sub(FOOTER)?..)?;
    footer.first_chunk().copied().map(u16::from_le_bytes)
}

/// Verifies the footer and returns the body of a payload.
///
/// # Errors
/// Returns [`DumpError::VersionOrChecksum`] if the footer is invalid.
pub fn strip_footer(payload: &[u8]) -> Result<&[u8], DumpError> {
    strip_footer_with(payload, VersionCheck::Strict)
}

/// Like [`strip_footer`], but `check` decides whether an unknown version is accepted.
///
/// # Errors
/// Returns [`DumpError::VersionOrChecksum`] if the footer is invalid.
pub fn strip_footer_with(payload: &[u8], check: VersionCheck) -> Result<&[u8], DumpError> {
    body_of(payload, true, check).map(|(_, body)| body)
}

pub(crate) fn body_of(
    payload: &[u8],
    verify_checksum: bool,
    check: VersionCheck,
) -> Result<(Header, &[u8]), DumpError> {
    let split = payload
        .len()
        .checked_sub(FOOTER)
        .and_then(|body| payload.split_at_checked(body));
    let (body, footer) = split.ok_or(DumpError::VersionOrChecksum)?;
    let (version, checksum) = footer
        .split_first_chunk::<2>()
        .ok_or(DumpError::VersionOrChecksum)?;
    let header = Header::of_payload(u16::from_le_bytes(*version), check);
    let summed = payload
        .get(..payload.len() - checksum.len())
        .unwrap_or_default();
    // Accept a checksum of zero in Redis payloads of RDB version 13 or later. Those Redis versions
    // do not compute the checksum when they transfer keys between servers.
    let is_omitted = |header: &Header| {
        header.family == Family::Redis && header.version > 12 && checksum == [0; 8]
    };
    let is_valid =
        |header: &Header| is_omitted(header) || checksum == Crc64::of(summed).to_le_bytes();
    let header = header.filter(|header| !verify_checksum || is_valid(header));
    header
        .map(|header| (header, body))
        .ok_or(DumpError::VersionOrChecksum)
}

/// Re-encodes a DUMP payload so that a server that supports RDB versions up to `version` can
/// restore it. Returns the payload unchanged if that server can already read it.
///
/// A `version` of 80 or more selects Valkey's format.
///
/// # Errors
/// Returns [`DumpError`] if the payload is invalid or `version` cannot represent its value.
pub fn for_version(payload: &[u8], version: u16) -> Result<Cow<'_, [u8]>, DumpError> {
    let (header, _) = body_of(payload, true, VersionCheck::Strict)?;
    let same_family = (header.family == Family::Valkey) == (version >= VERSION_VALKEY);
    if header.version <= version && (same_family || header.version <= VERSION_MAX) {
        return Ok(Cow::Borrowed(payload));
    }
    let mut parts = Parts::new(payload, &Limits::default())?;
    parts.keep_module_values();
    let value = join(parts)?;
    if version <= VERSION_MAX && matches!(value, Value::TimedHash(_)) {
        return Err(DumpError::BadFormat(RdbErrorKind::FieldExpires));
    }
    let written = write(version, false, |writer| writer.value(&value));
    Ok(Cow::Owned(written))
}

/// Decodes and fully validates the value in a payload.
///
/// # Errors
/// Returns [`DumpError`] if the footer or the value is invalid, and for a module value, which
/// [`Parts::keep_module_values`] can decode.
pub fn read(payload: &[u8], limits: &Limits) -> Result<Value, DumpError> {
    join(Parts::new(payload, limits)?)
}

fn join(mut parts: Parts) -> Result<Value, DumpError> {
    let checked = parts.is_compact();
    let (mut whole, mut unique) = (None::<Value>, Unique::default());
    while let Some(part) = parts.next()? {
        let value = match whole.take() {
            Some(before) => before.joined(part),
            None => part,
        };
        if !checked {
            check_duplicates(&value, &mut unique, parts.is_empty())
                .map_err(DumpError::BadFormat)?;
        }
        whole = Some(value);
    }
    whole.ok_or(DumpError::BadFormat(RdbErrorKind::EmptyAggregate))
}

/// Fails if `value` has a duplicate member or field. Set `ended` once the value is fully decoded.
///
/// While the value is still growing, the check runs only each time its length has doubled, to limit
/// the total cost.
fn check_duplicates(value: &Value, unique: &mut Unique, ended: bool) -> Result<(), RdbErrorKind> {
    let (fine, kind) = match value {
        Value::Set(members) => (
            unique.check(members, |m| m, ended),
            RdbErrorKind::DuplicateMember,
        ),
        Value::Zset(members) => (
            unique.check(members, |(m, _)| m, ended),
            RdbErrorKind::DuplicateMember,
        ),
        Value::Hash(pairs) => (
            unique.check(pairs, |(f, _)| f, ended),
            RdbErrorKind::DuplicateField,
        ),
        Value::TimedHash(fields) => (
            unique.check(fields, |entry| &entry.field, ended),
            RdbErrorKind::DuplicateField,
        ),
        // These values allow duplicates, or were checked when they were decoded.
        Value::String(_)
        | Value::List(_)
        | Value::SetIntset(_)
        | Value::SetListpack(_)
        | Value::ZsetListpack(_)
        | Value::HashListpack(_)
        | Value::StreamNodes(_)
        | Value::Stream(_)
        | Value::ExtendedStream(_)
        | Value::Module(_) => return Ok(()),
    };
    if fine { Ok(()) } else { Err(kind) }
}
