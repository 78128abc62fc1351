//! A pool of output buffers.
//!
//! A session takes a buffer for its first reply and returns it when all output is written, so idle
//! connections hold none. Buffers that have grown large are freed instead of pooled.

#[derive(Debug, Default)]
pub(crate) struct Buffers {
    free: Vec<Vec<u8>>,
}

/// The capacity of a new buffer in bytes, enough for a pipeline of small replies.
const INITIAL_CAPACITY: usize = 16 * 1024;
/// The largest capacity in bytes of a buffer that is returned to the pool.
pub(super) const KEPT_BYTES_MAX: usize = 64 * 1024;
/// The maximum number of buffers in the pool.
const KEPT_COUNT_MAX: usize = 128;

impl Buffers {
    pub(crate) fn take(&mut self) -> Vec<u8> {
        self.free
            .pop()
            .unwrap_or_else(|| Vec::with_capacity(INITIAL_CAPACITY))
    }

    /// Returns the total capacity of the pooled buffers in bytes.
    pub(crate) fn memory(&self) -> u64 {
        let each = self.free.iter().map(|buffer| buffer.capacity() as u64);
        each.sum()
    }

    pub(crate) fn give_back(&mut self, mut buffer: Vec<u8>) {
        if buffer.capacity() > 0
            && buffer.capacity() <= KEPT_BYTES_MAX
            && self.free.len() < KEPT_COUNT_MAX
        {
            buffer.clear();
            self.free.push(buffer);
        }
    }
}
