//! Splits a byte stream into messages.

use bytes::{Buf, Bytes, BytesMut};

use super::dialect::Dialect;
use super::error::PacketError;
use super::header::{HEADER_LEN, SIGNATURE};
use super::light::LIGHT_HEADER_LEN;
use super::message::is_light;

/// The number of bytes needed to read the length field.
const LENGTH_END: usize = 8;

/// The number of bytes needed to read a message's type field. The top bit of that field marks
/// Valkey's 16-byte light header, which lowers the minimum message length.
const KIND_END: usize = 14;

/// Returns the length of the message at the start of `prefix`, or `None` if more bytes are needed.
///
/// # Errors
/// Returns a fatal error if the signature is wrong or the length is below the dialect's minimum.
pub fn frame_len(prefix: &[u8], dialect: Dialect) -> Result<Option<usize>, PacketError> {
    let needed = if dialect.light_messages() {
        KIND_END
    } else {
        LENGTH_END
    };
    let (Some(head), true) = (prefix.first_chunk::<LENGTH_END>(), prefix.len() >= needed) else {
        return Ok(None);
    };
    let [a, b, c, d, length @ ..] = *head;
    if [a, b, c, d] != SIGNATURE {
        return Err(PacketError::Signature { got: [a, b, c, d] });
    }
    let length = u32::from_be_bytes(length);
    let light = dialect.light_messages() && is_light(prefix);
    let min = if light { LIGHT_HEADER_LEN } else { HEADER_LEN };
    if (length as usize) < min {
        return Err(PacketError::TooShort {
            got: length,
            min: min as u32,
        });
    }
    Ok(Some(length as usize))
}

/// Splits complete messages off a buffer, and enforces a size limit that the protocol itself lacks.
///
/// ```
/// use bytes::BytesMut;
/// use shoal_gossip::wire::{Dialect, Framer, PacketError};
///
/// let framer = Framer::new(Dialect::Redis72);
/// assert_eq!(framer.next(&mut BytesMut::from(&b"RCmb"[..])), Ok(None));
/// let refused = framer.next(&mut BytesMut::from(&b"GET / HTTP/1.1"[..]));
/// assert!(matches!(refused, Err(PacketError::Signature { .. })));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Framer {
    dialect: Dialect,
    max: usize,
}

impl Framer {
    /// The default size limit in bytes, which fits a PUBLISH with a 512 MiB channel and message.
    pub const DEFAULT_MAX: usize = (1 << 30) + HEADER_LEN + 8;

    /// The size limit for a heartbeat in bytes, which fits about 10,000 gossip entries.
    pub const HEARTBEAT_MAX: usize = 1 << 20;

    /// Creates a framer with the limit [`Framer::DEFAULT_MAX`].
    #[must_use]
    pub const fn new(dialect: Dialect) -> Self {
        Self {
            dialect,
            max: Self::DEFAULT_MAX,
        }
    }

    /// Creates a framer that rejects messages over `max` bytes. Use a low limit for connections
    /// from unknown peers.
    #[must_use]
    pub const fn with_max(dialect: Dialect, max: usize) -> Self {
        Self { dialect, max }
    }

    /// Removes and returns the next complete message, or `None` if more bytes are needed. Never
    /// reserves memory based on the declared length.
    ///
    /// # Errors
    /// Returns the errors of [`frame_len`] or [`PacketError::TooLong`]. The caller must then close
    /// the connection.
    pub fn next(&self, input: &mut BytesMut) -> Result<Option<Bytes>, PacketError> {
        let Some(length) = frame_len(input, self.dialect)? else {
            return Ok(None);
        };
        if length > self.max {
            return Err(PacketError::TooLong {
                got: u32::try_from(length).unwrap_or(u32::MAX),
                max: self.max,
            });
        }
        if input.remaining() < length {
            return Ok(None);
        }
        Ok(Some(input.split_to(length).freeze()))
    }
}
