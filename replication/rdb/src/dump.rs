//! DUMP and RESTORE payloads: a value without its key, then the version (2 bytes) and a checksum of everything
//! before it (8), both little-endian.

use alloc::borrow::Cow;
use alloc::vec::Vec;

pub use crate::long_string::LongString;
pub use crate::parts::Parts;

use crate::check::Unique;
use crate::crc64::Crc64;
use crate::cursor::Stop;
use crate::error::{DamagedValue, RdbErrorKind};
use crate::header::{Family, Header};
use crate::item::Limits;
use crate::types::{VERSION_MAX, ValueType};
use crate::value::Value;
use crate::value_writer::ValueWriter;
use crate::writer::{VERSION_VALKEY, Writer, WriterConfig};

const FOOTER: usize = 10;

/// Why RESTORE refuses a payload. The texts are what it answers.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
pub enum DumpError {
    /// The footer is missing, from a newer version, or its checksum is wrong.
    #[error("DUMP payload version or checksum are wrong")]
    VersionOrChecksum,
    /// The checksum is right, but the value cannot be decoded, for this reason.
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

    /// What this payload of a newer server has that nothing here can hold, if it is refused for that.
    #[must_use]
    pub fn lack(self, payload: &[u8]) -> Option<RdbErrorKind> {
        match self {
            Self::BadFormat(kind) if version_of(payload) > Some(VERSION_MAX) => {
                Some(kind).filter(|kind| kind.is_lack())
            }
            _ => None,
        }
    }

    /// What is wrong with the value of this payload, if it is that.
    #[must_use]
    pub fn damage(self, payload: &[u8]) -> Option<DamagedValue> {
        let Self::BadFormat(kind) = self else {
            return None;
        };
        let form = payload.first().and_then(|id| ValueType::from_id(*id));
        Some(DamagedValue { form, kind })
    }
}

/// Returns the payload of the value that `write` writes.
///
/// The footer names `version`, except that a hash with field TTLs raises versions below 12 to 12.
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
    seal(writer.take(), version)
}

/// The payload of a string.
#[must_use]
pub fn string(text: &[u8], version: u16, compress: bool) -> Vec<u8> {
    write(version, compress, |value| value.string(text))
}

/// The payload of a hash, from its pairs.
#[must_use]
pub fn hash<'a, I>(pairs: I, version: u16, compress: bool) -> Vec<u8>
where
    I: IntoIterator<Item = (&'a [u8], &'a [u8]), IntoIter: ExactSizeIterator>,
{
    write(version, compress, |value| value.hash_of(pairs))
}

/// The payload of a hash that is a listpack of fields and values already.
#[must_use]
pub fn hash_listpack(listpack: &[u8], version: u16, compress: bool) -> Vec<u8> {
    write(version, compress, |value| value.hash_listpack(listpack))
}

/// Puts the footer behind a body: a type byte and a value, or nothing (FUNCTION DUMP without functions).
#[must_use]
pub fn seal(mut body: Vec<u8>, version: u16) -> Vec<u8> {
    body.extend_from_slice(&version.to_le_bytes());
    let checksum = Crc64::of(&body);
    body.extend_from_slice(&checksum.to_le_bytes());
    body
}

/// Whose servers read a payload, if those of the other family do not.
#[must_use]
pub fn family(payload: &[u8]) -> Option<Family> {
    let version = version_of(payload).filter(|version| *version > VERSION_MAX)?;
    Header::of_payload(version).map(|header| header.family)
}

fn version_of(payload: &[u8]) -> Option<u16> {
    let footer = payload.get(payload.len().checked_sub(FOOTER)?..)?;
    footer.first_chunk().copied().map(u16::from_le_bytes)
}

/// The body of a payload, if the footer is right.
///
/// # Errors
/// [`DumpError::VersionOrChecksum`]
pub fn open(payload: &[u8]) -> Result<&[u8], DumpError> {
    body_of(payload, true).map(|(_, body)| body)
}

pub(crate) fn body_of(payload: &[u8], verify_checksum: bool) -> Result<(Header, &[u8]), DumpError> {
    let split = payload
        .len()
        .checked_sub(FOOTER)
        .and_then(|body| payload.split_at_checked(body));
    let (body, footer) = split.ok_or(DumpError::VersionOrChecksum)?;
    let (version, checksum) = footer
        .split_first_chunk::<2>()
        .ok_or(DumpError::VersionOrChecksum)?;
    let header = Header::of_payload(u16::from_le_bytes(*version));
    let summed = payload
        .get(..payload.len() - checksum.len())
        .unwrap_or_default();
    // Redis leaves it out between its own servers since version 13.
    let none = |header: &Header| {
        header.family == Family::Redis && header.version > 12 && checksum == [0; 8]
    };
    let right = |header: &Header| none(header) || checksum == Crc64::of(summed).to_le_bytes();
    let header = header.filter(|header| !verify_checksum || right(header));
    header
        .map(|header| (header, body))
        .ok_or(DumpError::VersionOrChecksum)
}

/// Converts a payload for a server that reads RDB versions up to `version`. Versions from 80 select
/// Valkey's format. Returns the payload itself if it needs no conversion.
///
/// # Errors
/// [`DumpError`]: also for what that version cannot hold.
pub fn for_version(payload: &[u8], version: u16) -> Result<Cow<'_, [u8]>, DumpError> {
    let (header, _) = body_of(payload, true)?;
    let same_family = (header.family == Family::Valkey) == (version >= VERSION_VALKEY);
    if header.version <= version && (same_family || header.version <= VERSION_MAX) {
        return Ok(Cow::Borrowed(payload));
    }
    let value = read(payload, &Limits::default())?;
    if version <= VERSION_MAX && matches!(value, Value::TimedHash(_)) {
        return Err(DumpError::BadFormat(RdbErrorKind::FieldExpires));
    }
    let written = write(version, false, |writer| writer.value(&value));
    Ok(Cow::Owned(written))
}

/// The value of a payload, completely checked.
///
/// # Errors
/// [`DumpError`]
pub fn read(payload: &[u8], limits: &Limits) -> Result<Value, DumpError> {
    let mut parts = Parts::new(payload, limits)?;
    let checked = parts.are_compact();
    let (mut whole, mut unique) = (None::<Value>, Unique::default());
    while let Some(part) = parts.next()? {
        let value = match whole.take() {
            Some(before) => before.joined(part),
            None => part,
        };
        if !checked {
            repeats(&value, &mut unique, parts.is_empty()).map_err(DumpError::BadFormat)?;
        }
        whole = Some(value);
    }
    whole.ok_or(DumpError::BadFormat(RdbErrorKind::EmptyAggregate))
}

/// Fails if something is there twice; while the value grows, only now and then.
fn repeats(value: &Value, unique: &mut Unique, ended: bool) -> Result<(), RdbErrorKind> {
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
            unique.check(fields, |all| &all.field, ended),
            RdbErrorKind::DuplicateField,
        ),
        _ => return Ok(()),
    };
    if fine { Ok(()) } else { Err(kind) }
}
