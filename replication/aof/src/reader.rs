//! The AOF reader, which returns commands and annotations with offsets and detects truncation.

use alloc::vec::Vec;

use shoal_resp::{Limits, Progress, RequestParser};

use crate::checksum::Verifier;
use crate::{AofEntry, AofError, AofErrorKind, TransactionPosition, TruncatedAof, TruncationKind};

/// Size limits for reading an AOF.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct AofLimits {
    /// Maximum bulk string length in bytes (`proto-max-bulk-len`). A greater declared length is
    /// reported as corruption, not as truncation.
    pub bulk_len_max: u64,
    /// Maximum length in bytes of an annotation or a RESP header line.
    pub line_len_max: usize,
}

impl Default for AofLimits {
    fn default() -> Self {
        Self {
            bulk_len_max: 512 * 1024 * 1024,
            line_len_max: 1024,
        }
    }
}

/// An incremental AOF parser that accepts input in chunks of any size.
///
/// ```
/// use shoal_aof::{AofEntry, AofLimits, AofReader};
///
/// let mut reader = AofReader::new(AofLimits::default());
/// reader.feed(b"*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n");
/// let Ok(Some(AofEntry::Command { args, .. })) = reader.next() else {
///     panic!("expected a command");
/// };
/// assert_eq!(args.first(), Some(&b"DEL"[..]));
/// ```
#[derive(Debug)]
pub struct AofReader {
    parser: RequestParser,
    line_len_max: usize,
    buffer: Vec<u8>,
    /// Index in `buffer` of the next item.
    head: usize,
    /// File offset of the next item.
    position: u64,
    /// Number of bytes of the current annotation already searched for a newline.
    scanned: usize,
    /// File offset of the open transaction's `MULTI`.
    transaction: Option<u64>,
    verifier: Verifier,
    /// Index in `buffer` of the first item that `verifier` has not seen.
    unverified: usize,
    /// The value of [`Self::valid_len`] after the last checksum annotation.
    verified_len: u64,
    failed: Option<AofError>,
}

impl AofReader {
    /// Creates a reader positioned at the start of a file.
    #[must_use]
    pub fn new(limits: AofLimits) -> Self {
        Self::starting_at(0, limits)
    }

    /// Creates a reader whose input starts at file offset `offset`, such as after an RDB preamble.
    #[must_use]
    pub fn starting_at(offset: u64, limits: AofLimits) -> Self {
        let mut requests = Limits::primary_link();
        requests.bulk_len_max = limits.bulk_len_max;
        requests.inline_len_max = limits.line_len_max;
        Self {
            parser: RequestParser::new(requests),
            line_len_max: limits.line_len_max,
            buffer: Vec::new(),
            head: 0,
            position: offset,
            scanned: 0,
            transaction: None,
            verifier: Verifier::default(),
            unverified: 0,
            verified_len: offset,
            failed: None,
        }
    }

    /// Appends the next bytes of the file to the input.
    pub fn feed(&mut self, bytes: &[u8]) {
        // Remove consumed bytes only once they fill at least half of the buffer, so that the rest
        // is not moved on every call.
        if self.head * 2 >= self.buffer.len() {
            let items = self.buffer.get(self.unverified..self.head);
            self.verifier.add_unverified(items.unwrap_or_default());
            self.buffer.drain(..self.head);
            self.head = 0;
            self.unverified = 0;
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next item, or `None` if more input is needed.
    ///
    /// # Errors
    /// Returns [`AofError`] if the input is corrupt. All later calls return the same error.
    #[allow(
        clippy::should_implement_trait,
        reason = "items borrow from the reader"
    )]
    pub fn next(&mut self) -> Result<Option<AofEntry<'_>>, AofError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let first = self.buffer.get(self.head).copied();
        let found = match first {
            None => return Ok(None),
            Some(b'*') => self.command(),
            Some(b'#') => self.annotation(),
            Some(got) => Err(AofErrorKind::UnexpectedByte { got }),
        };
        match found {
            Ok(Some(len)) if first == Some(b'#') => {
                self.verify(len)?;
                Ok(self.take(len))
            }
            Ok(Some(len)) => Ok(self.take(len)),
            Ok(None) => Ok(None),
            Err(kind) => Err(self.fail(self.position, kind)),
        }
    }

    /// Returns the file offset of the next item.
    #[must_use]
    pub const fn position(&self) -> u64 {
        self.position
    }

    /// Returns the number of bytes at the start of the file that are known to be valid. This covers
    /// all items read so far, but excludes a transaction whose `EXEC` has not been read. After
    /// an error in a file with checksums, it covers only the items up to the last correct one.
    #[must_use]
    pub fn valid_len(&self) -> u64 {
        match self.failed {
            Some(_) if self.awaits_checksum() => self.verified_len,
            _ => self.transaction.unwrap_or(self.position),
        }
    }

    /// Returns whether the file has checksums, and none has covered the last item yet.
    #[must_use]
    pub fn awaits_checksum(&self) -> bool {
        matches!(self.verifier, Verifier::Running(_)) && self.verified_len < self.position
    }

    /// Checks that damage has not made the last checksums look like a part of a command. Call this
    /// after reading the last item, and before [`Self::finish`], which would report such damage as
    /// a truncation, or not at all.
    ///
    /// # Errors
    /// Returns [`AofError`] if the file is corrupt.
    pub fn check_end(&mut self) -> Result<(), AofError> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        // An incomplete annotation hides no other line, and can be the checksum itself.
        let rest = match self.buffer.get(self.head) {
            Some(b'#') => self.buffer.get(self.unverified..self.head),
            _ => self.buffer.get(self.unverified..),
        };
        let rest = rest.unwrap_or_default();
        let checked = self.verifier.check_end(rest);
        checked.map_err(|offset| self.fail(offset, AofErrorKind::Checksum))
    }

    /// Checks that the file can end here. Call this after reading the last item.
    ///
    /// # Errors
    /// Returns [`TruncatedAof`] if the file ends within a command, an annotation or a transaction.
    pub fn finish(&self) -> Result<(), TruncatedAof> {
        let kind = match (self.head < self.buffer.len(), self.transaction) {
            (true, _) => TruncationKind::Item,
            (false, Some(_)) => TruncationKind::Transaction,
            (false, None) => return Ok(()),
        };
        Err(TruncatedAof {
            keep: self.valid_len(),
            kind,
        })
    }

    /// Returns the length of the command at `head`, or `None` if it is incomplete.
    fn command(&mut self) -> Result<Option<usize>, AofErrorKind> {
        let input = self.buffer.get(self.head..).unwrap_or_default();
        match self.parser.parse(input) {
            Ok(Progress::Request { consumed }) => Ok(Some(consumed)),
            Ok(Progress::Skipped { .. }) => Err(AofErrorKind::EmptyCommand),
            Ok(Progress::Incomplete) => Ok(None),
            Err(error) => Err(AofErrorKind::Command(error)),
        }
    }

    /// Returns the length of the annotation at `head`, or `None` if it is incomplete.
    fn annotation(&mut self) -> Result<Option<usize>, AofErrorKind> {
        let input = self.buffer.get(self.head..).unwrap_or_default();
        let fresh = input.get(self.scanned..).unwrap_or_default();
        let end = memchr::memchr(b'\n', fresh).map(|at| self.scanned + at + 1);
        if end.unwrap_or(input.len()) > self.line_len_max {
            return Err(AofErrorKind::AnnotationTooLong);
        }
        // A zeroed block that starts inside the line would otherwise hide the commands in it.
        if end
            .and_then(|end| input.get(..end))
            .is_some_and(|line| line.contains(&0))
        {
            return Err(AofErrorKind::UnexpectedByte { got: 0 });
        }
        self.scanned = if end.is_some() { 0 } else { input.len() };
        Ok(end)
    }

    /// Verifies the annotation of `len` bytes at `head`, if it belongs to the checksums.
    fn verify(&mut self, len: usize) -> Result<(), AofError> {
        let end = self.head + len;
        let line = self.buffer.get(self.head..end).unwrap_or_default();
        if !Verifier::is_annotation(line) {
            return Ok(());
        }
        let items = self.buffer.get(self.unverified..self.head);
        let items = items.unwrap_or_default();
        let verified = self.verifier.handle_annotation(items, line, self.position);
        verified.map_err(|offset| self.fail(offset, AofErrorKind::Checksum))?;
        self.unverified = end;
        self.verified_len = self.transaction.unwrap_or(self.position + len as u64);
        Ok(())
    }

    fn fail(&mut self, offset: u64, kind: AofErrorKind) -> AofError {
        *self.failed.insert(AofError { offset, kind })
    }

    fn take(&mut self, len: usize) -> Option<AofEntry<'_>> {
        let (start, offset) = (self.head, self.position);
        self.head += len;
        self.position += len as u64;
        let raw = self.buffer.get(start..self.head)?;
        if raw.starts_with(b"#") {
            let text = raw.trim_ascii_end();
            let timestamp = read_timestamp(text);
            return Some(AofEntry::Annotation {
                text,
                offset,
                timestamp,
            });
        }
        let args = self.parser.args(raw);
        let place =
            transaction_position(args.first().unwrap_or_default(), self.transaction.is_some());
        match place {
            TransactionPosition::Begin => self.transaction = Some(offset),
            TransactionPosition::End => self.transaction = None,
            _ => {}
        }
        Some(AofEntry::Command {
            args,
            raw,
            offset,
            place,
        })
    }
}

fn transaction_position(name: &[u8], open: bool) -> TransactionPosition {
    match (name.len(), open) {
        (5, false) if name.eq_ignore_ascii_case(b"multi") => TransactionPosition::Begin,
        (5, true) if name.eq_ignore_ascii_case(b"multi") => TransactionPosition::NestedBegin,
        (4, true) if name.eq_ignore_ascii_case(b"exec") => TransactionPosition::End,
        (4, false) if name.eq_ignore_ascii_case(b"exec") => TransactionPosition::StrayEnd,
        (_, true) => TransactionPosition::Within,
        (_, false) => TransactionPosition::Alone,
    }
}

fn read_timestamp(text: &[u8]) -> Option<i64> {
    let digits = text.strip_prefix(b"#TS:")?;
    core::str::from_utf8(digits).ok()?.parse().ok()
}
