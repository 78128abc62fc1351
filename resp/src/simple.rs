//! Single-line string types. They cannot contain CR or LF, which would allow reply injection.

use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;

/// The error returned when the text for a [`SimpleStr`] contains CR or LF.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("simple string contains CR or LF at byte {at}")]
pub struct LineBreak {
    /// The byte offset of the first CR or LF.
    pub at: usize,
}

/// The payload of a simple string or simple error: any bytes but CR and LF.
#[derive(Clone, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct SimpleStr(Bytes);

impl SimpleStr {
    /// Creates a simple string from one line of text.
    ///
    /// # Errors
    /// Returns [`LineBreak`] if `text` contains CR or LF.
    pub fn new(text: impl Into<Bytes>) -> Result<Self, LineBreak> {
        let text = text.into();
        match memchr::memchr2(b'\r', b'\n', &text) {
            None => Ok(Self(text)),
            Some(at) => Err(LineBreak { at }),
        }
    }

    /// Creates a simple string, replacing each CR and LF with a space.
    #[must_use]
    pub fn lossy(text: &[u8]) -> Self {
        let mut line = Vec::with_capacity(text.len());
        push_one_line(&mut line, text);
        Self(line.into())
    }

    /// Returns the text as a byte slice.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Converts the string into its underlying buffer.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

impl AsRef<[u8]> for SimpleStr {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for SimpleStr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0.escape_ascii())
    }
}

/// The error returned when the text for a [`BigNumber`] is not a decimal integer.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("big number is not a decimal integer")]
pub struct NotANumber;

/// An integer of any length, stored as its original decimal text.
#[derive(Clone, Eq, Hash, PartialEq)]
pub struct BigNumber(Bytes);

impl BigNumber {
    /// Creates a big number from decimal digits with an optional sign.
    ///
    /// # Errors
    /// Returns [`NotANumber`] if `digits` has no digits or contains any other byte.
    pub fn new(digits: impl Into<Bytes>) -> Result<Self, NotANumber> {
        let digits = digits.into();
        if crate::grammar::is_big_number(&digits) {
            Ok(Self(digits))
        } else {
            Err(NotANumber)
        }
    }

    /// Returns the sign and digits.
    #[must_use]
    pub fn as_str(&self) -> &str {
        // `new` accepts only ASCII, so the fallback is unreachable.
        core::str::from_utf8(&self.0).unwrap_or("0")
    }
}

impl fmt::Debug for BigNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Appends `text`, replacing each CR and LF with a space.
#[inline]
pub(crate) fn push_one_line(out: &mut Vec<u8>, text: &[u8]) {
    let start = out.len();
    out.extend_from_slice(text);
    if memchr::memchr2(b'\r', b'\n', text).is_some() {
        for byte in out.iter_mut().skip(start) {
            if matches!(byte, b'\r' | b'\n') {
                *byte = b' ';
            }
        }
    }
}
