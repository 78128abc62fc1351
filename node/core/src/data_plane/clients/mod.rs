//! Connections of clients: what is known of each, and what each is yet to be told.
//!
//! Other components borrow [`Clients`] to reply to a client, push to it, block it or close it. The
//! consequences for the rest of the plane are queued here and applied by [`reconcile`].

pub(crate) mod acl;
pub(crate) mod blocked;
pub(crate) mod blocking;
mod buffers;
pub(crate) mod filter;
pub(crate) mod line;
pub(crate) mod memory;
pub(crate) mod monitor;
mod notifier;
pub(crate) mod pause;
pub(crate) mod pending;
pub(crate) mod pubsub;
mod reconcile;
pub(crate) mod replies;
pub(crate) mod session;
mod sessions;
pub(crate) mod tracking;
pub(crate) mod transactions;

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use shoal_acl::User;
use shoal_config::BufferLimit;
use shoal_keyspace::command::CommandSpec;
use shoal_resp::{ReplyWriter, RequestError, RequestParser, Version};
use shoal_slots::{Instant, Now};

use super::event::{DataEvent, LogLevel, PeerInfo};
use super::execution::call::{Call, Flow, printable};
use super::outbox::Outbox;
use super::settings::Settings;
use blocked::{Blocked, Waiting};
use buffers::Buffers;
use line::client_line;
use memory::ClientMemory;
use pending::Pending;
use pubsub::Message;
use reconcile::Registrations;
use replies::barrier::Barrier;
use replies::eviction_output::Echo;
use replies::errors::ErrorCounts;
use replies::pending_push::PendingPushes;
use replies::shared_output::{LARGE_PIECE, SharedOutput};
use session::{Flags, Session};
use sessions::Sessions;
use transactions::Transaction;

pub(crate) use notifier::Notifier;
pub use sessions::ClientId;

/// What a client may leave unread before it has authenticated (CVE-2025-21605: without this, refusals alone fill the memory).
const UNAUTHENTICATED_OUTPUT_MAX: usize = 1024;
/// Replies to a client that reads none are kept up to so many bytes, as long as its transaction goes on.
const UNREAD_IN_TRANSACTION: usize = 64 * 1024;
/// The least number of clients that a turn of the cron looks at; all are seen once per second or better.
const CHECKED_PER_TURN_MIN: usize = 50;

/// See the module.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    sessions: Sessions,
    buffers: Buffers,
    /// Replies to no client end here.
    pub(crate) sink: Vec<u8>,
    pushes: PendingPushes,
    waiting: Waiting,
    /// Clients that were unblocked: their pending input is to be looked at before the call ends.
    resumed: VecDeque<ClientId>,
    pub(crate) memory: ClientMemory,
    /// What clients are told because keys were evicted.
    pub(crate) echo: Echo,
    pub(crate) errors: ErrorCounts,
    pub(crate) closes: Closes,
    /// Normal clients, replicas, subscribers.
    output_limits: [BufferLimit; 3],
    /// `maxmemory-clients`, in bytes.
    memory_max: Option<u64>,
    barrier: Barrier,
    last_number: u64,
    /// Where the next cron turn goes on with looking at them.
    next_place: usize,
    /// When the log was last told of a kind of misbehaviour that any client can repeat endlessly.
    last_complaint: Option<Instant>,
    /// Whether memory use or one of the following queues has changed since the last [`reconcile`].
    changed: bool,
    /// Clients that close when they have their last reply.
    closing: VecDeque<ClientId>,
    ended: VecDeque<Registrations>,
}

/// What a client was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Written {
    Replies,
    /// It is a replica, and got some of the replication stream.
    Stream,
}

/// Connections that were closed for taking too much, since the start or `CONFIG RESETSTAT`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Closes {
    pub(crate) by_output_limit: u64,
    pub(crate) by_query_limit: u64,
}

impl Clients {
    /// The options have changed.
    pub(crate) fn follow(&mut self, settings: &Settings) {
        self.output_limits = settings.output_limits;
        self.memory_max = settings.clients_memory_max;
        self.enable_barrier(settings.syncs_always);
    }

    /// A client connected.
    pub(crate) fn connect(&mut self, peer: PeerInfo, user: &Arc<User>, now: Now) -> ClientId {
        let number = self.draw_number();
        self.sessions.insert(|id| {
            let mut session = Session::new(id, number, peer, user, now);
            session.flags.set(Flags::UNAUTHENTICATED, !user.is_open());
            session
        })
    }

    /// What `CLIENT ID` answers the next client.
    pub(crate) const fn draw_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// The connection ended.
    pub(crate) fn disconnect(&mut self, client: ClientId) -> Option<Box<Session>> {
        self.deregister(client);
        let mut session = self.sessions.remove(client)?;
        self.pushes.take(client);
        self.memory.forget(&session);
        self.echo.follow(client, 0, 0);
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

    /// As `get_mut`, for a client that is about to be answered: its session has a buffer.
    #[inline]
    pub(crate) fn get_to_answer(&mut self, client: ClientId) -> Option<&mut Session> {
        let session = self.sessions.get_mut(client)?;
        if session.output.capacity() == 0 {
            session.output = self.buffers.take();
        }
        Some(session)
    }

    /// How many clients are connected.
    pub(crate) const fn len(&self) -> usize {
        self.sessions.len()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Session> {
        self.sessions.iter()
    }

    /// The ids of all clients, for walks that change sessions on the way.
    pub(crate) fn ids(&self) -> Vec<ClientId> {
        self.iter().map(|session| session.id).collect()
    }

    /// The flags of a client; of one that is gone: closing.
    #[inline]
    pub(crate) fn flags_of(&self, client: ClientId) -> Flags {
        self.get(client)
            .map_or(Flags::CLOSING, |session| session.flags)
    }

    /// Sets or clears a flag of a client.
    pub(crate) fn set_flag(&mut self, client: ClientId, flag: Flags, on: bool) {
        if let Some(session) = self.get_mut(client) {
            session.flags.set(flag, on);
        }
    }

    /// The database that a client has selected.
    pub(crate) fn db_of(&self, client: ClientId) -> usize {
        self.get(client).map_or(0, |session| session.db)
    }

    /// The address of a client, for the log.
    pub(crate) fn peer_of(&self, client: ClientId) -> &str {
        let session = self.get(client);
        session.map_or("", |session| session.about.peer.addr.as_str())
    }

    /// A client as `CLIENT LIST` shows it, for logs. `running`: see [`client_line`].
    pub(crate) fn line_of(&self, client: ClientId, now: Instant, running: usize) -> String {
        let session = self.get(client);
        session.map_or_else(String::new, |session| client_line(session, now, running))
    }

    // ---- Input ----

    /// Keeps input that cannot be executed yet. Its amount is bounded whatever the client waits for.
    pub(crate) fn keep_input(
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
        // A stranger gets no arguments of unlimited number.
        let waiting = if limits.unauthenticated {
            pending.rest().len()
        } else {
            pending.unparsed()
        };
        if waiting > limits.query_buffer_max.min(settings.query_buffer_max) {
            self.close_for_query_limit(client, outbox);
        }
    }

    /// The bytes are not requests: says so and closes. Nothing behind them is looked at.
    pub(crate) fn refuse_bytes(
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
        let peer = self.peer_of(client);
        let complaint = format!("{error} from client: addr={peer}");
        self.complain(&complaint, outbox);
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

    /// A client speaks HTTP to us: a browser may have been tricked into it.
    pub(crate) fn refuse_cross_protocol(&mut self, client: ClientId, outbox: &mut Outbox) {
        let peer = self.peer_of(client);
        let complaint = format!(
            "Possible SECURITY ATTACK detected. It looks like somebody is sending POST or Host: commands to Shoal. \
             This is likely due to an attacker attempting to use Cross Protocol Scripting to compromise your \
             instance. Connection from {peer} aborted."
        );
        self.complain(&complaint, outbox);
        self.close_now(client, outbox);
    }

    /// Logs what any stranger can provoke, at most once per second.
    fn complain(&mut self, text: &str, outbox: &mut Outbox) {
        let now = outbox.now.instant;
        let is_recent = |last| now.since(last) < Duration::from_secs(1);
        if !self.last_complaint.is_some_and(is_recent) {
            self.last_complaint = Some(now);
            outbox.log(LogLevel::Warning, printable(text.as_bytes()));
        }
    }

    // ---- Replies and pushes ----

    /// A writer at the end of this client's output.
    #[inline]
    pub(crate) fn reply(&mut self, client: ClientId) -> ReplyWriter<'_> {
        // Not by `get_to_answer`, which would keep `self` borrowed for the other case, too.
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

    /// Replies with `OK`.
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
        if flags.is_mute() {
            reply.truncate(start);
        }
        self.count_error_at(client, start);
        self.announce(client, outbox);
    }

    /// Sends what is no reply, whatever `CLIENT REPLY` says. Returns its length; none if the client is closing.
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
        if !self.enforce_output_limit(client, outbox) {
            self.announce(client, outbox);
        }
        Some(len)
    }

    /// As `push`, for a message that other clients get, too. A subscriber that keeps up gets a reference and needs no buffer.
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
        if waits.is_some() || self.barrier.is_active() {
            return self.push(client, outbox, |push| push.raw(bytes));
        }
        if !session.output.is_empty() {
            session.output.extend_from_slice(bytes);
        } else if session.shared.is_empty() || bytes.len() >= LARGE_PIECE {
            session.shared.push(bytes.clone());
        } else {
            // Short messages go out with one write.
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

    /// A command of this client is about to be executed: pushes to it wait meanwhile.
    pub(crate) fn begin_command(&mut self, client: ClientId) {
        self.pushes.begin_command(self.sessions.get(client));
    }

    /// It was executed, or waits for something.
    pub(crate) fn end_command(&mut self, client: ClientId, outbox: &mut Outbox) {
        self.pushes.end_command();
        let session = self.get(client);
        if session.is_some_and(|session| session.blocked.is_some()) {
            // There is no reply yet.
            self.send_pending(client, outbox);
        }
    }

    /// Nothing stands in the way of pushes any more, unless a transaction has begun its reply and waits for something.
    #[inline]
    pub(crate) fn send_pending(&mut self, client: ClientId, outbox: &mut Outbox) {
        if !self.pushes.is_empty()
            && !self.flags_of(client).contains(Flags::EXECUTING)
            && let Some(pushes) = self.pushes.take(client)
        {
            self.reply(client).raw(&pushes);
            self.announce(client, outbox);
        }
    }

    /// Notifies the driver that the client has output.
    pub(crate) fn announce(&mut self, client: ClientId, outbox: &mut Outbox) {
        self.submit_output(client);
        if let Some(session) = self.sessions.get_mut(client)
            && !session.flags.contains(Flags::ANNOUNCED)
        {
            session.flags.insert(Flags::ANNOUNCED);
            outbox.push(DataEvent::Output(client));
        }
        self.count_memory_of(client);
    }

    /// What is to be written to a client. None if that is the replication stream: it is a replica that has all its replies.
    pub(crate) fn output(&self, client: ClientId) -> Option<&[u8]> {
        let Some(session) = self.get(client) else {
            return Some(&[]);
        };
        if session.unsent() == 0 && session.is_replica() {
            return None;
        }
        if session.flags.contains(Flags::CUT_OFF) {
            // A transaction goes on without its client, which would take a later reply for the one that it has lost.
            return Some(&[]);
        }
        if let Some(piece) = session.shared.front() {
            return Some(piece);
        }
        let end = self.barrier.released(session);
        Some(session.output.get(session.sent..end).unwrap_or_default())
    }

    /// [`Self::output`] as a piece that can be shared, if it is one or is large enough to become one.
    pub(crate) fn share_output(&mut self, client: ClientId) -> Option<&Bytes> {
        let session = self.get(client)?;
        if session.shared.is_empty() && session.unsent() > LARGE_PIECE {
            self.seal_output(client);
        }
        self.get(client)?.shared.front()
    }

    /// Makes a piece of what is in the buffer of a client, between two of its commands. False if that must stay where it is.
    pub(crate) fn seal_output(&mut self, client: ClientId) -> bool {
        let session = self.sessions.get_mut(client);
        let Some(session) =
            session.filter(|it| !self.barrier.is_active() && it.sent < it.output.len())
        else {
            return false;
        };
        let output = Bytes::from(core::mem::take(&mut session.output));
        let sent = core::mem::take(&mut session.sent);
        session.shared.push(output.slice(sent..));
        true
    }

    /// The first `n` bytes of [`Self::output`], or of the stream, were written. None if the client is gone.
    pub(crate) fn output_written(
        &mut self,
        client: ClientId,
        n: usize,
        now: Instant,
    ) -> Option<Written> {
        let session = self.sessions.get_mut(client)?;
        session.last_active = now;
        session.traffic.output += n as u64;
        if session.unsent() == 0 && session.is_replica() {
            return Some(Written::Stream);
        }
        self.memory.outputs.note(now, session.unsent());
        match session.shared.is_empty() {
            true => session.sent = (session.sent + n).min(session.output.len()),
            false => session.shared.advance(n),
        }
        if session.unsent() == 0 {
            session.sent = 0;
            if let Some(held) = &mut session.held {
                held.restart();
            }
            session.soft_limit_since = None;
            self.buffers.give_back(core::mem::take(&mut session.output));
            self.count_memory_of(client);
        }
        Some(Written::Replies)
    }

    /// So many bytes that count as written wait in the shell.
    pub(crate) fn output_waits(&mut self, client: ClientId, len: usize, outbox: &mut Outbox) {
        let session = self.sessions.get_mut(client);
        if let Some(session) = session.filter(|it| !it.flags.contains(Flags::CUT_OFF)) {
            session.in_shell = len;
            self.limit_output(client, outbox);
        }
    }

    /// Counts the reply that starts here, if it is an error.
    pub(crate) fn count_error_at(&mut self, client: ClientId, start: usize) {
        let session = self.sessions.get(client);
        let reply = session.and_then(|session| session.output.get(start..));
        self.errors.count_reply(reply.unwrap_or_default());
    }

    // ---- Waiting ----

    /// Lets a client wait. Its command's reply comes later.
    pub(crate) fn block(&mut self, client: ClientId, blocked: Blocked) {
        if let Some(session) = self.sessions.get_mut(client) {
            self.waiting.add(client, &blocked);
            session.blocked = Some(blocked);
        }
    }

    /// Ends a client's wait; its pending input is looked at before the call ends.
    pub(crate) fn unblock(&mut self, client: ClientId, now: Instant) -> Option<Blocked> {
        let blocked = self.forget_block(client)?;
        if let Some(session) = self.sessions.get_mut(client) {
            // It was not idle: it waited for us, and is about to get its answer.
            session.last_active = now;
        }
        self.resume_later(client);
        Some(blocked)
    }

    /// As `unblock`, but its pending input stays where it is.
    pub(crate) fn forget_block(&mut self, client: ClientId) -> Option<Blocked> {
        let blocked = self.sessions.get_mut(client)?.blocked.take()?;
        self.waiting.remove(client, &blocked);
        Some(blocked)
    }

    /// Which clients wait for what, and until when.
    pub(crate) const fn waiting(&self) -> &Waiting {
        &self.waiting
    }

    /// Has the pending input of a client looked at before the call ends.
    pub(crate) fn resume_later(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client)
            && !session.flags.contains(Flags::RESUMING)
        {
            session.flags.insert(Flags::RESUMING);
            self.resumed.push_back(client);
        }
    }

    /// The next client whose pending input is to be looked at.
    pub(crate) fn next_resumed(&mut self) -> Option<ClientId> {
        let client = self.resumed.pop_front()?;
        if let Some(session) = self.sessions.get_mut(client) {
            session.flags.remove(Flags::RESUMING);
        }
        Some(client)
    }

    /// Whether the pending input of a client is to be looked at.
    pub(crate) fn has_resumed(&self) -> bool {
        !self.resumed.is_empty()
    }

    // ---- Transactions ----

    /// The transaction that this command executes, if it is `EXEC`.
    pub(crate) fn transaction_to_execute(
        &self,
        client: ClientId,
        spec: &CommandSpec,
    ) -> Option<&Transaction> {
        let session = self.get(client).filter(|_| Transaction::is_exec(spec))?;
        let begun = session.flags.contains(Flags::MULTI);
        session.transaction.as_deref().filter(|_| begun)
    }

    /// A command could not be queued: `EXEC` is to fail.
    pub(crate) fn fail_transaction(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client)
            && session.flags.contains(Flags::MULTI)
            && let Some(transaction) = &mut session.transaction
        {
            transaction.fail();
        }
    }

    /// The transaction is over: what was queued and watched is forgotten.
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
                    replica: false,
                });
                self.changed = true;
            }
        }
    }

    // ---- Limits and the end of a connection ----

    /// What this client holds may have changed.
    #[inline]
    pub(crate) fn count_memory_of(&mut self, client: ClientId) {
        if let Some(session) = self.sessions.get_mut(client) {
            let count = session.count();
            if count != session.counted {
                let grown = self.memory.change(&mut session.counted, count);
                let output = session.output_memory() as u64;
                let read = self.echo.follow(client, grown, output);
                if read > 0 {
                    self.echo.keep(read, self.buffers.memory());
                }
                self.changed = true;
            }
        }
    }

    /// The memory of buffers that are kept for later replies.
    pub(crate) fn spare_memory(&self) -> u64 {
        self.buffers.memory()
    }

    /// Closes the clients that hold the most, until the rest is within `maxmemory-clients`.
    /// Returns `true` if a client was closed.
    #[inline]
    pub(crate) fn evict(&mut self, outbox: &mut Outbox) -> bool {
        let before = self.memory.evicted;
        if let Some(max) = self.memory_max {
            self.evict_above(max, outbox);
        }
        self.memory.evicted > before
    }

    fn evict_above(&mut self, max: u64, outbox: &mut Outbox) {
        let spared = Flags::NO_EVICT | Flags::REPLICA | Flags::CLOSING;
        while self.memory.limited(self.len()) > max {
            let others = self.iter().filter(|it| !it.flags.intersects(spared));
            let Some(session) = others.max_by_key(|session| session.counted.total()) else {
                return;
            };
            let (client, line) = (session.id, client_line(session, outbox.now.instant, 0));
            outbox.log(LogLevel::Notice, format!("Evicting client: {line}"));
            self.memory.evicted += 1;
            self.close_now(client, outbox);
        }
    }

    /// Closes a client that leaves too much unread. True if it did.
    pub(crate) fn enforce_output_limit(&mut self, client: ClientId, outbox: &mut Outbox) -> bool {
        let Some(session) = self.sessions.get_mut(client) else {
            return false;
        };
        if session.is_closing() {
            return false;
        }
        let now = outbox.now.instant;
        let unsent = session.untaken() + self.pushes.len(client);
        let [normal, _, subscriber] = self.output_limits;
        let limit = match session.flags.contains(Flags::SUBSCRIBED) {
            true => subscriber,
            false => normal,
        };
        let hard = usize::try_from(limit.hard).unwrap_or(usize::MAX);
        let soft = usize::try_from(limit.soft).unwrap_or(usize::MAX);
        let locked =
            session.flags.contains(Flags::UNAUTHENTICATED) && unsent > UNAUTHENTICATED_OUTPUT_MAX;
        let over_hard = hard > 0 && unsent > hard;
        let over_soft = soft > 0 && unsent > soft && {
            let since = *session.soft_limit_since.get_or_insert(now);
            now.since(since).as_secs() >= limit.soft_seconds.max(1)
        };
        if !(locked || over_hard || over_soft) {
            return false;
        }
        let text = format!(
            "Client addr={} closed for overcoming of output buffer limits.",
            session.about.peer.addr
        );
        self.closes.by_output_limit += 1;
        outbox.log(LogLevel::Warning, text);
        self.close_now(client, outbox);
        true
    }

    /// Looks at a client whose output grew much, without waiting for the end of its input. True if it was closed.
    #[cold]
    pub(crate) fn limit_output(&mut self, client: ClientId, outbox: &mut Outbox) -> bool {
        // Its own limit first: what that frees must not cost another client its connection.
        self.enforce_output_limit(client, outbox);
        self.count_memory_of(client);
        self.evict(outbox);
        self.flags_of(client).contains(Flags::CLOSING)
    }

    /// The same after a command of a transaction, whose reply begins at `start`. The commands behind it are executed in any
    /// case, but replies that no client gets do not fill the memory.
    pub(crate) fn limit_output_in_transaction(
        &mut self,
        client: ClientId,
        start: usize,
        outbox: &mut Outbox,
    ) {
        let Some(session) = self.sessions.get_mut(client) else {
            return;
        };
        if session.output.len() <= UNREAD_IN_TRANSACTION {
            return;
        }
        if !session.flags.is_mute() && !session.is_closing() {
            self.limit_output(client, outbox);
        } else if session.output.len() > start + UNREAD_IN_TRANSACTION {
            session.output.truncate(start);
            session.output.shrink_to_fit();
        }
    }

    /// Part of the cron turn: idle clients go, and so do those that leave too much unread for too long. `turns`: how many there
    /// are in a second.
    pub(crate) fn check_some(
        &mut self,
        turns: usize,
        timeout: Option<Duration>,
        outbox: &mut Outbox,
    ) {
        let now = outbox.now.instant;
        self.memory.turn(now);
        let places = self.sessions.places();
        for _ in 0..(places / turns).max(CHECKED_PER_TURN_MIN).min(places) {
            self.next_place = (self.next_place + 1) % places;
            let Some(session) = self.sessions.at(self.next_place) else {
                continue;
            };
            let client = session.id;
            if timeout.is_some_and(|timeout| session.idle_for(now) > timeout) {
                outbox.log(LogLevel::Verbose, "Closing idle client");
                self.close_now(client, outbox);
            } else {
                self.enforce_output_limit(client, outbox);
            }
        }
    }

    /// `CONFIG RESETSTAT`.
    pub(crate) fn reset_stats(&mut self) {
        self.errors.reset();
        self.closes = Closes::default();
    }

    /// Closes a client once its output is written.
    pub(crate) fn close_after_reply(&mut self, client: ClientId) {
        if self.begin_closing(client) {
            self.submit_output(client);
            self.closing.push_back(client);
        }
    }

    /// Closes a client without writing what it has not yet got.
    pub(crate) fn close_now(&mut self, client: ClientId, outbox: &mut Outbox) {
        let mut was_deferred = false;
        if let Some(session) = self.sessions.get_mut(client) {
            session.sent = 0;
            session.in_shell = 0;
            was_deferred = session.held.take().is_some_and(|held| held.defers_close());
            session.shared = SharedOutput::default();
            session.flags.insert(Flags::CUT_OFF);
            self.buffers.give_back(core::mem::take(&mut session.output));
        }
        self.pushes.take(client);
        if self.begin_closing(client) || was_deferred {
            outbox.push(DataEvent::Close(client));
        }
        self.count_memory_of(client);
    }

    fn begin_closing(&mut self, client: ClientId) -> bool {
        let session = self.sessions.get_mut(client);
        let Some(session) = session.filter(|session| !session.is_closing()) else {
            return false;
        };
        session.flags.insert(Flags::CLOSING);
        session.pending = None;
        self.memory.closing += 1;
        self.deregister(client);
        true
    }

    /// Ends whatever a client has begun: it waits for nothing, and watches, tracks and listens to nothing any more.
    pub(crate) fn deregister(&mut self, client: ClientId) {
        self.forget_block(client);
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
            replica: session.is_replica() && session.is_closing(),
        });
        session.flags.remove(Flags::REGISTERED);
        self.changed = true;
    }

    /// Returns `true` if [`reconcile`] has work to do.
    #[inline]
    pub(crate) const fn has_changes(&self) -> bool {
        self.changed
    }
}
