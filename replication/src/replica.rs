//! `Replica`: the link to our primary, from the first PING to the stream of commands.
//!
//! The primary is not trusted: lines, ids, numbers and buffers are limited, and a stream that is none
//! ends the link and the history with it (asking for the same bytes again would loop).
//!
//! `handshake` has what is said before PSYNC is answered; a `Payload` finds the end of a snapshot, a `Stream` the commands that follow.

mod handshake;
mod payload;
mod backoff;
mod stream;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use shoal_slots::{Instant, NodeId, Now, ReplOffset};

use crate::config::ReplicaConfig;
use crate::error::{LineError, StreamError};
use crate::event::{DisconnectReason, History, ReplicaEvent};
use crate::psync::PayloadHeader;
use crate::replconf::write_ack;
use handshake::Answer;
use payload::Payload;
use backoff::Setbacks;
pub use stream::StreamCommand;
use stream::{Advance, Stream};

/// The link as INFO, ROLE and elections see it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LinkState {
    /// No connection.
    Down,
    /// A connection is being made, or its handshake runs.
    Connecting,
    /// A full synchronisation is under way.
    Syncing,
    /// The stream flows.
    Up,
}

/// Where the link is.
#[derive(Debug)]
enum Phase {
    /// For good.
    Stopped,
    /// Not connected; the next attempt is at this time.
    Waiting(Instant),
    /// The driver is connecting.
    Connecting,
    /// These answers of the handshake are still to come.
    Handshake(VecDeque<Answer>),
    /// PSYNC is withheld until the driver calls [`Replica::confirm_primary`].
    AwaitingConfirmation,
    /// PSYNC was sent.
    AwaitingPsync,
    /// The header of a payload is to come.
    AwaitingPayload {
        /// Plain SYNC: we do not know which history it is.
        plain: bool,
    },
    /// A payload is arriving.
    Receiving(Payload),
    /// The driver loads the payload.
    Loading {
        /// The primary sends nothing before we acknowledge.
        marked: bool,
        /// The connection is still there.
        connected: bool,
    },
    /// Commands.
    Streaming,
}

/// Commands that a [`Replica`] has received and lent: see [`Replica::lend_received`].
#[derive(Debug)]
pub struct Received(Box<Stream>);

impl Received {
    /// As [`Replica::next_command`], for the link that lent this.
    pub fn next_command(&mut self, link: &mut Replica, now: Now) -> Option<StreamCommand<'_>> {
        let found = link.find_command(now, &mut self.0);
        found.then(|| self.0.current())?
    }

    /// As [`Replica::applied`].
    pub fn applied(&mut self, link: &mut Replica) {
        self.0.applied();
        link.note_offset(self.0.offset());
    }
}

/// The replica's side of one replication link.
#[derive(Debug)]
pub struct Replica {
    config: ReplicaConfig,
    phase: Phase,
    /// What we can continue from.
    history: Option<History>,
    /// What the arriving snapshot belongs to.
    incoming: Option<History>,
    /// Offer our role with PSYNC (`FAILOVER`), until one is answered.
    hand_over: bool,
    /// AUTH and REPLCONF have been sent on this connection.
    introduced: bool,
    /// The cluster node that has to be at the other end, if any.
    expected: Option<NodeId>,
    /// The server on this connection has reported the expected node ID.
    identified: bool,
    /// The beginning of a line.
    partial: BytesMut,
    stream: Box<Stream>,
    /// Stands in for the stream while that is lent.
    spare: Option<Box<Stream>>,
    fsynced: Option<ReplOffset>,
    /// When something was last received.
    last_io: Instant,
    down_since: Option<Instant>,
    setbacks: Setbacks,
    /// When the next ACK or newline is due.
    next_beat: Instant,
    out: VecDeque<Bytes>,
    events: VecDeque<ReplicaEvent>,
}

impl Replica {
    /// A link to a primary, with what we can continue from: our own history if we were a primary, that of
    /// the former primary if we were a replica, none if our data is nothing to build on. Connects at once.
    #[must_use]
    pub fn new(config: ReplicaConfig, history: Option<History>, now: Now) -> Self {
        let mut replica = Self {
            config,
            phase: Phase::Connecting,
            history,
            incoming: None,
            hand_over: false,
            introduced: false,
            expected: None,
            identified: false,
            partial: BytesMut::new(),
            stream: Box::default(),
            spare: None,
            fsynced: None,
            last_io: now.instant,
            down_since: None,
            setbacks: Setbacks::default(),
            next_beat: now.instant,
            out: VecDeque::new(),
            events: VecDeque::new(),
        };
        replica.events.push_back(ReplicaEvent::Connect);
        replica
    }

    /// Offers our role to the other side with every PSYNC until one is answered (`FAILOVER`, outside of
    /// cluster mode). An answer that is no synchronisation ends the attempt with
    /// [`DisconnectReason::HandOverRefused`]; no plain `SYNC` follows it.
    pub fn hand_over(&mut self) {
        self.hand_over = true;
    }

    /// The database that the stream has selected, when it was saved with the data (`repl-stream-db`).
    pub fn select_db(&mut self, db: u32) {
        self.stream.select(db);
    }

    /// The database that the stream has selected.
    #[must_use]
    pub const fn selected_db(&self) -> u32 {
        self.stream.selected()
    }

    /// The settings, to change them (`CONFIG SET`). Most apply from the next connection on.
    pub fn config_mut(&mut self) -> &mut ReplicaConfig {
        &mut self.config
    }

    /// Where the link is.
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

    /// Whether the two sides are still introducing themselves, up to the answer to PSYNC.
    #[must_use]
    pub const fn is_in_handshake(&self) -> bool {
        matches!(
            self.phase,
            Phase::Handshake(_) | Phase::AwaitingConfirmation | Phase::AwaitingPsync
        )
    }

    /// When something was last received from the primary.
    #[must_use]
    pub const fn last_io(&self) -> Instant {
        self.last_io
    }

    /// Since when the stream does not flow; `None` while it does, and if it never did: then it is not known how old our data is,
    /// or whether it is our primary's at all.
    #[must_use]
    pub const fn down_since(&self) -> Option<Instant> {
        self.down_since
    }

    /// What we could continue from: the processed offset of our history. `None` before the first full
    /// synchronisation, and during any from [`Replica::discard_history`] on.
    #[must_use]
    pub const fn history(&self) -> Option<History> {
        self.history
    }

    /// The processed offset; 0 before the first synchronisation.
    #[must_use]
    pub fn offset(&self) -> ReplOffset {
        self.history.map_or(ReplOffset(0), |history| history.offset)
    }

    /// As [`Replica::offset`], with what was received and waits to be applied.
    #[must_use]
    pub fn received_offset(&self) -> ReplOffset {
        let waiting = match self.phase {
            Phase::Streaming => self.stream.buffered() as u64,
            _ => 0,
        };
        ReplOffset(self.offset().0 + waiting)
    }

    /// The data that belongs to our history is about to be replaced by a snapshot, and with it goes what
    /// could be continued from. Until then a transfer that breaks costs nothing but time.
    pub const fn discard_history(&mut self) {
        self.history = None;
        self.down_since = None;
    }

    /// The stream flowed until then over another link, to the former primary of our data.
    pub const fn set_down_since(&mut self, since: Instant) {
        self.down_since = Some(since);
    }

    /// What of the stream is on our own disk, reported as `FACK` (7.2 and later, with an AOF).
    pub fn set_fsynced(&mut self, offset: Option<ReplOffset>) {
        self.fsynced = offset;
    }

    /// The connection that [`ReplicaEvent::Connect`] asked for is there.
    pub fn handle_connected(&mut self, now: Now) {
        if matches!(self.phase, Phase::Connecting) {
            self.last_io = now.instant;
            self.begin_handshake();
        }
    }

    /// The connection is gone, or could not be made.
    pub fn handle_closed(&mut self, now: Now) {
        match &mut self.phase {
            Phase::Stopped | Phase::Waiting(_) => {}
            // What is being loaded is complete; it is worth continuing from.
            Phase::Loading { connected, .. } => *connected = false,
            _ => self.leave(now, None),
        }
    }

    /// Takes what was received: all of it, whatever is understood of it now.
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
        while !bytes.is_empty() && self.take_some(now, &mut bytes) {}
        // Nothing left is still a share of the memory that all of it was in.
        self.partial = if bytes.is_empty() {
            BytesMut::new()
        } else {
            bytes
        };
    }

    /// Whether more should be read from the socket. Not while a megabyte waits that the driver has
    /// still to apply: the kernel's buffers then slow the primary down.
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

    /// Consumes something of `input`; false if nothing can be done with what is there.
    fn take_some(&mut self, now: Now, input: &mut BytesMut) -> bool {
        match self.phase {
            Phase::Handshake(_) | Phase::AwaitingPsync | Phase::AwaitingPayload { .. } => {
                match self.take_line(input) {
                    Ok(Some(line)) => {
                        self.handle_line(now, line);
                        true
                    }
                    Ok(None) => false,
                    Err(error) => {
                        self.leave(now, Some(DisconnectReason::Line(error)));
                        false
                    }
                }
            }
            Phase::AwaitingConfirmation => {
                // Every request has been answered, so these bytes violate the protocol.
                self.leave(now, Some(DisconnectReason::Line(LineError::Unexpected)));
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
                // Late bytes of a connection that we have left.
                input.clear();
                false
            }
        }
    }

    /// One line without its end, if it is whole.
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
            Phase::Handshake(_) => self.handle_answer(now, line),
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
                return self.leave(now, Some(DisconnectReason::Aborted(line)));
            }
            Err(error) => return self.leave(now, Some(DisconnectReason::Line(error))),
        };
        if plain {
            self.incoming = None;
            self.events
                .push_back(ReplicaEvent::FullSync { history: None });
        }
        let history = self.incoming;
        self.events
            .push_back(ReplicaEvent::SnapshotStart { len, history });
        self.next_beat = now.instant + self.config.ack_period;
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

    /// The snapshot is loaded: its history is ours now, and the stream goes on from there. Call
    /// [`crate::Primary::adopt`] with [`Replica::history`], or after a plain `SYNC`, which leaves none,
    /// [`crate::Primary::adopt_unnamed`].
    pub fn snapshot_loaded(&mut self, now: Now, stream_db: Option<u32>) {
        let Phase::Loading { marked, connected } = self.phase else {
            return;
        };
        self.history = self.incoming.take();
        self.stream.restart(self.offset());
        self.stream.select(stream_db.unwrap_or(0));
        if !connected {
            self.reconnect(now);
            return;
        }
        self.go_streaming(now);
        if marked {
            self.acknowledge();
        }
    }

    /// The snapshot could not be loaded: everything starts again, from what there is to continue from if it was not
    /// [discarded](Replica::discard_history). The pauses before that grow up to [`ReplicaConfig::retry_delay_max`].
    pub fn snapshot_failed(&mut self, now: Now) {
        if matches!(self.phase, Phase::Loading { .. } | Phase::Receiving(_)) {
            self.leave(now, Some(DisconnectReason::LoadFailed));
        }
    }

    fn go_streaming(&mut self, now: Now) {
        self.phase = Phase::Streaming;
        self.down_since = None;
        self.setbacks.stream_flows(now.instant);
        self.next_beat = now.instant + self.config.ack_period;
        self.events.push_back(ReplicaEvent::LinkUp);
    }

    /// The next command to apply, whole transactions at a time: what stands between MULTI and EXEC is
    /// given out once EXEC has arrived, so nothing is half applied when the link breaks. Call
    /// [`Replica::applied`] after each; until then the same one is returned.
    ///
    /// PING, SELECT, MULTI, EXEC and REPLCONF are dealt with here and never returned.
    pub fn next_command(&mut self, now: Now) -> Option<StreamCommand<'_>> {
        let mut received = self.lend_received()?;
        let found = self.find_command(now, &mut received.0);
        self.take_back(received);
        found.then(|| self.stream.current())?
    }

    /// The command that [`Replica::next_command`] returned has been applied.
    pub fn applied(&mut self) {
        self.stream.applied();
        self.note_offset(self.stream.offset());
    }

    /// Lends what was received of a stream that flows, so that a driver can ask the link about itself while it applies a
    /// command: use [`Received::next_command`], and give it back with [`Replica::take_back`] before new bytes come.
    #[must_use]
    pub fn lend_received(&mut self) -> Option<Received> {
        if !matches!(self.phase, Phase::Streaming) {
            return None;
        }
        let mut spare = self.spare.take().unwrap_or_default();
        spare.stand_in_for(&self.stream);
        Some(Received(core::mem::replace(&mut self.stream, spare)))
    }

    /// Ends what [`Replica::lend_received`] began.
    pub fn take_back(&mut self, received: Received) {
        self.spare = Some(core::mem::replace(&mut self.stream, received.0));
        // The link may have ended meanwhile.
        if !matches!(self.phase, Phase::Streaming) {
            self.stream.interrupt();
        }
    }

    /// Whether `stream` now stands at a command to apply.
    fn find_command(&mut self, now: Now, stream: &mut Stream) -> bool {
        while matches!(self.phase, Phase::Streaming) {
            match stream.advance() {
                Ok(Advance::Command) => {
                    // The driver may postpone the command, so count the bytes before it now.
                    self.note_offset(stream.offset());
                    return true;
                }
                Ok(Advance::Nothing) => {
                    self.note_offset(stream.offset());
                    return false;
                }
                Ok(Advance::GetAck) => {
                    // The answer counts what was processed before the question.
                    self.note_offset(stream.offset());
                    self.acknowledge();
                    stream.applied();
                }
                Err(error) => self.lose_stream(now, error),
            }
        }
        false
    }

    /// The command that [`Replica::next_command`] returned cannot be applied: our data is not that of the primary any more.
    /// The link ends, there is nothing to continue from, and after a pause that grows each time, up to
    /// [`ReplicaConfig::retry_delay_max`], everything is copied anew.
    pub fn refuse(&mut self, now: Now) {
        if matches!(self.phase, Phase::Streaming) {
            self.history = None;
            self.leave(now, Some(DisconnectReason::NotApplicable));
        }
    }

    fn note_offset(&mut self, offset: ReplOffset) {
        if let Some(history) = &mut self.history {
            history.offset = offset;
        }
    }

    /// Bytes of the stream that were processed since the last call, for [`crate::Primary::feed_stream`]:
    /// sub-replicas get them unchanged. Ask after applying, and after every `handle_*`.
    #[must_use]
    pub fn poll_stream(&mut self) -> Option<Bytes> {
        self.stream.take_processed()
    }

    /// Bytes to send to the primary, in order.
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<Bytes> {
        self.out.pop_front()
    }

    /// The next thing that happened, in order.
    #[must_use]
    pub fn poll_event(&mut self) -> Option<ReplicaEvent> {
        self.events.pop_front()
    }

    /// When to call [`Replica::handle_timeout`] next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        match self.phase {
            Phase::Stopped => None,
            Phase::Waiting(retry) => Some(retry),
            Phase::Loading { connected, .. } => connected.then_some(self.next_beat),
            Phase::Receiving(_) | Phase::Streaming => {
                Some(self.next_beat.min(self.silence_deadline()))
            }
            _ => Some(self.silence_deadline()),
        }
    }

    /// Does what is due. Calling early or repeatedly changes nothing.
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
        if self.silence_deadline() <= now.instant && !matches!(self.phase, Phase::Loading { .. }) {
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
            self.leave(now, Some(reason));
        } else if self.next_beat <= now.instant {
            self.beat(now);
        }
    }

    fn silence_deadline(&self) -> Instant {
        match self.phase {
            Phase::Handshake(_) | Phase::AwaitingConfirmation => {
                self.last_io + self.config.handshake_timeout
            }
            _ => self.last_io + self.config.timeout,
        }
    }

    /// Once per second: where we are, or that we are still there.
    fn beat(&mut self, now: Now) {
        match self.phase {
            Phase::Streaming => self.acknowledge(),
            Phase::Receiving(_)
            | Phase::Loading {
                connected: true, ..
            } => self.send(b"\n".to_vec()),
            _ => return,
        }
        self.next_beat = now.instant + self.config.ack_period;
    }

    /// Tells the primary how far we are. After a plain SYNC there is nothing to tell.
    fn acknowledge(&mut self) {
        let Some(history) = self.history else { return };
        let mut ack = Vec::new();
        write_ack(&mut ack, history.offset, self.fsynced);
        self.send(ack);
    }

    fn send(&mut self, bytes: Vec<u8>) {
        self.out.push_back(Bytes::from(bytes));
    }

    /// Ends the link for good (promotion, another primary). [`Replica::history`] stays readable.
    pub fn stop(&mut self) {
        if self.is_connected() {
            self.events
                .push_back(ReplicaEvent::Disconnect(DisconnectReason::Stopped));
        }
        self.phase = Phase::Stopped;
        self.stream.interrupt();
        self.out.clear();
    }

    /// Whether the driver has, or is making, a connection.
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

    /// The stream is not one: what follows cannot be understood, today or after a reconnection.
    fn lose_stream(&mut self, now: Now, error: StreamError) {
        self.history = None;
        self.leave(now, Some(DisconnectReason::Stream(error)));
    }

    /// Ends the connection, for a reason of ours or because it is gone. A stream that flowed is looked
    /// for again at once; everything else waits a little, and longer each time if a copy came to nothing.
    fn leave(&mut self, now: Now, reason: Option<DisconnectReason>) {
        let flowed = matches!(self.phase, Phase::Streaming) && self.history.is_some();
        let (first, longest) = (self.config.retry_delay, self.config.retry_delay_max);
        let pause = match &reason {
            Some(reason) if reason.spoils_copy() => {
                self.setbacks.pause(now.instant, first, longest)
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
        if flowed {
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
