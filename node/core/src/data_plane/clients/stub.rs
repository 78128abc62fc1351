//! Discards a refused request as it arrives, apart from the short arguments at its start.
//!
//! Those form a *stub*, which takes the request's place in the query buffer. It passes the usual
//! checks, so that errors such as `NOPERM` and `MOVED` take precedence, but it is never executed.

use shoal_resp::{Args, RequestError, canonical_integer, write_args};

use super::room::SMALL;

/// The maximum length of a line that announces a count or a length.
const LINE_MAX: usize = 32;

/// A request that is being reduced to its stub.
#[derive(Debug)]
pub(crate) struct Stub {
    /// The first arguments. A long one is empty.
    args: Vec<Vec<u8>>,
    /// The bytes that further arguments may take.
    room: usize,
    /// The number of arguments that have not begun, or `None` before the request's first line.
    remaining: Option<u64>,
    /// The bytes up to the next line, and the part of them that belongs to the last of `args`.
    missing: usize,
    kept: usize,
    line: Vec<u8>,
    bulk_len_max: u64,
}

impl Stub {
    pub(super) const fn new(bulk_len_max: u64) -> Self {
        Self {
            args: Vec::new(),
            room: SMALL,
            remaining: None,
            missing: 0,
            kept: 0,
            line: Vec::new(),
            bulk_len_max,
        }
    }

    /// Returns the bytes that are missing from the current argument.
    pub(super) const fn missing(&self) -> usize {
        self.missing
    }

    /// Lengthens the current argument, which is not kept, by `len` bytes.
    pub(super) const fn skip(&mut self, len: usize) {
        self.missing += len;
    }

    /// Consumes `input` up to the end of the request. Returns the encoded stub once that is reached.
    pub(super) fn consume(&mut self, input: &mut &[u8]) -> Result<Option<Vec<u8>>, RequestError> {
        while self.missing > 0 || self.remaining != Some(0) {
            if input.is_empty() {
                return Ok(None);
            }
            let len = match self.missing {
                0 => self.read_line(input)?,
                _ => self.read_argument(input),
            };
            *input = &input[len..];
        }
        let args = Vec::from_iter(self.args.iter().map(Vec::as_slice));
        let mut encoded = Vec::new();
        write_args(&mut encoded, Args::from_slices(&args));
        Ok(Some(encoded))
    }

    fn read_argument(&mut self, input: &[u8]) -> usize {
        let len = self.missing.min(input.len());
        let kept = self.kept.min(len);
        if let Some(last) = self.args.last_mut() {
            last.extend_from_slice(&input[..kept]);
        }
        self.missing -= len;
        self.kept -= kept;
        len
    }

    fn read_line(&mut self, input: &[u8]) -> Result<usize, RequestError> {
        let input = &input[..input.len().min(LINE_MAX - self.line.len())];
        let end = input.iter().position(|byte| *byte == b'\n');
        let taken = end.map_or(input.len(), |end| end + 1);
        self.line.extend_from_slice(&input[..taken]);
        if end.is_none() && self.line.len() < LINE_MAX {
            return Ok(taken);
        }
        let digits = self.line[1..].strip_suffix(b"\r\n");
        let number = digits.and_then(|digits| u64::try_from(canonical_integer(digits)?).ok());
        match (self.remaining, self.line[0], number) {
            (None, b'*', Some(count @ 1..)) => self.remaining = Some(count),
            (None, ..) => return Err(RequestError::InvalidMultibulkLength),
            (Some(count), b'$', Some(len)) if len <= self.bulk_len_max => {
                self.remaining = Some(count - 1);
                self.begin_argument(usize::try_from(len).unwrap_or(usize::MAX));
            }
            (_, b'$', _) => return Err(RequestError::InvalidBulkLength),
            (_, got, _) => return Err(RequestError::ExpectedBulk { got }),
        }
        self.line.clear();
        Ok(taken)
    }

    /// Keeps an argument that needs at most half of the remaining room, and replaces a longer one with
    /// an empty string. The stub takes no more arguments once a key of 1 KiB would be replaced.
    fn begin_argument(&mut self, len: usize) {
        self.missing = len.saturating_add(2);
        if self.room >= SMALL / 8 {
            self.kept = if len <= self.room / 2 { len } else { 0 };
            self.room -= self.kept + size_of::<Vec<u8>>();
            self.args.push(Vec::new());
        }
    }
}
