//! Protocol errors. All are fatal to the connection, because the next message boundary is lost.

use alloc::format;
use alloc::vec::Vec;

/// An error from parsing a request. `Display` prints Redis' message, to be sent as `-ERR <text>`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The argument count after `*` is malformed or too large.
    #[error("Protocol error: invalid multibulk length")]
    InvalidMultibulkLength,
    /// The request has more arguments than an unauthenticated client may send.
    #[error("Protocol error: unauthenticated multibulk length")]
    UnauthenticatedMultibulkLength,
    /// The `*` header line exceeds the length limit.
    #[error("Protocol error: too big mbulk count string")]
    TooBigMultibulkCount,
    /// The `$` header line exceeds the length limit.
    #[error("Protocol error: too big bulk count string")]
    TooBigBulkCount,
    /// An argument does not start with `$`.
    #[error("Protocol error: expected '$', got '{}'", printable(*.got))]
    ExpectedBulk {
        /// The unexpected byte.
        got: u8,
    },
    /// The length after `$` is malformed, negative or too large, or no CRLF follows the payload.
    #[error("Protocol error: invalid bulk length")]
    InvalidBulkLength,
    /// An argument is longer than an unauthenticated client may send.
    #[error("Protocol error: unauthenticated bulk length")]
    UnauthenticatedBulkLength,
    /// An inline request exceeds the length limit.
    #[error("Protocol error: too big inline request")]
    TooBigInline,
    /// An inline request has an unclosed quote, or a closing quote not followed by whitespace.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// The request exceeds [`Limits::query_buffer_max`](crate::Limits::query_buffer_max). As in
    /// Redis, the connection is closed without an error reply.
    #[error("Protocol error: query buffer limit exceeded")]
    QueryBufferTooLong,
}

impl RequestError {
    /// Appends the same error reply as Redis, or nothing if the error [is silent](Self::is_silent).
    pub fn write_reply(self, out: &mut Vec<u8>) {
        if self.is_silent() {
            return;
        }
        match self {
            // Write the offending byte unchanged, as Redis does. `Display` would turn a byte above
            // 127 into two bytes of UTF-8.
            Self::ExpectedBulk { got } => {
                out.extend_from_slice(b"-ERR Protocol error: expected '$', got '");
                out.push(if matches!(got, b'\r' | b'\n') {
                    b' '
                } else {
                    got
                });
                out.extend_from_slice(b"'\r\n");
            }
            other => out.extend_from_slice(format!("-ERR {other}\r\n").as_bytes()),
        }
    }

    /// Returns whether the connection should be closed without an error reply.
    #[must_use]
    pub fn is_silent(self) -> bool {
        self == Self::QueryBufferTooLong
    }
}

/// An error from decoding a RESP frame.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum DecodeError {
    /// The first byte of a frame is not a RESP type marker.
    #[error("unknown type byte {0:#04x}")]
    UnknownType(u8),
    /// A length is malformed or negative.
    #[error("invalid length")]
    BadLength,
    /// A string is longer than `bulk_len_max`.
    #[error("bulk length {got} exceeds the limit of {max}")]
    BulkTooLong {
        /// The declared length in bytes.
        got: u64,
        /// The limit in bytes.
        max: u64,
    },
    /// An aggregate has more elements than `multibulk_len_max`.
    #[error("{got} elements exceed the limit of {max}")]
    TooManyElements {
        /// The declared number of elements.
        got: u64,
        /// The maximum number of elements.
        max: u64,
    },
    /// Aggregates nest deeper than `depth_max`.
    #[error("aggregates nest deeper than {max}")]
    TooDeep {
        /// The maximum depth.
        max: usize,
    },
    /// A line is longer than `line_len_max`.
    #[error("line longer than {max} bytes")]
    LineTooLong {
        /// The limit in bytes.
        max: usize,
    },
    /// A line contains a CR without LF, or an LF without CR.
    #[error("line is not terminated by CRLF")]
    BadLineEnd,
    /// A string of the declared length is not followed by CRLF.
    #[error("bulk string is not terminated by CRLF")]
    BadPayloadEnd,
    /// The text after `:` is not a 64-bit integer.
    #[error("invalid integer")]
    BadInteger,
    /// The text after `#` is neither `t` nor `f`.
    #[error("invalid boolean")]
    BadBoolean,
    /// The text after `,` is not a valid double.
    #[error("invalid double")]
    BadDouble,
    /// The text after `(` is not an integer.
    #[error("invalid big number")]
    BadBigNumber,
    /// The null marker `_` is followed by other bytes on its line.
    #[error("invalid null")]
    BadNull,
    /// A verbatim string does not start with a three-byte format and a colon.
    #[error("invalid verbatim string")]
    BadVerbatim,
    /// A chunk of a streamed string does not start with `;`.
    #[error("expected a chunk of a streamed string, got {0:#04x}")]
    ExpectedChunk(u8),
    /// The terminator `.` appears outside a streamed aggregate.
    #[error("unexpected terminator outside a streamed aggregate")]
    UnexpectedEnd,
    /// A streamed aggregate has more elements than `multibulk_len_max`.
    #[error("too many elements in a streamed aggregate")]
    StreamTooLong,
    /// A streamed map ends with a key that has no value.
    #[error("streamed map ends with a key that has no value")]
    OddMap,
}

/// Replaces CR and LF with a space, as Redis does in error replies.
fn printable(byte: u8) -> char {
    match byte {
        b'\r' | b'\n' => ' ',
        other => char::from(other),
    }
}
