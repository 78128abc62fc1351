//! Reference-counted output: Pub/Sub messages, and large replies passed to an I/O thread.

use std::collections::VecDeque;

use bytes::Bytes;

/// The minimum size in bytes of a chunk that gets its own write. Shorter chunks are coalesced.
pub(crate) const LARGE_CHUNK: usize = 16 * 1024;

/// A client's queue of reference-counted output chunks.
///
/// The chunks are sent before the client's own output buffer. A chunk may therefore be added only
/// while that buffer is empty, or it would overtake earlier replies.
#[derive(Debug, Default)]
pub(crate) struct SharedOutput {
    chunks: VecDeque<Bytes>,
    len: usize,
}

impl SharedOutput {
    /// Returns the total size of the chunks in bytes.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn front(&self) -> Option<&Bytes> {
        self.chunks.front()
    }

    pub(crate) fn push(&mut self, chunk: Bytes) {
        self.len += chunk.len();
        self.chunks.push_back(chunk);
    }

    /// Removes and returns the last output chunk if it is shorter than [`LARGE_CHUNK`], so that the
    /// caller can coalesce it with new output.
    pub(crate) fn pop_short(&mut self) -> Option<Bytes> {
        let chunk = self.chunks.pop_back_if(|chunk| chunk.len() < LARGE_CHUNK)?;
        self.len -= chunk.len();
        Some(chunk)
    }

    /// Consumes `len` written bytes of the first chunk.
    pub(crate) fn advance(&mut self, len: usize) {
        self.chunks.pop_front_if(|chunk| {
            let len = len.min(chunk.len());
            bytes::Buf::advance(chunk, len);
            self.len -= len;
            chunk.is_empty()
        });
    }
}
