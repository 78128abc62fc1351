//! Conversion between entries and `DUMP` payloads.

mod incremental_dump;
mod incremental_restore;

pub use incremental_dump::IncrementalDump;
pub use incremental_restore::IncrementalRestore;
pub(crate) use incremental_restore::{RestoreError, entry_of_text};

use shoal_rdb::{Family, dump as payload};

use crate::entry::Entry;
use crate::room::{Room, Shortage};

/// The RDB version that Shoal uses for `DUMP` payloads, so that Redis 7.0 can read them. This
/// version has no listpack encoding for sets, and does not store the `active-time` of stream
/// consumers.
pub(crate) const PORTABLE_VERSION: u16 = 10;

/// Returns the `DUMP` payload of an entry in RDB version `version`.
///
/// For a hash with field TTLs, `version` is ignored. The payload then uses the version in which
/// `family` (Redis or Valkey) encodes such hashes. A stream with `XADD IDMP` or `XNACK` state
/// always uses the version of Redis 8.8.
pub(crate) fn dump(entry: &Entry, version: u16, family: Family) -> Vec<u8> {
    let version = if entry.has_field_ttls() {
        family.version_with_field_ttls()
    } else {
        version
    };
    payload::write(version, true, |out| entry.save(out))
}

/// Checks that the `DUMP` payload of an entry fits, and so does its copy in the reply.
pub(crate) fn admit_dump(entry: &Entry, room: Room) -> Result<(), Shortage> {
    room.admit(0, entry.memory().saturating_mul(2))
}

/// Returns the uncompressed `DUMP` payload of an entry in [`PORTABLE_VERSION`]. The entry must not
/// have field TTLs.
pub(crate) fn dump_uncompressed(entry: &Entry) -> Vec<u8> {
    payload::write(PORTABLE_VERSION, false, |out| entry.save(out))
}

/// Converts a validated `DUMP` payload to [`PORTABLE_VERSION`], which Redis 7.0 can read. Returns
/// `None` if the payload already has that version or an older one. A stream with `XADD IDMP` or
/// `XNACK` state keeps the version of Redis 8.8.
///
/// `entry` is the value that was loaded from the payload. It must not have field TTLs.
pub(crate) fn portable_payload(original: &[u8], entry: &Entry) -> Option<Vec<u8>> {
    /// The highest RDB value type of version 10.
    const LAST_PORTABLE_TYPE: u8 = 19;
    // The footer is a 16-bit version and a 64-bit checksum.
    let (body, &[low, high, ..]) = original.split_last_chunk::<10>()?;
    if u16::from_le_bytes([low, high]) <= PORTABLE_VERSION {
        return None;
    }
    // If the value's type already exists in RDB version 10, replace only the footer. Later versions
    // encode such types identically, so the value need not be serialized and compressed again.
    Some(if *body.first()? <= LAST_PORTABLE_TYPE {
        payload::append_footer(body.to_vec(), PORTABLE_VERSION)
    } else {
        payload::write(PORTABLE_VERSION, true, |out| entry.save(out))
    })
}
