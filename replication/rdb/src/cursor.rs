//! Decoding of RDB lengths and strings from input that may not have fully arrived.
//!
//! The cursor neither copies nor allocates. It returns a string as a range of input bytes, once the
//! whole string has arrived.
//!
//! The cursor reports missing input separately from invalid input. The caller can therefore feed
//! chunks of any size, and retry after the next chunk.

use alloc::vec::Vec;
use core::ops::Range;

use crate::error::RdbErrorKind;
use crate::lzf;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Stop {
    /// More input is needed.
    Incomplete,
    /// The input is invalid at the given offset.
    Bad(RdbErrorKind, usize),
}

impl Stop {
    pub(crate) const fn bad(kind: RdbErrorKind, at: usize) -> Self {
        Self::Bad(kind, at)
    }
}

/// The location and encoding of a string that is not decoded yet.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum RawString {
    Plain(Range<usize>),
    Int(i32),
    Lzf { packed: Range<usize>, len: usize },
}

/// The encoding and the lengths of a string whose data may not have arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StringHead {
    Plain(usize),
    Int(i32),
    Lzf { packed: usize, len: usize },
}

impl RawString {
    /// Decodes the string into a new vector. `bytes` must be the cursor's input.
    pub(crate) fn to_vec(&self, bytes: &[u8]) -> Result<Vec<u8>, Stop> {
        match self {
            Self::Plain(range) => Ok(bytes.get(range.clone()).unwrap_or_default().to_vec()),
            Self::Int(number) => Ok(itoa::Buffer::new().format(*number).as_bytes().to_vec()),
            Self::Lzf { packed, len } => {
                let input = bytes.get(packed.clone()).unwrap_or_default();
                lzf::decompress(input, *len)
                    .map_err(|e| Stop::bad(RdbErrorKind::Lzf(e), packed.start))
            }
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Cursor<'a> {
    bytes: &'a [u8],
    position: usize,
    /// Total decompressed length in bytes of the LZF strings read so far.
    inflated: usize,
    /// Maximum string length in bytes.
    string_max: u64,
}

/// A decoded RDB length prefix: either a length, or the code of a special string encoding (an
/// integer or LZF) that appears in its place.
enum Length {
    Plain(u64),
    Special(u8),
}

impl<'a> Cursor<'a> {
    pub(crate) const fn new(bytes: &'a [u8], string_max: u64) -> Self {
        Self {
            bytes,
            position: 0,
            inflated: 0,
            string_max,
        }
    }

    pub(crate) const fn position(&self) -> usize {
        self.position
    }

    /// Estimates the size in bytes of the input read so far, after decompression.
    pub(crate) const fn decoded_size(&self) -> usize {
        self.position.saturating_add(self.inflated)
    }

    #[inline]
    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], Stop> {
        let range = self.take_range(len)?;
        self.bytes.get(range).ok_or(Stop::Incomplete)
    }

    #[inline]
    fn take_range(&mut self, len: usize) -> Result<Range<usize>, Stop> {
        let end = self
            .position
            .checked_add(len)
            .filter(|&end| end <= self.bytes.len());
        let range = self.position..end.ok_or(Stop::Incomplete)?;
        self.position = range.end;
        Ok(range)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Stop> {
        self.take(N)?.first_chunk().copied().ok_or(Stop::Incomplete)
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> Result<u8, Stop> {
        self.array::<1>().map(|[byte]| byte)
    }

    #[inline(always)]
    fn length(&mut self) -> Result<Length, Stop> {
        let at = self.position;
        let first = self.byte()?;
        let low = first & 0x3f;
        Ok(match (first >> 6, first) {
            (0, _) => Length::Plain(u64::from(low)),
            (1, _) => Length::Plain((u64::from(low) << 8) | u64::from(self.byte()?)),
            (2, 0x80) => Length::Plain(u64::from(u32::from_be_bytes(self.array()?))),
            (2, 0x81) => Length::Plain(u64::from_be_bytes(self.array()?)),
            (3, _) => Length::Special(low),
            _ => return Err(Stop::bad(RdbErrorKind::BadLength(first), at)),
        })
    }

    /// Reads a length-encoded integer, rejecting the special string encodings.
    #[inline]
    pub(crate) fn number(&mut self) -> Result<u64, Stop> {
        let at = self.position;
        match self.length()? {
            Length::Plain(number) => Ok(number),
            Length::Special(code) => Err(Stop::bad(RdbErrorKind::BadLength(0xc0 | code), at)),
        }
    }

    #[inline(always)]
    pub(crate) fn string(&mut self) -> Result<RawString, Stop> {
        Ok(match self.string_head()? {
            StringHead::Plain(len) => RawString::Plain(self.take_range(len)?),
            StringHead::Int(number) => RawString::Int(number),
            StringHead::Lzf { packed, len } => {
                let packed = self.take_range(packed)?;
                self.inflated = self.inflated.saturating_add(len);
                RawString::Lzf { packed, len }
            }
        })
    }

    /// Reads a string up to its data. An oversized string is thus rejected before its bytes arrive.
    #[inline(always)]
    pub(crate) fn string_head(&mut self) -> Result<StringHead, Stop> {
        let at = self.position;
        match self.length()? {
            Length::Plain(len) => Ok(StringHead::Plain(self.within_limit(len, at)?)),
            Length::Special(0) => Ok(StringHead::Int(i8::from_le_bytes(self.array()?).into())),
            Length::Special(1) => Ok(StringHead::Int(i16::from_le_bytes(self.array()?).into())),
            Length::Special(2) => Ok(StringHead::Int(i32::from_le_bytes(self.array()?))),
            Length::Special(3) => {
                let (packed, len) = (self.number()?, self.number()?);
                let len = self.within_limit(len, at)?;
                let packed = self.within_limit(packed, at)?;
                Ok(StringHead::Lzf { packed, len })
            }
            Length::Special(code) => Err(Stop::bad(RdbErrorKind::BadStringEncoding(code), at)),
        }
    }

    #[inline]
    fn within_limit(&self, len: u64, at: usize) -> Result<usize, Stop> {
        let max = self.string_max;
        let too_long = Stop::bad(RdbErrorKind::StringTooLong { len, max }, at);
        if len > max {
            Err(too_long)
        } else {
            usize::try_from(len).map_err(|_| too_long)
        }
    }
}
