//! Client connections: their state, buffered input and pending output.
//!
//! Other components borrow [`Clients`] to reply to a client, send it a push message, block it or
//! close it. Any resulting cleanup in other components, such as removing a closed client's
//! subscriptions, is queued here and performed later by [`reconcile`].

pub(crate) mod acl;
pub(crate) mod blocked;
pub(crate) mod blocking;
mod buffers;
mod departure;
mod doubt;
pub(crate) mod eviction;
mod leaving_keys;
pub(crate) mod line;
mod lock_tokens;
pub(crate) mod management;
pub(crate) mod memory;
pub(crate) mod monitor;
pub(crate) mod next_start;
pub(crate) mod node_logins;
mod notifier;
mod outage;
pub(crate) mod overrides;
pub(crate) mod pause;
pub(crate) mod pending;
pub(crate) mod portable;
pub(crate) mod proxy_queries;
pub(crate) mod pubsub;
mod reconcile;
pub(crate) mod redact;
pub(crate) mod registry;
mod replicas;
pub(crate) mod replies;
pub(crate) mod reserve;
pub(crate) mod room;
pub(crate) mod session;
mod sessions;
mod shared_settings;
mod stub;
pub(crate) mod tracking;
pub(crate) mod transactions;
pub(crate) mod visibility;
pub(crate) mod wait;

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use shoal_acl::User;
use shoal_config::{BufferLimit, Config, options};
use shoal_keyspace::command::CommandSpec;
use shoal_resp::{ReplyWriter, RequestError, RequestParser, Version};
use shoal_slots::{Instant, Now};

use super::base::{
    Call, ClientId, DataEvent, Flow, LogLevel, Outbox, PeerInfo, Settings, printable,
};
use blocked::Waiting;
use buffers::Buffers;
use management::Management;
use memory::ClientMemory;
use pending::Pending;
use pubsub::Message;
use reconcile::Registrations;
use replies::barrier::Barrier;
use replies::errors::ErrorCounts;
use replies::eviction_output::EvictionOutput;
use replies::pending_push::PendingPushes;
use replies::reply_limit::ReplyLimits;
use replies::shared_output::{LARGE_CHUNK, SharedOutput};
use sessions::Sessions;
use transactions::Transaction;

pub(crate) use blocked::Blocked;
pub(crate) use notifier::Notifier;
pub(crate) use replicas::{client_of, key_of, refuse_replica, replica_address, replica_name};
pub(crate) use session::{Flags, Session};

/// The maximum unread output of an unauthenticated client, in bytes. Without a limit, `NOAUTH`
/// errors could exhaust memory (CVE-2025-21605).
const UNAUTHENTICATED_OUTPUT_MAX: usize = 1024;
/// The threshold in bytes for large output during `EXEC`. While the client's output is larger, the
/// output limits are checked after each queued command.
///
/// A single reply larger than this is dropped at once if it would never be sent, because the client
/// is closing or has turned replies off.
const TRANSACTION_OUTPUT_CHECK_LEN: usize = 64 * 1024;
/// The minimum number of clients checked per cron tick. Each client is checked about once a second.
const CHECKED_PER_TICK_MIN: usize = 50;

/// All client sessions and the state that they share.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    sessions: Sessions,
    buffers: Buffers,
    /// A scratch buffer for replies that have no recipient.
    pub(crate) sink: Vec<u8>,
    pushes: PendingPushes,
    waiting: Waiting,
    /// Unblocked clients whose buffered input must be executed before the data plane returns to the
    /// driver.
    resumed: VecDeque<ClientId>,
    pub(crate) memory: ClientMemory,
    /// The memory used by notifications about evicted keys.
    pub(crate) eviction_output: EvictionOutput,
    pub(crate) errors: ErrorCounts,
    pub(crate) closes: Closes,
    /// `client-output-buffer-limit` for normal clients, replicas and subscribers, in that order.
    output_limits: [BufferLimit; 3],
    /// `maxmemory-clients`, in bytes.
    pub(crate) memory_max: Option<u64>,
    /// The memory of the connections that this limit exempts, if it was counted in this cron tick.
    cluster_memory: u64,
    pub(crate) reply_limits: ReplyLimits,
    pub(crate) room: room::Room,
    barrier: Barrier,
    /// Present only if `cluster-managed` is set.
    pub(crate) management: Option<Box<Management>>,
    reserve: Vec<reserve::Guest>,
    /// The clients from which the driver does not read.
    held_input: Vec<ClientId>,
    last_number: u64,
    /// The position in the session table at which the next cron tick continues to check clients for
    /// timeouts and output limits.
    next_index: usize,
    /// The time of the last rate-limited warning about a misbehaving client.
    last_warning: Option<Instant>,
    /// Whether the deferred client cleanup in [`reconcile`] must run. Set when:
    /// - a client closes, is reset, ends a transaction or changes its memory usage;
    /// - replies that wait for an AOF sync must be checked.
    changed: bool,
    /// Clients to close after their last reply.
    closing: VecDeque<ClientId>,
    /// The closing clients that have no connection.
    departed: Vec<ClientId>,
    ended: VecDeque<Registrations>,
}

/// The kind of output that was written to a client.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Written {
    Replies,
    /// The output of a session with [`Flags::FORWARDS`].
    Forwarded,
    /// Part of the replication stream, written to a replica.
    Stream,
}

/// Counts of clients closed for exceeding a limit, since startup or `CONFIG RESETSTAT`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Closes {
    pub(crate) by_output_limit: u64,
    pub(crate) by_query_limit: u64,
    /// Connections that were closed in the reserve.
    pub(crate) by_maxclients: u64,
}

impl Clients {
    /// Applies changed settings.
    pub(crate) fn reconfigure(&mut self, config: &Config, settings: &Settings) {
        self.output_limits = config.output_buffer_limits();
        self.memory_max =
            memory::limit(config.read(options::MAXMEMORY_CLIENTS), config.maxmemory());
        self.reply_limits = ReplyLimits::new(self.output_limits, self.memory_max);
        (self.room.is_input_short, self.room.is_output_short) = (false, false);
        self.enable_barrier(settings.syncs_always);
        if config.read(options::CLUSTER_MANAGED) {
            let new = || Box::new(Management::new());
            let management = self.management.get_or_insert_with(new);
            management.logins.reconfigure(config);
        }
    }

    pub(crate) fn connect(&mut self, peer: PeerInfo, user: &Arc<User>, now: Now) -> ClientId {
        let number = self.new_client_number();
        self.sessions.insert(|id| {
            let mut session = Session::new(id, number, peer, user, now);
            session
                .flags
                .set(Flags::UNAUTHENTICATED, !user.accepts_any_password());
            session
        })
    }

    /// Allocates the next `CLIENT ID`.
    pub(crate) const fn new_client_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Removes and returns the session of a closed connection.
    pub(crate) fn disconnect(&mut self, client: ClientId) -> Option<Box<Session>> {
        self.deregister(client);
        let mut session = self.sessions.remove(client)?;
        self.leave_reserve(client);
        self.room.senders.retain(|it| *it != client);
        self.held_input.retain(|it| *it != client);
        self.pushes.take(client);
        self.memory.forget(&session);
        self.eviction_output.update(client, 0, 0);
        self.buffers.give_back(core::mem::take(&mut session.output));
        Some(session)
    }

    #[inline]
    pub(crate) fn get(&self, client: ClientId) -> Option<&Session> {
        self.sessions.get(client)
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, client: ClientId) -> Option<&mut Session> {
        self.sessions.get_mut(client)
    }

    /// Like [`Self::get_mut`], and ensures that the session has an output buffer.
    #[inline]
    pub(crate) fn get_with_buffer(&mut self, client: ClientId) -> Option<&mut Session> {
        let session = self.sessions.get_mut(client)?;
        if session.output.capacity() == 0 {
            session.output = self.buffers.take();
        }
        Some(session)
    }

    pub(crate) const fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.sessions.iter()
    }

    /// Returns a copy of all client IDs, for loops that modify sessions.
    pub(crate) fn ids(&self) -> Vec<ClientId> {
        self.iter().map(|session| session.id).collect()
    }

    /// Returns the flags of a client, or `CLOSING` if it has disconnected.
    #[inline]
    pub(crate) fn flags_of(&self, client: ClientId) -> Flags {
        self.get(client)
            .map_or(Flags::CLOSING, |session| session.flags)
    }

    pub(crate) fn set_flag(&mut self, client: ClientId, flag: Flags, on: bool) {
        if let Some(session) = self.get_mut(client) {
            session.flags.set(flag, on);
        }
    }

    pub(crate) fn db_of(&self, client: ClientId) -> usize {
        self.get(client).map_or(0, |session| session.db)
    }

    /// Returns the peer address of a client, or an empty string if it has disconnected.
    pub(crate) fn peer_addr(&self, client: ClientId) -> &str {
        let session = self.get(client);
        session.map_or("", |session| session.info.peer.addr.as_str())
    }

    /// Returns a client's line of `CLIENT LIST`. `request_len` is the length in bytes of the
    /// request being executed.
    pub(crate) fn client_list_line(
        &self,
        client: ClientId,
        now: Instant,
        request_len: usize,
    ) -> String {
        let session = self.get(client);
        session.map_or_else(String::new, |session| {
            line::describe(session, now, request_len).to_string()
        })
    }

    // ---- Input ----

    /// Buffers input that cannot be executed yet, and enforces the query buffer limit.
    pub(crate) fn buffer_input(
        &mut self,
        client: ClientId,
        bytes: &[u8],
        settings: &Settings,
        outbox: &mut Outbox,
    ) {
        let Some(session) = self.sessions.get_mut(client) else {
            return;
        };
        let limits = session.limits(&settings.limits);
        let pending = session
            .pending
            .get_or_insert_with(|| Box::new(Pending::new(RequestParser::new(limits), &[])));
        pending.extend(bytes);
        // The query buffer limit normally applies only to unparsed input. For an unauthenticated
        // client it includes parsed arguments too, so that one request with countless arguments
        // cannot exhaust memory.
        let waiting = if limits.unauthenticated {
            pending.rest().len()
        } else {
            pending.unparsed()
        };
        if waiting > limits.query_buffer_max.min(settings.query_buffer_max) {
            self.close_for_query_limit(client, outbox);
        }
    }

    /// Makes the driver stop or resume reading from a client.
    pub(crate) fn hold_input(&mut self, client: ClientId, paused: bool, outbox: &mut Outbox) {
        if self.held_input.contains(&client) != paused {
            self.held_input.retain(|it| *it != client);
            self.held_input.extend(paused.then_some(client));
            outbox.push(DataEvent::PauseInput { client, paused });
        }
    }

    pub(crate) fn held_input(&self) -> &[ClientId] {
        &self.held_input
    }

    /// Replies with a protocol error and closes the client, ignoring the rest of its input.
    pub(crate) fn reject_protocol_error(
        &mut self,
        client: ClientId,
        error: RequestError,
        outbox: &mut Outbox,
    ) {
        if error.is_silent() {
            return self.close_for_query_limit(client, outbox);
        }
        let text = format!("ERR {error}");
        self.errors.count(text.as_bytes());
        self.reply(client).error(&text);
        let peer = self.peer_addr(client);
        let error = match error {
            RequestError::ExpectedBulk { .. } => outbox.redaction.text(error),
            _ => error.to_string(),
        };
        let warning = format!("{error} from client: addr={peer}");
        self.warn_rate_limited(&warning, outbox);
        self.close_after_reply(client);
    }

    pub(crate) fn close_for_query_limit(&mut self, client: ClientId, outbox: &mut Outbox) {
        self.closes.by_query_limit += 1;
        let text = "Closing client that reached max query buffer length";
        outbox.log(LogLevel::Warning, text);
        self.reply(client)
            .error("ERR Protocol error: client-query-buffer-limit exceeded");
        self.close_after_reply(client);
    }

    /// Closes a client that sent HTTP, which may be a cross-protocol attack through a browser.
    pub(crate) fn refuse_cross_protocol(&mut self, client: ClientId, outbox: &mut Outbox) {
        let peer = self.peer_addr(client);
        let warning = format!(
            "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands to Shoal. \
             This is likely due to an attacker attempting to use Cross Protocol Scripting to compromise your \
             instance. Connection from {peer} aborted."
        );
        self.warn_rate_limited(&warning, outbox);
        self.close_now(client, outbox);
    }

    /// Logs a warning that any client can trigger, at most once per second.
    pub(crate) fn warn_rate_limited(&mut self, text: &str, outbox: &mut Outbox) {
        let now = outbox.now.instant;
        let is_recent = |last| now.since(last) < Duration::from_secs(1);
        if !self.last_warning.is_some_and(is_recent) {
            self.last_warning = Some(now);
            outbox.log(LogLevel::Warning, printable(text.as_bytes()));
        }
    }

    // ---- Replies and pushes ----

    /// Returns a writer that appends to the client's output. If the client has disconnected, the
    /// writer fills a scratch buffer that is discarded.
    #[inline]
    pub(crate) fn reply(&mut self, client: ClientId) -> ReplyWriter<'_> {
        // The borrow checker prevents calling `get_with_buffer` here. Its result would keep all of
        // `self` borrowed, but the `None` arm needs `self.sink`.
        match self.sessions.get_mut(client) {
            Some(session) => {
                if session.output.capacity() == 0 {
                    session.output = self.buffers.take();
                }
                ReplyWriter::new(&mut session.output, session.version)
            }
            None => {
                self.sink.clear();
                ReplyWriter::new(&mut self.sink, Version::Resp2)
            }
        }
    }

    /// Replies with an error. `text` starts with the error code.
    pub(crate) fn error(&mut self, client: ClientId, text: &str) -> Flow {
        self.reply(client).error(text);
        Flow::Next
    }

    pub(crate) fn ok(&mut self, client: ClientId) -> Flow {
        self.reply(client).ok();
        Flow::Next
    }

    /// Replies that `call` has the wrong number of arguments.
    pub(crate) fn wrong_arity(&mut self, call: &Call<'_>) -> Flow {
        let name = call.spec.name;
        let text = format!("ERR wrong number of arguments for '{name}' command");
        self.error(call.client, &text)
    }

    /// Delivers a reply to a client whose command was executed earlier.
    pub(crate) fn reply_late(
        &mut self,
        client: ClientId,
        outbox: &mut Outbox,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) {
        let flags = self.flags_of(client);
        if flags.contains(Flags::CLOSING) {
            return;
        }
        let mut reply = self.reply(client);
        let start = reply.len();
        write(&mut reply);
        if flags.suppresses_reply() {
            reply.truncate(start);
        }
        self.count_error_at(client, start);
        self.announce(client, outbox);
    }

    /// Sends a push message, regardless of `CLIENT REPLY`. Returns its length in bytes, or `None`
    /// if the client is closing.
    pub(crate) fn push(
        &mut self,
        client: ClientId,
        outbox: &mut Outbox,
        write: impl FnOnce(&mut ReplyWriter<'_>),
    ) -> Option<usize> {
        let session = self.get(client).filter(|session| !session.is_closing())?;
        if let Some(version) = self.pushes.must_wait(session) {
            let len = self.pushes.add(client, version, write);
            self.enforce_output_limit(client, outbox);
            return Some(len);
        }
        let mut reply = self.reply(client);
        let start = reply.len();
        write(&mut reply);
        let len = reply.len() - start;
        self.classify_push(client, start);
        if !self.enforce_output_limit(client, outbox) {
            self.announce(client, outbox);
        }
        Some(len)
    }

    /// Like [`Self::push`], but avoids copying a Pub/Sub message that has several recipients. If
    /// the subscriber has no unsent output, it only gets a reference to the encoded message.
    pub(crate) fn push_message(
        &mut self,
        client: ClientId,
        outbox: &mut Outbox,
        message: &mut Message<'_>,
    ) -> Option<usize> {
        let session = self
            .sessions
            .get_mut(client)
            .filter(|it| !it.is_closing())?;
        let waits = self.pushes.must_wait(session);
        let bytes = message.encoded(waits.unwrap_or(session.version));
        // A copy for each stalled subscriber could exhaust the memory within one command. So could
        // their buffers, which would all double for the same message.
        let (len, capacity) = (session.output.len(), session.output.capacity());
        let is_full = len + bytes.len() > capacity && len >= LARGE_CHUNK;
        if waits.is_some() {
            return self.push(client, outbox, |push| push.raw(bytes));
        }
        if self.barrier.is_active() {
            return self.push_behind_barrier(client, outbox, bytes, is_full);
        }
        if (bytes.len() >= LARGE_CHUNK || is_full) && session.sent < session.output.len() {
            // A chunk counts only with its length.
            if capacity - len > len / 8 {
                session.output = session.output.clone();
            }
            session.freeze_output();
        }
        if !session.output.is_empty() {
            session.output.extend_from_slice(bytes);
        } else if session.shared.is_empty() || bytes.len() >= LARGE_CHUNK {
            session.shared.push(bytes.clone());
        } else {
            // Coalesce short messages into one write.
            let before = session.shared.pop_short().unwrap_or_default();
            let mut push = self.reply(client);
            push.raw(&before);
            push.raw(bytes);
        }
        if !self.enforce_output_limit(client, outbox) {
            self.announce(client, outbox);
        }
        Some(bytes.len())
    }

    /// Starts deferring push messages to a client whose command is about to run, so that they
    /// cannot land in the middle of its reply.
    pub(crate) fn begin_command(&mut self, client: ClientId) {
        self.pushes.begin_command(self.sessions.get(client));
    }

    /// Stops deferring push messages to a client after its command has completed or blocked.
    pub(crate) fn end_command(&mut self, client: ClientId, outbox: &mut Outbox) {
        self.pushes.end_command();
        let session = self.get(client);
        if session.is_some_and(|session| session.blocked.is_some()) {
            // Send the deferred push messages now. The blocked command has not started its reply,
            // so they cannot land in the middle of it.
            self.send_pending(client, outbox);
        }
    }

    /// Sends a client's deferred push messages. Does nothing while a command inside the client's
    /// `EXEC` is blocked, because the messages would land in the middle of the reply to `EXEC`.
    #[inline]
    pub(crate) fn send_pending(&mut self, client: ClientId, outbox: &mut Outbox) {
        if !self.pushes.is_empty()
            && !self.flags_of(client).contains(Flags::EXECUTING)
            && !self.is_in_doubt(client)
            && let Some(pushes) = self.pushes.take(client)
        {
            self.reply(client).raw(&pushes);
            self.announce(client, outbox);
            self.note_deferred_push(client);
        }
    }

    /// Notifies the driver that the client has output.
    pub(crate) fn announce(&mut self, client: ClientId, outbox: &mut Outbox) {
        self.submit_output(client);
        self.notify_driver(client, outbox);
    }

    #[inline]
    fn notify_driver(&mut self, client: ClientId, outbox: &mut Outbox) {
        if let Some(session) = self.sessions.get_mut(client)
            && !session.flags.contains(Flags::ANNOUNCED)
        {
            session.flags.insert(Flags::ANNOUNCED);
            outbox.push(DataEvent::Output(client));
        }
        self.count_memory_of(client);
    }

    /// Returns the next bytes to write to a client. Returns `None` if the client is a replica with
    /// no pending replies. The caller must then write the replication stream instead.
    pub(crate) fn output(&self, client: ClientId) -> Option<&[u8]> {
        let Some(session) = self.get(client) else {
            return Some(&[]);
        };
        if session.unsent() == 0 && session.is_replica() {
            return self.pushes.withholds(session.flags).then_some(&[]);
        }
        if session.flags.contains(Flags::DISCARD_OUTPUT) {
            // Send nothing more to a client whose unsent replies were discarded. A running `EXEC`
            // can still add replies, and the client would match those to the wrong commands.
            return Some(&[]);
        }
        if let Some(chunk) = session.shared.front() {
            return Some(chunk);
        }
        let end = self.barrier.released(session);
        Some(session.output.get(session.sent..end).unwrap_or_default())
    }

    /// Returns the client's next output as reference-counted bytes, to avoid a copy. Returns `None`
    /// if the output is in a small private buffer, which the caller should copy instead.
    pub(crate) fn share_output(&mut self, client: ClientId) -> Option<&Bytes> {
        let session = self.get(client)?;
        if session.shared.is_empty() && session.unsent() > LARGE_CHUNK {
            self.freeze_output(client);
        }
        self.get(client)?.shared.front()
    }

    /// Converts a client's output buffer into an immutable, reference-counted chunk, so that later
    /// replies go to a new buffer. Call only between commands.
    ///
    /// Returns `false` and does nothing if there is no unsent output, or while the reply barrier
    /// is active.
    pub(crate) fn freeze_output(&mut self, client: ClientId) -> bool {
        let session = self.sessions.get_mut(client);
        let Some(session) =
            session.filter(|it| !self.barrier.is_active() && it.sent < it.output.len())
        else {
            return false;
        };
        session.freeze_output();
        true
    }

    /// Records that `n` bytes were written to a client's connection. Returns the source of those
    /// bytes: [`Self::output`] or the replication stream. Returns `None` if the client has
    /// disconnected.
    pub(crate) fn output_written(
        &mut self,
        client: ClientId,
        n: usize,
        now: Instant,
    ) -> Option<Written> {
        let session = self.sessions.get_mut(client)?;
        // Only input shows that the source of a slot import is alive.
        if !session.flags.contains(Flags::SLOT_IMPORT) {
            session.last_active = now;
        }
        session.traffic.output += n as u64;
        if session.unsent() == 0 && session.is_replica() {
            return Some(Written::Stream);
        }
        let written = match session.flags.intersects(Flags::FORWARDS) {
            true => Written::Forwarded,
            false => Written::Replies,
        };
        self.memory.outputs.note(now, session.unsent());
        let own = session.shared.advance(n);
        session.sent = (session.sent + own).min(session.output.len());
        if session.sent == session.shared.next_insert() {
            session.shared.reach_insert();
        }
        if session.unsent() == 0 {
            session.sent = 0;
            if let Some(held) = &mut session.held {
                held.restart();
            }
            session.soft_limit_since = None;
            self.buffers.give_back(core::mem::take(&mut session.output));
            self.count_memory_of(client);
        } else if session.sent > buffers::KEPT_BYTES_MAX.max(session.output.len() / 2) {
            self.free_sent_output(client);
        }
        Some(written)
    }

    /// Removes the sent bytes from an output buffer, which under steady load may never become
    /// empty. They must outnumber the unsent bytes, so that the cost of moving those is amortized.
    #[cold]
    fn free_sent_output(&mut self, client: ClientId) {
        if !self.freeze_output(client)
            && let Some(session) = self.sessions.get_mut(client)
        {
            session.remove_sent_output();
        }
        self.count_memory_of(client);
    }

    /// Records that the driver is buffering `len` bytes of output, and enforces the limits.
    pub(crate) fn report_buffered_output(
        &mut self,
        client: ClientId,
        len: usize,
        outbox: &mut Outbox,
    ) {
        let session = self.sessions.get_mut(client);
        if let Some(session) = session.filter(|it| !it.flags.contains(Flags::DISCARD_OUTPUT)) {
            session.in_driver = len;
            self.limit_output(client, outbox);
        }
    }

    /// Updates the error statistics if the reply at offset `start` is an error.
    pub(crate) fn count_error_at(&mut self, client: ClientId, start: usize) {
        let session = self.sessions.get(client).filter(|it| !it.is_managing());
        let reply = session.and_then(|session| session.output.get(start..));
        self.errors.count_reply(reply.unwrap_or_default());
    }

    // ---- Waiting ----

    /// Blocks a client, deferring the reply to its command.
    pub(crate) fn block(&mut self, client: ClientId, blocked: Blocked) {
        if let Some(session) = self.sessions.get_mut(client) {
            self.waiting.add(client, &blocked);
            session.blocked = Some(blocked);
        }
    }

    /// Moves the timeout of a client that is blocked on keys. Returns `false` for any other client.
    pub(crate) fn postpone_timeout(&mut self, client: ClientId, until: Instant) -> bool {
        let blocked = self.get(client).and_then(|session| session.blocked);
        let waits_for_keys = matches!(blocked, Some(Blocked::Keys { .. }));
        if waits_for_keys {
            let deadline = Some(until);
            self.clear_blocked(client);
            self.block(client, Blocked::Keys { deadline });
        }
        waits_for_keys
    }

    /// Unblocks a client. Its buffered input is executed before the data plane returns to the
    /// driver.
    pub(crate) fn unblock(&mut self, client: ClientId, now: Instant) -> Option<Blocked> {
        let blocked = self.clear_blocked(client)?;
        if let Some(session) = self.sessions.get_mut(client) {
            // Time spent blocked does not count as idle time.
            session.last_active = now;
        }
        self.resume_later(client);
        Some(blocked)
    }

    /// Like [`Self::unblock`], but does not resume the client's pending input.
    pub(crate) fn clear_blocked(&mut self, client: ClientId) -> Option<Blocked> {
        let blocked = self.sessions.get_mut(client)?.blocked.take()?;
        self.waiting.remove(client, &blocked);
        if matches!(blocked, Blocked::Room(_)) {
            self.room.readers.retain(|it| *it != client);
        }
        Some(blocked)
    }

    pub(crate) const fn waiting(&self) -> &Waiting {
        &self.waiting
    }

    /// Schedules a client's buffered input to be executed before the data plane returns to the
    /// driver.
    pub(crate) fn resume_later(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client)
            && !session.flags.contains(Flags::RESUMING)
        {
            session.flags.insert(Flags::RESUMING);
            self.resumed.push_back(client);
        }
    }

    /// Moves `client` behind all other clients that are scheduled by [`Self::resume_later`].
    pub(crate) fn resume_last(&mut self, client: ClientId) {
        if let Some(index) = self.resumed.iter().position(|it| *it == client) {
            self.resumed.remove(index);
            self.resumed.push_back(client);
        }
    }

    /// Dequeues the next client scheduled by [`Self::resume_later`].
    pub(crate) fn next_resumed(&mut self) -> Option<ClientId> {
        let client = self.resumed.pop_front()?;
        if let Some(session) = self.sessions.get_mut(client) {
            session.flags.remove(Flags::RESUMING);
        }
        Some(client)
    }

    pub(crate) fn has_resumed(&self) -> bool {
        !self.resumed.is_empty()
    }

    // ---- Transactions ----

    /// Returns the client's open transaction if `spec` is `EXEC`.
    pub(crate) fn transaction_to_execute(
        &self,
        client: ClientId,
        spec: &CommandSpec,
    ) -> Option<&Transaction> {
        let session = self.get(client).filter(|_| Transaction::is_exec(spec))?;
        let begun = session.flags.contains(Flags::MULTI);
        session.transaction.as_deref().filter(|_| begun)
    }

    /// Makes the next `EXEC` fail because a command could not be queued.
    pub(crate) fn fail_transaction(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client)
            && session.flags.contains(Flags::MULTI)
            && let Some(transaction) = &mut session.transaction
        {
            transaction.fail();
        }
    }

    /// Frees the queued commands of a transaction that does not fit, and makes its `EXEC` fail.
    pub(crate) fn abandon_transaction(&mut self, client: ClientId) {
        if let Some(transaction) = self.get_mut(client).and_then(|it| it.transaction.as_mut()) {
            transaction.abandon();
        }
        self.count_memory_of(client);
    }

    /// Discards a client's queued commands and watched keys.
    pub(crate) fn end_transaction(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client) {
            session.flags.remove(Flags::MULTI);
            if session.transaction.is_some() {
                self.ended.push_back(Registrations {
                    client,
                    waiter: None,
                    transaction: session.transaction.take(),
                    subscriptions: None,
                    tracking: None,
                    monitors: false,
                    sentinel: false,
                    replica: false,
                });
                self.changed = true;
            }
        }
    }

    // ---- Limits and closing ----

    /// Updates the memory accounting after a client's memory usage may have changed.
    #[inline]
    pub(crate) fn count_memory_of(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client) {
            let count = session.count();
            if count != session.counted {
                let grown = self.memory.change(&mut session.counted, count);
                let output = session.output_memory() as u64;
                let read = self.eviction_output.update(client, grown, output);
                if read > 0 {
                    self.eviction_output.keep(read, self.buffers.memory());
                }
                self.changed = true;
            }
        }
    }

    /// Stops counting a client's input as an upload, until the client is next counted.
    pub(crate) fn end_upload(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client) {
            let count = session.counted.with_upload_executing();
            self.memory.change(&mut session.counted, count);
            self.changed = true;
        }
    }

    /// Returns the total capacity of the pooled output buffers in bytes.
    pub(crate) fn pooled_memory(&self) -> u64 {
        self.buffers.memory()
    }

    /// Closes a client that exceeds its output buffer limit. Returns `true` if it was closed.
    pub(crate) fn enforce_output_limit(&mut self, client: ClientId, outbox: &mut Outbox) -> bool {
        let Some(session) = self.sessions.get_mut(client) else {
            return false;
        };
        if session.flags.intersects(Flags::CLOSING | Flags::FORWARDS) {
            return false;
        }
        let now = outbox.now.instant;
        let unsent = session.limited_output_len() + self.pushes.len(client);
        let [normal, _, subscriber] = self.output_limits;
        let limit = if session.flags.contains(Flags::SUBSCRIBED) {
            subscriber
        } else {
            normal
        };
        let hard = usize::try_from(limit.hard).unwrap_or(usize::MAX);
        let soft = usize::try_from(limit.soft).unwrap_or(usize::MAX);
        let over_unauthenticated =
            session.flags.contains(Flags::UNAUTHENTICATED) && unsent > UNAUTHENTICATED_OUTPUT_MAX;
        let over_hard = hard > 0 && unsent > hard;
        let over_soft = soft > 0 && unsent > soft && {
            let since = *session.soft_limit_since.get_or_insert(now);
            now.since(since).as_secs() >= limit.soft_seconds.max(1)
        };
        if !(over_unauthenticated || over_hard || over_soft) {
            return false;
        }
        let text = format!(
            "Client addr={} closed for overcoming of output buffer limits.",
            session.info.peer.addr
        );
        self.closes.by_output_limit += 1;
        outbox.log(LogLevel::Warning, text);
        self.close_now(client, outbox);
        true
    }

    /// Enforces the output buffer limit and `maxmemory-clients` after a client's output has grown.
    /// Returns `true` if the client is closing.
    #[cold]
    pub(crate) fn limit_output(&mut self, client: ClientId, outbox: &mut Outbox) -> bool {
        // Enforce this client's own output limit before `maxmemory-clients`. Closing this client
        // may free enough memory to spare the others from eviction.
        self.enforce_output_limit(client, outbox);
        self.count_memory_of(client);
        self.evict(outbox);
        self.flags_of(client).contains(Flags::CLOSING)
    }

    /// Enforces the output limits after one command of a transaction, whose reply begins at offset
    /// `start`.
    ///
    /// The transaction runs to its end even if the client is closing or has turned replies off. In
    /// those cases a large reply is dropped at once, because it would never be sent.
    pub(crate) fn limit_output_in_transaction(
        &mut self,
        client: ClientId,
        start: usize,
        outbox: &mut Outbox,
    ) {
        let Some(session) = self.sessions.get_mut(client) else {
            return;
        };
        if session.output.len() <= TRANSACTION_OUTPUT_CHECK_LEN {
            return;
        }
        if !session.flags.suppresses_reply() && !session.is_closing() {
            self.limit_output(client, outbox);
        } else if session.output.len() > start + TRANSACTION_OUTPUT_CHECK_LEN {
            session.truncate_output(start);
            session.output.shrink_to_fit();
        }
    }

    /// Checks one cron tick's share of the clients for the idle timeout and output buffer limits.
    pub(crate) fn check_timeouts_and_limits(
        &mut self,
        ticks_per_second: usize,
        timeout: Option<Duration>,
        outbox: &mut Outbox,
    ) {
        let now = outbox.now.instant;
        self.memory.advance(now);
        self.cluster_memory = 0;
        self.reject_overdue(now, outbox);
        self.dismiss_idle_guests(outbox);
        let slab_len = self.sessions.slab_len();
        for _ in 0..(slab_len / ticks_per_second)
            .max(CHECKED_PER_TICK_MIN)
            .min(slab_len)
        {
            self.next_index = (self.next_index + 1) % slab_len;
            let Some(session) = self.sessions.at(self.next_index) else {
                continue;
            };
            let client = session.id;
            // A proxy applies the timeout to its own clients.
            let is_exempt = session.flags.contains(Flags::NODE)
                || session.flags & (Flags::PROXIED | Flags::UNAUTHENTICATED) == Flags::PROXIED;
            let timeout = timeout.filter(|_| !is_exempt);
            let is_idle = timeout.is_some_and(|timeout| session.idle_for(now) > timeout);
            if is_idle && !self.may_hold_lock(client) {
                outbox.log(LogLevel::Verbose, "Closing idle client");
                self.close_now(client, outbox);
            } else {
                self.enforce_output_limit(client, outbox);
            }
        }
    }

    pub(crate) fn reset_stats(&mut self) {
        self.errors.reset();
        self.closes = Closes::default();
    }

    /// Returns the number of clients whose output the reply barrier withholds.
    pub(crate) const fn held_clients(&self) -> usize {
        self.barrier.holding()
    }

    pub(crate) fn close_after_reply(&mut self, client: ClientId) {
        if self.begin_closing(client) {
            self.submit_output(client);
            self.closing.push_back(client);
        }
    }

    /// Closes a client and discards its unsent output.
    pub(crate) fn close_now(&mut self, client: ClientId, outbox: &mut Outbox) {
        let was_deferred = self.discard_output(client);
        self.set_flag(client, Flags::DISCARD_OUTPUT, true);
        if self.begin_closing(client) || was_deferred {
            outbox.push(DataEvent::Close(client));
        }
        self.count_memory_of(client);
    }

    /// Frees a client's unsent output. Returns whether [`DataEvent::Close`] has waited for it.
    fn discard_output(&mut self, client: ClientId) -> bool {
        self.pushes.take(client);
        let Some(session) = self.sessions.get_mut(client) else {
            return false;
        };
        (session.sent, session.in_driver) = (0, 0);
        session.shared = SharedOutput::default();
        self.buffers.give_back(core::mem::take(&mut session.output));
        session.held.take().is_some_and(|held| held.defers_close())
    }

    /// Stops all output and events for a session that outlives its connection.
    pub(crate) fn note_disconnected(&mut self, client: ClientId) {
        self.set_flag(client, Flags::DISCARD_OUTPUT | Flags::ANNOUNCED, true);
        self.begin_closing(client);
    }

    /// Returns whether the driver has yet to be asked to close the connection.
    fn begin_closing(&mut self, client: ClientId) -> bool {
        let session = self.sessions.get_mut(client);
        let Some(session) = session.filter(|session| !session.is_closing()) else {
            return false;
        };
        session.flags.insert(Flags::CLOSING);
        session.pending = None;
        session.place.granted = 0;
        let is_detached = session.flags.contains(Flags::DETACHED);
        self.departed.extend(is_detached.then_some(client));
        self.memory.closing += 1;
        self.deregister(client);
        !is_detached
    }

    /// Cancels a client's blocked command, transaction, subscriptions, tracking and `MONITOR`.
    pub(crate) fn deregister(&mut self, client: ClientId) {
        self.clear_blocked(client);
        let Some(session) = self.sessions.get_mut(client) else {
            return;
        };
        self.ended.push_back(Registrations {
            client,
            waiter: session.waiter.take(),
            transaction: session.transaction.take(),
            subscriptions: session.subscriptions.take(),
            tracking: session.tracking.take(),
            monitors: session.flags.contains(Flags::MONITOR),
            sentinel: session.flags.contains(Flags::SENTINEL),
            replica: session.is_replica() && session.is_closing(),
        });
        session.flags.remove(Flags::REGISTERED);
        self.changed = true;
    }

    /// Returns `true` if changes to clients, such as closed connections, still have to be applied
    /// to other components (see [`reconcile`]).
    #[inline]
    pub(crate) const fn has_changes(&self) -> bool {
        self.changed
    }

    /// Returns the next registrations to remove from other components.
    pub(crate) fn next_ended(&mut self) -> Option<Registrations> {
        self.ended.pop_front()
    }

    /// Leaves the withheld replies and the closing clients for a later cleanup.
    pub(crate) fn postpone_reconciling(&mut self) {
        self.changed = self.reconciles_barrier() || !self.closing.is_empty();
    }

    pub(crate) fn finish_reconciling(&mut self, outbox: &mut Outbox) {
        self.finish_closing(outbox);
        self.changed = false;
    }

    /// Returns the length of a client's output buffer, which is the offset of its next reply.
    #[inline]
    pub(crate) fn output_len(&self, client: ClientId) -> usize {
        self.get(client).map_or(0, |it| it.output.len())
    }

    /// Panics if a count or an index differs from the sessions, at the end of a call.
    pub(crate) fn check_invariants(&self) {
        self.sessions.check_invariants();
        self.memory.check_invariants(self.iter());
        self.waiting.check_invariants(self.iter());
        for session in self.iter() {
            assert!(session.sent <= session.output.len());
            let is_resuming = session.flags.contains(Flags::RESUMING);
            assert_eq!(is_resuming, self.resumed.contains(&session.id));
            let (readers, senders) = (&self.room.readers, &self.room.senders);
            assert_eq!(session.need().is_some(), readers.contains(&session.id));
            assert_eq!(session.place.is_unread, senders.contains(&session.id));
            let stays = session.flags.contains(Flags::INPUT_ENDED) && !session.is_closing();
            assert!(!stays || !session.is_receiving());
            self.barrier.check_invariants(session);
        }
    }
}
