//! Limits that apply while a reply is being built.
//!
//! A short request can produce a reply of any size, for example `MGET` with one key repeated. The
//! reply writer therefore stops at the client's configured limit, or where `maxmemory-rss` has no
//! more room. That leaves an incomplete reply, which must never be sent. The caller must always call
//! [`Clients::discard_reply`], [`Clients::refuse_reply`] or [`Clients::enforce_reply_limit`]
//! afterward.
//!
//! The limit from `maxmemory-rss` changes while a command runs, so only the writer knows whether it
//! was reached. Writes get a higher limit, because their reply can hold data that they removed.

use shoal_config::BufferLimit;
use shoal_keyspace::Keyspace;

use crate::data_plane::base::{ClientId, Outbox};
use crate::data_plane::clients::eviction::LONG_REPLY;
use crate::data_plane::clients::room::{NEVER_WAITS, Need, PRIVILEGED, SMALL};
use crate::data_plane::clients::{Clients, Flags, Session};

/// The error that a script receives instead of an oversized reply.
pub(crate) const REPLY_TOO_LARGE: &str = "ERR The reply is too large for this client: request less \
     data, or raise client-output-buffer-limit or maxmemory-clients";

/// The error that replaces the reply of a read if `maxmemory-rss` has no room for it.
const NO_ROOM: &[u8] = b"-OOM The reply does not fit into 'maxmemory-rss'\r\n";
/// The error that replaces the reply of a read which would close the connection of several clients.
const TOO_LONG_TO_SHARE: &[u8] = b"-EXCLUSIVE The reply is too long\r\n";
/// A reply of this many bytes always has room, because an error would save little.
const SHORT_REPLY: usize = 256;
/// The clients whose reads cannot run again later.
const CANNOT_REPEAT: Flags = NEVER_WAITS.union(Flags::MULTI);

/// The maximum unsent output of a client in bytes. The arrays are indexed by
/// `[is a Pub/Sub subscriber][has CLIENT NO-EVICT on]`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ReplyLimits {
    configured: [[usize; 2]; 2],
    /// The largest reply for which `maxmemory-rss` has room.
    budget: usize,
    /// The largest reply to a read that need not wait, or `usize::MAX` unless room is short.
    read_max: usize,
    /// The whole of `maxmemory-rss`.
    budget_size: usize,
}

impl ReplyLimits {
    /// Computes the reply size limit for each kind of client. The limit is the hard
    /// `client-output-buffer-limit` or `maxmemory-clients`, whichever is lower. Clients with
    /// `CLIENT NO-EVICT on` are exempt from `maxmemory-clients`.
    pub(crate) fn new(output_limits: [BufferLimit; 3], memory_max: Option<u64>) -> Self {
        let bytes = |limit: Option<u64>| {
            limit.map_or(usize::MAX, |it| usize::try_from(it).unwrap_or(usize::MAX))
        };
        let [normal, _, subscriber] = output_limits;
        let configured = [normal, subscriber].map(|limit| {
            let hard = bytes(Some(limit.hard).filter(|hard| *hard > 0));
            [hard.min(bytes(memory_max)), hard]
        });
        Self {
            configured,
            budget: usize::MAX,
            read_max: usize::MAX,
            budget_size: usize::MAX,
        }
    }

    /// Sets the bytes for any reply, and for a read that can wait, within a budget of `size` bytes.
    pub(crate) fn set_budget(&mut self, reply_max: u64, read_max: Option<u64>, size: u64) {
        let bytes = |limit: u64| usize::try_from(limit).unwrap_or(usize::MAX);
        (self.budget, self.budget_size) = (bytes(reply_max), bytes(size));
        self.read_max = read_max.map_or(usize::MAX, bytes);
    }

    pub(crate) const fn read_max(&self) -> usize {
        self.read_max
    }

    /// Returns the bytes up to which clients that are reading the replies of writes are spared.
    pub(crate) fn readers_max(&self) -> u64 {
        // Under pressure, new replies get hardly any room, but these may be the only copy of data.
        self.budget.max(self.budget_size / 50) as u64
    }

    /// Like [`Self::of_buffer`], for a read that [`Clients::postpone_read`] can repeat.
    #[inline]
    pub(crate) fn of_read(&self, session: &Session) -> usize {
        match self.is_rationed(session) {
            true => self
                .of_buffer(session)
                .min(session.output.len() + self.read_max),
            false => self.of_buffer(session),
        }
    }

    #[inline]
    fn is_rationed(&self, session: &Session) -> bool {
        self.read_max != usize::MAX
            && !session.place.may_use_all
            && !session.flags.intersects(CANNOT_REPEAT | PRIVILEGED)
    }

    #[inline]
    fn configured(&self, flags: Flags) -> usize {
        let has = |flag| usize::from(flags.intersects(flag));
        self.configured[has(Flags::SUBSCRIBED)][has(Flags::NO_EVICT | Flags::NODE)]
    }

    /// Returns the limit for the reply of a write, in bytes.
    #[inline]
    pub(crate) fn of_write(&self, flags: Flags) -> usize {
        self.configured(flags).min(self.budget_size)
    }

    /// Returns the configured limit on the length of a client's output buffer, in bytes. It alone
    /// applies to a reply that refers to a value, and so needs no memory.
    #[inline]
    pub(crate) fn without_budget(&self, session: &Session) -> usize {
        session.sent.saturating_add(self.configured(session.flags))
    }

    /// Returns the reply size limit in bytes for a client with these flags, or `usize::MAX` if
    /// there is no limit.
    #[inline]
    fn of_reply(&self, flags: Flags) -> usize {
        self.configured(flags).min(self.budget)
    }

    /// Returns the limit on the length of a client's output buffer, in bytes. This is the reply
    /// size limit plus the bytes at the start of the buffer that were already sent.
    #[inline]
    pub(crate) fn of_buffer(&self, session: &Session) -> usize {
        let room = self.budget.saturating_sub(session.shared.copied());
        let room = session
            .sent
            .saturating_add(room)
            .max(session.output.len() + SHORT_REPLY);
        room.min(self.without_budget(session))
    }

    /// Returns the limit for the reply of a script, in bytes. One that may write can return all the
    /// data that it removes.
    pub(crate) fn of_script(&self, flags: Flags, may_write: bool, keyspace: &Keyspace) -> usize {
        match may_write || flags.is_in_writing_transaction() {
            true => self
                .of_script_call(flags, keyspace)
                .min(self.of_write(flags)),
            false => self.of_reply(flags),
        }
    }

    /// Returns the maximum size in bytes of a reply to `redis.call`: the client's own reply limit
    /// plus twice the size of the dataset.
    ///
    /// The limit is higher than the client's because a script may read a lot of data and return
    /// only a summary. Only a reply that repeats data, such as `MGET` of one key many times, can
    /// exceed it.
    pub(crate) fn of_script_call(&self, flags: Flags, keyspace: &Keyspace) -> usize {
        match self.of_reply(flags) {
            usize::MAX => usize::MAX,
            limit => limit.saturating_add(keyspace.memory_used().saturating_mul(2)),
        }
    }
}

impl Clients {
    /// Calls [`Self::discard_reply`] if the client's output exceeds its configured limit.
    pub(crate) fn enforce_reply_limit(
        &mut self,
        client: ClientId,
        start: usize,
        outbox: &mut Outbox,
    ) {
        let exceeds = |it: &Session| it.output.len() > self.reply_limits.without_budget(it);
        if self.get(client).is_some_and(exceeds) {
            self.discard_reply(client, start, outbox);
        }
    }

    /// Returns the bytes to send for a script's `reply`, which was built with `limit`. Call
    /// [`Self::enforce_reply_limit`] after sending them. If the budget has cut the reply short, this
    /// is an error, or else the client is closed, because an error must not hide a write.
    pub(crate) fn admit_script_reply<'a>(
        &mut self,
        client: ClientId,
        (reply, limit): (&'a [u8], usize),
        has_written: bool,
        outbox: &mut Outbox,
    ) -> &'a [u8] {
        let flags = self.flags_of(client);
        let has_written = has_written || flags.is_in_writing_transaction();
        if has_written && reply.len() > LONG_REPLY {
            self.spare_for_reading(client, outbox.now.instant);
        }
        if reply.len() <= limit || reply.len() > self.reply_limits.configured(flags) {
            return reply;
        }
        if has_written {
            self.discard_reply(client, self.output_len(client), outbox);
            return b"";
        }
        NO_ROOM
    }

    /// Removes the incomplete reply of a read, which begins at offset `start`, and blocks the client
    /// until it has more room. Returns `false`, and does nothing, if waiting cannot help.
    pub(crate) fn postpone_read(&mut self, client: ClientId, start: usize) -> bool {
        let limits = self.reply_limits;
        let Some(session) = self.get_mut(client).filter(|it| {
            !it.flags.intersects(CANNOT_REPEAT) && it.output.len() <= limits.without_budget(it)
        }) else {
            return false;
        };
        let need = if session.shared.len() + start.saturating_sub(session.sent) >= SMALL {
            Need::Reply(0)
        } else if limits.is_rationed(session) {
            Need::Reply(limits.read_max)
        } else {
            return false;
        };
        session.output.truncate(start);
        session.output.shrink_to_fit();
        self.wait_for_room(client, need);
        true
    }

    /// Takes back the error that [`Self::refuse_reply`] has written at offset `start`, if the read can
    /// wait for more than `tried` bytes instead. A proxy repeats it on a connection that may wait.
    pub(crate) fn await_room(&mut self, client: ClientId, start: usize, tried: usize) {
        let session = self.get_mut(client);
        let Some(session) = session.filter(|it| !it.flags.intersects(CANNOT_REPEAT)) else {
            return;
        };
        session.output.truncate(start);
        if session.flags.contains(Flags::SHARED) {
            session
                .output
                .extend_from_slice(refuse_shared(&mut session.flags));
        } else {
            self.wait_for_room(client, Need::Reply(tried));
        }
    }

    /// Replaces the incomplete reply of a read, which begins at offset `start`, with an error. Closing
    /// the client would lose the earlier replies, which can hold data that it has removed. Returns
    /// `false` if the client exceeds its configured limit, and so must be closed as in Redis.
    pub(crate) fn refuse_reply(&mut self, client: ClientId, start: usize) -> bool {
        let limits = self.reply_limits;
        let Some(session) = self.get_mut(client) else {
            return false;
        };
        let error = if session.output.len() <= limits.without_budget(session) {
            NO_ROOM
        } else if session.flags & (Flags::SHARED | Flags::MULTI) == Flags::SHARED {
            refuse_shared(&mut session.flags)
        } else {
            return false;
        };
        session.output.truncate(start);
        session.output.shrink_to(2 * start + SHORT_REPLY);
        session.output.extend_from_slice(error);
        true
    }

    /// Disconnects a client whose last reply may be incomplete, and so must not be sent.
    ///
    /// A client that has turned replies off stays connected. Only its last reply, which begins at
    /// offset `start`, is discarded.
    pub(crate) fn discard_reply(&mut self, client: ClientId, start: usize, outbox: &mut Outbox) {
        let Some(session) = self.get_mut(client) else {
            return;
        };
        if session.flags.suppresses_reply() {
            session.output.truncate(start);
            session.output.shrink_to_fit();
            return;
        }
        // Call `limit_output` first, because it logs and counts whichever limit was exceeded.
        if !self.limit_output(client, outbox) {
            let text = "Closing a client whose reply does not fit into maxmemory-rss";
            self.warn_rate_limited(text, outbox);
            self.memory.evicted += 1;
        }
        self.close_now(client, outbox);
    }
}

/// Returns the error that makes a proxy repeat a read on a private connection, and skips the commands
/// that must not overtake that read.
fn refuse_shared(flags: &mut Flags) -> &'static [u8] {
    flags.set(Flags::SKIPPING, flags.contains(Flags::ORDERED));
    TOO_LONG_TO_SHARE
}
