//! A zero-copy queue of byte chunks that wait to be loaded.

use std::collections::VecDeque;

use bytes::Bytes;

#[derive(Debug, Default)]
pub(super) struct Chunks {
    queue: VecDeque<Bytes>,
    len: usize,
}

impl Chunks {
    pub(super) fn push(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.len += bytes.len();
            self.queue.push_back(bytes);
        }
    }

    /// Returns the total number of bytes.
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of chunks.
    pub(super) fn count(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Bytes> {
        self.queue.iter()
    }

    /// Takes up to `max` bytes of the first chunk. The result is empty if the queue is empty.
    pub(super) fn take(&mut self, max: usize) -> Bytes {
        let Some(front) = self.queue.front_mut() else {
            return Bytes::new();
        };
        let taken = front.split_to(front.len().min(max));
        if front.is_empty() {
            self.queue.pop_front();
        }
        self.len -= taken.len();
        taken
    }
}
