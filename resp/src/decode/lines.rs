//! Line scanning, and decoding of single-line frames.

use bytes::{Bytes, BytesMut};

use super::Decoder;
use crate::{BigNumber, DecodeError, Frame, SimpleStr, grammar};

impl Decoder {
    /// Returns the index of the first line's CRLF, or `None` if the line is incomplete. Repeated
    /// calls resume the search instead of rescanning.
    pub(super) fn find_line_end(&mut self, input: &BytesMut) -> Result<Option<usize>, DecodeError> {
        let fresh = input.get(self.scanned..).unwrap_or_default();
        let found = memchr::memchr2(b'\r', b'\n', fresh).map(|index| self.scanned + index);
        let end = found.unwrap_or(input.len());
        #[cfg(test)]
        {
            self.work += (end - self.scanned) as u64 + 2;
        }
        if end > self.limits.line_len_max {
            return Err(DecodeError::LineTooLong {
                max: self.limits.line_len_max,
            });
        }
        match input.get(end..) {
            Some([b'\r', b'\n', ..]) => {
                self.scanned = 0;
                Ok(Some(end))
            }
            Some([] | [b'\r']) => {
                self.scanned = end;
                Ok(None)
            }
            _ => Err(DecodeError::BadLineEnd),
        }
    }
}

/// Converts a line into the text of a simple string or error.
pub(super) fn one_line(line: BytesMut) -> Result<SimpleStr, DecodeError> {
    let text = match &line[..] {
        // Use a static string for `OK`, the most frequent reply. A slice of the input buffer would
        // keep that buffer's allocation alive.
        b"OK" => Bytes::from_static(b"OK"),
        _ => line.freeze(),
    };
    SimpleStr::new(text).map_err(|_| DecodeError::BadLineEnd)
}

pub(super) fn scalar(kind: u8, line: Bytes) -> Result<Frame, DecodeError> {
    match kind {
        b':' => grammar::integer(&line)
            .map(Frame::Integer)
            .ok_or(DecodeError::BadInteger),
        b'#' => grammar::boolean(&line)
            .map(Frame::Boolean)
            .ok_or(DecodeError::BadBoolean),
        b',' => grammar::double(&line)
            .map(Frame::Double)
            .ok_or(DecodeError::BadDouble),
        b'(' => BigNumber::new(line)
            .map(Frame::BigNumber)
            .map_err(|_| DecodeError::BadBigNumber),
        _ if line.is_empty() => Ok(Frame::Null),
        _ => Err(DecodeError::BadNull),
    }
}
