//! The room for the reply of a write.
//!
//! The host can discard a read's reply when it grows too long. The reply of a write may be the only
//! copy of the data that it removes, so the handler measures it before any change.

use shoal_rdb::listpack::Element;
use shoal_resp::ReplyWriter;

use crate::access::Location;
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::room::{Room, Shortage};

/// The most memory that returning or combining a value takes, relative to its own. Small numbers are
/// several times longer as text, and a buffer exists twice while it grows.
pub(crate) const EXPANSION_MAX: usize = 16;
/// The length from which a reply gets its buffer in one allocation.
const RESERVED_MIN: usize = 256 * 1024;

/// Returns the length of `element` as a bulk string.
#[inline]
pub(crate) fn bulk_len(element: Element<'_>) -> usize {
    let digits = |number: u64| number.checked_ilog10().unwrap_or(0) as usize + 1;
    let len = match element {
        Element::Str(text) => text.len(),
        Element::Int(number) => digits(number.unsigned_abs()) + usize::from(number < 0),
    };
    len + digits(len as u64) + "$\r\n\r\n".len()
}

impl Room {
    /// Checks that `len` more bytes of `reply` fit beside `temporary` bytes.
    #[inline]
    pub(crate) fn admit_reply(
        self,
        reply: &mut ReplyWriter<'_>,
        len: usize,
        temporary: usize,
    ) -> Result<(), Shortage> {
        if self.admit(0, len.saturating_add(temporary)).is_err() {
            return Err(Shortage {
                reply: len,
                ..Shortage::new(0, temporary)
            });
        }
        if len >= RESERVED_MIN && len > self.total() / EXPANSION_MAX {
            reserve(reply, len);
        }
        Ok(())
    }
}

/// Grows the buffer for a little more than `len` bytes, so that it does not move when nearly full.
#[cold]
fn reserve(reply: &mut ReplyWriter<'_>, len: usize) {
    const FILLER: &[u8] = &[0; 4096];
    let start = reply.len();
    reply.bulk_of(&vec![FILLER; len / FILLER.len() + 4]);
    reply.truncate(start);
}

impl Ctx<'_> {
    /// Returns whether a reply with parts of the value at `location` must be measured.
    #[inline]
    pub(crate) fn may_lack_room_for(&self, location: Location) -> bool {
        let memory = self.keyspace.entry(location).map_or(0, Entry::memory);
        self.room()
            .admit(0, memory.saturating_mul(EXPANSION_MAX))
            .is_err()
    }

    #[inline]
    pub(crate) fn admit_reply(&mut self, len: usize, temporary: usize) -> Result<(), Shortage> {
        let temporary = temporary + len * self.reply_copies();
        self.room().admit_reply(&mut self.reply, len, temporary)
    }

    /// Returns the number of further copies of the reply. A script converts it, and may return it.
    #[inline]
    pub(crate) const fn reply_copies(&self) -> usize {
        if self.is_scripted() { 2 } else { 0 }
    }
}
