//! The adapter from `io::Read` to the streaming reader.

use alloc::boxed::Box;
use alloc::vec;
use core::fmt;
use core::iter::FusedIterator;
use std::io::{self, ErrorKind, Read};

use crate::{Item, RdbError, RdbErrorKind, Reader};

/// The most bytes that one read requests from the source.
const CHUNK_LEN: usize = 64 * 1024;

/// An iterator over the items of the RDB file that a source contains.
///
/// The iterator buffers its input, so the source needs no `BufReader`. As with [`Reader`], a large
/// collection arrives in parts, and returned strings share the input buffer.
///
/// # Errors
/// The iteration ends after [`Item::Eof`], or after the first error. A truncated file yields
/// [`ErrorKind::UnexpectedEof`], and an invalid one [`ErrorKind::InvalidData`]. Both contain an
/// [`RdbError`], which `io::Error::downcast` returns. An error of the source is passed on, except
/// that an [interrupted](ErrorKind::Interrupted) read is repeated.
#[non_exhaustive]
pub struct ItemIter<R> {
    reader: Reader,
    source: R,
    chunk: Box<[u8]>,
    has_failed: bool,
}

impl<R: Read> ItemIter<R> {
    /// Creates an iterator that feeds `reader` from `source`. The reader's limits and options apply.
    #[must_use]
    pub fn new(reader: Reader, source: R) -> Self {
        Self {
            reader,
            source,
            chunk: vec![0; CHUNK_LEN].into(),
            has_failed: false,
        }
    }

    /// Returns the reader, which knows the file's [version](Reader::version) and the
    /// [key that caused an error](Reader::refused_key).
    #[must_use]
    pub const fn reader(&self) -> &Reader {
        &self.reader
    }

    /// Returns the reader and the source.
    ///
    /// After [`Item::Eof`], the data that follows the RDB file consists of [`Reader::rest`] and the
    /// remainder of the source. After an error of the source, such as a timeout, pass both to
    /// [`Self::new`] to continue.
    #[must_use]
    pub fn into_parts(self) -> (Reader, R) {
        (self.reader, self.source)
    }

    /// Passes the next chunk to the reader, which must need more input.
    fn feed(&mut self) -> io::Result<()> {
        match self.source.read(&mut self.chunk) {
            Ok(0) => return self.reader.finish().map_err(io_error),
            Ok(len) => self.reader.feed(&self.chunk[..len]),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl<R: Read> Iterator for ItemIter<R> {
    type Item = io::Result<Item>;

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        while !self.has_failed {
            let progress = match self.reader.next() {
                Ok(Some(item)) => return Some(Ok(item)),
                // Another read could block, because a socket stays open after the file.
                Ok(None) if self.reader.is_done() => break,
                Ok(None) if self.reader.is_paused() => Ok(()),
                Ok(None) => self.feed(),
                Err(error) => Err(io_error(error)),
            };
            if let Err(error) = progress {
                self.has_failed = true;
                return Some(Err(error));
            }
        }
        None
    }
}

impl<R: Read> FusedIterator for ItemIter<R> {}

impl<R> fmt::Debug for ItemIter<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ItemIter")
            .field("offset", &self.reader.offset())
            .field("has_failed", &self.has_failed)
            .finish_non_exhaustive()
    }
}

fn io_error(error: RdbError) -> io::Error {
    let kind = match error.kind {
        RdbErrorKind::UnexpectedEnd => ErrorKind::UnexpectedEof,
        _ => ErrorKind::InvalidData,
    };
    io::Error::new(kind, error)
}
