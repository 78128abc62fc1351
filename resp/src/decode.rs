//! An incremental decoder for replies and any other RESP frames.
//!
//! The decoder consumes input as it parses and keeps incomplete aggregates on an explicit stack, so
//! it never rescans a byte and never recurses. Bulk strings share the input buffer without copying.

mod lines;
mod payload;

use bytes::{Buf, BytesMut};

use crate::build::{Builder, Kind};
use crate::number::{canonical_integer, short_header};
use crate::{DecodeError, Frame, Limits};

use lines::{one_line, scalar};
use payload::whole_payload;

/// Decodes frames from the byte stream of one connection.
///
/// ```
/// use shoal_resp::{BytesMut, Decoder, Frame, Limits};
///
/// let mut decoder = Decoder::new(Limits::default());
/// let mut input = BytesMut::from("$5\r\nhel");
/// assert_eq!(decoder.decode(&mut input), Ok(None));
/// input.extend_from_slice(b"lo\r\n");
/// assert_eq!(decoder.decode(&mut input), Ok(Some(Frame::bulk("hello"))));
/// ```
#[derive(Debug)]
pub struct Decoder {
    limits: Limits,
    state: State,
    /// Number of bytes at the start of the input already searched for a line terminator.
    scanned: usize,
    builder: Builder,
    /// The chunks of a streamed string received so far.
    chunks: BytesMut,
    failed: Option<DecodeError>,
    #[cfg(test)]
    pub(crate) work: u64,
}

/// The element that the decoder expects next.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum State {
    /// The first line of a frame.
    Line,
    /// The header of a chunk of a streamed string.
    ChunkLine,
    /// A payload of the given length in bytes, followed by CRLF.
    Payload(Payload, usize),
}

/// The type of a length-prefixed payload.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Payload {
    Bulk,
    BulkError,
    Verbatim,
    Chunk,
}

enum Step {
    /// A complete frame was decoded, and can be added to its parent or returned.
    Leaf(Frame),
    /// A header or a string chunk was consumed, but the frame that it belongs to is not complete
    /// yet.
    Opened,
    /// More input is needed.
    Wait,
}

impl Decoder {
    /// Creates a decoder for a new connection.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            state: State::Line,
            scanned: 0,
            builder: Builder::default(),
            chunks: BytesMut::new(),
            failed: None,
            #[cfg(test)]
            work: 0,
        }
    }

    /// Returns a mutable reference to the limits, which may be changed between calls.
    pub fn limits_mut(&mut self) -> &mut Limits {
        &mut self.limits
    }

    /// Removes and returns the next complete frame from `input`.
    ///
    /// Returns `Ok(None)` if more bytes are needed. Part of the frame may already have been
    /// consumed, so append the new bytes to the remaining `input`.
    ///
    /// # Errors
    /// Returns [`DecodeError`] if the input is not valid RESP or exceeds a limit. The stream cannot
    /// be resynchronized and all later calls return the same error, so close the connection.
    pub fn decode(&mut self, input: &mut BytesMut) -> Result<Option<Frame>, DecodeError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        loop {
            let step = match self.state {
                State::Line => self.header(input),
                State::ChunkLine => self.chunk_header(input),
                State::Payload(kind, len) => self.payload(input, kind, len),
            };
            match step {
                Ok(Step::Leaf(frame)) => match self.builder.push(frame) {
                    Ok(None) => {}
                    Ok(whole) => return Ok(whole),
                    Err(error) => return Err(self.fail(error)),
                },
                Ok(Step::Opened) => {}
                Ok(Step::Wait) => return Ok(None),
                Err(error) => return Err(self.fail(error)),
            }
        }
    }

    /// Stores the error so that all later calls return it.
    #[cold]
    fn fail(&mut self, error: DecodeError) -> DecodeError {
        self.failed = Some(error);
        error
    }

    /// Returns whether a frame is partially decoded. At end of stream, this indicates truncation.
    #[must_use]
    pub fn is_inside_frame(&self) -> bool {
        self.state != State::Line || self.builder.depth() > 0
    }

    /// Decodes the first line of a frame. Bulk string (`$`), array (`*`) and integer (`:`) lines
    /// with a small non-negative number take a fast path.
    #[inline]
    fn header(&mut self, input: &mut BytesMut) -> Result<Step, DecodeError> {
        let Some(&kind) = input.first() else {
            return Ok(Step::Wait);
        };
        if let b'$' | b'*' | b':' = kind
            && let Some((number, taken)) = short_header(input, kind)
        {
            #[cfg(test)]
            {
                self.work += taken as u64;
            }
            self.scanned = 0;
            if kind == b'$'
                && let Some(payload) = whole_payload(input, taken, number, self.limits.bulk_len_max)
            {
                return Ok(Step::Leaf(Frame::Bulk(payload)));
            }
            input.advance(taken);
            return match kind {
                b':' => Ok(Step::Leaf(Frame::Integer(number as i64))),
                _ => self.begin_sized(kind, number as u64, input),
            };
        }
        self.header_slow(input)
    }

    /// The slow path of [`header`](Self::header), which handles every type and number format.
    fn header_slow(&mut self, input: &mut BytesMut) -> Result<Step, DecodeError> {
        let Some(&kind) = input.first() else {
            return Ok(Step::Wait);
        };
        if !b"+-:$*_#,(!=%~>|.".contains(&kind) {
            return Err(DecodeError::UnknownType(kind));
        }
        let Some(end) = self.find_line_end(input)? else {
            return Ok(Step::Wait);
        };
        let mut line = input.split_to(end);
        input.advance(2);
        line.advance(1);
        match kind {
            b'+' => one_line(line).map(|text| Step::Leaf(Frame::Simple(text))),
            b'-' => one_line(line).map(|text| Step::Leaf(Frame::Error(text))),
            b':' | b'_' | b'#' | b',' | b'(' => scalar(kind, line.freeze()).map(Step::Leaf),
            b'.' if line.is_empty() => self.builder.end_streamed().map(Step::Leaf),
            b'.' => Err(DecodeError::UnexpectedEnd),
            _ => self.length_header(kind, &line, input),
        }
    }

    /// Handles the header of a string or aggregate on the slow path. `digits` is the declared
    /// length: a number, `?` for a RESP3 streamed value, or `-1` for a null.
    fn length_header(
        &mut self,
        kind: u8,
        digits: &[u8],
        input: &BytesMut,
    ) -> Result<Step, DecodeError> {
        if digits == b"?" {
            return self.streamed(kind);
        }
        let number = canonical_integer(digits).ok_or(DecodeError::BadLength)?;
        match (kind, u64::try_from(number)) {
            (_, Ok(number)) => self.begin_sized(kind, number, input),
            (b'$', Err(_)) if number == -1 => Ok(Step::Leaf(Frame::Null)),
            (b'*', Err(_)) if number == -1 => Ok(Step::Leaf(Frame::NullArray)),
            _ => Err(DecodeError::BadLength),
        }
    }

    /// Starts decoding a string or aggregate whose header declared `number` bytes or elements.
    /// `kind` is the RESP type byte, and `input` holds the bytes after the header.
    fn begin_sized(
        &mut self,
        kind: u8,
        number: u64,
        input: &BytesMut,
    ) -> Result<Step, DecodeError> {
        let aggregate = match kind {
            b'$' => return self.begin_payload(Payload::Bulk, number),
            b'!' => return self.begin_payload(Payload::BulkError, number),
            b'=' => return self.begin_payload(Payload::Verbatim, number),
            b'*' => Kind::Array,
            b'%' => Kind::Map,
            b'~' => Kind::Set,
            b'>' => Kind::Push,
            _ => Kind::Attributed,
        };
        let max = self.limits.multibulk_len_max;
        let frames = match aggregate {
            Kind::Map => number.saturating_mul(2),
            Kind::Attributed => number.saturating_mul(2).saturating_add(1),
            Kind::Array | Kind::Set | Kind::Push => number,
        };
        let frames = usize::try_from(frames).ok().filter(|_| number <= max);
        let frames = frames.ok_or(DecodeError::TooManyElements { got: number, max })?;
        if frames == 0 {
            return Ok(Step::Leaf(aggregate.finish_empty()));
        }
        self.check_depth()?;
        self.builder.open(aggregate, frames, input.len());
        Ok(Step::Opened)
    }

    fn check_depth(&self) -> Result<(), DecodeError> {
        let max = self.limits.depth_max;
        if self.builder.depth() < max {
            Ok(())
        } else {
            Err(DecodeError::TooDeep { max })
        }
    }

    /// Starts a streamed string or aggregate, whose length is not declared.
    fn streamed(&mut self, kind: u8) -> Result<Step, DecodeError> {
        let max = usize::try_from(self.limits.multibulk_len_max).unwrap_or(usize::MAX);
        let (aggregate, max) = match kind {
            b'$' => {
                self.chunks = BytesMut::new();
                self.state = State::ChunkLine;
                return Ok(Step::Opened);
            }
            b'*' => (Kind::Array, max),
            b'%' => (Kind::Map, max.saturating_mul(2)),
            b'~' => (Kind::Set, max),
            _ => return Err(DecodeError::BadLength),
        };
        self.check_depth()?;
        self.builder.open_streamed(aggregate, max);
        Ok(Step::Opened)
    }
}
