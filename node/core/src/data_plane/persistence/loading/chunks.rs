//! Bytes that wait to be loaded, in the chunks in which they came: nothing is copied.

use std::collections::VecDeque;

use bytes::Bytes;

/// See the module.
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

    /// How many bytes there are.
    pub(super) const fn len(&self) -> usize {
        self.len
    }

    /// How many chunks there are.
    pub(super) fn count(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Bytes> {
        self.queue.iter()
    }

    /// Takes the first chunk, or its first `max` bytes. Empty if there is none.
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
