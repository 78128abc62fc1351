//! Detection of the end of an incoming RDB snapshot. The snapshot is passed on in chunks and is
//! never buffered whole.
//!
//! A diskless snapshot ends with a 40-byte EOF marker, which is compared only with the last 40
//! bytes received. This is enough, because the primary sends nothing after the marker until the
//! replica's first ACK.
//!
//! Searching all bytes for the marker could give a false match. Servers generate markers and
//! replication IDs from the same random state, so the marker can equal an ID that is stored inside
//! the snapshot.

use bytes::{Bytes, BytesMut};

use crate::psync::{EofMark, MARK_LEN};

#[derive(Debug)]
pub(super) enum Payload {
    /// A snapshot with a length prefix. Holds the number of bytes still to be received.
    Counted(u64),
    /// A payload that ends with an EOF marker.
    Marked {
        mark: EofMark,
        /// The last `MARK_LEN` bytes received, withheld because they may be the marker.
        tail: BytesMut,
    },
}

impl Payload {
    pub(super) fn marked(mark: EofMark) -> Self {
        Self::Marked {
            mark,
            tail: BytesMut::with_capacity(2 * MARK_LEN),
        }
    }

    pub(super) const fn is_marked(&self) -> bool {
        matches!(self, Self::Marked { .. })
    }

    /// Moves the payload bytes in `input` to `emit`. Returns `true` at the end of the payload.
    pub(super) fn take(&mut self, input: &mut BytesMut, mut emit: impl FnMut(Bytes)) -> bool {
        match self {
            Self::Counted(left) => {
                let len = usize::try_from(*left).map_or(input.len(), |left| left.min(input.len()));
                *left -= len as u64;
                emit(input.split_to(len).freeze());
                *left == 0
            }
            Self::Marked { mark, tail } => {
                let (before, between) = take_all_except_tail(tail, input);
                for bytes in [before, between] {
                    if !bytes.is_empty() {
                        emit(bytes);
                    }
                }
                tail[..] == mark.as_bytes()[..]
            }
        }
    }
}

/// Consumes `input` and returns the bytes that are certain to be snapshot data. The last 40 bytes
/// received stay in `tail`, because they may be the EOF marker.
///
/// The data is returned as two consecutive buffers, either of which may be empty.
fn take_all_except_tail(tail: &mut BytesMut, input: &mut BytesMut) -> (Bytes, Bytes) {
    if input.len() >= MARK_LEN {
        let before = tail.split().freeze();
        let between = input.split_to(input.len() - MARK_LEN).freeze();
        tail.extend_from_slice(input);
        input.clear();
        return (before, between);
    }
    tail.extend_from_slice(input);
    input.clear();
    let surplus = tail.len().saturating_sub(MARK_LEN);
    (tail.split_to(surplus).freeze(), Bytes::new())
}
