//! Storage for long string values.

mod data_type;
mod transfer;

use core::fmt;
use core::ops::Deref;

use bytes::Bytes;

use crate::entry::{Block, Entry, View};
use crate::value::Value;

/// A string of at least this many bytes is stored in a reference-counted buffer, from which replies
/// can be sent without a copy.
pub(crate) const SHARED_LEN_MIN: usize = 16 * 1024;

/// The length in bytes of the longest string that is stored in a [`Block`]. A longer one wastes
/// little of its last page, and must be editable without a copy.
const BLOCK_LEN_MAX: usize = 128 * 1024;

/// A string that does not fit inside its entry.
#[derive(Clone)]
pub(crate) enum Text {
    /// An exclusively owned buffer.
    Own(Vec<u8>),
    /// A reference-counted buffer that is shared with a client's input buffer, with unsent replies
    /// or with a `DUMP` in progress. Sharing avoids a copy, which would stall all clients if the
    /// string has hundreds of megabytes.
    Shared(Box<Bytes>),
    /// A reference-counted [`Block`]. It occupies less memory than a shared buffer of the same
    /// length, and defragmentation can move it.
    Block(Box<Bytes>),
}

impl Text {
    pub(crate) fn copy_of(bytes: &[u8]) -> Self {
        if bytes.len() < SHARED_LEN_MIN {
            Self::Own(bytes.to_vec())
        } else if bytes.len() <= BLOCK_LEN_MAX {
            Self::Block(Box::new(Bytes::from_owner(Block::copy_of(bytes))))
        } else {
            Self::Shared(Box::new(Bytes::copy_from_slice(bytes)))
        }
    }

    /// Modifies the string, copying it first if the buffer is shared.
    pub(crate) fn edit<R>(&mut self, change: impl FnOnce(&mut Vec<u8>) -> R) -> R {
        let mut own = match self {
            Self::Own(text) => core::mem::take(text),
            Self::Shared(bytes) | Self::Block(bytes) => Vec::from(core::mem::take(&mut **bytes)),
        };
        let result = change(&mut own);
        *self = Self::Own(own);
        result
    }

    /// Returns a shared handle to the string, which may outlive the current command. Does not copy.
    pub(crate) fn share(&mut self) -> Bytes {
        let bytes = match self {
            Self::Own(text) => core::mem::take(text).into_boxed_slice().into(),
            Self::Shared(bytes) | Self::Block(bytes) => return (**bytes).clone(),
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
            Self::Shared(bytes) | Self::Block(bytes) => bytes,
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

impl Entry {
    /// Returns the value if it is a string that is too long to be stored inside the entry.
    pub(crate) fn long_string(&self) -> Option<&[u8]> {
        match self.view() {
            View::Boxed(Value::String(text)) => Some(text),
            _ => None,
        }
    }

    /// Returns the value if it is a string in a reference-counted buffer.
    #[inline]
    pub(crate) fn shared_string(&self) -> Option<Bytes> {
        match self.view() {
            View::Boxed(Value::String(Text::Shared(bytes) | Text::Block(bytes))) => {
                Some(Bytes::clone(bytes))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn editing_shared_string_leaves_original_buffer_unchanged() {
        let input = Bytes::from(vec![b'x'; 100]);
        let mut text = Text::Shared(Box::new(input.clone()));
        text.edit(|text| text.push(b'y'));
        assert_eq!((text.len(), input.len()), (101, 100));
    }
}
