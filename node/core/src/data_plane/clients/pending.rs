//! Input of a client that waits to be executed.
//!
//! A large argument is read where it will stay: to copy it would keep other clients waiting. The first of a request lies in the
//! buffer. Each further one is *detached*: it gets memory of its own, and an empty argument stands in for it in the buffer.

use bytes::Bytes;
use shoal_resp::RequestParser;

/// An argument as long as this is large.
pub(crate) const LARGE_ARGUMENT: usize = 1024 * 1024;
/// Room behind a large argument, for the short ones that follow it.
const TAIL: usize = 64 * 1024;
/// Behind more arguments than these none is detached: the parser goes over them again each time.
const DETACHED_INDEX_MAX: usize = 10_000;
/// What memory is given in.
const PAGE: usize = 4096;

/// Input that could not be executed yet: half a request, or everything behind a blocking command.
#[derive(Debug)]
pub(crate) struct Pending {
    /// The parser that already looked at what follows `start`.
    pub(crate) parser: RequestParser,
    pub(crate) buffer: Vec<u8>,
    /// How much of the buffer is done with. Moved along instead of shifting the buffer, so that a long
    /// pipeline behind many blocking commands is not copied for each of them.
    pub(crate) start: usize,
    /// Arguments of the first request, with their places in it.
    pub(crate) detached: Vec<(usize, Bytes)>,
    arriving: Option<Arriving>,
}

/// A detached argument that is not complete yet.
#[derive(Debug)]
struct Arriving {
    index: usize,
    bytes: Vec<u8>,
    missing: usize,
}

impl Pending {
    pub(crate) fn new(parser: RequestParser, rest: &[u8]) -> Self {
        Self {
            parser,
            buffer: rest.to_vec(),
            start: 0,
            detached: Vec::new(),
            arriving: None,
        }
    }

    /// The bytes not yet executed.
    pub(crate) fn rest(&self) -> &[u8] {
        self.buffer.get(self.start..).unwrap_or_default()
    }

    /// How many bytes wait, detached ones included.
    pub(crate) fn len(&self) -> usize {
        self.rest().len() + self.detached_len()
    }

    fn detached_len(&self) -> usize {
        let complete = self.detached.iter().map(|(_, bytes)| bytes.len());
        complete.sum::<usize>() + self.arriving.as_ref().map_or(0, |it| it.bytes.len())
    }

    /// How many of these bytes are no arguments yet.
    pub(crate) fn unparsed(&self) -> usize {
        match &self.arriving {
            Some(arriving) => arriving.bytes.len(),
            None => self.rest().len().saturating_sub(self.parser.bytes_parsed()),
        }
    }

    /// How many bytes are missing of the argument under way, as far as the client has said.
    pub(crate) fn missing(&self) -> usize {
        let in_buffer = self.parser.bytes_wanted(self.rest().len()).unwrap_or(0);
        in_buffer + self.arriving.as_ref().map_or(0, |it| it.missing)
    }

    /// Adds what has come. A large argument gets its whole place at once: memory that was never written to takes none.
    pub(crate) fn extend(&mut self, mut bytes: &[u8]) {
        if let Some(arriving) = &mut self.arriving {
            let its;
            (its, bytes) = bytes.split_at(arriving.missing.min(bytes.len()));
            arriving.bytes.extend_from_slice(its);
            arriving.missing -= its.len();
        }
        if let Some(whole) = self.arriving.take_if(|it| it.missing == 0) {
            self.detached.push((whole.index, whole.bytes.into()));
        }
        let (len, missing) = (self.buffer.len(), self.missing());
        if bytes.len() > self.buffer.capacity() - len {
            let room = if missing >= len / 4 { missing } else { len };
            let tail = if missing >= LARGE_ARGUMENT { TAIL } else { 0 };
            if self
                .buffer
                .try_reserve_exact(room.max(bytes.len()) + tail)
                .is_err()
            {
                self.buffer.reserve(bytes.len());
            }
        }
        self.buffer.extend_from_slice(bytes);
    }

    /// Detaches the argument in which the parser stands, if that is large and so is what came before it.
    pub(crate) fn detach_if_large(&mut self) {
        let (parsed, missing) = (self.parser.bytes_parsed(), self.missing());
        if self.arriving.is_some() || parsed.min(missing) < LARGE_ARGUMENT {
            return;
        }
        let before = self.parser.ranges().unwrap_or_default();
        let Some(last) = before.last().filter(|_| before.len() <= DETACHED_INDEX_MAX) else {
            return;
        };
        // Its line end goes into the buffer, and ends the stand-in.
        let (index, missing) = (before.len(), missing - 2);
        let begun = self.rest().get(parsed..).unwrap_or_default();
        let mut bytes = Vec::new();
        if bytes.try_reserve_exact(begun.len() + missing).is_err() {
            return;
        }
        bytes.extend_from_slice(begun);
        self.arriving = Some(Arriving {
            index,
            bytes,
            missing,
        });
        self.buffer.truncate(self.start + last.end + 2);
        self.buffer.extend_from_slice(b"$0\r\n");
        let mut parser = RequestParser::new(*self.parser.limits());
        // It stops in the stand-in. If the limits have changed meanwhile, the next call finds the same error.
        let _ = parser.parse(self.rest());
        self.parser = parser;
    }

    /// How much memory it takes: the pages that were written to.
    pub(crate) fn memory(&self) -> usize {
        self.buffer_memory() + self.detached_len()
    }

    fn buffer_memory(&self) -> usize {
        let written = self.buffer.len().next_multiple_of(PAGE);
        written.min(self.buffer.capacity())
    }

    /// What the client has announced beyond that: the rest of a large argument.
    pub(crate) fn announced(&self) -> usize {
        (self.buffer.len() + self.missing()).saturating_sub(self.buffer_memory())
    }

    /// How much memory is reserved for the rest of an argument, but not taken yet.
    pub(crate) fn reserved(&self) -> usize {
        let detached = self.arriving.as_ref().map_or(0, |it| it.missing);
        self.buffer.capacity() - self.buffer_memory() + detached
    }

    /// Bytes up to `n` after `start` are done with.
    pub(crate) fn advance(&mut self, n: usize) {
        self.start = (self.start + n).min(self.buffer.len());
        if self.start > self.buffer.len() / 2 {
            self.buffer.drain(..self.start);
            self.start = 0;
        }
    }
}
