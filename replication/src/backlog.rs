//! The replication backlog.
//!
//! One copy of the replication stream serves both partial resyncs and attached replicas. A replica
//! has no output buffer of its own, only a read position in the backlog.
//!
//! The bytes are stored in fixed-size chunks, which has two benefits:
//!
//! - The chunk that holds an offset is found with one division.
//! - A huge command can be trimmed one chunk at a time. Redis stored such a command in a single
//!   buffer. A value larger than every limit then made its replicas resync in an endless loop
//!   (Redis issue 11666).
//!
//! A full chunk can be a slice of a buffer that the caller shares, for example with its AOF.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::ReplOffset;

use crate::config::BACKLOG_SIZE_MIN;

const CHUNK_LEN: usize = BACKLOG_SIZE_MIN as usize;

/// The capacity, in chunks, above which the chunk queue may be shrunk. `trim` shrinks such a queue
/// once it is less than a quarter full.
const SHRINK_FROM: usize = 256;

/// The most recent bytes of a replication stream, addressed by [`ReplOffset`].
///
/// Offsets count bytes, so reading at offset 10 starts with the eleventh byte.
///
/// ```
/// use shoal_replication::Backlog;
/// use shoal_slots::ReplOffset;
///
/// let mut backlog = Backlog::new(1024 * 1024, ReplOffset(100));
/// backlog.append(b"abc");
/// assert_eq!(backlog.end(), ReplOffset(103));
/// assert_eq!(backlog.read(ReplOffset(101)), Some(&b"bc"[..]));
/// assert_eq!(backlog.read(ReplOffset(99)), None);
/// ```
#[derive(Clone, Debug)]
pub struct Backlog {
    size: u64,
    start: u64,
    end: u64,
    /// Every chunk except the last is full. The first chunk begins at `start`.
    chunks: VecDeque<Chunk>,
    spare: Option<Vec<u8>>,
}

impl Backlog {
    /// Creates an empty backlog that starts at `offset`.
    #[must_use]
    pub fn new(size: u64, offset: ReplOffset) -> Self {
        Self {
            size: size.max(BACKLOG_SIZE_MIN),
            start: offset.0,
            end: offset.0,
            chunks: VecDeque::new(),
            spare: None,
        }
    }

    /// Returns the configured size in bytes (`repl_backlog_size`). The backlog grows beyond this
    /// size while a slow replica still needs older bytes.
    #[must_use]
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Sets the configured backlog size in bytes. Excess data is not dropped until the next call to
    /// [`Backlog::trim`].
    pub fn resize(&mut self, size: u64) {
        self.size = size.max(BACKLOG_SIZE_MIN);
    }

    /// Returns the offset preceding the first stored byte (`repl_backlog_first_byte_offset` - 1).
    #[must_use]
    pub const fn start(&self) -> ReplOffset {
        ReplOffset(self.start)
    }

    /// Returns the offset of the last byte.
    #[must_use]
    pub const fn end(&self) -> ReplOffset {
        ReplOffset(self.end)
    }

    /// Returns the number of stored bytes (`repl_backlog_histlen`).
    #[must_use]
    pub const fn len(&self) -> u64 {
        self.end - self.start
    }

    /// Returns `true` if no bytes are stored.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.end == self.start
    }

    /// Returns the allocated memory in bytes.
    #[must_use]
    pub fn memory(&self) -> usize {
        let chunks = self.chunks.len() + usize::from(self.spare.is_some());
        chunks * CHUNK_LEN + self.chunks.capacity() * size_of::<Chunk>()
    }

    /// Returns `true` if a replica at `offset` can resume from this backlog.
    #[must_use]
    pub const fn covers(&self, offset: ReplOffset) -> bool {
        self.start <= offset.0 && offset.0 <= self.end
    }

    /// Appends bytes. Only [`Backlog::trim`] drops old data.
    pub fn append(&mut self, mut bytes: &[u8]) {
        self.end = self.end.saturating_add(bytes.len() as u64);
        while !bytes.is_empty() {
            if self
                .chunks
                .back()
                .is_none_or(|chunk| chunk.bytes().len() == CHUNK_LEN)
            {
                let fresh = self
                    .spare
                    .take()
                    .unwrap_or_else(|| Vec::with_capacity(CHUNK_LEN));
                self.chunks.push_back(Chunk::Owned(fresh));
            }
            let Some(Chunk::Owned(chunk)) = self.chunks.back_mut() else {
                return;
            };
            let (now, later) = bytes.split_at(bytes.len().min(CHUNK_LEN - chunk.len()));
            chunk.extend_from_slice(now);
            bytes = later;
        }
        self.check_invariants();
    }

    /// Like [`Backlog::append`], but copies only the bytes that do not fill a chunk. The whole
    /// allocation of `bytes` stays alive until its last chunk is trimmed.
    #[doc(hidden)]
    pub fn append_shared(&mut self, bytes: &Bytes) {
        let room = self.len().next_multiple_of(CHUNK_LEN as u64) - self.len();
        let mut start = bytes.len().min(room as usize);
        self.append(&bytes[..start]);
        while bytes.len() - start >= CHUNK_LEN {
            let chunk = bytes.slice(start..start + CHUNK_LEN);
            self.chunks.push_back(Chunk::Shared(chunk));
            self.end = self.end.saturating_add(CHUNK_LEN as u64);
            start += CHUNK_LEN;
        }
        self.append(&bytes[start..]);
    }

    /// Drops the oldest chunks, as long as at least [`Backlog::size`] bytes remain.
    ///
    /// `slowest` is the offset of the slowest replica. Bytes after that offset are never dropped,
    /// because the replica still needs them.
    pub fn trim(&mut self, slowest: Option<ReplOffset>) {
        let mut dropped = false;
        while let Some(first) = self.chunks.front().map(Chunk::bytes) {
            let first_end = self.start + first.len() as u64;
            let spare_len = self.end - first_end;
            let held = slowest.is_some_and(|offset| offset.0 < first_end);
            if held || spare_len < self.size || first.len() < CHUNK_LEN {
                return;
            }
            self.start = first_end;
            // In steady state, a call drops one chunk. Keep that chunk for `append` to reuse. A
            // call drops several chunks after a slow replica has made the backlog grow. Free all of
            // them in that case.
            let dropped_several = core::mem::replace(&mut dropped, true);
            self.spare = match self.chunks.pop_front() {
                Some(Chunk::Owned(mut chunk)) if !dropped_several => {
                    chunk.clear();
                    Some(chunk)
                }
                _ => None,
            };
            if self.chunks.capacity() > SHRINK_FROM
                && self.chunks.len() < self.chunks.capacity() / 4
            {
                self.chunks.shrink_to(self.chunks.len() * 2);
            }
            self.check_invariants();
        }
    }

    /// Returns the bytes from `offset` to the end of the chunk that contains them. Call this again
    /// with a higher offset to read further.
    ///
    /// Returns an empty slice if `offset` is the end of the backlog, and `None` if it is outside
    /// the backlog.
    #[must_use]
    pub fn read(&self, offset: ReplOffset) -> Option<&[u8]> {
        if !self.covers(offset) {
            return None;
        }
        let distance = usize::try_from(offset.0 - self.start).ok()?;
        match self.chunks.get(distance / CHUNK_LEN) {
            Some(chunk) => chunk.bytes().get(distance % CHUNK_LEN..),
            None => Some(&[]),
        }
    }

    /// In debug builds, panics if the state contradicts itself.
    #[inline]
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let full_len = self.chunks.len().saturating_sub(1) * CHUNK_LEN;
        let last_len = self.chunks.back().map_or(0, |chunk| chunk.bytes().len());
        // `read` computes positions from offsets, so a mismatch would send a replica other bytes.
        assert!(self.len() == (full_len + last_len) as u64 || self.end == u64::MAX);
    }
}

#[derive(Clone, Debug)]
enum Chunk {
    Owned(Vec<u8>),
    /// Always full.
    Shared(Bytes),
}

impl Chunk {
    #[inline]
    fn bytes(&self) -> &[u8] {
        match self {
            Self::Owned(bytes) => bytes,
            Self::Shared(bytes) => bytes,
        }
    }
}
