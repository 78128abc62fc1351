//! The parser's input: a borrowed slice or a shared buffer.

use core::ops::Range;

use bytes::Bytes;

/// The bytes of a packet. Payloads are sliced from a shared buffer, but copied from a plain slice.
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

    /// Returns `range` as owned bytes; empty if it is out of bounds, which callers rule out.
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
