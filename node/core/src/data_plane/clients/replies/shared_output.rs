//! Output that a session holds by reference: messages that many subscribers get, and large replies on their way to another thread.

use std::collections::VecDeque;

use bytes::Bytes;

/// A piece as long as this is worth a write of its own; shorter ones are joined with what follows.
pub(crate) const LARGE_PIECE: usize = 16 * 1024;

/// Pieces that are written before the session's own buffer. So they can be added only while that is empty.
#[derive(Debug, Default)]
pub(crate) struct SharedOutput {
    pieces: VecDeque<Bytes>,
    len: usize,
}

impl SharedOutput {
    /// The bytes of all pieces.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn front(&self) -> Option<&Bytes> {
        self.pieces.front()
    }

    pub(crate) fn push(&mut self, piece: Bytes) {
        self.len += piece.len();
        self.pieces.push_back(piece);
    }

    /// Takes the last piece back, unless it is large.
    pub(crate) fn pop_short(&mut self) -> Option<Bytes> {
        let piece = self.pieces.pop_back_if(|piece| piece.len() < LARGE_PIECE)?;
        self.len -= piece.len();
        Some(piece)
    }

    /// So many bytes of the first piece were written.
    pub(crate) fn advance(&mut self, len: usize) {
        self.pieces.pop_front_if(|piece| {
            let len = len.min(piece.len());
            bytes::Buf::advance(piece, len);
            self.len -= len;
            piece.is_empty()
        });
    }
}
