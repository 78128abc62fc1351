#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

use std::io::{self, ErrorKind};
use std::{fmt, mem, slice};

use shoal_resp::ReplyWriter;
use shoal_resp::bytes::{BufMut, BytesMut};
use tokio_util::codec::{Decoder, Encoder};

// The crates that appear in the public API, and their most used types.
pub use shoal_resp::{self, Frame, Limits, Version, bytes};
pub use tokio_util;

/// A bulk string of at least this many bytes is copied straight to the output.
const LONG_BULK_LEN: usize = 256;
/// The staged bytes move to the output when they reach this length.
const STAGED_LEN_MAX: usize = 4096;

/// Decodes and encodes the frames of one connection.
#[non_exhaustive]
pub struct RespCodec {
    decoder: shoal_resp::Decoder,
    version: Version,
    /// Collects headers and short values, because one write to a `BufMut` costs more than encoding
    /// such a value.
    staged: Vec<u8>,
}

impl RespCodec {
    /// Creates a codec that decodes within `limits`, and encodes RESP2.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            decoder: shoal_resp::Decoder::new(limits),
            version: Version::Resp2,
            staged: Vec::new(),
        }
    }

    /// Sets the protocol version in which later frames are encoded.
    pub const fn set_version(&mut self, version: Version) {
        self.version = version;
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
    pub fn encode_into(&mut self, frame: &Frame, mut out: impl BufMut) -> io::Result<()> {
        self.staged.clear();
        let mut level = slice::from_ref(frame).iter();
        let mut outer = Vec::new();
        while let Some(frame) = level.next() {
            let children = self.write_head(frame, &mut out)?;
            if self.staged.len() >= STAGED_LEN_MAX {
                self.flush(&mut out)?;
                self.staged.shrink_to(2 * STAGED_LEN_MAX);
            }
            // `outer` holds no finished level, so a flat aggregate needs no allocation.
            if !children.is_empty() {
                let siblings = mem::replace(&mut level, children.iter());
                if siblings.len() > 0 {
                    outer.push(siblings);
                }
            } else if level.len() == 0 {
                level = outer.pop().unwrap_or_default();
            }
        }
        self.flush(&mut out)
    }

    /// Encodes the start of `frame`, and returns the children that must follow.
    fn write_head<'a>(
        &mut self,
        frame: &'a Frame,
        out: &mut impl BufMut,
    ) -> io::Result<&'a [Frame]> {
        let mut writer = ReplyWriter::new(&mut self.staged, self.version);
        match frame {
            Frame::Bulk(payload) if payload.len() >= LONG_BULK_LEN => {
                writer.raw(b"$");
                writer.raw(itoa::Buffer::new().format(payload.len()).as_bytes());
                writer.raw(b"\r\n");
                self.flush(out)?;
                put(out, payload)?;
                self.staged.extend_from_slice(b"\r\n");
            }
            Frame::Bulk(payload) => writer.bulk(payload),
            Frame::Integer(value) => writer.integer(*value),
            Frame::Simple(text) => writer.simple_str(text),
            Frame::Array(items) => {
                writer.array(items.len());
                return Ok(items);
            }
            Frame::Set(items) => {
                writer.set(items.len());
                return Ok(items);
            }
            Frame::Push(items) => {
                writer.push(items.len());
                return Ok(items);
            }
            Frame::Map(pairs) => {
                writer.map(pairs.len());
                return Ok(pairs.flat());
            }
            _ => shoal_resp::encode(frame, self.version, &mut self.staged),
        }
        Ok(&[])
    }

    fn flush(&mut self, out: &mut impl BufMut) -> io::Result<()> {
        put(out, &self.staged)?;
        self.staged.clear();
        Ok(())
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
            .field("version", &self.version)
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

/// Like [`BufMut::put_slice`], but fails instead of panicking.
fn put(out: &mut impl BufMut, bytes: &[u8]) -> io::Result<()> {
    if out.remaining_mut() < bytes.len() {
        let message = "the RESP frame does not fit into the buffer";
        return Err(io::Error::new(ErrorKind::WriteZero, message));
    }
    out.put_slice(bytes);
    Ok(())
}
