//! Framing of an incoming snapshot, which is forwarded in chunks and never buffered whole.
//!
//! Only the last 40 bytes received are compared with the EOF marker. This is enough, because the
//! primary sends nothing after the marker until the first ACK. Searching all bytes could give a
//! false match: servers generate markers and replication IDs from the same random state, so the
//! marker can occur inside the snapshot.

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

/// Consumes `input` and leaves the last 40 bytes received in `tail`, because they may be the EOF
/// marker. Returns all earlier bytes, which are snapshot data, as two consecutive buffers.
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
