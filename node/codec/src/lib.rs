#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod encoder;
mod request;

use std::fmt;
use std::io::{self, ErrorKind};

use shoal_resp::bytes::{BufMut, BytesMut};
use tokio_util::codec::{Decoder, Encoder};

use encoder::FrameEncoder;
pub use request::RequestCodec;

// The crates that appear in the public API, and their most used types.
pub use shoal_resp::{self, Frame, Limits, Version, bytes};
pub use tokio_util;

/// Decodes and encodes the frames of one connection. A server uses [`RequestCodec`] instead.
#[non_exhaustive]
pub struct RespCodec {
    decoder: shoal_resp::Decoder,
    encoder: FrameEncoder,
}

impl RespCodec {
    /// Creates a codec that decodes within `limits`, and encodes RESP2.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            decoder: shoal_resp::Decoder::new(limits),
            encoder: FrameEncoder::default(),
        }
    }

    /// Sets the protocol version in which later frames are encoded.
    pub const fn set_version(&mut self, version: Version) {
        self.encoder.version = version;
    }

    /// Appends the same bytes to `out` as [`shoal_resp::encode`].
    ///
    /// ```
    /// use shoal_codec::{Frame, RespCodec};
    ///
    /// let mut packet = [0; 4];
    /// RespCodec::default().encode_into(&Frame::from(7), &mut packet[..])?;
    /// assert_eq!(&packet, b":7\r\n");
    /// # Ok::<(), std::io::Error>(())
    /// ```
    ///
    /// # Errors
    /// Returns [`ErrorKind::WriteZero`] if `out` cannot grow and the frame does not fit. `out` may
    /// then contain the start of the frame.
    pub fn encode_into(&mut self, frame: &Frame, out: impl BufMut) -> io::Result<()> {
        self.encoder.encode(frame, out)
    }
}

impl Default for RespCodec {
    /// Creates a codec with the default limits.
    fn default() -> Self {
        Self::new(Limits::default())
    }
}

/// Omits the buffered data, which can be a password.
impl fmt::Debug for RespCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RespCodec")
            .field("version", &self.encoder.version)
            .finish_non_exhaustive()
    }
}

impl Decoder for RespCodec {
    type Item = Frame;
    type Error = io::Error;

    #[inline]
    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Frame>> {
        let frame = self.decoder.decode(input);
        if matches!(frame, Ok(None)) {
            move_to_front(input);
        }
        frame.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
    }

    fn decode_eof(&mut self, input: &mut BytesMut) -> io::Result<Option<Frame>> {
        let frame = self.decode(input)?;
        // The decoder consumes the start of a frame, so an empty buffer does not prove a clean end.
        if frame.is_none() && (self.decoder.is_inside_frame() || !input.is_empty()) {
            let message = "the connection ended inside a RESP frame";
            return Err(io::Error::new(ErrorKind::UnexpectedEof, message));
        }
        Ok(frame)
    }
}

impl Encoder<Frame> for RespCodec {
    type Error = io::Error;

    #[inline]
    fn encode(&mut self, frame: Frame, out: &mut BytesMut) -> io::Result<()> {
        self.encode_into(&frame, out)
    }
}

/// Moves the start of an incomplete frame to the front of its buffer, if it fits into the consumed
/// space and no frame shares the buffer any more. Otherwise the move would happen when the buffer is
/// full, and would copy more.
fn move_to_front(input: &mut BytesMut) {
    let spare = input.capacity() - input.len();
    let _ = input.try_reclaim(spare + 1);
}
