//! Storage for long string values.

mod data_type;
mod transfer;

use core::fmt;
use core::ops::Deref;

use bytes::Bytes;

use crate::ctx::Ctx;
use crate::entry::{Entry, View};
use crate::keyspace::Keyspace;
use crate::value::Value;

/// A string of at least this many bytes is stored in a reference-counted buffer, from which replies
/// can be sent without a copy.
pub(crate) const SHARED_LEN_MIN: usize = 16 * 1024;

/// A string that does not fit inside its entry.
#[derive(Clone)]
pub(crate) enum Text {
    /// An exclusively owned buffer.
    Own(Vec<u8>),
    /// A reference-counted buffer that is shared with a client's input buffer, with unsent replies
    /// or with a `DUMP` in progress. Sharing avoids a copy, which would stall all clients if the
    /// string has hundreds of megabytes.
    Shared(Box<Bytes>),
}

impl Text {
    pub(crate) fn copy_of(bytes: &[u8]) -> Self {
        if bytes.len() < SHARED_LEN_MIN {
            Self::Own(bytes.to_vec())
        } else {
            Self::Shared(Box::new(Bytes::copy_from_slice(bytes)))
        }
    }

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

/// The string with which the current command replies, if the caller is to send it without a copy.
#[derive(Debug, Default)]
pub(crate) struct SharedReply {
    /// The length in bytes of the longest string that the caller accepts.
    len_max: usize,
    string: Option<Bytes>,
}

impl Keyspace {
    /// Lets the next command omit its reply if that is a long bulk string of at most `len_max`
    /// bytes. Call [`Self::take_shared_reply`] after the command, and send the returned string.
    #[inline]
    pub const fn allow_shared_reply(&mut self, len_max: usize) {
        self.shared_reply.len_max = len_max;
    }

    /// Returns the string that the last command did not write to its reply, if any. The string
    /// shares the memory of a stored value. Ends the effect of [`Self::allow_shared_reply`].
    #[inline]
    pub const fn take_shared_reply(&mut self) -> Option<Bytes> {
        self.shared_reply.len_max = 0;
        self.shared_reply.string.take()
    }
}

impl Ctx<'_> {
    /// Writes `string`, which must be the command's whole reply, or leaves it to the caller.
    #[cold]
    pub(crate) fn reply_shared(&mut self, string: Bytes) {
        let shared = &mut self.keyspace.shared_reply;
        if (SHARED_LEN_MIN..=shared.len_max).contains(&string.len()) {
            shared.string = Some(string);
        } else {
            self.reply.bulk(&string);
        }
    }
}

impl Entry {
    /// Returns the value if it is a string in a reference-counted buffer.
    #[inline]
    pub(crate) fn shared_string(&self) -> Option<Bytes> {
        match self.view() {
            View::Boxed(Value::String(Text::Shared(bytes))) => Some(Bytes::clone(bytes)),
            _ => None,
        }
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
