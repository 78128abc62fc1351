//! The items that the RDB reader returns, and its limits.

use bytes::Bytes;

use crate::error::RdbErrorKind;
use crate::value::Value;

/// Limits and validation options for reading RDB data.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Limits {
    /// Maximum string length in bytes, both compressed and uncompressed. Applies to keys, values,
    /// fields and whole compact encodings.
    pub string_len_max: u64,
    /// Whether a wrong checksum is an error (`rdbchecksum`).
    pub verify_checksum: bool,
}

impl Default for Limits {
    /// Returns the default limits: strings of up to 512 MiB (the default `proto-max-bulk-len`), and
    /// checksum verification enabled.
    fn default() -> Self {
        Self {
            string_len_max: 512 << 20,
            verify_checksum: true,
        }
    }
}

/// Optional per-key metadata, which precedes the key in the file.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Attributes {
    /// The expiry time in milliseconds since the Unix epoch.
    pub expire_at: Option<i64>,
    /// The idle time in seconds, saved under an LRU eviction policy.
    pub idle_secs: Option<u64>,
    /// The access frequency counter, saved under an LFU eviction policy.
    pub freq: Option<u8>,
}

/// The result of verifying the checksum at the end of a file.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Checksum {
    /// The checksum is present and correct.
    Verified,
    /// The file has no checksum (`rdbchecksum no`, or an old version), or verification is disabled.
    NotChecked,
}

/// An item read from an RDB file.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Item {
    /// An AUX field with metadata about the file. Callers should ignore unknown names.
    Aux {
        /// The field name, such as `redis-ver`.
        name: Bytes,
        /// The value, as text.
        value: Bytes,
    },
    /// The source of a function library.
    Function(Bytes),
    /// The keys that follow belong to this database.
    SelectDb(u32),
    /// The number of keys that the file declares for the current database. The numbers are only a
    /// hint, and are not validated.
    ResizeDb {
        /// The number of keys.
        keys: u64,
        /// The number of keys with an expiry time.
        expires: u64,
    },
    /// A key and its value. For a large value, this is the first part, and [`Item::More`] follows.
    Entry {
        /// The key.
        key: Bytes,
        /// The value, or its first part.
        value: Value,
        /// The expiry time and eviction metadata.
        attributes: Attributes,
    },
    /// A key that the reader skipped because its value is a collection without elements.
    Empty {
        /// The key.
        key: Bytes,
    },
    /// A further part of the preceding entry's value, with more elements of the same type. A large
    /// stream arrives as [`Value::StreamNodes`] parts followed by a [`Value::Stream`].
    More {
        /// The key of the preceding entry.
        key: Bytes,
        /// The elements to add.
        value: Value,
    },
    /// A notice that the preceding stream had a wrong stored length, which the reader corrected.
    Recounted {
        /// The key of the stream.
        key: Bytes,
        /// The incorrect number of stream entries that the file declared.
        said: u64,
    },
    /// A notice that unsupported data was skipped; see
    /// [`Reader::skip_unsupported`](crate::Reader::skip_unsupported).
    LeftOut {
        /// The key, or `None` for a module's auxiliary data.
        key: Option<Bytes>,
        /// The reason that the data is unsupported.
        why: RdbErrorKind,
    },
    /// The end of the RDB data. [`Reader::rest`](crate::Reader::rest) returns any input after it.
    Eof(Checksum),
}
