//! The nine-byte RDB header, which identifies the format family and version.
//!
//! The Redis and Valkey formats diverged after version 11. `REDIS` is followed by four digits and
//! `VALKEY` by three, and their version numbers do not overlap.

use crate::error::{RdbError, RdbErrorKind};
use crate::types::VERSION_WITH_FIELD_TTLS;
use crate::writer::VERSION_VALKEY;

/// The server family that defines an RDB format.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Family {
    /// Redis, and Valkey up to version 8.
    Redis,
    /// Valkey since version 9.
    Valkey,
}

impl Family {
    const ALL: [Self; 2] = [Self::Redis, Self::Valkey];

    /// Returns the RDB version that is written for this family when a hash has field TTLs.
    #[must_use]
    pub const fn version_with_field_ttls(self) -> u16 {
        match self {
            Self::Redis => VERSION_WITH_FIELD_TTLS,
            Self::Valkey => VERSION_VALKEY,
        }
    }

    const fn magic(self) -> &'static [u8] {
        match self {
            Self::Redis => b"REDIS",
            Self::Valkey => b"VALKEY",
        }
    }

    /// Returns whether `check` accepts RDB `version` of this server family. An accepted version may
    /// still contain unsupported value types, which are rejected when they are encountered.
    const fn is_supported(self, version: u16, check: VersionCheck) -> bool {
        match (self, check) {
            (Self::Redis, VersionCheck::Strict) => 1 <= version && version <= 17,
            (Self::Valkey, VersionCheck::Strict) => 80 <= version && version <= 81,
            (Self::Redis, VersionCheck::Relaxed) => 1 <= version && version < VERSION_VALKEY,
            (Self::Valkey, VersionCheck::Relaxed) => VERSION_VALKEY <= version,
        }
    }
}

/// The handling of RDB versions that are newer than this crate (`rdb-version-check`).
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub enum VersionCheck {
    /// An unknown version is an error.
    #[default]
    Strict,
    /// An unknown version is read like the newest known version of its family. Unknown value types
    /// and opcodes are still errors.
    Relaxed,
}

/// The magic bytes of an RDB file that uses Valkey 9.2's whole-file compression.
const COMPRESSED: &[u8] = b"VCS";

/// The header of an RDB file: `REDIS` or `VALKEY`, followed by the version in decimal digits.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Header {
    /// The format family.
    pub family: Family,
    /// The version of the format.
    pub version: u16,
}

impl Header {
    /// The length of the header in bytes.
    pub const LEN: usize = 9;

    /// Returns the header for the version in a DUMP footer, if that version is supported.
    pub(crate) fn of_payload(version: u16, check: VersionCheck) -> Option<Self> {
        let families = Family::ALL.into_iter();
        let mut known = families.filter(|family| family.is_supported(version, check));
        known.next().map(|family| Self { family, version })
    }

    /// Parses the header at the start of an RDB file. Returns `None` if more input is needed.
    ///
    /// Use this to check that a file is readable before discarding the current dataset.
    ///
    /// # Errors
    /// - [`RdbErrorKind::Compressed`] if the file uses whole-file compression.
    /// - [`RdbErrorKind::BadSignature`] if `start` cannot be the beginning of an RDB header.
    /// - [`RdbErrorKind::BadVersion`] if the RDB version is not supported.
    pub fn read(start: &[u8]) -> Result<Option<Self>, RdbError> {
        Self::read_with(start, VersionCheck::Strict)
    }

    /// Like [`Self::read`], but `check` decides whether an unknown version is accepted.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::read`].
    pub fn read_with(start: &[u8], check: VersionCheck) -> Result<Option<Self>, RdbError> {
        let bad = |kind, offset| RdbError { kind, offset };
        if start.starts_with(COMPRESSED) {
            return Err(bad(RdbErrorKind::Compressed, 0));
        }
        // The error must not depend on how much of the signature has arrived.
        if COMPRESSED.starts_with(start) {
            return Ok(None);
        }
        let begins = |family: &Family| {
            let mut pairs = start.iter().zip(family.magic());
            pairs.all(|(found, expected)| found == expected)
        };
        let family = Family::ALL.into_iter().find(begins);
        let family = family.ok_or(bad(RdbErrorKind::BadSignature, 0))?;
        let (magic, offset) = (family.magic().len(), family.magic().len() as u64);
        let Some(digits) = start.get(magic..Self::LEN) else {
            return Ok(None);
        };
        if !digits.iter().all(u8::is_ascii_digit) {
            return Err(bad(RdbErrorKind::BadSignature, offset));
        }
        let version = digits
            .iter()
            .fold(0, |version, digit| version * 10 + u16::from(digit - b'0'));
        if family.is_supported(version, check) {
            Ok(Some(Self { family, version }))
        } else {
            Err(bad(RdbErrorKind::BadVersion(version), offset))
        }
    }
}
