//! Numbers and their canonical text.

use std::cmp::Ordering;

/// A finite number.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Integer(i64),
    /// An integer above `i64::MAX`. As in Redis, filters and typed replies treat it as a float.
    Large(u64),
    Float(f64),
}

impl Number {
    /// Returns the value of the text of a JSON number.
    pub(crate) fn from_text(text: &[u8]) -> Self {
        let text = str::from_utf8(text).unwrap_or_default();
        match text.parse() {
            Ok(integer) => Self::Integer(integer),
            Err(_) => (text.parse().map(Self::Large))
                .unwrap_or_else(|_| Self::Float(text.parse().unwrap_or_default())),
        }
    }

    /// Returns `None` if `integer` fits neither an `i64` nor a `u64`.
    pub(crate) fn from_i128(integer: i128) -> Option<Self> {
        let small = integer.try_into().map(Self::Integer);
        small.or(integer.try_into().map(Self::Large)).ok()
    }

    /// Returns `None` for a float.
    pub(crate) fn to_i128(self) -> Option<i128> {
        match self {
            Self::Integer(integer) => Some(integer.into()),
            Self::Large(integer) => Some(integer.into()),
            Self::Float(_) => None,
        }
    }

    pub(crate) fn to_f64(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Large(integer) => integer as f64,
            Self::Float(float) => float,
        }
    }

    pub(crate) fn compare(self, other: Self) -> Option<Ordering> {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => Some(a.cmp(&b)),
            _ => self.to_f64().partial_cmp(&other.to_f64()),
        }
    }

    /// Calls `consume` with the canonical text.
    pub(crate) fn with_text<R>(self, consume: impl FnOnce(&[u8]) -> R) -> R {
        match self {
            Self::Integer(integer) => consume(itoa::Buffer::new().format(integer).as_bytes()),
            Self::Large(integer) => consume(itoa::Buffer::new().format(integer).as_bytes()),
            Self::Float(float) => consume(ryu::Buffer::new().format_finite(float).as_bytes()),
        }
    }

    /// Appends the canonical text.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        self.with_text(|text| out.extend_from_slice(text));
    }
}
