//! Strings as a [`DataType`].

use bytes::Bytes;
use shoal_rdb::{Value as RdbValue, ValueWriter};

use super::Text;
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::encodings::commands::Commands;
use crate::encodings::context::EditContext;
use crate::encodings::data_type::DataType;
use crate::entry::{Entry, size_class};
use crate::options::Options;

impl DataType for Text {
    const NAME: &str = "string";
    const NUMBER: u32 = 0;
    const CHUNKED: bool = true;

    type Cursor = super::transfer::Cursor;

    fn encoding(&self, _: &Options) -> &'static str {
        "raw"
    }

    fn is_empty(&self) -> bool {
        false
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Own(text) => text.capacity(),
            Self::Shared(bytes) => size_of::<Bytes>() + bytes.len(),
            Self::Block(bytes) => size_of::<Bytes>() + size_class(bytes.len()),
        }
    }

    /// Moves the buffer, unless it is [`Text::Shared`]. An unsent reply keeps the old buffer.
    fn defragment(&mut self, _: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        match self {
            Self::Own(text) => mover.vec(text),
            Self::Block(bytes) if mover.should_move(bytes.as_ptr(), bytes.len()) => {
                *self = Self::copy_of(bytes);
            }
            Self::Shared(bytes) | Self::Block(bytes) => mover.boxed(bytes),
        }
        true
    }

    /// A string has only one part.
    fn load(&mut self, _: RdbValue, _: EditContext<'_>) -> bool {
        false
    }

    fn save(entry: &Entry, out: ValueWriter<'_>) {
        out.string(entry.string(&mut itoa::Buffer::new()).unwrap_or_default());
    }

    fn write_commands(entry: &Entry, out: &mut Commands<'_>) {
        let mut digits = itoa::Buffer::new();
        out.command(&[
            b"SET",
            out.key,
            entry.string(&mut digits).unwrap_or_default(),
        ]);
    }

    fn digest(entry: &Entry, _: &Options, digest: &mut Digest) {
        digest.mix(entry.string(&mut itoa::Buffer::new()).unwrap_or_default());
    }
}
