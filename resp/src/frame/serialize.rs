//! `Serialize` and `Deserialize` for frames.
//!
//! A frame is a flat sequence of tokens in wire order, and an aggregate's token holds only its
//! length. A derived implementation would recurse, so a deeply nested frame could overflow the
//! stack.

use alloc::vec::Vec;
use core::slice;

use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::build::{Builder, Kind};
use crate::items::Walk;
use crate::{BigNumber, Frame, SimpleStr};

/// A frame without its children. The names and the order of the variants are a stored format.
#[derive(Deserialize, Serialize)]
enum Token {
    Simple(Bytes),
    Error(Bytes),
    Integer(i64),
    Bulk(Bytes),
    Null,
    NullArray,
    Array(usize),
    Boolean(bool),
    Double(f64),
    BigNumber(Bytes),
    BulkError(Bytes),
    Verbatim([u8; 3], Bytes),
    /// The number of pairs.
    Map(usize),
    Set(usize),
    Push(usize),
    /// The number of attribute pairs, which the annotated frame follows.
    Attributed(usize),
}

impl Token {
    fn of(frame: &Frame) -> Self {
        match frame {
            Frame::Simple(text) => Self::Simple(text.clone().into_bytes()),
            Frame::Error(text) => Self::Error(text.clone().into_bytes()),
            Frame::Integer(value) => Self::Integer(*value),
            Frame::Bulk(payload) => Self::Bulk(payload.clone()),
            Frame::Null => Self::Null,
            Frame::NullArray => Self::NullArray,
            Frame::Array(items) => Self::Array(items.len()),
            Frame::Boolean(value) => Self::Boolean(*value),
            Frame::Double(value) => Self::Double(*value),
            Frame::BigNumber(digits) => {
                Self::BigNumber(Bytes::copy_from_slice(digits.as_str().as_bytes()))
            }
            Frame::BulkError(text) => Self::BulkError(text.clone()),
            Frame::Verbatim { format, text } => Self::Verbatim(*format, text.clone()),
            Frame::Map(pairs) => Self::Map(pairs.len()),
            Frame::Set(items) => Self::Set(items.len()),
            Frame::Push(items) => Self::Push(items.len()),
            Frame::Attributed(frame) => Self::Attributed(frame.attributes().len()),
        }
    }

    /// Adds the token to `builder`, and returns the top-level frame once it is complete.
    fn build<E: Error>(self, builder: &mut Builder) -> Result<Option<Frame>, E> {
        // The lengths are untrusted, so no memory is reserved. A saturated length is never reached.
        let mut open = |kind: Kind, len: usize| {
            if len == 0 {
                return Some(kind.finish_empty());
            }
            builder.open(kind, len, 0);
            None
        };
        let frame = match self {
            Self::Simple(text) => Some(Frame::Simple(SimpleStr::new(text).map_err(E::custom)?)),
            Self::Error(text) => Some(Frame::Error(SimpleStr::new(text).map_err(E::custom)?)),
            Self::Integer(value) => Some(Frame::Integer(value)),
            Self::Bulk(payload) => Some(Frame::Bulk(payload)),
            Self::Null => Some(Frame::Null),
            Self::NullArray => Some(Frame::NullArray),
            Self::Array(len) => open(Kind::Array, len),
            Self::Boolean(value) => Some(Frame::Boolean(value)),
            Self::Double(value) => Some(Frame::Double(value)),
            Self::BigNumber(digits) => {
                Some(Frame::BigNumber(BigNumber::new(digits).map_err(E::custom)?))
            }
            Self::BulkError(text) => Some(Frame::BulkError(text)),
            Self::Verbatim(format, text) => Some(Frame::Verbatim { format, text }),
            Self::Map(pairs) => open(Kind::Map, pairs.saturating_mul(2)),
            Self::Set(len) => open(Kind::Set, len),
            Self::Push(len) => open(Kind::Push, len),
            Self::Attributed(pairs) => open(Kind::Attributed, pairs.saturating_mul(2) | 1),
        };
        frame.map_or(Ok(None), |frame| builder.push(frame).map_err(E::custom))
    }
}

impl Serialize for Frame {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // Some formats need the length of a sequence in advance.
        let tokens: Vec<Token> = Walk::new(slice::from_ref(self)).map(Token::of).collect();
        tokens.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Frame {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut tokens = Vec::<Token>::deserialize(deserializer)?.into_iter();
        let mut builder = Builder::default();
        while let Some(token) = tokens.next() {
            match token.build(&mut builder)? {
                Some(frame) if tokens.len() == 0 => return Ok(frame),
                Some(_) => return Err(Error::custom("RESP frame is followed by further elements")),
                None => {}
            }
        }
        Err(Error::custom(
            "RESP frame has fewer elements than it declares",
        ))
    }
}
