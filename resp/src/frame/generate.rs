//! `Arbitrary` implementations, which generate only valid values.

use alloc::string::ToString;
use alloc::vec::Vec;

use arbitrary::{Arbitrary, Error, Result, Unstructured};
use bytes::Bytes;

use crate::{Attributed, BigNumber, Frame, Items, Pairs, SimpleStr, Version};

/// Maximum nesting depth of a generated frame, which bounds the recursion.
const DEPTH_MAX: usize = 16;

/// Generates a frame that the decoder accepts: only a top-level frame can be a push.
impl<'a> Arbitrary<'a> for Frame {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        if input.ratio(1, 16)? && !input.is_empty() {
            return Ok(Self::Push(items(input, 0)?));
        }
        frame(input, 0)
    }
}

impl<'a> Arbitrary<'a> for SimpleStr {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.arbitrary().map(Self::lossy)
    }
}

impl<'a> Arbitrary<'a> for BigNumber {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        Self::new(i128::arbitrary(input)?.to_string()).map_err(|_| Error::IncorrectFormat)
    }
}

impl<'a> Arbitrary<'a> for Version {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.choose(&[Self::Resp2, Self::Resp3]).copied()
    }
}

fn frame(input: &mut Unstructured<'_>, depth: usize) -> Result<Frame> {
    let last = if depth < DEPTH_MAX { 14 } else { 10 };
    Ok(match input.int_in_range(0..=last)? {
        0u8 => Frame::Null,
        1 => Frame::NullArray,
        2 => Frame::Simple(input.arbitrary()?),
        3 => Frame::Error(input.arbitrary()?),
        4 => Frame::Integer(input.arbitrary()?),
        5 => Frame::Bulk(bytes(input)?),
        6 => Frame::Boolean(input.arbitrary()?),
        7 => Frame::Double(input.arbitrary()?),
        8 => Frame::BigNumber(input.arbitrary()?),
        9 => Frame::BulkError(bytes(input)?),
        10 => Frame::Verbatim {
            format: *input.choose(&[*b"txt", *b"mkd"])?,
            text: bytes(input)?,
        },
        11 => Frame::Array(items(input, depth)?),
        12 => Frame::Set(items(input, depth)?),
        13 => Frame::Map(pairs(input, depth)?),
        _ => Frame::Attributed(Attributed::new(
            pairs(input, depth)?,
            frame(input, depth + 1)?,
        )),
    })
}

fn bytes(input: &mut Unstructured<'_>) -> Result<Bytes> {
    input.arbitrary().map(Bytes::copy_from_slice)
}

fn items(input: &mut Unstructured<'_>, depth: usize) -> Result<Items> {
    let mut frames = Vec::new();
    // An exhausted input yields `false`.
    while input.arbitrary()? {
        frames.push(frame(input, depth + 1)?);
    }
    Ok(frames.into())
}

fn pairs(input: &mut Unstructured<'_>, depth: usize) -> Result<Pairs> {
    let mut frames = items(input, depth)?.into_vec();
    if frames.len() % 2 == 1 {
        frames.push(frame(input, depth + 1)?);
    }
    Ok(Pairs(frames.into()))
}
