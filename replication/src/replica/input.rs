//! The received bytes of the replication stream that have not been forwarded yet.
//!
//! New bytes go to a contiguous *tail*. The commands of a long transaction move from there into
//! immutable *parts*, so that no buffer grows to the size of the transaction, and the caller can
//! share them instead of copying them. A position counts from the first byte of the first part.

use alloc::collections::VecDeque;

use bytes::{Buf, Bytes, BytesMut};

/// The tail is reused for the next read only if it has never held more than this many bytes.
const REUSED_LEN_MAX: usize = 256 * 1024;
/// The longest part that gets an allocation of its own. A longer one keeps that of the tail.
const COPIED_LEN_MAX: usize = 4 << 20;

/// Processed bytes of the replication stream, from [`crate::Replica::poll_stream_part`].
#[doc(hidden)]
#[derive(Debug)]
#[non_exhaustive]
pub struct StreamPart {
    /// The bytes.
    pub bytes: Bytes,
    /// Whether `bytes` fill an allocation of a few MiB at most, which a backlog may therefore keep.
    pub is_shareable: bool,
}

#[derive(Debug)]
pub(super) struct Input {
    /// Each part, with the total length of the earlier ones. That includes parts that have been
    /// removed since the queue was last empty.
    parts: VecDeque<(u64, Bytes)>,
    parts_len: usize,
    tail: BytesMut,
    /// Whether the allocation of `tail` is known to be small.
    is_reusable: bool,
}

impl Default for Input {
    fn default() -> Self {
        Self {
            parts: VecDeque::new(),
            parts_len: 0,
            tail: BytesMut::new(),
            is_reusable: true,
        }
    }
}

impl Input {
    pub(super) fn len(&self) -> usize {
        self.parts_len + self.tail.len()
    }

    /// Returns the position of the tail.
    pub(super) const fn parts_len(&self) -> usize {
        self.parts_len
    }

    /// Moves all of `bytes` to the end. No data is copied if the tail is empty.
    pub(super) fn push(&mut self, bytes: &mut BytesMut) {
        if self.tail.is_empty() {
            (self.tail, self.is_reusable) = (bytes.split(), false);
        } else {
            self.extend(bytes);
            bytes.clear();
        }
    }

    /// Copies `bytes` to the end.
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
        self.is_reusable &= self.tail.len() <= REUSED_LEN_MAX;
    }

    /// Frees the buffers that are empty.
    pub(super) fn shrink(&mut self) {
        if self.tail.is_empty() {
            (self.tail, self.is_reusable) = (BytesMut::new(), true);
        }
        if self.parts.is_empty() {
            self.parts = VecDeque::new();
        }
    }

    /// Drops the bytes from position `len` on, which must not be inside a part.
    pub(super) fn truncate(&mut self, len: usize) {
        self.tail.truncate(len.saturating_sub(self.parts_len));
        while self.parts_len > len
            && let Some((_, part)) = self.parts.pop_back()
        {
            self.parts_len -= part.len();
        }
    }

    /// Returns the bytes from position `at` to the end of their part or of the tail.
    #[inline]
    pub(super) fn contiguous(&self, at: usize) -> &[u8] {
        let rest = match self.part(at) {
            Some((part, start)) => part.get(start..),
            None => self.tail.get(at - self.parts_len..),
        };
        rest.unwrap_or_default()
    }

    /// Returns the part that contains position `at`, and the index of that byte in the part.
    #[inline]
    pub(super) fn part(&self, at: usize) -> Option<(&Bytes, usize)> {
        if at >= self.parts_len {
            return None;
        }
        let at = self.parts.front()?.0 + at as u64;
        let after = self.parts.partition_point(|(start, _)| *start <= at);
        let (start, part) = self.parts.get(after - 1)?;
        Some((part, (at - start) as usize))
    }

    /// Makes a part of the tail's bytes before position `end`, if there are any.
    #[cold]
    pub(super) fn seal(&mut self, end: usize) {
        let len = end.saturating_sub(self.parts_len);
        let part = match len {
            0 => return,
            1..=COPIED_LEN_MAX => {
                let part = Bytes::copy_from_slice(&self.tail[..len]);
                self.tail.advance(len);
                part
            }
            _ => self.split_tail(len),
        };
        let last = self.parts.back();
        let start = last.map_or(0, |(start, part)| start + part.len() as u64);
        self.parts.push_back((start, part));
        self.parts_len += len;
    }

    /// Drops the `len` bytes at position `at`, which must be in the tail.
    pub(super) fn remove(&mut self, at: usize, len: usize) {
        self.seal(at);
        self.tail.advance(len);
    }

    /// Removes the first part, or without parts the bytes before position `end`. That position must
    /// not be inside a part, nor zero.
    pub(super) fn take(&mut self, end: usize) -> StreamPart {
        let Some((_, bytes)) = self.parts.pop_front() else {
            return StreamPart {
                bytes: self.split_tail(end),
                is_shareable: false,
            };
        };
        self.parts_len -= bytes.len();
        StreamPart {
            is_shareable: bytes.len() <= COPIED_LEN_MAX,
            bytes,
        }
    }

    fn split_tail(&mut self, len: usize) -> Bytes {
        let head = self.tail.split_to(len).freeze();
        if !self.is_reusable && self.tail.len() < len / 2 {
            // The few bytes left in `tail` share one large allocation with `head`. Copy them to a
            // new buffer, so that the large allocation is freed when `head` is dropped.
            self.tail = BytesMut::from(&self.tail[..]);
            self.is_reusable = self.tail.len() <= REUSED_LEN_MAX;
        }
        head
    }
}
