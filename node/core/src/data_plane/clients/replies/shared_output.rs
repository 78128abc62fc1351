//! Reference-counted output: Pub/Sub messages, long stored strings, and large replies passed to an
//! I/O thread.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use shoal_resp::ReplyWriter;

use crate::data_plane::base::ClientId;
use crate::data_plane::clients::{Clients, Flags};

/// The minimum size in bytes of a chunk that gets its own write. Shorter chunks are coalesced.
pub(crate) const LARGE_CHUNK: usize = 16 * 1024;

/// A client's queue of reference-counted output chunks.
///
/// The chunks are sent before the client's own output buffer. A chunk may therefore be added only
/// while that buffer is empty, or it would overtake earlier replies.
#[derive(Debug, Default)]
pub(crate) struct SharedOutput {
    chunks: VecDeque<Bytes>,
    len: usize,
    /// The bytes that [`Self::push_copied`] has added since the queue was last empty.
    copied: usize,
}

impl SharedOutput {
    /// Returns the total size of the chunks in bytes.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// Returns an upper bound for the bytes that only this queue holds.
    #[inline]
    pub(crate) fn copied(&self) -> usize {
        self.copied.min(self.len)
    }

    /// Adds a chunk that no other client or key refers to.
    pub(crate) fn push_copied(&mut self, chunk: Bytes) {
        let copied = self.copied() + chunk.len();
        self.push(chunk);
        self.copied = copied;
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn front(&self) -> Option<&Bytes> {
        self.chunks.front()
    }

    pub(crate) fn push(&mut self, chunk: Bytes) {
        if self.is_empty() {
            self.copied = 0;
        }
        self.len += chunk.len();
        self.chunks.push_back(chunk);
    }

    /// Removes and returns the last output chunk if it is shorter than [`LARGE_CHUNK`], so that the
    /// caller can coalesce it with new output.
    pub(crate) fn pop_short(&mut self) -> Option<Bytes> {
        let chunk = self.chunks.pop_back_if(|chunk| chunk.len() < LARGE_CHUNK)?;
        self.len -= chunk.len();
        Some(chunk)
    }

    /// Consumes up to `len` written bytes. Returns the number by which `len` exceeds the chunks.
    pub(crate) fn advance(&mut self, mut len: usize) -> usize {
        while let Some(chunk) = self.chunks.front_mut() {
            let taken = len.min(chunk.len());
            chunk.advance(taken);
            self.len -= taken;
            len -= taken;
            if !chunk.is_empty() {
                break;
            }
            self.chunks.pop_front();
        }
        len
    }
}

impl Clients {
    /// Returns whether [`Self::reply_shared`] may be called, which is not the case while replies
    /// wait for the AOF to be synced.
    #[inline]
    pub(crate) const fn may_share_replies(&self) -> bool {
        !self.barrier.is_active()
    }

    /// Replies with `string` as a bulk string, without copying it. Invalidates all offsets into the
    /// client's output buffer.
    #[cold]
    pub(crate) fn reply_shared(&mut self, client: ClientId, string: Bytes) {
        let Some(session) = self.get_with_buffer(client) else {
            return;
        };
        // The header of a bulk string differs from that of an array only in its first byte.
        let start = session.output.len();
        ReplyWriter::new(&mut session.output, session.version).array(string.len());
        session.output[start] = b'$';
        let offset = session.output.len();
        self.insert_shared(client, [(offset, string)]);
        self.reply(client).raw(b"\r\n");
    }

    /// Returns the bytes of an array reply that may be left to [`Self::insert_shared`].
    ///
    /// The reply writer does not count these bytes. They are therefore a small part of the room in
    /// `maxmemory-rss`, and zero under a configured limit, which must be exact.
    #[inline]
    pub(crate) fn room_for_shared_elements(&self, client: ClientId) -> usize {
        let limits = &self.reply_limits;
        self.get(client)
            .filter(|it| self.may_share_replies() && limits.without_budget(it) == usize::MAX)
            .map_or(0, |it| limits.of_buffer(it) / 16)
    }

    /// Inserts `strings` at ascending offsets into the client's output buffer, without copying
    /// them. Invalidates all offsets into that buffer.
    pub(crate) fn insert_shared(
        &mut self,
        client: ClientId,
        strings: impl IntoIterator<Item = (usize, Bytes)>,
    ) {
        let session = self.get_mut(client);
        let Some(session) = session.filter(|it| !it.flags.contains(Flags::DISCARD_OUTPUT)) else {
            return;
        };
        // Copy short output, so that its buffer can be reused.
        let mut own = match session.output.len() {
            ..=LARGE_CHUNK => Bytes::copy_from_slice(&session.output),
            _ => Bytes::from(core::mem::take(&mut session.output)),
        };
        session.output.clear();
        let mut start = core::mem::take(&mut session.sent);
        own.advance(start);
        for (offset, string) in strings {
            session.shared.push_copied(own.split_to(offset - start));
            session.shared.push(string);
            start = offset;
        }
        if !own.is_empty() {
            session.shared.push_copied(own);
        }
    }

    /// Returns the pieces of output that follow the one that [`Self::output`] returns.
    #[inline]
    pub(crate) fn later_output(&self, client: ClientId) -> Option<impl Iterator<Item = &[u8]>> {
        let session = self.get(client)?;
        if session.shared.is_empty() || session.flags.contains(Flags::DISCARD_OUTPUT) {
            return None;
        }
        let own = session
            .output
            .get(session.sent..self.barrier.released(session));
        let shared = session.shared.chunks.iter().skip(1).map(|chunk| &chunk[..]);
        Some(shared.chain(own.filter(|own| !own.is_empty())))
    }
}
