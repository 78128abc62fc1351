//! Storage for long string values.

use core::fmt;
use core::ops::Deref;

use bytes::Bytes;

use crate::defrag::Mover;

/// A string that does not fit inside its entry.
#[derive(Clone)]
pub(crate) enum Text {
    /// An exclusively owned buffer.
    Own(Vec<u8>),
    /// A reference-counted buffer that is shared with a client's input buffer or with a `DUMP` in
    /// progress. Sharing avoids a copy, which would stall all clients if the string has hundreds of
    /// megabytes.
    Shared(Box<Bytes>),
}

impl Text {
    /// Modifies the string, copying it first if the buffer is shared.
    pub(crate) fn edit<R>(&mut self, change: impl FnOnce(&mut Vec<u8>) -> R) -> R {
        let mut own = match self {
            Self::Own(text) => core::mem::take(text),
            Self::Shared(bytes) => Vec::from(core::mem::take(&mut **bytes)),
        };
        let result = change(&mut own);
        *self = Self::Own(own);
        result
    }

    /// Returns a shared handle to the string, which may outlive the current command. Does not copy.
    pub(crate) fn share(&mut self) -> Bytes {
        let bytes = match self {
            Self::Own(text) => core::mem::take(text).into_boxed_slice().into(),
            Self::Shared(bytes) => return (**bytes).clone(),
        };
        *self = Self::Shared(Box::new(Bytes::clone(&bytes)));
        bytes
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::Own(text) => text.capacity(),
            Self::Shared(bytes) => size_of::<Bytes>() + bytes.len(),
        }
    }

    /// Moves the buffer, unless it is shared.
    pub(crate) fn defragment(&mut self, mover: &mut Mover<'_>) {
        match self {
            Self::Own(text) => mover.vec(text),
            Self::Shared(bytes) => mover.boxed(bytes),
        }
    }
}

impl Deref for Text {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Own(text) => text,
            Self::Shared(bytes) => bytes,
        }
    }
}

impl From<Vec<u8>> for Text {
    fn from(text: Vec<u8>) -> Self {
        Self::Own(text)
    }
}

impl fmt::Debug for Text {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.escape_ascii().fmt(f)
    }
}

/// The network input buffers of the current command. A large string value can keep a reference to
/// one of them instead of copying its bytes.
#[derive(Debug, Default)]
pub(crate) struct SharedInput(Vec<Bytes>);

impl SharedInput {
    pub(crate) fn set(&mut self, input: Option<Bytes>) {
        self.0 = Vec::from_iter(input);
    }

    pub(crate) fn add(&mut self, inputs: impl Iterator<Item = Bytes>) {
        self.0.extend(inputs);
    }

    /// Returns a string that shares the memory of `part`, if `part` lies in one of the input
    /// buffers and makes up at least 15/16 of it. The string keeps the whole buffer alive, so
    /// sharing a smaller part would waste memory.
    #[inline]
    pub(crate) fn keep(&self, part: &[u8]) -> Option<Text> {
        self.0.iter().find_map(|input| {
            let (start, at) = (input.as_ptr().addr(), part.as_ptr().addr());
            let inside = start <= at && at + part.len() <= start + input.len();
            let most = inside && part.len() >= input.len() - input.len() / 16;
            most.then(|| Text::Shared(Box::new(input.slice_ref(part))))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn string_that_fills_most_of_input_buffer_is_stored_without_copy() {
        let input = Bytes::from(vec![b'x'; 1000]);
        let mut shared_input = SharedInput::default();
        assert!(shared_input.keep(&input).is_none());
        shared_input.set(Some(input.clone()));
        let kept = shared_input
            .keep(&input[10..990])
            .expect("fills most of the buffer");
        assert_eq!((kept.len(), kept.as_ptr()), (980, input[10..].as_ptr()));
        assert!(shared_input.keep(&input[..500]).is_none());
        assert!(
            shared_input.keep(&[b'x'; 1000]).is_none(),
            "equal bytes outside of the input buffer"
        );
    }

    #[test]
    fn editing_shared_string_leaves_original_buffer_unchanged() {
        let input = Bytes::from(vec![b'x'; 100]);
        let mut text = Text::Shared(Box::new(input.clone()));
        text.edit(|text| text.push(b'y'));
        assert_eq!((text.len(), input.len()), (101, 100));
    }
}
