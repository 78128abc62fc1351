//! The outgoing bytes of one connection.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;

/// The capacity in bytes that an empty buffer may keep.
pub(crate) const IDLE_CAPACITY: usize = 256 << 10;

/// A queue of bytes, from which unwritten ranges can be withdrawn. An *offset* counts all bytes
/// that have ever been queued, including withdrawn ones.
#[derive(Default)]
pub(crate) struct Outbox {
    buffer: Vec<u8>,
    /// The number of bytes at the start of `buffer` that are written or skipped.
    cursor: usize,
    /// The offset of the byte at `cursor`.
    position: u64,
    /// The withdrawn ranges that lie ahead, by their start.
    gaps: BTreeMap<u64, Gap>,
    /// The total length of the gaps whose bytes are still in `buffer`.
    stored: usize,
    /// The total length of the other gaps.
    removed: u64,
}

struct Gap {
    end: u64,
    is_stored: bool,
}

impl Outbox {
    /// Returns the offset of the next byte to write.
    pub(crate) const fn position(&self) -> u64 {
        self.position
    }

    /// Returns the offset of the next byte to be queued.
    pub(crate) const fn end(&self) -> u64 {
        self.position + (self.buffer.len() - self.cursor) as u64 + self.removed
    }

    /// Returns the buffer, to which the caller may only append.
    pub(crate) const fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Returns the next bytes to write. They end at the offset `limit`, or at a withdrawn range.
    pub(crate) fn unwritten(&self, limit: u64) -> &[u8] {
        let gap = self.gaps.keys().next().copied();
        let end = gap.unwrap_or(self.end()).min(limit);
        &self.buffer[self.cursor..][..end.saturating_sub(self.position) as usize]
    }

    /// Removes `len` bytes of [`Self::unwritten`], and any withdrawn bytes that follow them.
    pub(crate) fn advance(&mut self, len: usize) {
        self.cursor += len;
        self.position += len as u64;
        while let Some(gap) = self.gaps.remove(&self.position) {
            let len = gap.end - self.position;
            if gap.is_stored {
                self.cursor += len as usize;
                self.stored -= len as usize;
            } else {
                self.removed -= len;
            }
            self.position = gap.end;
        }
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
        let (end, is_stored) = (range.end, true);
        self.gaps.insert(range.start, Gap { end, is_stored });
        self.stored += (end - range.start) as usize;
        self.advance(0);
        if self.stored > IDLE_CAPACITY.max(self.buffer.len() / 2) {
            self.compact();
        }
    }

    /// Frees the bytes of all gaps, and merges adjacent gaps.
    fn compact(&mut self) {
        let (old, mut offset) = (core::mem::take(&mut self.buffer), self.position);
        let mut rest = &old[core::mem::take(&mut self.cursor)..];
        let mut merged_start = offset;
        for (start, Gap { end, is_stored }) in core::mem::take(&mut self.gaps) {
            let kept;
            (kept, rest) = rest.split_at((start - offset) as usize);
            self.buffer.extend_from_slice(kept);
            if is_stored {
                rest = &rest[(end - start) as usize..];
            }
            if !kept.is_empty() {
                merged_start = start;
            }
            let is_stored = false;
            self.gaps.insert(merged_start, Gap { end, is_stored });
            offset = end;
        }
        self.buffer.extend_from_slice(rest);
        self.removed += core::mem::take(&mut self.stored) as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn withdrawn_bytes_are_freed_and_the_others_are_written_in_order() {
        const LEN: usize = 100_000;
        let (mut outbox, mut expected) = (Outbox::default(), Vec::new());
        for index in 0..200 {
            let start = outbox.end();
            outbox.buffer().extend([index].repeat(LEN));
            match index % 50 {
                0 | 7 => expected.extend([index].repeat(LEN)),
                _ => outbox.withdraw(start..outbox.end()),
            }
            assert!(outbox.buffer.len() <= 2 * expected.len() + IDLE_CAPACITY);
        }
        let mut written = Vec::new();
        while let bytes @ [_, ..] = outbox.unwritten(u64::MAX) {
            let len = bytes.len().min(30_000);
            written.extend_from_slice(&bytes[..len]);
            outbox.advance(len);
        }
        assert!(written == expected);
        assert_eq!([outbox.position(), outbox.end()], [200 * LEN as u64; 2]);
    }
}
