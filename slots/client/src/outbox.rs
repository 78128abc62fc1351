//! The outgoing bytes of one connection.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

/// The capacity in bytes that an empty buffer may keep.
const IDLE_CAPACITY: usize = 256 << 10;

/// A queue of bytes, from which unwritten ranges can be withdrawn. An *offset* counts all bytes
/// that have ever been queued, including withdrawn ones.
#[derive(Default)]
pub(crate) struct Outbox {
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` that are written or skipped.
    cursor: usize,
    /// The offset of the byte at `cursor`.
    position: u64,
    /// The end of each withdrawn range that lies ahead, by its start.
    withdrawn: BTreeMap<u64, u64>,
}

impl Outbox {
    /// Returns the offset of the next byte to write.
    pub(crate) const fn position(&self) -> u64 {
        self.position
    }

    /// Returns the offset of the next byte to be queued.
    pub(crate) const fn end(&self) -> u64 {
        self.position + (self.buffer.len() - self.cursor) as u64
    }

    /// Returns the buffer, to which the caller may only append.
    pub(crate) const fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Returns the next bytes to write. They end at the offset `limit`, or at a withdrawn range.
    pub(crate) fn unwritten(&self, limit: u64) -> &[u8] {
        let gap = self.withdrawn.keys().next().copied();
        let end = gap.unwrap_or(self.end()).min(limit);
        &self.buffer[self.cursor..][..end.saturating_sub(self.position) as usize]
    }

    /// Removes `len` bytes of [`Self::unwritten`], and any withdrawn bytes that follow them.
    pub(crate) fn advance(&mut self, len: usize) {
        let mut position = self.position + len as u64;
        while let Some(end) = self.withdrawn.remove(&position) {
            position = end;
        }
        self.cursor += (position - self.position) as usize;
        self.position = position;
        if self.cursor > self.buffer.len() / 2 {
            self.buffer.drain(..self.cursor);
            self.cursor = 0;
        }
        if self.buffer.is_empty() {
            self.buffer.shrink_to(IDLE_CAPACITY);
        }
    }

    /// Ensures that a range at or after [`Self::position`] is never written.
    pub(crate) fn withdraw(&mut self, range: Range<u64>) {
        self.withdrawn.insert(range.start, range.end);
        self.advance(0);
    }
}
