//! Records, the units in which the reader consumes a collection. Examples are a set member, a
//! field-value pair and a stream ID.
//!
//! A record is consumed either completely or not at all. First, `scan` checks that the whole record
//! has arrived. Then `take` decodes the record, sharing the input buffer where possible.

use bytes::Bytes;

use crate::cursor::{Cursor, RawString, Stop};
use crate::error::RdbErrorKind;
use crate::score;
use crate::stream::{PendingEntry, StreamId};

/// A unit of input that is consumed either completely or not at all.
pub(crate) trait Record: Sized {
    /// A record that `scan` has found but that is not decoded yet. Its strings are represented by
    /// their positions in the input, and have not been copied or decompressed.
    type Raw;
    fn scan(cursor: &mut Cursor<'_>) -> Result<Self::Raw, Stop>;
    /// Decodes a scanned record. `bytes` must be the cursor's input.
    fn take(raw: &Self::Raw, bytes: &Bytes) -> Result<Self, Stop>;
}

/// Decodes a string. A string that is neither compressed nor integer-encoded shares the memory of
/// `bytes`.
#[inline(always)]
pub(crate) fn text(raw: &RawString, bytes: &Bytes) -> Result<Bytes, Stop> {
    match raw {
        RawString::Plain(range) => Ok(bytes.slice(range.clone())),
        _ => raw.to_vec(bytes).map(Bytes::from),
    }
}

impl Record for Bytes {
    type Raw = RawString;

    #[inline(always)]
    fn scan(cursor: &mut Cursor<'_>) -> Result<RawString, Stop> {
        cursor.string()
    }

    #[inline(always)]
    fn take(raw: &RawString, bytes: &Bytes) -> Result<Self, Stop> {
        text(raw, bytes)
    }
}

/// A length-encoded integer.
impl Record for u64 {
    type Raw = u64;

    fn scan(cursor: &mut Cursor<'_>) -> Result<u64, Stop> {
        cursor.number()
    }

    fn take(raw: &u64, _: &Bytes) -> Result<Self, Stop> {
        Ok(*raw)
    }
}

impl<A: Record, B: Record> Record for (A, B) {
    type Raw = (A::Raw, B::Raw);

    fn scan(cursor: &mut Cursor<'_>) -> Result<Self::Raw, Stop> {
        Ok((A::scan(cursor)?, B::scan(cursor)?))
    }

    fn take((a, b): &Self::Raw, bytes: &Bytes) -> Result<Self, Stop> {
        Ok((A::take(a, bytes)?, B::take(b, bytes)?))
    }
}

/// A score stored as a little-endian double.
impl Record for f64 {
    type Raw = f64;

    fn scan(cursor: &mut Cursor<'_>) -> Result<f64, Stop> {
        let at = cursor.position();
        let score = f64::from_le_bytes(cursor.array()?);
        score::valid(score).ok_or(Stop::bad(RdbErrorKind::BadScore, at))
    }

    fn take(raw: &f64, _: &Bytes) -> Result<Self, Stop> {
        Ok(*raw)
    }
}

/// A score stored as text with a one-byte length. Lengths 253 to 255 mean NaN, +inf and -inf.
#[derive(Debug)]
pub(crate) struct TextScore(pub(crate) f64);

impl Record for TextScore {
    type Raw = f64;

    fn scan(cursor: &mut Cursor<'_>) -> Result<f64, Stop> {
        let at = cursor.position();
        let score = match cursor.byte()? {
            253 => None,
            254 => Some(f64::INFINITY),
            255 => Some(f64::NEG_INFINITY),
            len => score::of_text(cursor.take(len.into())?),
        };
        score.ok_or(Stop::bad(RdbErrorKind::BadScore, at))
    }

    fn take(raw: &f64, _: &Bytes) -> Result<Self, Stop> {
        Ok(Self(*raw))
    }
}

/// A stream ID stored as 16 big-endian bytes.
impl Record for StreamId {
    type Raw = Self;

    fn scan(cursor: &mut Cursor<'_>) -> Result<Self, Stop> {
        cursor.array().map(Self::from_bytes)
    }

    fn take(raw: &Self, _: &Bytes) -> Result<Self, Stop> {
        Ok(*raw)
    }
}

/// A stream ID stored as two length-encoded integers.
#[derive(Debug)]
pub(crate) struct LengthEncodedId(pub(crate) StreamId);

impl Record for LengthEncodedId {
    type Raw = StreamId;

    fn scan(cursor: &mut Cursor<'_>) -> Result<StreamId, Stop> {
        let (ms, seq) = (cursor.number()?, cursor.number()?);
        Ok(StreamId { ms, seq })
    }

    fn take(raw: &StreamId, _: &Bytes) -> Result<Self, Stop> {
        Ok(Self(*raw))
    }
}

/// A time in milliseconds since the Unix epoch, or -1 for none.
#[derive(Debug)]
pub(crate) struct Millis(pub(crate) i64);

impl Record for Millis {
    type Raw = i64;

    fn scan(cursor: &mut Cursor<'_>) -> Result<i64, Stop> {
        cursor.array().map(i64::from_le_bytes)
    }

    fn take(raw: &i64, _: &Bytes) -> Result<Self, Stop> {
        Ok(Self(*raw))
    }
}

impl Record for PendingEntry {
    type Raw = Self;

    fn scan(cursor: &mut Cursor<'_>) -> Result<Self, Stop> {
        Ok(Self {
            id: cursor.array().map(StreamId::from_bytes)?,
            delivery_time_ms: cursor.array().map(i64::from_le_bytes)?,
            delivery_count: cursor.number()?,
        })
    }

    fn take(raw: &Self, _: &Bytes) -> Result<Self, Stop> {
        Ok(*raw)
    }
}
