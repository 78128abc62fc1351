//! A key and its value, as a single allocation behind a thin, tagged pointer. All unsafe code of
//! this crate is in `raw.rs`.
//!
//! The layout is defined by hand to minimize the memory per key:
//!
//! ```text
//! compact  [clock u24 | mark u8 | repr u8 | key_len u8 | val_len u8 | units u8]  [expiry i48]?
//! medium   the same, then the three sizes as u16                                 [expiry i64]
//! wide     the same, then the three sizes as u64                                 [expiry i64]
//! then     [key] [value]
//! ```
//!
//! An entry has the first [`Form`] that can hold its lengths and its expiry. Only a compact entry
//! omits the expiry if it has none, so `EXPIRE` never moves a long value. `clock` is the LRU or LFU
//! data, `mark` makes a snapshot skip the entry, and `repr` is the kind of value. `units` is the
//! size of the allocation in multiples of 4 bytes. A [`Shape`] describes where the parts of one
//! entry lie.
//!
//! The value is either *inline* (the bytes of a string, an `i64`, or the *packed* elements of a
//! small collection) or *boxed* (a pointer to a [`Value`]).
//!
//! The top 16 bits of the pointer are the *tag*: bits of the key's hash, which let a table probe
//! without reading entries. The lowest two bits are the flags "has a TTL" and "is a hash with field
//! TTLs", so that active expiry can skip other entries without reading them.

mod edit;
mod elements;
#[allow(unsafe_code)]
mod raw;
#[cfg(test)]
mod tests;

use core::fmt;

pub(crate) use raw::{Block, Entry, size_class};

use crate::encodings::string::{SHARED_LEN_MIN, Text};
use crate::value::Value;

/// Maximum length of a string that is stored inside its entry, in bytes.
const INLINE_MAX: usize = SHARED_LEN_MIN - 1;
/// The same limit for a [modified](Payload::Raw) string, which is likely to grow again.
pub(crate) const INLINE_RAW_MAX: usize = 1024;
/// Maximum size of a collection that is stored inside its entry, in bytes.
pub(crate) const PACK_MAX: usize = 1024;
/// Maximum length of a string whose encoding is reported as `embstr`, in bytes.
const EMBSTR_MAX: usize = 44;

/// A value to store in an entry.
#[derive(Debug)]
pub(crate) enum Payload<'a> {
    /// A string that was set as a whole: `embstr` or `raw`, depending on its length.
    Bytes(&'a [u8]),
    /// A string that was modified after it was set, as by `APPEND`. Its encoding is always `raw`.
    Raw(&'a [u8]),
    /// A string that is the decimal form of this integer.
    Int(i64),
    /// The elements of a small collection.
    Packed(PackKind, &'a [u8]),
    /// A long string, a large collection or a stream, in a separate allocation.
    Boxed(Box<Value>),
}

/// The encoding of a small collection that is packed inside an entry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum PackKind {
    /// A hash, as alternating fields and values.
    Hash,
    /// A hash with field TTLs, as a sequence of fields, values and expiry times.
    TimedHash,
    List,
    Set,
    /// A set of integers.
    Ints,
    /// A sorted set, as alternating members and scores.
    Zset,
}

impl Payload<'_> {
    const fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) | Self::Raw(bytes) | Self::Packed(_, bytes) => bytes.len(),
            Self::Int(_) | Self::Boxed(_) => 8,
        }
    }

    const fn repr(&self) -> Repr {
        match self {
            Self::Bytes(bytes) if bytes.len() <= EMBSTR_MAX => Repr::Embedded,
            Self::Bytes(_) | Self::Raw(_) => Repr::Raw,
            Self::Int(_) => Repr::Int,
            Self::Boxed(_) => Repr::Boxed,
            Self::Packed(PackKind::Hash, _) => Repr::PackedHash,
            Self::Packed(PackKind::TimedHash, _) => Repr::PackedTimedHash,
            Self::Packed(PackKind::List, _) => Repr::PackedList,
            Self::Packed(PackKind::Set, _) => Repr::PackedSet,
            Self::Packed(PackKind::Ints, _) => Repr::PackedInts,
            Self::Packed(PackKind::Zset, _) => Repr::PackedZset,
        }
    }

    /// Boxes the value if it is too large to be stored inside an entry.
    #[inline(always)]
    fn fitted(self) -> Self {
        if self.len() <= INLINE_RAW_MAX.min(PACK_MAX) {
            return self;
        }
        self.fitted_long()
    }

    fn fitted_long(self) -> Self {
        let boxed = |bytes| Payload::Boxed(Box::new(Value::String(Text::copy_of(bytes))));
        match self {
            Self::Bytes(bytes) if bytes.len() > INLINE_MAX => boxed(bytes),
            Self::Raw(bytes) if bytes.len() > INLINE_RAW_MAX => boxed(bytes),
            Self::Packed(kind, bytes) if bytes.len() > PACK_MAX => {
                Payload::Boxed(Box::new(Value::from_packed(kind, bytes.to_vec())))
            }
            other => other,
        }
    }
}

/// A borrowed view of an entry's value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum View<'a> {
    /// The bytes of a string.
    Bytes(&'a [u8]),
    /// An integer-encoded string.
    Int(i64),
    /// The elements of a small collection.
    Packed(PackKind, &'a [u8]),
    /// A long string, a large collection or a stream, in a separate allocation.
    Boxed(&'a Value),
}

impl View<'_> {
    /// Appends the bytes of a string value to `out`. Does nothing for a collection.
    pub(crate) fn append_text(&self, out: &mut Vec<u8>) {
        match self {
            Self::Bytes(bytes) => out.extend_from_slice(bytes),
            Self::Int(value) => {
                out.extend_from_slice(itoa::Buffer::new().format(*value).as_bytes())
            }
            Self::Boxed(Value::String(text)) => out.extend_from_slice(text),
            Self::Packed(..) | Self::Boxed(_) => {}
        }
    }
}

/// How the value of an entry is represented.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[repr(u8)]
enum Repr {
    /// String bytes inside the entry, for which `OBJECT ENCODING` reports `embstr`.
    Embedded = 0,
    /// String bytes inside the entry, for which `OBJECT ENCODING` reports `raw`.
    Raw = 1,
    Int = 2,
    Boxed = 3,
    /// A small hash whose fields and values are stored inside the entry. The other `Packed*`
    /// variants do the same for the other kinds of small collection.
    PackedHash = 4,
    PackedList = 5,
    PackedSet = 6,
    PackedInts = 7,
    PackedZset = 8,
    PackedTimedHash = 9,
}

/// The variants of the header.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Form {
    Compact,
    Medium,
    Wide,
}

/// The layout of an entry, from which the offsets of its parts are computed.
#[derive(Clone, Copy)]
struct Shape {
    form: Form,
    expires: bool,
    key_len: usize,
    val_len: usize,
}

impl Shape {
    const COMPACT_HEADER: usize = 8;
    const MEDIUM_HEADER: usize = 14;
    const WIDE_HEADER: usize = 32;
    /// The size in bytes of a compact entry's expiry, which suffices until the year 6429.
    const COMPACT_EXPIRY: usize = 6;

    #[inline]
    fn new(key_len: usize, val_len: usize, expiry: Option<i64>) -> Self {
        let limit = 1 << (8 * Self::COMPACT_EXPIRY - 1);
        let longest = key_len.max(val_len);
        let is_near = expiry.is_none_or(|at| (-limit..limit).contains(&at));
        let form = if longest <= u8::MAX.into() && is_near {
            Form::Compact
        } else if longest <= u16::MAX.into() {
            Form::Medium
        } else {
            Form::Wide
        };
        Self {
            form,
            expires: expiry.is_some(),
            key_len,
            val_len,
        }
    }

    const fn expiry_at(self) -> usize {
        match self.form {
            Form::Compact => Self::COMPACT_HEADER,
            Form::Medium => Self::MEDIUM_HEADER,
            Form::Wide => Self::WIDE_HEADER,
        }
    }

    const fn key_at(self) -> usize {
        match self.form {
            Form::Compact => self.expiry_at() + self.expires as usize * Self::COMPACT_EXPIRY,
            Form::Medium | Form::Wide => self.expiry_at() + 8,
        }
    }

    const fn value_at(self) -> usize {
        self.key_at() + self.key_len
    }

    const fn end(self) -> usize {
        self.value_at() + self.val_len
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entry")
            .field("key", &self.key())
            .field("value", &self.view())
            .finish_non_exhaustive()
    }
}
