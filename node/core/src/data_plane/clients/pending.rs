//! The query buffer: client input that cannot be executed yet.
//!
//! Large arguments are received directly into the allocation that will store them, because copying
//! them would stall other clients. The first large argument of a request stays in the query buffer.
//! Each further one is *detached*: it gets its own allocation, and an empty bulk string takes its
//! place in the buffer. A first argument of medium size is detached too if the driver reads it
//! directly, because the rest of the request could push it into a larger size class.

use core::ops::Range;

use bytes::buf::Limit;
use bytes::{BufMut, Bytes};
use shoal_keyspace::command::{Group, lookup};
use shoal_resp::{RequestError, RequestParser};

use super::stub::Stub;

/// Arguments of at least this many bytes are moved into the keyspace instead of being copied.
pub(crate) const LARGE_ARGUMENT: usize = 1024 * 1024;
/// The rest of an argument of at least this many bytes is read directly into the query buffer.
const DIRECT_MIN: usize = 100 * 1024;
/// The lengths in bytes, with the CRLF, of a medium argument. The keyspace stores a shorter string
/// more compactly in a copy.
const MEDIUM_ARGUMENT: Range<usize> = 128 * 1024 + 3..LARGE_ARGUMENT;
/// The number of bytes after a partial argument that usually include the end of its request.
pub(crate) const LOOKAHEAD: usize = 256;
/// Extra capacity in bytes after a large argument, for the short arguments that follow it.
const TAIL: usize = 64 * 1024;
/// Only large arguments up to this index in their request are moved to their own allocation. The
/// limit bounds the cost of a move, which parses all preceding arguments again.
const DETACHED_INDEX_MAX: usize = 10_000;
/// The size of a memory page in bytes.
const PAGE: usize = 4096;

/// Input that cannot be executed yet: a partial request, or the requests after a blocked command.
#[derive(Debug)]
pub(crate) struct Pending {
    /// The parser, which remembers how far it has parsed `buffer[start..]`.
    pub(crate) parser: RequestParser,
    pub(crate) buffer: Vec<u8>,
    /// The offset in `buffer` of the first unconsumed byte. Without it, the rest of a long pipeline
    /// would have to be moved to the front of the buffer after each blocking command.
    pub(crate) start: usize,
    /// The large arguments of the next request to execute that are stored outside `buffer`, each
    /// with its index in the request.
    pub(crate) detached: Vec<(usize, Bytes)>,
    arriving: Option<Arriving>,
    /// The received bytes of the next request, if that request is large. Unlike a long pipeline,
    /// such an *upload* is worth evicting keys for.
    upload: usize,
    /// Set while the input belongs to a refused request. The buffer is empty meanwhile.
    stub: Option<Box<Stub>>,
}

/// A large argument that is still being received into its own allocation.
#[derive(Debug)]
struct Arriving {
    index: usize,
    bytes: Vec<u8>,
    missing: usize,
}

impl Pending {
    pub(crate) fn new(parser: RequestParser, rest: &[u8]) -> Self {
        // Growing the buffer later would copy `rest` again. Limiting the room to a multiple of the
        // received bytes keeps a mere length prefix from reserving memory.
        let missing = parser
            .bytes_wanted(rest.len())
            .filter(|it| *it <= 4 * rest.len());
        let mut buffer = Vec::with_capacity(rest.len() + missing.map_or(0, |it| it + LOOKAHEAD));
        buffer.extend_from_slice(rest);
        Self {
            parser,
            buffer,
            start: 0,
            detached: Vec::new(),
            arriving: None,
            upload: 0,
            stub: None,
        }
    }

    /// Returns the unconsumed part of the buffer.
    pub(crate) fn rest(&self) -> &[u8] {
        self.buffer.get(self.start..).unwrap_or_default()
    }

    /// Returns the number of unconsumed bytes, including large arguments that are stored outside
    /// the buffer.
    pub(crate) fn len(&self) -> usize {
        self.rest().len() + self.detached_len()
    }

    pub(crate) const fn upload(&self) -> usize {
        self.upload
    }

    /// Updates [`Self::upload`] after an attempt to execute `unread` bytes of input. A complete
    /// request that has to wait keeps its size.
    pub(crate) fn update_upload(&mut self, unread: usize) {
        let len = self.len();
        if len < unread || len < LARGE_ARGUMENT {
            self.upload = 0;
        } else if self.missing() > 0 {
            self.upload = len;
        }
    }

    /// Returns the command name of the next request, if it has been parsed.
    pub(crate) fn name(&self) -> Option<&[u8]> {
        let range = self.parser.ranges()?.first()?;
        self.rest().get(range.start..range.end)
    }

    /// Returns whether the next request stores its large arguments as strings, which take over their
    /// allocations. Any other type copies them.
    pub(crate) fn stores_strings(&self) -> bool {
        (self.name().and_then(lookup)).is_none_or(|spec| spec.group == Group::String)
    }

    /// Frees the next request, which must be an incomplete array, and begins to reduce it to a stub.
    pub(crate) fn begin_discarding(&mut self) -> Result<(), RequestError> {
        let limits = *self.parser.limits();
        let old = core::mem::replace(self, Self::new(RequestParser::new(limits), &[]));
        self.stub = Some(Box::new(Stub::new(limits.bulk_len_max)));
        let rest = self.discard(old.rest())?;
        self.buffer.extend_from_slice(rest);
        if let Some((stub, arriving)) = self.stub.as_mut().zip(old.arriving) {
            stub.skip(arriving.missing);
        }
        Ok(())
    }

    /// Consumes the part of `input` that belongs to a refused request, and returns the rest. At the
    /// end of that request, its stub enters the buffer.
    pub(crate) fn discard<'a>(&mut self, mut input: &'a [u8]) -> Result<&'a [u8], RequestError> {
        if let Some(stub) = &mut self.stub
            && let Some(encoded) = stub.consume(&mut input)?
        {
            self.buffer = encoded;
            self.stub = None;
        }
        Ok(input)
    }

    /// Returns the bytes that are known to be missing from a request that is being discarded.
    pub(crate) fn discarding(&self) -> Option<usize> {
        self.stub.as_ref().map(|stub| stub.missing())
    }

    /// Returns whether an argument of the next request is stored outside the buffer.
    pub(crate) const fn has_detached(&self) -> bool {
        self.arriving.is_some() || !self.detached.is_empty()
    }

    fn detached_len(&self) -> usize {
        let complete = self.detached.iter().map(|(_, bytes)| bytes.len());
        complete.sum::<usize>() + self.arriving.as_ref().map_or(0, |it| it.bytes.len())
    }

    /// Returns the number of bytes that have not been parsed into arguments yet.
    pub(crate) fn unparsed(&self) -> usize {
        match &self.arriving {
            Some(arriving) => arriving.bytes.len(),
            None => self.rest().len().saturating_sub(self.parser.bytes_parsed()),
        }
    }

    /// Returns the number of bytes still missing from the current argument.
    pub(crate) fn missing(&self) -> usize {
        let in_buffer = self.parser.bytes_wanted(self.rest().len()).unwrap_or(0);
        in_buffer + self.arriving.as_ref().map_or(0, |it| it.missing)
    }

    /// Appends received bytes to the query buffer. Space for a large argument is reserved all at
    /// once. That is cheap, because pages use no physical memory until they are written.
    pub(crate) fn extend(&mut self, mut bytes: &[u8]) {
        if let Some(arriving) = &mut self.arriving {
            let head;
            (head, bytes) = bytes.split_at(arriving.missing.min(bytes.len()));
            arriving.bytes.extend_from_slice(head);
            arriving.missing -= head.len();
        }
        if let Some(whole) = self.arriving.take_if(|it| it.missing == 0) {
            self.detached.push((whole.index, whole.bytes.into()));
        }
        // If this fails, `extend_from_slice` reserves only the space that it needs.
        self.try_reserve(bytes.len());
        self.buffer.extend_from_slice(bytes);
    }

    /// Makes room for at least `additional` bytes in the buffer. Returns `false` on failure.
    fn try_reserve(&mut self, additional: usize) -> bool {
        let (len, missing) = (self.buffer.len(), self.missing());
        if additional <= self.buffer.capacity() - len {
            return true;
        }
        let room = if missing >= len / 4 { missing } else { len };
        let tail = if missing >= LARGE_ARGUMENT {
            TAIL
        } else {
            LOOKAHEAD
        };
        let room = room.max(additional).saturating_add(tail);
        self.buffer.try_reserve_exact(room).is_ok()
    }

    /// Lets `read` append at most the rest of the current argument, and returns the number of bytes
    /// that it appended. Returns `None`, without a call, unless a large argument is incomplete.
    pub(crate) fn receive_argument(&mut self, read: impl FnOnce(&mut dyn BufMut)) -> Option<usize> {
        let append = |bytes: &mut Vec<u8>, missing| {
            let mut room = bytes.limit(missing);
            read(&mut room);
            missing - Limit::limit(&room)
        };
        let (begun, missing) = (self.unparsed(), self.missing());
        let len = begun.saturating_add(missing);
        // Detaching copies the received part of the argument, so that part must be the smaller one.
        if MEDIUM_ARGUMENT.contains(&len) && begun < missing && !self.has_detached() {
            self.detach();
        }
        if let Some(arriving) = &mut self.arriving {
            let len =
                (arriving.missing > 0).then(|| append(&mut arriving.bytes, arriving.missing))?;
            arriving.missing -= len;
            return Some(len);
        }
        // For a shorter argument, the additional reads would cost as much as the copy.
        let is_large = missing > 0 && len >= DIRECT_MIN;
        (is_large && self.try_reserve(missing)).then(|| append(&mut self.buffer, missing))
    }

    /// Moves a large, partially received argument from the query buffer to its own allocation.
    ///
    /// The move happens only if at least [`LARGE_ARGUMENT`] bytes of the request precede the
    /// argument, and at least as many bytes of the argument are still to arrive.
    pub(crate) fn detach_if_large(&mut self) {
        let (parsed, missing) = (self.parser.bytes_parsed(), self.missing());
        if self.arriving.is_none() && parsed.min(missing) >= LARGE_ARGUMENT {
            self.detach();
        }
    }

    fn detach(&mut self) {
        let (parsed, missing) = (self.parser.bytes_parsed(), self.missing());
        let before = self.parser.ranges().unwrap_or_default();
        let Some(last) = before.last().filter(|_| before.len() <= DETACHED_INDEX_MAX) else {
            return;
        };
        // The argument's trailing CRLF goes to the query buffer instead of the new allocation.
        // There the CRLF terminates the empty bulk string that replaces the argument.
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
        // Parse the query buffer again, because the large argument was replaced by the header of an
        // empty bulk string. Parsing can fail if the request size limits have changed. Ignore that
        // error, because the next parse reports it again.
        let _ = parser.parse(self.rest());
        self.parser = parser;
    }

    /// Appends the unconsumed input to `out`, with each detached argument back in its place.
    pub(crate) fn write_as_received(&self, out: &mut Vec<u8>) {
        const PLACEHOLDER: &[u8] = b"$0\r\n";
        let complete = (self.detached.iter()).map(|(index, bytes)| (*index, &bytes[..], 0));
        let arriving = (self.arriving.iter()).map(|it| (it.index, &it.bytes[..], it.missing));
        let (mut rest, mut next) = (self.rest(), 0);
        if self.has_detached() {
            copy_header(&mut rest, out);
        }
        for (index, bytes, missing) in complete.chain(arriving) {
            for _ in next..index {
                let len = copy_header(&mut rest, out);
                out.extend_from_slice(rest.split_off(..len + 2).unwrap_or_default());
            }
            out.extend_from_slice(format!("${}\r\n", bytes.len() + missing).as_bytes());
            out.extend_from_slice(bytes);
            rest = rest.strip_prefix(PLACEHOLDER).unwrap_or(rest);
            // The line end may have yet to arrive.
            out.extend_from_slice(rest.split_off(..rest.len().min(2)).unwrap_or_default());
            next = index + 1;
        }
        out.extend_from_slice(rest);
    }

    /// Returns the resident memory in bytes, which counts only the pages that have been written.
    pub(crate) fn memory(&self) -> usize {
        self.buffer_memory() + self.detached_len()
    }

    fn buffer_memory(&self) -> usize {
        let written = self.buffer.len().next_multiple_of(PAGE);
        written.min(self.buffer.capacity())
    }

    /// Returns the additional memory in bytes that the rest of a partially received argument will
    /// need, according to its length prefix. [`Self::memory`] does not include it yet.
    pub(crate) fn announced(&self) -> usize {
        (self.buffer.len() + self.missing()).saturating_sub(self.buffer_memory())
    }

    /// Returns the bytes that are allocated but not yet resident.
    pub(crate) fn reserved(&self) -> usize {
        let detached = self.arriving.as_ref().map_or(0, |it| it.missing);
        self.buffer.capacity() - self.buffer_memory() + detached
    }

    /// Frees a large unused part of the buffer, which may be resident from an earlier request.
    pub(crate) fn shrink(&mut self) {
        if self.buffer.capacity() > 2 * self.buffer.len() + PAGE {
            self.buffer = self.rest().to_vec();
            self.start = 0;
        }
    }

    pub(crate) fn advance(&mut self, n: usize) {
        self.start = (self.start + n).min(self.buffer.len());
        if self.start > self.buffer.len() / 2 {
            self.buffer.drain(..self.start);
            self.start = 0;
        }
    }
}

/// Moves a line such as `$3\r\n`, which the parser has accepted, to `out`. Returns its number.
fn copy_header(input: &mut &[u8], out: &mut Vec<u8>) -> usize {
    let len = input
        .iter()
        .position(|byte| *byte == b'\r')
        .map_or(0, |end| end + 2);
    let line = input.split_off(..len).unwrap_or_default();
    out.extend_from_slice(line);
    let digits = line.get(1..len.saturating_sub(2)).unwrap_or_default();
    (str::from_utf8(digits).ok().and_then(|it| it.parse().ok())).unwrap_or(0)
}
