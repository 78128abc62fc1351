//! Numbers and their canonical text.

use std::cmp::Ordering;

/// A finite number. As in Redis, an integer above `i64::MAX` keeps its digits in a document, but is
/// a float in arithmetic.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Number {
    Integer(i64),
    Float(f64),
}

impl Number {
    /// Returns the value of the text of a JSON number.
    pub(crate) fn from_text(text: &[u8]) -> Self {
        let text = str::from_utf8(text).unwrap_or_default();
        match text.parse() {
            Ok(integer) => Self::Integer(integer),
            Err(_) => Self::Float(text.parse().unwrap_or_default()),
        }
    }

    pub(crate) fn to_f64(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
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
            Self::Float(float) => consume(ryu::Buffer::new().format_finite(float).as_bytes()),
        }
    }

    /// Appends the canonical text.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        self.with_text(|text| out.extend_from_slice(text));
    }
}
