//! Reference-counted output: Pub/Sub messages, long stored strings, and large replies passed to an
//! I/O thread.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use shoal_resp::ReplyWriter;

use crate::data_plane::base::{ClientId, Outbox};
use crate::data_plane::clients::{Clients, Flags, Session};

/// The minimum size in bytes of a chunk that gets its own write. Shorter chunks are coalesced.
pub(crate) const LARGE_CHUNK: usize = 16 * 1024;

/// A client's queue of reference-counted output chunks.
///
/// The chunks are sent before the client's own output buffer. A chunk may therefore be added only
/// while that buffer is empty, or it would overtake earlier replies.
///
/// An *insert* is a string or message that belongs within that buffer. It becomes a chunk once the bytes before
/// it are sent. Offsets into the buffer thus stay valid, and the string cannot pass the reply barrier.
#[derive(Debug, Default)]
pub(crate) struct SharedOutput {
    chunks: VecDeque<Bytes>,
    len: usize,
    /// The bytes that [`Self::push_copied`] has added since the queue was last empty.
    copied: usize,
    inserts: Option<Box<Inserts>>,
}

#[derive(Debug, Default)]
struct Inserts {
    /// The strings, by ascending offset. Each has bytes of its own frame before and after it.
    strings: VecDeque<(usize, Bytes)>,
    len: usize,
}

impl SharedOutput {
    /// Returns the total size of the chunks and the inserts in bytes.
    pub(crate) const fn len(&self) -> usize {
        match &self.inserts {
            Some(inserts) => self.len + inserts.len,
            None => self.len,
        }
    }

    /// Returns the offset of the first insert, or `usize::MAX` if there is none.
    #[inline]
    pub(crate) fn next_insert(&self) -> usize {
        let first = self.inserts.as_ref().and_then(|it| it.strings.front());
        first.map_or(usize::MAX, |(offset, _)| *offset)
    }

    fn insert(&mut self, offset: usize, string: Bytes) {
        let inserts = self.inserts.get_or_insert_default();
        inserts.len += string.len();
        inserts.strings.push_back((offset, string));
    }

    /// Turns the first insert into a chunk.
    #[cold]
    pub(crate) fn reach_insert(&mut self) {
        if let Some(inserts) = &mut self.inserts
            && let Some((_, string)) = inserts.strings.pop_front()
        {
            inserts.len -= string.len();
            self.push(string);
        }
        self.inserts.take_if(|it| it.strings.is_empty());
    }

    /// Adjusts the offsets after `len` sent bytes were removed from the front of the buffer.
    fn shift(&mut self, len: usize) {
        for (offset, _) in self.inserts.iter_mut().flat_map(|it| &mut it.strings) {
            *offset -= len;
        }
    }

    /// Adds the client's buffer `own` from offset `start` on, with the inserts and further `strings`.
    pub(crate) fn push_buffer(
        &mut self,
        mut own: Bytes,
        mut start: usize,
        strings: impl IntoIterator<Item = (usize, Bytes)>,
    ) {
        own.advance(start);
        let inserts = self.inserts.take().into_iter().flat_map(|it| it.strings);
        for (offset, string) in inserts.chain(strings) {
            self.push_copied(own.split_to(offset - start));
            self.push(string);
            start = offset;
        }
        if !own.is_empty() {
            self.push_copied(own);
        }
    }

    /// Returns an upper bound for the bytes that only this queue holds.
    #[inline]
    pub(crate) fn copied(&self) -> usize {
        self.copied.min(self.len)
    }

    /// Adds a chunk that no other client or key refers to.
    fn push_copied(&mut self, chunk: Bytes) {
        let copied = self.copied() + chunk.len();
        self.push(chunk);
        self.copied = copied;
    }

    /// Returns whether there is no chunk.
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

impl Session {
    /// Removes the sent bytes from the front of the output buffer.
    pub(crate) fn remove_sent_output(&mut self) {
        let sent = core::mem::take(&mut self.sent);
        self.output = self.output.split_off(sent);
        self.shared.shift(sent);
        if let Some(held) = &mut self.held {
            held.shift(sent);
        }
    }

    /// Removes the replies from offset `start` on, with their inserts.
    pub(crate) fn truncate_output(&mut self, start: usize) {
        self.output.truncate(start);
        if let Some(inserts) = &mut self.shared.inserts {
            while let Some((_, string)) = inserts.strings.pop_back_if(|it| it.0 > start) {
                inserts.len -= string.len();
            }
        }
    }
}

impl Clients {
    /// Implements [`Self::push_message`] while the reply barrier is active. A long message becomes an
    /// insert. If the client's buffer `is_full`, its released part becomes a chunk.
    pub(in crate::data_plane::clients) fn push_behind_barrier(
        &mut self,
        client: ClientId,
        outbox: &mut Outbox,
        message: &Bytes,
        is_full: bool,
    ) -> Option<usize> {
        let (session, len) = (self.sessions.get_mut(client)?, message.len());
        if len >= LARGE_CHUNK {
            (session.shared).insert(session.output.len() + 1, message.slice(1..len - 1));
            self.push(client, outbox, |it| it.raw(&[message[0], message[len - 1]]));
            return Some(len);
        }
        if is_full {
            while let end = self.barrier.released(session)
                && end > session.sent
            {
                let start = core::mem::replace(&mut session.sent, end);
                (session.shared).push_copied(Bytes::copy_from_slice(&session.output[start..end]));
                if end == session.shared.next_insert() {
                    session.shared.reach_insert();
                }
            }
            if session.sent > 0 {
                session.remove_sent_output();
            }
            (session.output).reserve_exact(LARGE_CHUNK.max(session.output.len() / 4));
        }
        self.push(client, outbox, |it| it.raw(message))
    }

    /// Returns whether [`Self::reply_shared`] is faster than a copy. Behind the reply barrier, each
    /// string needs a write of its own.
    #[inline]
    pub(crate) const fn may_share_replies(&self) -> bool {
        !self.barrier.is_active()
    }

    /// Replies with `string` as a bulk string, without copying it. See [`Self::insert_shared`].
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
    /// them. Outside a transaction and the reply barrier, this invalidates all offsets into that buffer.
    pub(crate) fn insert_shared(
        &mut self,
        client: ClientId,
        strings: impl IntoIterator<Item = (usize, Bytes)>,
    ) {
        let session = self.sessions.get_mut(client);
        let Some(session) = session.filter(|it| !it.flags.contains(Flags::DISCARD_OUTPUT)) else {
            return;
        };
        if self.barrier.is_active() || session.flags.contains(Flags::MULTI) {
            for (offset, string) in strings {
                session.shared.insert(offset, string);
            }
            return;
        }
        // Copy short output, so that its buffer can be reused.
        let own = match session.output.len() {
            ..=LARGE_CHUNK => Bytes::copy_from_slice(&session.output),
            _ => Bytes::from(core::mem::take(&mut session.output)),
        };
        session.output.clear();
        let start = core::mem::take(&mut session.sent);
        session.shared.push_buffer(own, start, strings);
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
