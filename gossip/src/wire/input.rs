//! The parser's input: a borrowed slice or a shared buffer.

use core::ops::Range;

use bytes::Bytes;

/// The bytes of a packet to parse. If they are in a shared `Bytes` buffer, parsed payloads refer to
/// that buffer. Otherwise payloads are copied.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    bytes: &'a [u8],
    shared: Option<&'a Bytes>,
}

impl<'a> Input<'a> {
    pub(crate) const fn borrowed(bytes: &'a [u8]) -> Self {
        Self {
            bytes,
            shared: None,
        }
    }

    pub(crate) fn shared(bytes: &'a Bytes) -> Self {
        Self {
            bytes,
            shared: Some(bytes),
        }
    }

    pub(crate) const fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the bytes in `range` as `Bytes`. Callers check the bounds first; an out-of-bounds
    /// range yields an empty result.
    pub(crate) fn take(&self, range: Range<usize>) -> Bytes {
        let Some(part) = self.bytes.get(range) else {
            return Bytes::new();
        };
        match self.shared {
            Some(whole) => whole.slice_ref(part),
            None => Bytes::copy_from_slice(part),
        }
    }
}
