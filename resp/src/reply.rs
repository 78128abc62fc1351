//! Reply encoding directly into a connection's output buffer. This is a hot path.
//!
//! There is one method per RESP3 type. For a RESP2 client, each method writes the fallback that
//! Redis uses: for example, a flat array for a map and a bulk string for a double.

use alloc::vec::Vec;

use crate::double::{WHOLE_MAX, push_double, seventeen_digits};
use crate::push::{push_bulk, push_bulk_integer, push_header, push_number};
use crate::simple::push_one_line;
use crate::{SimpleStr, Version};

/// The longest bulk string that is written in full although it crosses the limit.
const CROSSING_LEN_MAX: usize = 64 * 1024;

/// Writes replies for one client.
///
/// ```
/// use shoal_resp::{ReplyWriter, Version};
///
/// let mut output = Vec::new();
/// let mut reply = ReplyWriter::new(&mut output, Version::Resp2);
/// reply.map(1);
/// reply.bulk(b"port");
/// reply.integer(7000);
/// // RESP2 has no maps, so the client receives an array.
/// assert_eq!(output, b"*2\r\n$4\r\nport\r\n:7000\r\n");
/// ```
#[derive(Debug)]
pub struct ReplyWriter<'a> {
    out: &'a mut Vec<u8>,
    version: Version,
    limit: usize,
    seventeen_digits: bool,
}

/// A saved position in the output buffer.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct ReplyMark(usize);

impl<'a> ReplyWriter<'a> {
    /// Creates a writer that appends to `out` in protocol `version`.
    #[inline]
    #[must_use]
    pub fn new(out: &'a mut Vec<u8>, version: Version) -> Self {
        Self {
            out,
            version,
            limit: usize::MAX,
            seventeen_digits: false,
        }
    }

    /// Sets whether doubles are written with 17 significant digits, as in Redis 7.0.
    #[inline]
    #[must_use]
    pub fn with_seventeen_digits(self, on: bool) -> Self {
        Self {
            seventeen_digits: on,
            ..self
        }
    }

    /// Limits the output buffer: once it holds more than `limit` bytes, further writes are
    /// discarded. The value that crosses the limit is still written in full, unless it is a bulk
    /// string of more than 64 KiB.
    ///
    /// Check [`is_full`](Self::is_full) after writing a reply. If it returns `true`, the reply may
    /// be incomplete, and must not be sent.
    #[inline]
    #[must_use]
    pub fn limited(self, limit: usize) -> Self {
        Self { limit, ..self }
    }

    /// Returns whether the output exceeds its [limit](Self::limited), so that writes are discarded.
    #[inline]
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.out.len() > self.limit
    }

    /// Returns the protocol version in which replies are written.
    #[inline]
    #[must_use]
    pub fn version(&self) -> Version {
        self.version
    }

    /// Changes the protocol version of subsequent writes. `HELLO` needs this, because its reply
    /// already uses the new version.
    pub fn set_version(&mut self, version: Version) {
        self.version = version;
    }

    /// Returns a writer with the same buffer and settings and a shorter lifetime.
    #[inline]
    pub fn reborrow(&mut self) -> ReplyWriter<'_> {
        ReplyWriter {
            out: self.out,
            version: self.version,
            limit: self.limit,
            seventeen_digits: self.seventeen_digits,
        }
    }

    /// Returns the length of the output buffer in bytes, including earlier replies.
    #[inline]
    #[must_use]
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Returns whether the output buffer is empty.
    #[inline]
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// Returns the position at which the next value will be written.
    #[inline]
    #[must_use]
    pub fn mark(&self) -> ReplyMark {
        ReplyMark(self.out.len())
    }

    /// Shortens the output buffer to `len` bytes.
    pub fn truncate(&mut self, len: usize) {
        self.out.truncate(len);
    }

    /// Returns the bytes written since `mark`.
    #[inline]
    #[must_use]
    pub fn since(&self, mark: ReplyMark) -> &[u8] {
        self.out.get(mark.0..).unwrap_or_default()
    }

    /// Writes `+OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// Writes a simple string. CR and LF are replaced with spaces.
    #[inline]
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// Writes an error. `text` starts with the code and has no leading dash, as in
    /// `ERR syntax error`. CR and LF are replaced with spaces.
    pub fn error(&mut self, text: &str) {
        self.line(b'-', text.as_bytes());
    }

    /// Like [`error`](Self::error), but takes bytes, for messages that quote client input.
    pub fn error_bytes(&mut self, text: &[u8]) {
        self.line(b'-', text);
    }

    /// Writes a [`SimpleStr`] as a simple string.
    #[inline]
    pub fn simple_str(&mut self, text: &SimpleStr) {
        self.line(b'+', text.as_bytes());
    }

    /// Writes a bulk error. In RESP2, writes a simple error with CR and LF replaced with spaces.
    pub fn bulk_error(&mut self, text: &[u8]) {
        match self.version {
            Version::Resp2 => self.line(b'-', text),
            Version::Resp3 => self.append(|out| {
                push_header(out, b'!', text.len());
                out.extend_from_slice(text);
                out.extend_from_slice(b"\r\n");
            }),
        }
    }

    /// Writes a bulk string.
    #[inline(always)]
    pub fn bulk(&mut self, payload: &[u8]) {
        if self.out.len() + payload.len() <= self.limit {
            push_bulk(self.out, payload);
        } else {
            self.bulk_of(&[payload]);
        }
    }

    /// Writes the concatenation of `pieces` as one bulk string.
    pub fn bulk_of(&mut self, pieces: &[&[u8]]) {
        let len = pieces.iter().map(|piece| piece.len()).sum();
        let limit = self.limit;
        self.append(|out| {
            // A long string could need much more memory than the limit allows.
            if len > CROSSING_LEN_MAX && len > limit - out.len() {
                return out.resize(limit + 1, 0);
            }
            out.reserve(len + 32);
            push_header(out, b'$', len);
            for piece in pieces {
                out.extend_from_slice(piece);
            }
            out.extend_from_slice(b"\r\n");
        });
    }

    /// Writes an integer.
    #[inline]
    pub fn integer(&mut self, value: i64) {
        self.append(|out| match value {
            0 => out.extend_from_slice(b":0\r\n"),
            1 => out.extend_from_slice(b":1\r\n"),
            _ => push_number(out, b':', value),
        });
    }

    /// Writes an integer as a bulk string.
    #[inline]
    pub fn bulk_integer(&mut self, value: i64) {
        self.append(|out| push_bulk_integer(out, value));
    }

    /// Writes a null, which is the null bulk string in RESP2.
    #[inline]
    pub fn null(&mut self) {
        self.raw(match self.version {
            Version::Resp2 => b"$-1\r\n",
            Version::Resp3 => b"_\r\n",
        });
    }

    /// Writes a null array. In RESP3, this is the same as [`null`](Self::null).
    #[inline]
    pub fn null_array(&mut self) {
        self.raw(match self.version {
            Version::Resp2 => b"*-1\r\n",
            Version::Resp3 => b"_\r\n",
        });
    }

    /// Writes an array header. The caller must then write `len` elements.
    #[inline]
    pub fn array(&mut self, len: usize) {
        self.header(b'*', len);
    }

    /// Writes a map header. The caller must then write `pairs` key-value pairs.
    #[inline]
    pub fn map(&mut self, pairs: usize) {
        match self.version {
            Version::Resp2 => self.header(b'*', pairs.saturating_mul(2)),
            Version::Resp3 => self.header(b'%', pairs),
        }
    }

    /// Writes a set header. The caller must then write `len` elements.
    #[inline]
    pub fn set(&mut self, len: usize) {
        self.aggregate(b'~', len);
    }

    /// Writes a push header. The caller must then write `len` elements.
    #[inline]
    pub fn push(&mut self, len: usize) {
        self.aggregate(b'>', len);
    }

    /// Writes an attribute header. The caller must then write `pairs` key-value pairs, followed by
    /// the reply that they describe.
    ///
    /// In RESP2, writes nothing and returns `false`; the caller must then omit the pairs.
    #[must_use = "in RESP2 the pairs must be left out"]
    pub fn attribute(&mut self, pairs: usize) -> bool {
        let supported = self.version == Version::Resp3;
        if supported {
            self.header(b'|', pairs);
        }
        supported
    }

    /// Writes a boolean, which is the integer 0 or 1 in RESP2.
    #[inline]
    pub fn boolean(&mut self, value: bool) {
        self.raw(match (self.version, value) {
            (Version::Resp2, false) => b":0\r\n",
            (Version::Resp2, true) => b":1\r\n",
            (Version::Resp3, false) => b"#f\r\n",
            (Version::Resp3, true) => b"#t\r\n",
        });
    }

    /// Writes a double. By default, this uses the shortest text that parses back to the same value.
    /// [`with_seventeen_digits`](Self::with_seventeen_digits) selects the format of Redis 7.0
    /// instead.
    pub fn double(&mut self, value: f64) {
        if self.seventeen_digits {
            return self.double_text(&seventeen_digits(value));
        }
        match self.version {
            Version::Resp2
                if value != 0.0 && value.abs() <= WHOLE_MAX && (value as i64) as f64 == value =>
            {
                self.bulk_integer(value as i64);
            }
            Version::Resp2 => self.append(|out| {
                // Format the number in place, and then fill in its length, which is below 100.
                let start = out.len();
                out.extend_from_slice(b"$00\r\n");
                push_double(out, value);
                let len = (out.len() - start - 5) as u8;
                out[start + 1] += len / 10;
                out[start + 2] += len % 10;
                if len < 10 {
                    out.remove(start + 1);
                }
                out.extend_from_slice(b"\r\n");
            }),
            Version::Resp3 => self.append(|out| {
                out.push(b',');
                push_double(out, value);
                out.extend_from_slice(b"\r\n");
            }),
        }
    }

    fn double_text(&mut self, text: &[u8]) {
        match self.version {
            Version::Resp2 => self.bulk(text),
            Version::Resp3 => self.line(b',', text),
        }
    }

    /// Writes a big number from its decimal digits. In RESP3, CR and LF are replaced with spaces.
    pub fn big_number(&mut self, digits: &str) {
        match self.version {
            Version::Resp2 => self.bulk(digits.as_bytes()),
            Version::Resp3 => self.line(b'(', digits.as_bytes()),
        }
    }

    /// Writes a verbatim string with the given format, `txt` or `mkd`.
    pub fn verbatim(&mut self, format: &[u8; 3], text: &[u8]) {
        match self.version {
            Version::Resp2 => self.bulk(text),
            Version::Resp3 => self.append(|out| {
                push_header(out, b'=', text.len().saturating_add(4));
                out.extend_from_slice(format);
                out.push(b':');
                out.extend_from_slice(text);
                out.extend_from_slice(b"\r\n");
            }),
        }
    }

    /// Appends bytes that are already encoded as RESP.
    #[inline]
    pub fn raw(&mut self, encoded: &[u8]) {
        self.append(|out| out.extend_from_slice(encoded));
    }

    /// Inserts an array header at `mark`, for arrays whose length is known only after their
    /// elements are written. Moves all bytes written since `mark`.
    pub fn array_since(&mut self, mark: ReplyMark, len: usize) {
        self.header_since(mark, |writer| writer.array(len));
    }

    /// Like [`array_since`](Self::array_since), but inserts a set header.
    pub fn set_since(&mut self, mark: ReplyMark, len: usize) {
        self.header_since(mark, |writer| writer.set(len));
    }

    /// Like [`array_since`](Self::array_since), but inserts a map header.
    pub fn map_since(&mut self, mark: ReplyMark, pairs: usize) {
        self.header_since(mark, |writer| writer.map(pairs));
    }

    fn header_since(&mut self, mark: ReplyMark, write: impl FnOnce(&mut ReplyWriter<'_>)) {
        let body_end = self.out.len();
        write(&mut self.reborrow());
        if let Some(tail) = self.out.get_mut(mark.0..) {
            // The buffer now holds the elements followed by their header. Rotate those bytes in
            // place so that the header comes first.
            let body_len = body_end.saturating_sub(mark.0).min(tail.len());
            tail.rotate_left(body_len);
        }
    }

    #[inline]
    fn aggregate(&mut self, kind: u8, len: usize) {
        match self.version {
            Version::Resp2 => self.header(b'*', len),
            Version::Resp3 => self.header(kind, len),
        }
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.append(|out| {
            out.reserve(text.len() + 3);
            out.push(kind);
            push_one_line(out, text);
            out.extend_from_slice(b"\r\n");
        });
    }

    #[inline(always)]
    fn header(&mut self, kind: u8, len: usize) {
        self.append(|out| push_header(out, kind, len));
    }

    /// Calls `write` to append one value, unless the output buffer already exceeds its size limit.
    /// Every write goes through this check.
    #[inline(always)]
    fn append(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        if !self.is_full() {
            write(self.out);
        }
    }
}
