//! Decodes a long string while it arrives, so that its encoded form is never held as a whole.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::cursor::{Cursor, Stop, StringHead};
use crate::error::RdbErrorKind;
use crate::input::Input;
use crate::lzf::{self, LzfError};

/// A string of more bytes is assembled, and one step decodes about this many.
pub(crate) const STEP: usize = 1024 * 1024;

/// A long string that is partly decoded.
#[derive(Debug)]
pub(crate) struct StringAssembly {
    text: Vec<u8>,
    /// The length of the start of `text` that has been handed out, and is kept only because later
    /// compressed data can refer to it.
    handed_out: usize,
    missing: usize,
    /// The compressed bytes that remain to be read, if the string is compressed.
    packed: Option<usize>,
}

impl StringAssembly {
    /// Reads the head of a string, and returns `None` unless the string is long.
    pub(crate) fn begin(cursor: &mut Cursor<'_>) -> Result<Option<Self>, Stop> {
        let (missing, packed) = match cursor.string_head()? {
            StringHead::Plain(len) => (len, None),
            StringHead::Lzf { packed, len } => (len, Some(packed)),
            StringHead::Int(_) => (0, None),
        };
        Ok((missing > STEP).then(|| Self {
            text: Vec::new(),
            handed_out: 0,
            missing,
            packed,
        }))
    }

    /// Decodes the next part of the input. Returns `true` once the string is complete.
    pub(crate) fn step(&mut self, input: &mut Input) -> Result<bool, Stop> {
        let remaining = self.packed.unwrap_or(self.missing);
        let arrived = input.as_slice();
        let arrived = arrived.get(..remaining).unwrap_or(arrived);
        let before = self.text.len();
        // The declared length is only an upper bound for the allocation, because it may be false.
        // Small steps would leave a trail of free pages behind, which stay resident for a while.
        if self.text.capacity() - before < self.missing.min(2 * STEP) && !arrived.is_empty() {
            self.text
                .reserve_exact(self.missing.min(before.max(8 * STEP)));
        }
        let bad = |error, at| Stop::bad(RdbErrorKind::Lzf(error), at);
        let used = if self.packed.is_some() {
            match lzf::decompress_part(arrived, self.missing, STEP, &mut self.text) {
                (at, Some(error)) => return Err(bad(error, at)),
                (0, None) if arrived.len() == remaining => return Err(bad(LzfError::Truncated, 0)),
                (used, None) => used,
            }
        } else {
            let part = arrived.get(..STEP).unwrap_or(arrived);
            self.text.extend_from_slice(part);
            part.len()
        };
        if used == 0 {
            return Err(Stop::Incomplete);
        }
        self.missing -= self.text.len() - before;
        self.packed = self.packed.map(|packed| packed - used);
        if used == remaining && self.missing > 0 {
            return Err(bad(LzfError::WrongLength, used));
        }
        input.consume(used, |_| ());
        Ok(used == remaining)
    }

    /// Passes the new text to `take`, and omits it from the result if that returns `true`.
    pub(crate) fn hand_out(&mut self, take: impl FnOnce(&[u8]) -> bool) {
        if take(&self.text[self.handed_out..]) {
            self.handed_out = self.text.len().min(lzf::DISTANCE_MAX);
            self.text.drain(..self.text.len() - self.handed_out);
        }
    }

    /// Returns the text that has not been handed out.
    pub(crate) fn finish(mut self) -> Bytes {
        self.text.drain(..self.handed_out);
        self.text.into()
    }
}
