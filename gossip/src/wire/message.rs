//! A bus message with either the full or the light header.

use alloc::boxed::Box;

use bytes::Bytes;

use super::dialect::Dialect;
use super::error::PacketError;
use super::input::Input;
use super::light::{LIGHT_BIT, LightMessage};
use super::packet::Packet;

/// The byte range of the message type field. It is the same in the full header and in Valkey's
/// light header.
const KIND_AT: core::ops::Range<usize> = 12..14;

/// A cluster bus message.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Message {
    /// A message with the full 2256-byte header.
    Full(Box<Packet>),
    /// A Pub/Sub message with Valkey's 16-byte light header.
    Light(LightMessage),
}

impl Message {
    /// Parses one complete message, copying its payloads.
    ///
    /// # Errors
    /// See [`Packet::parse`].
    pub fn parse(message: &[u8], dialect: Dialect) -> Result<Self, PacketError> {
        Self::parse_input(Input::borrowed(message), dialect)
    }

    /// Parses one complete message. The payloads share the memory of `message`.
    ///
    /// # Errors
    /// See [`Packet::parse`].
    pub fn parse_shared(message: &Bytes, dialect: Dialect) -> Result<Self, PacketError> {
        Self::parse_input(Input::shared(message), dialect)
    }

    fn parse_input(input: Input<'_>, dialect: Dialect) -> Result<Self, PacketError> {
        if dialect.light_messages() && is_light(input.bytes()) {
            return LightMessage::parse(input).map(Self::Light);
        }
        Packet::parse_input(input, dialect).map(|packet| Self::Full(Box::new(packet)))
    }

    /// Encodes the message.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        match self {
            Self::Full(packet) => packet.encode(),
            Self::Light(light) => light.encode(),
        }
    }
}

pub(crate) fn is_light(message: &[u8]) -> bool {
    let kind = message.get(KIND_AT).and_then(<[u8]>::first_chunk::<2>);
    kind.is_some_and(|kind| u16::from_be_bytes(*kind) & LIGHT_BIT != 0)
}
