//! The codec for the server's end of a connection.

use std::fmt;
use std::io::{self, ErrorKind};

use shoal_resp::bytes::{Buf, Bytes, BytesMut};
use shoal_resp::{
    Frame, Limits, Progress, RequestError, RequestParser, Version, is_cross_protocol,
};
use tokio_util::codec::{Decoder, Encoder};

use crate::encoder::FrameEncoder;
use crate::move_to_front;

/// Decodes the requests of one client, and encodes the server's replies.
///
/// A request is the list of its arguments, which starts with the command name and is never empty.
/// See the [crate documentation](crate#requests).
#[non_exhaustive]
pub struct RequestCodec {
    parser: RequestParser,
    /// The first error. The parser cannot find the next request after it.
    error: Option<RequestError>,
    encoder: FrameEncoder,
}

impl RequestCodec {
    /// Creates a codec that decodes within `limits`, and encodes RESP2.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            parser: RequestParser::new(limits),
            error: None,
            encoder: FrameEncoder::default(),
        }
    }

    /// Sets the limits for later requests, as a server does after `AUTH`.
    pub fn set_limits(&mut self, limits: Limits) {
        *self.parser.limits_mut() = limits;
    }

    /// Sets the protocol version of later replies, as a server does after `HELLO`.
    pub const fn set_version(&mut self, version: Version) {
        self.encoder.version = version;
    }

    fn parse(&mut self, input: &[u8]) -> io::Result<Progress> {
        let progress = self.error.map_or_else(|| self.parser.parse(input), Err);
        self.error = progress.err();
        progress.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
    }

    /// Removes the parsed request of `len` bytes from `input`, and returns its arguments.
    fn take(&self, input: &mut BytesMut, len: usize) -> io::Result<Vec<Bytes>> {
        // The request stays in the buffer, so that the lines after it are never decoded.
        if is_cross_protocol(self.parser.args(input)) {
            let message = "the client sent an HTTP request instead of a command";
            return Err(io::Error::new(ErrorKind::InvalidData, message));
        }
        let request = input.split_to(len).freeze();
        let args = self.parser.args(&request).iter();
        Ok(match self.parser.ranges() {
            Some(_) => args.map(|arg| request.slice_ref(arg)).collect(),
            // Unquoted arguments are in the parser's buffer.
            None => args.map(Bytes::copy_from_slice).collect(),
        })
    }
}

impl Default for RequestCodec {
    /// Creates a codec with the default limits.
    fn default() -> Self {
        Self::new(Limits::default())
    }
}

/// Omits the buffered data, which can be a password.
impl fmt::Debug for RequestCodec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RequestCodec")
            .field("limits", self.parser.limits())
            .field("version", &self.encoder.version)
            .finish_non_exhaustive()
    }
}

impl Decoder for RequestCodec {
    type Item = Vec<Bytes>;
    type Error = io::Error;

    #[inline]
    fn decode(&mut self, input: &mut BytesMut) -> io::Result<Option<Vec<Bytes>>> {
        loop {
            match self.parse(input)? {
                Progress::Request { consumed } => return self.take(input, consumed).map(Some),
                Progress::Skipped { consumed } => input.advance(consumed),
                Progress::Incomplete => {
                    move_to_front(input);
                    return Ok(None);
                }
            }
        }
    }

    fn decode_eof(&mut self, input: &mut BytesMut) -> io::Result<Option<Vec<Bytes>>> {
        let request = self.decode(input)?;
        if request.is_none() && !input.is_empty() {
            let message = "the connection ended inside a request";
            return Err(io::Error::new(ErrorKind::UnexpectedEof, message));
        }
        Ok(request)
    }
}

impl Encoder<Frame> for RequestCodec {
    type Error = io::Error;

    #[inline]
    fn encode(&mut self, reply: Frame, out: &mut BytesMut) -> io::Result<()> {
        self.encoder.encode(&reply, out)
    }
}
