//! A byte queue that grows without moving its contents, and shares them without copying.

use core::ops::Range;
use std::collections::VecDeque;

use bytes::Bytes;

/// The length at which the tail is sealed.
const PIECE_LEN: usize = 1 << 20;
/// The shortest piece that is worth sharing, because each costs a disk write.
const SHARED_MIN: usize = 64 * 1024;

/// Bytes in immutable *pieces* of about 1 MiB, followed by a *tail* that takes new bytes. A short
/// queue is only a tail, and costs no more than a `Vec`.
#[derive(Debug, Default)]
pub(crate) struct Pieces {
    sealed: VecDeque<Bytes>,
    sealed_len: usize,
    tail: Vec<u8>,
}

impl Pieces {
    pub(crate) const fn len(&self) -> usize {
        self.sealed_len + self.tail.len()
    }

    /// Returns the allocated bytes, including those that are shared.
    pub(crate) const fn memory(&self) -> usize {
        self.sealed_len + self.tail.capacity()
    }

    pub(crate) const fn has_sealed(&self) -> bool {
        self.sealed_len > 0
    }

    /// Returns the tail. Bytes that are appended to it stay contiguous, whatever their length.
    #[inline]
    pub(crate) const fn tail(&mut self) -> &mut Vec<u8> {
        &mut self.tail
    }

    /// Returns the number of bytes that the tail takes before it is sealed.
    #[inline]
    pub(crate) const fn room(&self) -> usize {
        PIECE_LEN.saturating_sub(self.tail.len())
    }

    /// Appends a copy of `bytes`, which may span several pieces.
    #[inline]
    pub(crate) fn extend(&mut self, mut bytes: &[u8]) {
        while bytes.len() > self.room() {
            let (head, rest) = bytes.split_at(self.room());
            self.tail.reserve_exact(head.len());
            self.tail.extend_from_slice(head);
            self.seal();
            self.tail.reserve_exact(PIECE_LEN);
            bytes = rest;
        }
        self.tail.extend_from_slice(bytes);
    }

    /// Appends a copy of `bytes` that lies within one piece.
    #[inline]
    pub(crate) fn extend_unsplit(&mut self, bytes: &[u8]) {
        if bytes.len() > self.room() {
            self.seal();
            self.tail.reserve_exact(bytes.len().max(PIECE_LEN));
        }
        self.tail.extend_from_slice(bytes);
    }

    /// Appends `piece`, without copying it unless it is short.
    pub(crate) fn push(&mut self, piece: Bytes) {
        if piece.len() < SHARED_MIN {
            return self.extend(&piece);
        }
        self.seal();
        self.sealed_len += piece.len();
        self.sealed.push_back(piece);
    }

    /// Turns the tail into a piece without spare capacity, unless it is empty.
    #[cold]
    pub(crate) fn seal(&mut self) {
        if !self.tail.is_empty() {
            let piece = core::mem::take(&mut self.tail).into_boxed_slice();
            self.sealed_len += piece.len();
            self.sealed.push_back(piece.into());
        }
    }

    /// Returns the first piece, or the tail if there is none.
    pub(crate) fn front(&self) -> &[u8] {
        self.sealed.front().map_or(&self.tail[..], |piece| piece)
    }

    /// Removes the first piece, or only its first `len_max` bytes. Never takes from the tail.
    #[inline]
    pub(crate) fn pop(&mut self, len_max: usize) -> Option<Bytes> {
        let first = self.sealed.front_mut().filter(|_| len_max > 0)?;
        let piece = match first.len() > len_max {
            true => first.split_to(len_max),
            false => self.sealed.pop_front()?,
        };
        self.sealed_len -= piece.len();
        Some(piece)
    }

    /// Returns the bytes after the first `skipped`, piece by piece.
    pub(crate) fn after(&self, mut skipped: usize) -> impl Iterator<Item = &[u8]> {
        let pieces = self.sealed.iter().map(|piece| &piece[..]);
        pieces.chain([&self.tail[..]]).map(move |piece| {
            let (head, rest) = piece.split_at(skipped.min(piece.len()));
            skipped -= head.len();
            rest
        })
    }

    /// Removes all bytes. The tail keeps its capacity.
    pub(crate) fn clear(&mut self) {
        self.sealed.clear();
        self.sealed_len = 0;
        self.tail.clear();
    }

    /// Returns `range` of `piece`. Copies less than half of a piece, which would otherwise keep far
    /// more memory allocated than its length shows.
    pub(crate) fn excerpt(piece: &Bytes, range: Range<usize>) -> Bytes {
        match range.len() < piece.len() / 2 {
            true => Bytes::copy_from_slice(&piece[range]),
            false => piece.slice(range),
        }
    }
}
