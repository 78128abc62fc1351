//! The zero-copy request parser, which is the server's hottest path.
//!
//! A request is either an array of bulk strings (multibulk) or a line of text (inline). The parser
//! saves its position, so input that arrives in pieces is never rescanned. Arguments are returned
//! as ranges of the caller's buffer, in a list that is reused for each request.
//!
//! For multibulk requests, a fast path handles complete, well-formed arguments. It leaves
//! everything else to a slow path, which handles partial input and reports errors.
//!
//! The parser accepts the same input as Redis and uses the same error messages, with one exception.
//! Redis skips the two bytes after a length or bulk string unchecked, whereas this parser requires
//! CRLF unless [`Limits::check_line_ends`] is off.

mod ahead;
mod inline;

use alloc::vec::Vec;

pub use ahead::{RequestBatch, WholeRequest};
pub use inline::split_args;

use crate::number::{canonical_integer, short_header};
use crate::{ArgRange, Args, Limits, RequestError};
use inline::{split_plain, split_quoted};

/// Maximum capacity, in entries, of the argument list that the parser reuses between requests. A
/// larger list is freed, so that one huge request does not pin memory.
const RANGES_KEPT_MAX: usize = 4096;
/// Maximum capacity in bytes that the parser's `unquoted` buffer keeps between requests. A larger
/// buffer is freed. The buffer holds inline arguments after their quotes are removed.
const UNQUOTED_KEPT_MAX: usize = 4096;

/// The result of [`RequestParser::parse`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Progress {
    /// A complete request. Call [`RequestParser::args`] for its arguments.
    Request {
        /// The number of bytes to remove from the start of the input.
        consumed: usize,
    },
    /// An empty request (`*0`, `*-1` or a blank line), which is ignored and gets no reply.
    Skipped {
        /// The number of bytes to remove from the start of the input.
        consumed: usize,
    },
    /// More input is needed.
    Incomplete,
}

/// The part of a request that the parser expects next.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    Start,
    /// The `*<count>` line that starts a multibulk request.
    Count,
    /// The rest of an inline request, which is a single line of text.
    Inline,
    /// The `$<length>` line of the next argument.
    Length,
    /// The bytes of an argument whose header declared this length.
    Payload(usize),
}

/// An incremental parser for the requests of one client.
///
/// ```
/// use shoal_resp::{Limits, Progress, RequestParser};
///
/// let input = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
/// let mut parser = RequestParser::new(Limits::default());
/// assert_eq!(parser.parse(input), Ok(Progress::Request { consumed: input.len() }));
/// assert_eq!(parser.args(input).first(), Some(&b"GET"[..]));
/// ```
#[derive(Clone, Debug)]
pub struct RequestParser {
    limits: Limits,
    stage: Stage,
    /// Number of bytes of the current request that are already parsed.
    position: usize,
    /// Number of bytes after `position` already searched for a line terminator.
    scanned: usize,
    /// Number of arguments still expected.
    missing: usize,
    ranges: Vec<ArgRange>,
    /// The arguments of an inline request that contains quotes, with quotes and escapes resolved.
    unquoted: Vec<u8>,
    source: Source,
    #[cfg(test)]
    pub(crate) work: u64,
}

/// A parsed `*<count>` or `$<length>` line. `value` is the number, or `None` if it is invalid.
/// `after` is the input offset just past the line.
struct Line {
    value: Option<i64>,
    after: usize,
}

/// The syntax of the last parsed request, which determines where its arguments are stored. For
/// `InlineUnquoted`, an inline request whose quotes were removed, they are in the parser's
/// `unquoted` buffer. For the other variants, they are in the caller's input.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Source {
    Multibulk,
    InlinePlain,
    InlineUnquoted,
}

impl RequestParser {
    /// Creates a parser for a new connection.
    #[must_use]
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            stage: Stage::Start,
            position: 0,
            scanned: 0,
            missing: 0,
            ranges: Vec::new(),
            unquoted: Vec::new(),
            source: Source::Multibulk,
            #[cfg(test)]
            work: 0,
        }
    }

    /// Returns the current limits.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Returns a mutable reference to the limits, which may be changed between calls.
    pub fn limits_mut(&mut self) -> &mut Limits {
        &mut self.limits
    }

    /// Parses one request from the start of `input`.
    ///
    /// `input` must hold all unconsumed bytes. After [`Progress::Incomplete`], call again with the
    /// same bytes plus new ones. After [`Progress::Request`] or [`Progress::Skipped`], the next
    /// `input` must start after the consumed bytes.
    ///
    /// # Errors
    /// Returns [`RequestError`] if the input is invalid. The stream cannot be resumed, so send the
    /// error and close the connection.
    #[inline]
    pub fn parse(&mut self, input: &[u8]) -> Result<Progress, RequestError> {
        if self.stage == Stage::Start {
            self.clear_arguments();
            if let Some((count, taken)) = short_header(input, b'*')
                && count != 0
                && count as u64 <= self.limits.multibulk_len_bound()
            {
                self.source = Source::Multibulk;
                return self.arguments(input, taken, count);
            }
        }
        self.resume(input)
    }

    /// Returns the arguments that [`parse`](Self::parse) just found in the same `input`.
    #[inline]
    #[must_use]
    pub fn args<'a>(&'a self, input: &'a [u8]) -> Args<'a> {
        let buffer = if self.source == Source::InlineUnquoted {
            &self.unquoted
        } else {
            input
        };
        Args::from_ranges(buffer, &self.ranges)
    }

    /// Returns the byte ranges of the last request's arguments within the input. Returns `None` for
    /// an inline request with quotes, whose arguments were unescaped into a separate buffer.
    #[must_use]
    pub fn ranges(&self) -> Option<&[ArgRange]> {
        (self.source != Source::InlineUnquoted).then_some(&self.ranges[..])
    }

    /// Returns whether the last request was an inline command instead of a RESP array. The raw
    /// bytes of an inline command must not be forwarded to replicas; encode its arguments instead.
    #[must_use]
    pub fn is_inline(&self) -> bool {
        self.source != Source::Multibulk
    }

    /// Returns the number of bytes of the incomplete request parsed so far, including headers.
    #[must_use]
    pub const fn bytes_parsed(&self) -> usize {
        self.position
    }

    /// Returns the number of bytes missing from the current bulk string, given `available` bytes of
    /// input, or `None` outside a bulk string.
    ///
    /// This is only a hint for sizing reads. The client controls the value, so cap it before
    /// allocating.
    #[must_use]
    pub fn bytes_wanted(&self, available: usize) -> Option<usize> {
        match self.stage {
            Stage::Payload(len) => Some(
                self.position
                    .saturating_add(len)
                    .saturating_add(2)
                    .saturating_sub(available),
            ),
            _ => None,
        }
    }

    /// Frees the internal buffers of an idle connection, discarding the last request's arguments.
    /// Does nothing in the middle of a request.
    pub fn release(&mut self) {
        if self.stage == Stage::Start {
            self.ranges = Vec::new();
            self.unquoted = Vec::new();
        }
    }

    #[inline]
    fn clear_arguments(&mut self) {
        if self.ranges.capacity() > RANGES_KEPT_MAX || self.unquoted.capacity() > UNQUOTED_KEPT_MAX
        {
            self.release();
        }
        self.ranges.clear();
    }

    /// The slow path of [`parse`](Self::parse). Handles inline requests, partially parsed requests,
    /// and `*<count>` lines that are incomplete, unusual or invalid.
    #[cold]
    fn resume(&mut self, input: &[u8]) -> Result<Progress, RequestError> {
        match self.stage {
            Stage::Start => match input.first() {
                Some(b'*') => self.count(input),
                Some(_) => self.inline(input),
                None => Ok(Progress::Incomplete),
            },
            Stage::Inline => self.inline(input),
            Stage::Count => self.count(input),
            Stage::Length => self.arguments_slow(input, None),
            Stage::Payload(len) => self.arguments_slow(input, Some(len)),
        }
    }

    /// Parses a request's bulk string arguments on the fast path. `at` is the input offset of the
    /// next argument, and `missing` is the number of arguments left. Falls back to `arguments_slow`
    /// at the first argument that is incomplete or invalid.
    #[inline]
    fn arguments(
        &mut self,
        input: &[u8],
        mut at: usize,
        mut missing: usize,
    ) -> Result<Progress, RequestError> {
        let bound = self.limits.bulk_len_bound();
        while missing > 0 {
            #[cfg(test)]
            {
                self.work += 12;
            }
            let Some(range) = whole_argument(input, at, bound) else {
                self.position = at;
                self.missing = missing;
                return self.arguments_slow(input, None);
            };
            self.ranges.push(range);
            missing -= 1;
            at = range.end + 2;
        }
        if at > self.limits.query_buffer_max {
            return Err(RequestError::QueryBufferTooLong);
        }
        Ok(Progress::Request { consumed: at })
    }

    /// Parses the `*<count>` line on the slow path.
    fn count(&mut self, input: &[u8]) -> Result<Progress, RequestError> {
        self.source = Source::Multibulk;
        let Some(line) = self.line(input, RequestError::TooBigMultibulkCount)? else {
            return self.incomplete(input, self.position, Stage::Count);
        };
        let count = line.value.filter(|&count| count <= i64::from(i32::MAX));
        let count = count.ok_or(RequestError::InvalidMultibulkLength)?;
        // A count that is not positive is an empty request, not an error.
        let Ok(count @ 1..) = u64::try_from(count) else {
            return self.finish(Progress::Skipped {
                consumed: line.after,
            });
        };
        if count > self.limits.multibulk_len_max {
            return Err(RequestError::InvalidMultibulkLength);
        }
        if count > self.limits.multibulk_len_bound() {
            return Err(RequestError::UnauthenticatedMultibulkLength);
        }
        self.missing = usize::try_from(count).map_err(|_| RequestError::InvalidMultibulkLength)?;
        self.position = line.after;
        self.arguments_slow(input, None)
    }

    /// Parses the remaining arguments on the slow path, which handles partial input and reports
    /// errors.
    ///
    /// If an earlier call already parsed the next argument's `$<length>` line, `pending_len` holds
    /// that length.
    #[cold]
    fn arguments_slow(
        &mut self,
        input: &[u8],
        mut pending_len: Option<usize>,
    ) -> Result<Progress, RequestError> {
        let bound = self.limits.bulk_len_bound();
        while self.missing > 0 {
            #[cfg(test)]
            {
                self.work += 12;
            }
            // Try the fast path (`whole_argument`) first. Usually only one argument was split
            // across reads, and the arguments after it are complete.
            if pending_len.is_none()
                && let Some(range) = whole_argument(input, self.position, bound)
            {
                self.ranges.push(range);
                self.missing -= 1;
                self.position = range.end + 2;
                self.scanned = 0;
                continue;
            }
            let len = match pending_len.take() {
                Some(len) => len,
                None => match self.length(input)? {
                    Some(len) => len,
                    None => return self.incomplete(input, self.position, Stage::Length),
                },
            };
            let (start, end) = (self.position, self.position.saturating_add(len));
            match input.get(end..end.saturating_add(2)) {
                Some(b"\r\n") => {}
                Some([_, _]) if !self.limits.check_line_ends => {}
                Some([_, _]) => return Err(RequestError::InvalidBulkLength),
                _ => return self.incomplete(input, start, Stage::Payload(len)),
            }
            self.ranges.push(ArgRange { start, end });
            self.missing -= 1;
            self.position = end + 2;
        }
        self.finish(Progress::Request {
            consumed: self.position,
        })
    }

    /// Parses the `$<length>` line at `position` and advances past it.
    fn length(&mut self, input: &[u8]) -> Result<Option<usize>, RequestError> {
        let Some(line) = self.line(input, RequestError::TooBigBulkCount)? else {
            return Ok(None);
        };
        let first = input.get(self.position).copied().unwrap_or_default();
        if first != b'$' {
            return Err(RequestError::ExpectedBulk { got: first });
        }
        let len = line.value.and_then(|len| u64::try_from(len).ok());
        let len = len.filter(|&len| len <= self.limits.bulk_len_max);
        let len = len.ok_or(RequestError::InvalidBulkLength)?;
        if len > self.limits.bulk_len_bound() {
            return Err(RequestError::UnauthenticatedBulkLength);
        }
        self.position = line.after;
        usize::try_from(len)
            .map(Some)
            .map_err(|_| RequestError::InvalidBulkLength)
    }

    fn inline(&mut self, input: &[u8]) -> Result<Progress, RequestError> {
        let Some(end) = self.find_end(input, b'\n', RequestError::TooBigInline)? else {
            return self.incomplete(input, 0, Stage::Inline);
        };
        let line = input.get(..end).unwrap_or_default();
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if memchr::memchr2(b'"', b'\'', line).is_none() {
            self.source = Source::InlinePlain;
            split_plain(line, &mut self.ranges);
        } else {
            self.source = Source::InlineUnquoted;
            self.unquoted.clear();
            split_quoted(line, &mut self.unquoted, &mut self.ranges)?;
        }
        let consumed = end + 1;
        self.finish(if self.ranges.is_empty() {
            Progress::Skipped { consumed }
        } else {
            Progress::Request { consumed }
        })
    }

    /// Parses the header line at `position`, or returns `None` if it is incomplete.
    fn line(&mut self, input: &[u8], too_big: RequestError) -> Result<Option<Line>, RequestError> {
        let rest = input.get(self.position..).unwrap_or_default();
        let Some(end) = self.find_end(rest, b'\r', too_big)? else {
            return Ok(None);
        };
        let Some(&line_feed) = rest.get(end + 1) else {
            self.scanned = end;
            return Ok(None);
        };
        self.scanned = 0;
        // Skip the first byte, the `*` or `$` type marker. The caller validates it.
        let digits = rest.get(1..end).unwrap_or_default();
        let has_valid_terminator = line_feed == b'\n' || !self.limits.check_line_ends;
        let value = if has_valid_terminator {
            canonical_integer(digits)
        } else {
            None
        };
        Ok(Some(Line {
            value,
            after: self.position + end + 2,
        }))
    }

    /// Returns the index of the line terminator `wanted` in `rest`, or `None` if the line is
    /// incomplete. Fails with the error `too_big` if the line exceeds `inline_len_max`.
    ///
    /// As in Redis, a terminator after a NUL byte is not found. A line that contains NUL therefore
    /// stays incomplete until it exceeds the limit.
    fn find_end(
        &mut self,
        rest: &[u8],
        wanted: u8,
        too_big: RequestError,
    ) -> Result<Option<usize>, RequestError> {
        let fresh = rest.get(self.scanned..).unwrap_or_default();
        let found = memchr::memchr2(wanted, 0, fresh).map(|index| self.scanned + index);
        #[cfg(test)]
        {
            self.work += (found.map_or(rest.len(), |end| end + 1) - self.scanned) as u64;
        }
        let ended = found.filter(|&end| rest.get(end) == Some(&wanted));
        if ended.unwrap_or(rest.len()) > self.limits.inline_len_max {
            return Err(too_big);
        }
        if ended.is_none() {
            // Save the position at which the next call resumes the search. If this search stopped
            // at a NUL byte, resume at that byte, so that a terminator after it is never found.
            self.scanned = found.unwrap_or(rest.len());
        }
        Ok(ended)
    }

    /// Saves the parser state until more input arrives.
    fn incomplete(
        &mut self,
        input: &[u8],
        position: usize,
        stage: Stage,
    ) -> Result<Progress, RequestError> {
        if input.len() > self.limits.query_buffer_max {
            return Err(RequestError::QueryBufferTooLong);
        }
        self.position = position;
        self.stage = stage;
        Ok(Progress::Incomplete)
    }

    /// Resets the parser for the next request and checks the query buffer limit.
    fn finish(&mut self, progress: Progress) -> Result<Progress, RequestError> {
        self.stage = Stage::Start;
        self.position = 0;
        self.scanned = 0;
        self.missing = 0;
        let (Progress::Request { consumed } | Progress::Skipped { consumed }) = progress else {
            return Ok(progress);
        };
        if consumed > self.limits.query_buffer_max {
            return Err(RequestError::QueryBufferTooLong);
        }
        Ok(progress)
    }
}

/// Returns the argument at offset `at` if it is complete, well formed and at most `bound` bytes.
#[inline(always)]
fn whole_argument(input: &[u8], at: usize, bound: u64) -> Option<ArgRange> {
    let (len, taken) = short_header(input.get(at..)?, b'$')?;
    let start = at.saturating_add(taken);
    let end = start.saturating_add(len);
    let whole = len as u64 <= bound && input.get(end..end.saturating_add(2))? == b"\r\n";
    whole.then_some(ArgRange { start, end })
}

/// Returns whether the request starts with `POST` or `Host:`, a sign of a cross-protocol attack
/// through a web browser. The caller must close the connection without executing further input.
#[must_use]
pub fn is_cross_protocol(args: Args<'_>) -> bool {
    args.first().is_some_and(|name| {
        name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:")
    })
}
