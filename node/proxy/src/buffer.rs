//! A queue of bytes.

/// The capacity that an empty buffer keeps for its next use.
pub(crate) const KEPT_MAX: usize = 128 << 10;
/// The size above which a buffer grows by an eighth, because its capacity counts toward the memory
/// limit.
const DOUBLED_MAX: usize = 16 << 10;

/// Bytes that are appended at the end and consumed from the start.
#[derive(Default)]
pub(crate) struct Buffer {
    data: Vec<u8>,
    start: usize,
}

impl Buffer {
    #[inline]
    pub(crate) fn as_slice(&self) -> &[u8] {
        self.data.get(self.start..).unwrap_or_default()
    }

    #[inline]
    pub(crate) const fn len(&self) -> usize {
        self.data.len() - self.start
    }

    #[inline]
    pub(crate) const fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    pub(crate) const fn capacity(&self) -> usize {
        self.data.capacity()
    }

    #[inline]
    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        append(&mut self.data, bytes);
    }

    /// Removes up to `count` bytes from the start.
    #[inline]
    pub(crate) fn consume(&mut self, count: usize) {
        self.consume_keeping(count, KEPT_MAX);
    }

    /// Like [`Self::consume`], but keeps a capacity of up to `kept`.
    #[inline]
    pub(crate) fn consume_keeping(&mut self, count: usize, kept: usize) {
        self.start += count.min(self.len());
        // Moving the rest costs no more than the bytes consumed since the last move.
        if self.start >= self.len() {
            self.data.drain(..self.start);
            self.start = 0;
            if self.capacity() > kept.max(self.len() * 4) {
                self.data.shrink_to_fit();
            }
        }
    }

    /// Frees the spare capacity of a buffer that is mostly empty.
    pub(crate) fn release(&mut self) {
        if self.capacity() > self.len() * 3 {
            (self.data, self.start) = (self.as_slice().to_vec(), 0);
        }
    }
}

/// Appends `bytes` without doubling the capacity of a large vector.
#[inline]
pub(crate) fn append(data: &mut Vec<u8>, bytes: &[u8]) {
    let len = data.len() + bytes.len();
    if len > data.capacity() && len > DOUBLED_MAX {
        data.reserve_exact(bytes.len() + len / 8);
    }
    data.extend_from_slice(bytes);
}
