//! A key that is being copied.

use bytes::Bytes;

/// A key with its value.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The database.
    pub database: u32,
    /// The name.
    pub key: Bytes,
    /// The value in `DUMP` format, or its next [piece](crate::piece).
    pub payload: Bytes,
    /// The expiry time, in milliseconds since the Unix epoch.
    pub expires: Option<i64>,
}
