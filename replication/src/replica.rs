//! The replica's side of replication, from the first PING to the command stream.
//!
//! The primary is untrusted, so lines, IDs, numbers and buffers are bounded. A malformed stream
//! closes the link and forces a full resync, because a partial resync would repeat the same bytes.
//!
//! The *history* of a replica is the replication ID and offset that it sends in PSYNC. The
//! *payload* is the RDB snapshot that the primary sends in a full resync.
//!
//! `handshake` covers the exchange up to the PSYNC reply, `payload` finds the end of a snapshot,
//! `input` buffers the commands that follow, and `stream` parses them.

mod backoff;
mod comparison;
mod handshake;
mod input;
mod payload;
mod stream;
mod sync;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::fmt;

use bytes::{Bytes, BytesMut};
use shoal_slots::{Instant, NodeId, Now, ReplOffset};

use crate::comparison::ComparisonMessage;
use crate::config::ReplicaConfig;
use crate::error::{LineError, StreamError};
use crate::event::{DisconnectReason, History, ReplicaEvent};
use crate::psync::PayloadHeader;
use crate::replconf::write_ack;
use backoff::Backoff;
use handshake::Reply;
pub use input::StreamPart;
use payload::Payload;
use stream::{Advance, Scope, Stream};
pub use stream::{CommandContext, StreamCommand};
use sync::SyncLink;

/// The state of the replication link, for INFO, ROLE and elections.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LinkState {
    /// No connection.
    Down,
    /// The connection or its handshake is in progress.
    Connecting,
    /// A full resync is in progress.
    Syncing,
    /// The replica is receiving the command stream.
    Up,
}

#[derive(Debug)]
enum Phase {
    /// Stopped permanently.
    Stopped,
    /// Not connected; the next attempt is at this time.
    Waiting(Instant),
    Connecting,
    /// Waiting for the replies to handshake commands. The queue lists the expected replies in
    /// order.
    Handshake(VecDeque<Reply>),
    /// The server's identity is unverified, so PSYNC is not sent until the caller has called
    /// [`Replica::confirm_primary`].
    AwaitingConfirmation,
    AwaitingPsync,
    /// Waiting for the `$<length>` or `$EOF:` line that precedes the RDB snapshot.
    AwaitingPayload {
        /// Whether plain SYNC was sent, which leaves the replication ID and offset unknown.
        plain: bool,
    },
    Receiving(Payload),
    /// The driver is loading the snapshot.
    Loading {
        /// Whether the snapshot ended with an EOF marker. After such a snapshot, the primary waits
        /// for `REPLCONF ACK` before it starts the command stream.
        marked: bool,
        connected: bool,
    },
    Streaming,
}

/// The buffer of replicated commands, temporarily moved out of a [`Replica`] by
/// [`Replica::lend_received`].
///
/// A command borrows from this buffer. With the buffer moved out, the caller can hold a command and
/// still call methods on the `Replica`.
#[doc(hidden)]
#[derive(Debug)]
pub struct Received(Box<Stream>);

impl Received {
    /// Returns the next replicated command to apply, like [`Replica::next_command`]. `link` must be
    /// the [`Replica`] that this buffer was taken from.
    pub fn next_command(&mut self, link: &mut Replica, now: Now) -> Option<StreamCommand<'_>> {
        Some(self.next_with_input(link, now)?.0)
    }

    /// Like [`Self::next_command`], and also returns contiguous input from the start of the command, in
    /// which the caller can look for keys to prefetch.
    #[inline]
    #[doc(hidden)]
    pub fn next_with_input(
        &mut self,
        link: &mut Replica,
        now: Now,
    ) -> Option<(StreamCommand<'_>, &[u8])> {
        let context = self.next_in_context(link, now)?;
        Some((context.command, context.input))
    }

    /// Like [`Self::next_command`], and also describes the input around the command.
    #[inline]
    pub fn next_in_context(&mut self, link: &mut Replica, now: Now) -> Option<CommandContext<'_>> {
        if !link.find_command(now, &mut self.0, Scope::Input) {
            return None;
        }
        self.0.current()
    }

    /// Calls `f` with the database and the arguments of the command from [`Self::next_command`],
    /// and of the commands that follow it in the same transaction, until `f` returns `Some`.
    ///
    /// This lets the caller postpone a whole transaction because of one of its commands.
    pub fn find_ahead<T>(
        &self,
        f: impl FnMut(u32, shoal_resp::Args<'_>) -> Option<T>,
    ) -> Option<T> {
        self.0.find_ahead(f)
    }

    /// Marks the current command as applied, like [`Replica::applied`]. `link` must be the
    /// [`Replica`] whose `lend_received` returned `self`.
    pub fn applied(&mut self, link: &mut Replica) {
        self.0.applied();
        link.update_offset(self.0.offset());
    }
}

/// The replica's side of one replication link.
///
/// ```
/// use shoal_replication::{Now, Replica, ReplicaConfig, ReplicaEvent};
///
/// let now = Now::default();
/// let mut replica = Replica::new(ReplicaConfig::new(7001), None, now);
/// assert_eq!(replica.poll_event(), Some(ReplicaEvent::Connect));
/// replica.handle_connected(now);
/// assert_eq!(replica.poll_transmit().unwrap(), "*1\r\n$4\r\nPING\r\n");
/// ```
pub struct Replica {
    config: ReplicaConfig,
    phase: Phase,
    /// The replication ID and offset from which a partial resync can resume.
    history: Option<History>,
    /// The replication ID and offset of the snapshot being received.
    incoming: Option<History>,
    /// Whether PSYNC omits `history` until a snapshot has been loaded.
    wants_snapshot: bool,
    /// Whether to send `PSYNC … FAILOVER`, which asks the server to promote itself to primary.
    /// Cleared by the first reply to PSYNC.
    hand_over: bool,
    /// Whether AUTH and REPLCONF have been sent on this connection.
    introduced: bool,
    /// The cluster node ID that the primary must have, or `None` to accept any server.
    expected: Option<NodeId>,
    /// Whether the server on this connection has reported the expected node ID.
    identified: bool,
    /// An incomplete line left over from the previous read.
    partial: BytesMut,
    stream: Box<Stream>,
    /// An empty placeholder that takes the place of `stream` while [`Replica::lend_received`] has
    /// moved the real one out. The placeholder is reused to avoid an allocation per call.
    spare: Option<Box<Stream>>,
    fsynced: Option<ReplOffset>,
    sync: SyncLink,
    last_io: Instant,
    down_since: Option<Instant>,
    backoff: Backoff,
    /// The backoff for the snapshots that the primary has aborted since the link was last up.
    abort_backoff: Backoff,
    /// Whether to report the version of Valkey 9 if the configuration has no version.
    announce_fallback: bool,
    announce_coordinated_failover: bool,
    announce_no_failover: bool,
    announce_foreign_data: bool,
    announce_no_keys: bool,
    announce_lost_aof: bool,
    announce_comparison: bool,
    /// The message of a comparison at which the stream has stopped.
    comparison: Option<ComparisonMessage>,
    /// When the next ACK or keepalive newline is due.
    next_heartbeat: Instant,
    out: VecDeque<Bytes>,
    events: VecDeque<ReplicaEvent>,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The queued output is omitted, because it can contain `AUTH` with the password.
        f.debug_struct("Replica")
            .field("config", &self.config)
            .field("link", &self.link())
            .field("history", &self.history)
            .field("expected", &self.expected)
            .field("backoff", &self.backoff)
            .finish_non_exhaustive()
    }
}

impl Replica {
    /// Creates a replica and emits [`ReplicaEvent::Connect`].
    ///
    /// `history` is the replication ID and offset from which to attempt a partial resync. `None`
    /// forces a full resync. A demoted primary passes its own ID and offset. A replica that changes
    /// primaries passes the ID and offset that it reached with the previous primary.
    #[must_use]
    pub fn new(config: ReplicaConfig, history: Option<History>, now: Now) -> Self {
        let mut replica = Self {
            config,
            phase: Phase::Connecting,
            history,
            incoming: None,
            wants_snapshot: false,
            hand_over: false,
            introduced: false,
            expected: None,
            identified: false,
            partial: BytesMut::new(),
            stream: Box::default(),
            spare: None,
            fsynced: None,
            sync: SyncLink::default(),
            last_io: now.instant,
            down_since: None,
            backoff: Backoff::default(),
            abort_backoff: Backoff::default(),
            announce_fallback: false,
            announce_coordinated_failover: false,
            announce_no_failover: false,
            announce_foreign_data: false,
            announce_no_keys: false,
            announce_lost_aof: false,
            announce_comparison: false,
            comparison: None,
            next_heartbeat: now.instant,
            out: VecDeque::new(),
            events: VecDeque::new(),
        };
        replica.stream.write_end = replica.offset();
        replica.events.push_back(ReplicaEvent::Connect);
        replica
    }

    /// Makes the handshake send `PSYNC … FAILOVER`, which asks the server to promote itself to
    /// primary. A primary that steps down for the standalone `FAILOVER` command calls this.
    ///
    /// Each reconnect repeats the request until the server replies. An error reply causes
    /// [`DisconnectReason::HandOverRefused`], with no fallback to plain `SYNC`.
    pub fn hand_over(&mut self) {
        self.hand_over = true;
    }

    /// Restores the stream's selected database from a snapshot's `repl-stream-db` field.
    pub fn select_db(&mut self, db: u32) {
        self.stream.select(db);
    }

    /// Returns the stream's selected database.
    #[must_use]
    pub const fn selected_db(&self) -> u32 {
        self.stream.selected()
    }

    /// Returns the configuration for modification. Most changes apply from the next connection.
    pub fn config_mut(&mut self) -> &mut ReplicaConfig {
        &mut self.config
    }

    /// Returns the state of the link.
    #[must_use]
    pub fn link(&self) -> LinkState {
        match self.phase {
            Phase::Stopped | Phase::Waiting(_) => LinkState::Down,
            Phase::Connecting
            | Phase::Handshake(_)
            | Phase::AwaitingConfirmation
            | Phase::AwaitingPsync => LinkState::Connecting,
            Phase::AwaitingPayload { .. } | Phase::Receiving(_) | Phase::Loading { .. } => {
                LinkState::Syncing
            }
            Phase::Streaming => LinkState::Up,
        }
    }

    /// Returns `true` from the first PING until the reply to PSYNC.
    #[must_use]
    pub const fn is_in_handshake(&self) -> bool {
        matches!(
            self.phase,
            Phase::Handshake(_) | Phase::AwaitingConfirmation | Phase::AwaitingPsync
        )
    }

    /// Returns the time at which data was last received from the primary.
    #[must_use]
    pub const fn last_io(&self) -> Instant {
        self.last_io
    }

    /// Returns the time at which the link to the primary went down.
    ///
    /// Returns `None` if the link is up. Also returns `None` if the link has never been up, in
    /// which case the age and origin of this node's data are unknown.
    #[must_use]
    pub const fn down_since(&self) -> Option<Instant> {
        self.down_since
    }

    /// Returns the replication ID and processed offset, from which a partial resync can resume.
    ///
    /// Returns `None` if the next resync must be a full one. That is the case before the first
    /// sync, and after [`Replica::discard_history`] until a snapshot is loaded.
    #[must_use]
    pub const fn history(&self) -> Option<History> {
        self.history
    }

    /// Returns the processed offset, or 0 before the first sync.
    #[must_use]
    pub fn offset(&self) -> ReplOffset {
        self.history.map_or(ReplOffset(0), |history| history.offset)
    }

    /// Returns [`Replica::offset`] plus the bytes that are received but not yet applied.
    #[must_use]
    pub fn received_offset(&self) -> ReplOffset {
        let waiting = match self.phase {
            Phase::Streaming => self.stream.buffered() as u64,
            _ => 0,
        };
        ReplOffset(self.offset().0 + waiting)
    }

    /// Discards the replication ID and offset, so that the next resync must be a full one.
    ///
    /// Call this just before a snapshot replaces the dataset, and no earlier. Until then the old
    /// data is intact, so a replica whose snapshot transfer fails can still try a partial resync.
    pub const fn discard_history(&mut self) {
        self.history = None;
        self.down_since = None;
    }

    /// Makes the next resync a full one. Unlike [`Replica::discard_history`], this keeps the
    /// history, so the replica can still replace a primary that fails before it sends a snapshot.
    #[doc(hidden)]
    pub const fn request_snapshot(&mut self) {
        self.wants_snapshot = true;
    }

    /// Sets the time that [`Replica::down_since`] returns. When a node switches primaries, call
    /// this on the new `Replica` with the time at which the old link was last up.
    pub const fn set_down_since(&mut self, since: Instant) {
        self.down_since = Some(since);
    }

    /// Records the replication offset up to which the AOF is synced to disk. The replica reports
    /// this offset in the `FACK` argument of `REPLCONF ACK` (Redis 7.2 and later).
    /// [`Replica::snapshot_loaded`] clears it.
    pub fn set_fsynced(&mut self, offset: Option<ReplOffset>) {
        self.fsynced = offset;
    }

    /// Starts the handshake once the connection requested by [`ReplicaEvent::Connect`] is open.
    pub fn handle_connected(&mut self, now: Now) {
        if matches!(self.phase, Phase::Connecting) {
            self.last_io = now.instant;
            self.begin_handshake();
        }
    }

    /// Handles a closed connection or a failed connection attempt.
    pub fn handle_closed(&mut self, now: Now) {
        match &mut self.phase {
            Phase::Stopped | Phase::Waiting(_) => {}
            // The whole snapshot has already arrived. Let the caller finish loading it, and then
            // reconnect and try a partial resync.
            Phase::Loading { connected, .. } => *connected = false,
            _ => self.disconnect(now, None),
        }
    }

    /// Consumes all of `input`, buffering any bytes that cannot be processed yet.
    pub fn handle_bytes(&mut self, now: Now, input: &mut BytesMut) {
        if input.is_empty() {
            return;
        }
        self.last_io = now.instant;
        let mut bytes = if self.partial.is_empty() {
            input.split()
        } else {
            let mut bytes = core::mem::take(&mut self.partial);
            bytes.extend_from_slice(input);
            input.clear();
            bytes
        };
        while !bytes.is_empty() && self.process_input(now, &mut bytes) {}
        // Keep the unprocessed bytes for the next call. Do not keep an empty `bytes`, because even
        // an empty `BytesMut` keeps the allocation of the read buffer alive.
        self.partial = if bytes.is_empty() {
            BytesMut::new()
        } else {
            bytes
        };
    }

    /// Like [`Replica::handle_bytes`], for a caller that keeps its read buffer. Commands are copied
    /// to a buffer that is reused from call to call, and freed when the link is idle.
    pub fn handle_slice(&mut self, now: Now, input: &[u8]) {
        if matches!(self.phase, Phase::Streaming) && self.partial.is_empty() && !input.is_empty() {
            self.last_io = now.instant;
            self.stream.extend(input);
        } else {
            self.handle_bytes(now, &mut BytesMut::from(input));
        }
    }

    /// Returns `true` if the driver should read from the socket. Returns `false` while
    /// [`ReplicaConfig::buffer_len_max`] bytes await processing, to apply TCP backpressure.
    #[must_use]
    pub fn wants_bytes(&self) -> bool {
        match self.phase {
            Phase::Loading { .. } => self.stream.buffered() < self.config.buffer_len_max,
            Phase::Streaming => {
                self.stream.is_starved() || self.stream.buffered() < self.config.buffer_len_max
            }
            _ => true,
        }
    }

    /// Processes a prefix of `input`. Returns `false` if no further progress is possible.
    fn process_input(&mut self, now: Now, input: &mut BytesMut) -> bool {
        match self.phase {
            Phase::Handshake(_) | Phase::AwaitingPsync | Phase::AwaitingPayload { .. } => {
                match self.take_line(input) {
                    Ok(Some(line)) => {
                        self.handle_line(now, line);
                        true
                    }
                    Ok(None) => false,
                    Err(error) => {
                        self.disconnect(now, Some(DisconnectReason::Line(error)));
                        false
                    }
                }
            }
            Phase::AwaitingConfirmation => {
                // No reply is expected now: the server has answered every handshake command, and
                // PSYNC has not been sent yet. Any input is therefore a protocol error.
                self.disconnect(now, Some(DisconnectReason::Line(LineError::Unexpected)));
                false
            }
            Phase::Receiving(_) => {
                self.take_payload(input);
                true
            }
            Phase::Loading { .. } | Phase::Streaming => {
                self.stream.push(input);
                true
            }
            Phase::Stopped | Phase::Waiting(_) | Phase::Connecting => {
                // Discard late bytes from a closed connection.
                input.clear();
                false
            }
        }
    }

    /// Removes and returns the next complete line, without its terminator.
    fn take_line(&self, input: &mut BytesMut) -> Result<Option<Bytes>, LineError> {
        let max = self.config.line_len_max;
        let head = input.get(..max.min(input.len())).unwrap_or_default();
        let Some(end) = memchr::memchr(b'\n', head) else {
            return if input.len() >= max {
                Err(LineError::TooLong { max })
            } else {
                Ok(None)
            };
        };
        let mut line = input.split_to(end + 1);
        line.truncate(end);
        if line.last() == Some(&b'\r') {
            line.truncate(end - 1);
        }
        Ok(Some(line.freeze()))
    }

    fn handle_line(&mut self, now: Now, line: Bytes) {
        match self.phase {
            Phase::Handshake(_) => self.handle_reply(now, line),
            Phase::AwaitingPsync => self.handle_psync_reply(now, line),
            Phase::AwaitingPayload { plain } => self.handle_payload_header(now, line, plain),
            _ => {}
        }
    }

    fn handle_payload_header(&mut self, now: Now, line: Bytes, plain: bool) {
        let (payload, len) = match PayloadHeader::parse(&line) {
            Ok(PayloadHeader::KeepWaiting) => return,
            Ok(PayloadHeader::Length(len)) => (Payload::Counted(len), Some(len)),
            Ok(PayloadHeader::Marked(mark)) => (Payload::marked(mark), None),
            Ok(PayloadHeader::Aborted) => {
                return self.disconnect(now, Some(DisconnectReason::Aborted(line)));
            }
            Err(error) => return self.disconnect(now, Some(DisconnectReason::Line(error))),
        };
        if plain {
            self.incoming = None;
            self.events
                .push_back(ReplicaEvent::FullSync { history: None });
        }
        let history = self.incoming;
        self.events
            .push_back(ReplicaEvent::SnapshotStart { len, history });
        self.next_heartbeat = now.instant + self.config.ack_period;
        if len == Some(0) {
            self.finish_payload(false);
        } else {
            self.phase = Phase::Receiving(payload);
        }
    }

    fn take_payload(&mut self, input: &mut BytesMut) {
        let Phase::Receiving(payload) = &mut self.phase else {
            return;
        };
        let events = &mut self.events;
        if payload.take(input, |bytes| {
            events.push_back(ReplicaEvent::SnapshotBytes(bytes))
        }) {
            let marked = payload.is_marked();
            self.finish_payload(marked);
        }
    }

    fn finish_payload(&mut self, marked: bool) {
        self.stream.clear();
        self.phase = Phase::Loading {
            marked,
            connected: true,
        };
        self.events.push_back(ReplicaEvent::SnapshotDone);
    }

    /// Reports that the snapshot was loaded. The replica adopts the snapshot's replication ID and
    /// offset, and starts processing the command stream.
    ///
    /// Next, call [`crate::Primary::adopt`] with [`Replica::history`]. After a plain `SYNC`, which
    /// provides no ID or offset, call [`crate::Primary::adopt_without_replid`] instead.
    pub fn snapshot_loaded(&mut self, now: Now, stream_db: Option<u32>) {
        let Phase::Loading { marked, connected } = self.phase else {
            return;
        };
        (self.history, self.wants_snapshot) = (self.incoming.take(), false);
        self.stream.restart(self.offset());
        self.stream.select(stream_db.unwrap_or(0));
        (self.stream.write_end, self.stream.committed) = (self.offset(), None);
        self.stream.is_lease_released = false;
        self.stream.epoch = None;
        self.sync.ack_limit = self.sync.ack_limit.map(|_| ReplOffset(0));
        // The AOF still has the data that the snapshot has replaced.
        self.fsynced = None;
        if !connected {
            self.reconnect(now);
            return;
        }
        self.start_streaming(now);
        if marked {
            self.acknowledge();
        }
    }

    /// Reports that the snapshot failed to load.
    ///
    /// The replica disconnects, and reconnects after a backoff of up to
    /// [`ReplicaConfig::retry_delay_max`]. It then attempts a partial resync from its old
    /// replication ID and offset. If [`Replica::discard_history`] was called, it requests a full
    /// resync instead.
    pub fn snapshot_failed(&mut self, now: Now) {
        if matches!(self.phase, Phase::Loading { .. } | Phase::Receiving(_)) {
            self.announce_fallback = false;
            self.disconnect(now, Some(DisconnectReason::LoadFailed));
        }
    }

    fn start_streaming(&mut self, now: Now) {
        self.phase = Phase::Streaming;
        self.comparison = None;
        self.sync.acked = None;
        self.down_since = None;
        self.backoff.link_up(now.instant);
        self.abort_backoff = Backoff::default();
        self.next_heartbeat = now.instant + self.config.ack_period;
        self.events.push_back(ReplicaEvent::LinkUp);
    }

    /// Returns the next replicated command to apply. Repeated calls return the same command until
    /// [`Replica::applied`] is called.
    ///
    /// The commands of a transaction are withheld until its EXEC arrives, so that a broken link
    /// never leaves a transaction half applied.
    ///
    /// PING, SELECT, MULTI, EXEC and REPLCONF are handled internally and never returned.
    pub fn next_command(&mut self, now: Now) -> Option<StreamCommand<'_>> {
        self.next_in(now, Scope::Input)
    }

    /// Like [`Replica::next_command`], but returns `None` once every command of the current
    /// transaction is applied, and outside of a transaction. [`Replica::offset`] is then the offset
    /// directly after the transaction.
    ///
    /// Use this after the first command of a transaction to tell consecutive transactions apart.
    pub fn next_in_transaction(&mut self, now: Now) -> Option<StreamCommand<'_>> {
        self.next_in(now, Scope::Transaction)
    }

    fn next_in(&mut self, now: Now, scope: Scope) -> Option<StreamCommand<'_>> {
        let mut received = self.lend_received()?;
        let found = self.find_command(now, &mut received.0, scope);
        self.take_back(received);
        Some(found.then(|| self.stream.current())??.command)
    }

    /// Marks the command from [`Replica::next_command`] as applied.
    pub fn applied(&mut self) {
        self.stream.applied();
        self.update_offset(self.stream.offset());
    }

    /// Temporarily moves the buffer of replicated commands out of this replica. Returns `None` if
    /// the link is not up.
    ///
    /// This lets the caller use the `Replica` while holding a command, because a command from
    /// [`Received::next_command`] borrows only the buffer. Return the buffer with
    /// [`Replica::take_back`] before the next call to `handle_bytes`.
    #[doc(hidden)]
    #[must_use]
    pub fn lend_received(&mut self) -> Option<Received> {
        if !matches!(self.phase, Phase::Streaming) {
            return None;
        }
        let mut spare = self.spare.take().unwrap_or_default();
        spare.copy_position(&self.stream);
        Some(Received(core::mem::replace(&mut self.stream, spare)))
    }

    /// Restores the buffer that [`Replica::lend_received`] moved out.
    #[doc(hidden)]
    pub fn take_back(&mut self, received: Received) {
        self.spare = Some(core::mem::replace(&mut self.stream, received.0));
        // The link may have closed between `lend_received` and this call. If so, drop the buffered
        // commands that were not applied.
        if !matches!(self.phase, Phase::Streaming) {
            self.stream.interrupt();
        }
    }

    /// Advances `stream` to the next command to apply. Returns `false` if there is none.
    fn find_command(&mut self, now: Now, stream: &mut Stream, scope: Scope) -> bool {
        // Besides its parts, a long transaction costs several buffers of this size.
        let part_len = self.config.buffer_len_max / 4;
        while matches!(self.phase, Phase::Streaming) && self.comparison.is_none() {
            debug_assert!(
                self.offset() <= stream.offset(),
                "the offset must not decrease, or a partial resync would apply commands twice"
            );
            match stream.advance(scope, part_len) {
                Ok(Advance::Command) => {
                    // Advance the replication offset past any PING or SELECT that preceded this
                    // command. Do not leave that to `applied`, which the caller may call much
                    // later.
                    self.update_offset(stream.offset());
                    return true;
                }
                Ok(Advance::Nothing) => {
                    self.update_offset(stream.offset());
                    return false;
                }
                Ok(Advance::GetAck) => {
                    // Reply to `REPLCONF GETACK` first, and mark it as applied afterwards. The
                    // acknowledged offset then excludes the bytes of the GETACK itself.
                    self.update_offset(stream.offset());
                    self.acknowledge();
                    stream.applied();
                }
                Ok(Advance::Comparison) => {
                    self.update_offset(stream.offset());
                    let message = stream.comparison.take();
                    self.comparison = message.filter(|_| self.announce_comparison);
                }
                Err(error) => self.handle_stream_error(now, error),
            }
        }
        false
    }

    /// Reports that the command from [`Replica::next_command`] cannot be applied because the data
    /// has diverged. The replica disconnects, discards its replication ID and offset, and starts a
    /// full resync after a backoff of up to [`ReplicaConfig::retry_delay_max`].
    pub fn command_failed(&mut self, now: Now) {
        if matches!(self.phase, Phase::Streaming) {
            self.history = None;
            self.disconnect(now, Some(DisconnectReason::NotApplicable));
        }
    }

    fn update_offset(&mut self, offset: ReplOffset) {
        if let Some(history) = &mut self.history {
            history.offset = offset;
        }
    }

    /// Returns the bytes of the replication stream that were processed since the last call. Forward
    /// them to sub-replicas with [`crate::Primary::feed_stream`].
    ///
    /// Call this after applying commands, and after each call to a `handle_*` method.
    #[must_use]
    pub fn poll_stream(&mut self) -> Option<Bytes> {
        let first = self.poll_stream_part()?.bytes;
        let Some(second) = self.poll_stream_part() else {
            return Some(first);
        };
        let mut all = [first, second.bytes].concat();
        while let Some(part) = self.poll_stream_part() {
            all.extend_from_slice(&part.bytes);
        }
        Some(all.into())
    }

    /// Like [`Replica::poll_stream`], but returns a long transaction in parts instead of copying it.
    /// Call this until it returns `None`.
    #[doc(hidden)]
    #[must_use]
    pub fn poll_stream_part(&mut self) -> Option<StreamPart> {
        self.stream.take_processed()
    }

    /// Returns the next bytes to send to the primary.
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<Bytes> {
        self.out.pop_front()
    }

    /// Returns the next pending event.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<ReplicaEvent> {
        self.events.pop_front()
    }

    /// Returns the deadline for the next call to [`Replica::handle_timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.phase {
            Phase::Stopped => None,
            Phase::Waiting(retry) => Some(retry),
            Phase::Loading { connected, .. } => connected.then_some(self.next_heartbeat),
            Phase::Receiving(_) | Phase::Streaming => {
                Some(self.next_heartbeat.min(self.io_deadline()))
            }
            _ => Some(self.io_deadline()),
        }
    }

    /// Processes expired timers. Early or repeated calls have no effect.
    pub fn handle_timeout(&mut self, now: Now) {
        match self.phase {
            Phase::Stopped => return,
            Phase::Waiting(retry) => {
                if retry <= now.instant {
                    self.last_io = now.instant;
                    self.phase = Phase::Connecting;
                    self.events.push_back(ReplicaEvent::Connect);
                }
                return;
            }
            _ => {}
        }
        if self.io_deadline() <= now.instant && !matches!(self.phase, Phase::Loading { .. }) {
            let reason = match self.phase {
                Phase::Connecting | Phase::Handshake(_) | Phase::AwaitingPsync => {
                    DisconnectReason::HandshakeTimeout
                }
                Phase::AwaitingConfirmation => DisconnectReason::PrimaryUnconfirmed,
                Phase::AwaitingPayload { .. } | Phase::Receiving(_) => {
                    DisconnectReason::PayloadTimeout
                }
                _ => DisconnectReason::Timeout,
            };
            self.disconnect(now, Some(reason));
        } else if self.next_heartbeat <= now.instant {
            self.send_heartbeat(now);
            self.stream.shrink();
        }
    }

    fn io_deadline(&self) -> Instant {
        match self.phase {
            Phase::Handshake(_) | Phase::AwaitingConfirmation => {
                self.last_io + self.config.handshake_timeout
            }
            _ => self.last_io + self.config.timeout,
        }
    }

    /// Sends the periodic ACK, or a keepalive newline during a full resync.
    fn send_heartbeat(&mut self, now: Now) {
        match self.phase {
            Phase::Streaming => self.acknowledge(),
            Phase::Receiving(_)
            | Phase::Loading {
                connected: true, ..
            } => self.send(b"\n".to_vec()),
            _ => return,
        }
        self.next_heartbeat = now.instant + self.config.ack_period;
    }

    /// Sends `REPLCONF ACK`, except after a plain SYNC, which provides no offset.
    fn acknowledge(&mut self) {
        let Some(history) = self.history else { return };
        debug_assert!(
            matches!(self.phase, Phase::Streaming),
            "until the link is up, the offset may belong to another primary's stream"
        );
        let mut ack = Vec::new();
        let offset = *self.sync.acked.insert(self.sync.limit(history.offset));
        write_ack(&mut ack, offset, self.fsynced);
        self.send(ack);
    }

    fn send(&mut self, bytes: Vec<u8>) {
        self.out.push_back(Bytes::from(bytes));
    }

    /// Closes the link permanently, for example when this node is promoted. [`Replica::history`]
    /// remains available.
    pub fn stop(&mut self) {
        if self.is_connected() {
            self.events
                .push_back(ReplicaEvent::Disconnect(DisconnectReason::Stopped));
        }
        self.phase = Phase::Stopped;
        self.stream.interrupt();
        self.out.clear();
    }

    fn is_connected(&self) -> bool {
        !matches!(
            self.phase,
            Phase::Stopped
                | Phase::Waiting(_)
                | Phase::Loading {
                    connected: false,
                    ..
                }
        )
    }

    /// Disconnects after a malformed replication stream and forces a full resync. A partial resync
    /// would deliver the same bytes and hit the same error.
    fn handle_stream_error(&mut self, now: Now, error: StreamError) {
        self.history = None;
        self.disconnect(now, Some(DisconnectReason::Stream(error)));
    }

    /// Closes the connection and schedules a reconnect. The delay depends on the situation:
    ///
    /// - There is no delay if the link was up and a partial resync is possible.
    /// - The delay grows exponentially if the primary's snapshot or stream was unusable, or if the
    ///   primary aborted the snapshot.
    /// - In all other cases, the delay is `retry_delay`.
    fn disconnect(&mut self, now: Now, reason: Option<DisconnectReason>) {
        let resumable = matches!(self.phase, Phase::Streaming) && self.history.is_some();
        let expects_snapshot = matches!(
            self.phase,
            Phase::AwaitingPayload { .. } | Phase::Receiving(_)
        );
        let (first, longest) = (self.config.retry_delay, self.config.retry_delay_max);
        let pause = match &reason {
            Some(reason) if reason.needs_backoff() => {
                self.backoff.pause(now.instant, first, longest)
            }
            None | Some(DisconnectReason::Aborted(_)) if expects_snapshot => {
                self.announce_fallback = true;
                let longest = self.config.aborted_retry_delay_max;
                self.abort_backoff.pause(now.instant, first, longest)
            }
            _ => first,
        };
        if self.is_connected()
            && let Some(reason) = reason
        {
            self.events.push_back(ReplicaEvent::Disconnect(reason));
        }
        if matches!(self.phase, Phase::Receiving(_)) {
            self.events.push_back(ReplicaEvent::SnapshotAborted);
        }
        if matches!(self.phase, Phase::Streaming) {
            self.down_since = Some(now.instant);
        }
        self.incoming = None;
        self.stream.interrupt();
        self.out.clear();
        if resumable {
            self.reconnect(now);
        } else {
            self.phase = Phase::Waiting(now.instant + pause);
        }
    }

    fn reconnect(&mut self, now: Now) {
        self.down_since.get_or_insert(now.instant);
        self.last_io = now.instant;
        self.stream.interrupt();
        self.phase = Phase::Connecting;
        self.events.push_back(ReplicaEvent::Connect);
    }
}
