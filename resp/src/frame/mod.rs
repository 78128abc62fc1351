//! The value type for both RESP2 and RESP3.
//!
//! Aggregates hold their children in [`Items`], [`Pairs`] or [`Attributed`], which drop, clone and
//! compare without recursion, so deeply nested input cannot overflow the stack.

mod convert;
#[cfg(feature = "arbitrary")]
mod generate;
#[cfg(feature = "serde")]
mod serialize;

use core::fmt;

use bytes::Bytes;

use crate::{Attributed, BigNumber, Items, Pairs, SimpleStr};

/// A RESP2 or RESP3 value, which can represent any reply or request.
///
/// ```
/// use shoal_resp::{Frame, Version, encode};
///
/// let command = Frame::from_iter(["GET", "key"]);
/// let mut bytes = Vec::new();
/// encode(&command, Version::Resp2, &mut bytes);
/// assert_eq!(bytes, b"*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n");
/// assert_eq!(Frame::from(7).as_integer(), Some(7));
/// ```
#[derive(Clone)]
pub enum Frame {
    /// A simple string (`+`): one line of text.
    Simple(SimpleStr),
    /// A simple error (`-`): one line that starts with the error code.
    Error(SimpleStr),
    /// An integer (`:`).
    Integer(i64),
    /// A bulk string (`$`) of arbitrary bytes.
    Bulk(Bytes),
    /// A null: `_` in RESP3, `$-1` in RESP2.
    Null,
    /// A null array: `*-1` in RESP2, `_` in RESP3.
    NullArray,
    /// An array (`*`).
    Array(Items),
    /// A boolean (`#`).
    Boolean(bool),
    /// A double (`,`).
    Double(f64),
    /// A big number (`(`): an integer of any length.
    BigNumber(BigNumber),
    /// A bulk error (`!`) of arbitrary bytes.
    BulkError(Bytes),
    /// A verbatim string (`=`): text with a format tag.
    Verbatim {
        /// The format: `txt` for plain text or `mkd` for Markdown.
        format: [u8; 3],
        /// The text.
        text: Bytes,
    },
    /// A map (`%`).
    Map(Pairs),
    /// A set (`~`).
    Set(Items),
    /// A push (`>`): an out-of-band message that is not the reply to a request.
    Push(Items),
    /// A frame with attributes (`|`), which are auxiliary key-value pairs.
    Attributed(Attributed),
}

impl Frame {
    /// Creates a bulk string.
    #[must_use]
    pub fn bulk(payload: impl Into<Bytes>) -> Self {
        Self::Bulk(payload.into())
    }

    /// Creates a simple error such as `ERR syntax error`. CR and LF are replaced with spaces.
    #[must_use]
    pub fn error(text: &str) -> Self {
        Self::Error(SimpleStr::lossy(text.as_bytes()))
    }

    /// Creates an array.
    #[must_use]
    pub fn array(items: impl IntoIterator<Item = Frame>) -> Self {
        Self::Array(items.into_iter().collect())
    }

    /// Strips any RESP3 attributes and returns the frame that they annotate. A frame without
    /// attributes is returned as is.
    #[must_use]
    pub fn value(&self) -> &Frame {
        let mut frame = self;
        while let Self::Attributed(attributed) = frame {
            frame = attributed.value();
        }
        frame
    }

    /// Returns the contents of a simple, bulk or verbatim string.
    #[must_use]
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self.value() {
            Self::Simple(text) => Some(text.as_bytes()),
            Self::Bulk(payload) => Some(payload),
            Self::Verbatim { text, .. } => Some(text),
            _ => None,
        }
    }

    /// Returns the value of an integer frame.
    #[must_use]
    pub fn as_integer(&self) -> Option<i64> {
        match self.value() {
            Self::Integer(value) => Some(*value),
            _ => None,
        }
    }

    /// Returns the message of a simple or bulk error.
    #[must_use]
    pub fn as_error(&self) -> Option<&[u8]> {
        match self.value() {
            Self::Error(text) => Some(text.as_bytes()),
            Self::BulkError(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the elements of an array, set or push.
    #[must_use]
    pub fn as_items(&self) -> Option<&[Frame]> {
        match self.value() {
            Self::Array(items) | Self::Set(items) | Self::Push(items) => Some(items),
            _ => None,
        }
    }

    /// Returns the pairs of a map, or of an array of even length, which is how RESP2 encodes a map.
    pub fn as_pairs(&self) -> Option<impl ExactSizeIterator<Item = (&Frame, &Frame)>> {
        let flat = match self.value() {
            Self::Map(pairs) => pairs.flat(),
            Self::Array(items) if items.len() % 2 == 0 => items,
            _ => return None,
        };
        Some(crate::items::pairs_of(flat))
    }

    /// Returns whether the frame is a null or a null array.
    #[must_use]
    pub fn is_null(&self) -> bool {
        matches!(self.value(), Self::Null | Self::NullArray)
    }

    pub(crate) fn children(&self) -> Option<&Items> {
        match self {
            Self::Array(items) | Self::Set(items) | Self::Push(items) => Some(items),
            Self::Map(pairs) => Some(&pairs.0),
            Self::Attributed(attributed) => Some(&attributed.0),
            _ => None,
        }
    }

    pub(crate) fn children_mut(&mut self) -> Option<&mut Items> {
        match self {
            Self::Array(items) | Self::Set(items) | Self::Push(items) => Some(items),
            Self::Map(pairs) => Some(&mut pairs.0),
            Self::Attributed(attributed) => Some(&mut attributed.0),
            _ => None,
        }
    }

    /// Compares type, payload and number of children, but not the children themselves.
    pub(crate) fn same_head(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Simple(a), Self::Simple(b)) | (Self::Error(a), Self::Error(b)) => a == b,
            (Self::Integer(a), Self::Integer(b)) => a == b,
            (Self::Bulk(a), Self::Bulk(b)) | (Self::BulkError(a), Self::BulkError(b)) => a == b,
            (Self::Boolean(a), Self::Boolean(b)) => a == b,
            (Self::Double(a), Self::Double(b)) => {
                a.to_bits() == b.to_bits() || (a.is_nan() && b.is_nan())
            }
            (Self::BigNumber(a), Self::BigNumber(b)) => a == b,
            (Self::Verbatim { format: f, text: a }, Self::Verbatim { format: g, text: b }) => {
                f == g && a == b
            }
            (Self::Null, Self::Null) | (Self::NullArray, Self::NullArray) => true,
            _ => {
                core::mem::discriminant(self) == core::mem::discriminant(other)
                    && self.children().map(|items| items.len())
                        == other.children().map(|items| items.len())
            }
        }
    }

    fn kind(&self) -> &'static str {
        match self {
            Self::Simple(_) => "Simple",
            Self::Error(_) => "Error",
            Self::Integer(_) => "Integer",
            Self::Bulk(_) => "Bulk",
            Self::Null => "Null",
            Self::NullArray => "NullArray",
            Self::Array(_) => "Array",
            Self::Boolean(_) => "Boolean",
            Self::Double(_) => "Double",
            Self::BigNumber(_) => "BigNumber",
            Self::BulkError(_) => "BulkError",
            Self::Verbatim { .. } => "Verbatim",
            Self::Map(_) => "Map",
            Self::Set(_) => "Set",
            Self::Push(_) => "Push",
            Self::Attributed(_) => "Attributed",
        }
    }

    /// Writes the variant name and the payload, without children.
    pub(crate) fn fmt_head(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind())?;
        match self {
            Self::Simple(text) | Self::Error(text) => write!(f, "({text:?})"),
            Self::Integer(value) => write!(f, "({value})"),
            Self::Bulk(payload) | Self::BulkError(payload) => write!(f, "({payload:?})"),
            Self::Boolean(value) => write!(f, "({value})"),
            Self::Double(value) => write!(f, "({value:?})"),
            Self::BigNumber(digits) => write!(f, "({digits:?})"),
            Self::Verbatim { format, text } => write!(f, "({}: {text:?})", format.escape_ascii()),
            _ => Ok(()),
        }
    }
}

/// Compares frames by value. Doubles are compared by their bits, except that all NaNs are equal. A
/// frame that contains NaN therefore still equals itself after encoding and decoding.
impl PartialEq for Frame {
    fn eq(&self, other: &Self) -> bool {
        let children = self.children().map(|items| &items[..]).unwrap_or_default();
        let others = other.children().map(|items| &items[..]).unwrap_or_default();
        self.same_head(other) && crate::items::same(children, others)
    }
}

impl Eq for Frame {}

impl fmt::Debug for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fmt_head(f)?;
        self.children()
            .map_or(Ok(()), |items| fmt::Debug::fmt(items, f))
    }
}
