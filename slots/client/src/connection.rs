//! One connection: its buffers, its handshake, and the matching of replies to requests.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Version};
use shoal_slots::{Address, Instant};

use crate::assembly::{Assembly, Outcome};
use crate::confirmation::{Batch, Confirmation};
use crate::outbox::{IDLE_CAPACITY, Outbox};
use crate::rejection::{Rejection, error_text};
use crate::request::encode;
use crate::scripts::{Scripts, encode_check};
use crate::shape::Shape;
use crate::{Cause, Config, Request, RequestId};

/// The time after which an unused [`Role::Spare`] connection is closed.
const SPARE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Connection {
    address: Address,
    pub(crate) role: Role,
    /// Whether the pool lists the connection as writable.
    pub(crate) is_listed: bool,
    /// Whether the connection gets no new users, and is closed once it is idle.
    pub(crate) is_retired: bool,
    pub(crate) opened_at: Instant,
    /// The time of the last write.
    pub(crate) written_at: Instant,
    outbox: Outbox,
    /// The offset at which the handshake commands end.
    handshake_end: u64,
    has_written: bool,
    input: BytesMut,
    /// The most bytes that the allocation of `input` has held. Its capacity omits decoded bytes.
    input_peak: usize,
    decoder: Decoder,
    /// The number of bytes received since the end of the last complete frame.
    partial_bytes: usize,
    is_reply_too_long: bool,
    /// The exchanges that await their replies, oldest first. The oldest is never withdrawn.
    exchanges: VecDeque<Exchange>,
    assembly: Assembly,
    batch: Batch,
    pub(crate) scripts: Scripts,
    last_progress: Instant,
    /// The last time at which the connection was reported as late.
    reported_late: Instant,
    /// The last time at which the response timeout was waived for a patient request.
    extended_at: Instant,
    /// The time at which the slot map first showed that the silent node has been replaced.
    replaced_at: Option<Instant>,
}

/// The requests that may use a connection.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Role {
    /// All ordinary requests for the node.
    Shared,
    /// All confirmed requests for the node, whose WAIT would delay the ordinary ones.
    Confirming,
    /// One blocking request or one WATCH. After an ASK redirection of WATCH, `asking` is set and
    /// ASKING precedes every request.
    Reserved { asking: bool },
    /// None, until the connection is reserved again.
    Spare,
}

/// A request, or a command of the client itself, that is queued or written on a connection.
struct Exchange {
    origin: Origin,
    shape: Shape,
    /// Whether the reply to a preceding ASKING is still to come.
    asking: bool,
    /// The offset of the first byte in the outbox.
    start: u64,
    blocks_for: Option<Duration>,
}

impl Exchange {
    /// Returns the exchange for a command of the client itself.
    const fn own(origin: Origin, start: u64) -> Self {
        Self {
            origin,
            shape: Shape::Command,
            asking: false,
            start,
            blocks_for: None,
        }
    }
}

/// The sender of a command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Origin {
    Handshake,
    /// The query for the slot map.
    Refresh,
    /// The query for the cluster state of a node whose slot map is in doubt.
    StateCheck,
    /// The query for the role of a standalone server.
    RoleCheck,
    /// The transaction that shows whether scripts can be called by their digest.
    ScriptTrial,
    /// The WAIT for the connection's [`Batch`].
    Wait,
    /// A command whose reply does not matter, such as the UNWATCH that ends a reservation.
    Ignored,
    Request(RequestId),
    /// A request that will not be written, and gets no reply.
    Withdrawn,
}

/// A complete message from a node.
pub(crate) enum Incoming {
    Push(Frame),
    Outcome(Origin, Outcome),
}

impl Connection {
    /// Creates a connection with the handshake commands in its output.
    pub(crate) fn new(now: Instant, address: Address, role: Role, config: &Config) -> Self {
        let mut connection = Self {
            address,
            role,
            is_listed: false,
            is_retired: false,
            opened_at: now,
            written_at: now,
            outbox: Outbox::default(),
            handshake_end: 0,
            has_written: false,
            input: BytesMut::new(),
            input_peak: 0,
            decoder: Decoder::new(config.limits),
            partial_bytes: 0,
            is_reply_too_long: false,
            exchanges: VecDeque::new(),
            assembly: Assembly::default(),
            batch: Batch::default(),
            scripts: Scripts::default(),
            last_progress: now,
            reported_late: now,
            extended_at: now,
            replaced_at: None,
        };
        let mut send = |args: &[&[u8]]| connection.send_command(now, Origin::Handshake, args);
        if let Some(credentials) = &config.credentials {
            send(&credentials.auth_args());
        }
        if config.protocol == Version::Resp3 {
            send(&[b"HELLO", b"3"]);
        }
        if config.announce_cluster_capability {
            send(&[b"CLIENT", b"CAPA", b"cluster"]);
        }
        if config.database != 0 {
            send(&[b"SELECT", config.database.to_string().as_bytes()]);
        }
        if config.read_from_replicas && !config.standalone {
            send(&[b"READONLY"]);
        }
        connection.handshake_end = connection.outbox.end();
        connection
    }

    pub(crate) const fn address(&self) -> &Address {
        &self.address
    }

    /// Queues a command of the client itself.
    pub(crate) fn send_command(&mut self, now: Instant, origin: Origin, args: &[&[u8]]) {
        self.begin(now, Exchange::own(origin, self.outbox.end()));
        encode(args, self.outbox.buffer());
    }

    /// Adds an answered write to the batch, and queues the WAIT if the write is the first.
    pub(crate) fn confirm(&mut self, now: Instant, id: RequestId) {
        if self.batch.requests.is_empty() {
            let wait = core::mem::take(&mut self.batch.next);
            let exchange = Exchange {
                blocks_for: Some(wait.timeout()),
                ..Exchange::own(Origin::Wait, self.outbox.end())
            };
            self.begin(now, exchange);
            encode(&wait.command(), self.outbox.buffer());
            self.batch.end = self.outbox.end();
        }
        self.batch.requests.push(id);
    }

    /// Returns the requests of the batch, if the node has nothing else to answer before its WAIT.
    pub(crate) fn waiting_batch(&self) -> Option<&[RequestId]> {
        let is_next = self.exchanges.front()?.origin == Origin::Wait;
        is_next.then_some(&self.batch.requests)
    }

    /// Returns the requests of the batch, whose WAIT has ended.
    pub(crate) fn take_batch(&mut self) -> Vec<RequestId> {
        core::mem::take(&mut self.batch.requests)
    }

    /// Queues a request, preceded by ASKING if `asking` is set. Returns the offset of its start.
    pub(crate) fn send(
        &mut self,
        now: Instant,
        id: RequestId,
        request: &Request,
        asking: bool,
    ) -> u64 {
        if let Some(wait) = request.wait() {
            // Earlier writes may have ended without a WAIT, for example with an error reply.
            if self.exchanges.is_empty() {
                self.batch.next = Confirmation::default();
            }
            self.batch.next = self.batch.next.max(wait);
        }
        let (shape, bytes) = match request.by_digest.as_deref() {
            Some(call) if self.scripts.may_send(call) => (Shape::CheckedScript, &call.bytes),
            Some(call) if self.scripts.begin_trial() => {
                let exchange = Exchange {
                    shape: Shape::Transaction { commands: 1 },
                    ..Exchange::own(Origin::ScriptTrial, self.outbox.end())
                };
                self.begin(now, exchange);
                encode_check(&call.digest, &[""; 0], self.outbox.buffer());
                (request.shape, &request.bytes)
            }
            _ => (request.shape, &request.bytes),
        };
        let start = self.outbox.end();
        let asking = asking || self.role == Role::Reserved { asking: true };
        let exchange = Exchange {
            origin: Origin::Request(id),
            shape,
            asking,
            start,
            blocks_for: request.blocks_for,
        };
        self.begin(now, exchange);
        if asking {
            encode(&["ASKING"], self.outbox.buffer());
        }
        self.outbox.buffer().extend_from_slice(bytes);
        start
    }

    fn begin(&mut self, now: Instant, exchange: Exchange) {
        if !self.is_waiting() {
            self.note_progress(now);
        }
        self.exchanges.push_back(exchange);
    }

    /// Withdraws the request that starts at the offset `start`. Returns `false` if it is too late.
    pub(crate) fn withdraw(&mut self, start: u64, config: &Config) -> bool {
        // A withdrawn exchange can stay in the queue, but no longer counts toward any other limit.
        if start < self.outbox.position() || self.exchanges.len() / 2 > config.max_requests {
            return false;
        }
        let found = self.exchanges.binary_search_by_key(&start, |it| it.start);
        let Ok(index) = found else { return false };
        let next = self.exchanges.get(index + 1);
        let end = next.map_or(self.outbox.end(), |next| next.start);
        self.outbox.withdraw(start..end);
        self.exchanges[index].origin = Origin::Withdrawn;
        self.drop_withdrawn();
        true
    }

    fn drop_withdrawn(&mut self) {
        let is_withdrawn = |exchange: &mut Exchange| exchange.origin == Origin::Withdrawn;
        while self.exchanges.pop_front_if(is_withdrawn).is_some() {}
    }

    /// Returns the bytes to write. Requests are withheld until the handshake has succeeded, because
    /// they would otherwise run as the wrong user or in the wrong database if it fails.
    pub(crate) fn output(&self) -> &[u8] {
        self.outbox.unwritten(match self.is_in_handshake() {
            true => self.handshake_end,
            false if !self.batch.requests.is_empty() => self.batch.end,
            false => u64::MAX,
        })
    }

    /// Removes up to `len` bytes from the output.
    pub(crate) fn advance_output(&mut self, now: Instant, len: usize) {
        let len = len.min(self.output().len());
        // Only the oldest exchange counts as progress. The kernel accepts later requests even if
        // the node has stopped responding.
        let second = self.exchanges.get(1);
        if len > 0 && second.is_none_or(|second| self.outbox.position() < second.start) {
            self.note_progress(now);
        }
        if len > 0 {
            (self.has_written, self.written_at) = (true, now);
        }
        self.outbox.advance(len);
    }

    pub(crate) fn receive(&mut self, now: Instant, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.input.extend_from_slice(bytes);
            self.input_peak = self.input_peak.max(self.input.len());
            self.partial_bytes = self.partial_bytes.saturating_add(bytes.len());
            self.note_progress(now);
        }
    }

    const fn note_progress(&mut self, now: Instant) {
        (self.last_progress, self.replaced_at) = (now, None);
    }

    /// Returns the next complete message. After an error, the connection must be closed.
    pub(crate) fn poll_incoming(&mut self, config: &Config) -> Result<Option<Incoming>, Cause> {
        while let Some(frame) = self.decode(config)? {
            if let Frame::Push(_) = frame.value() {
                return Ok(Some(Incoming::Push(frame)));
            }
            let (oldest, written) = (self.exchanges.front_mut(), self.outbox.position());
            let Some(exchange) = oldest.filter(|exchange| exchange.start < written) else {
                // A server that has reached `maxclients` sends an error without being asked.
                let text = format!("unsolicited reply {}", error_text(&frame));
                return Err(Cause::BadReply(
                    self.address.clone(),
                    text.trim_end().into(),
                ));
            };
            // If ASKING fails, the node redirects or rejects the request that follows it.
            if core::mem::take(&mut exchange.asking) {
                continue;
            }
            let origin = exchange.origin;
            if let (Origin::Handshake, Some(error)) = (origin, frame.as_error()) {
                let (address, text) = (self.address.clone(), error_text(&frame));
                return Err(match Rejection::parse(error) {
                    Some(_) => Cause::Rejected(address, text),
                    None => Cause::Handshake(address, text),
                });
            }
            if let Some(outcome) = self.assembly.add(exchange.shape, frame, &self.address) {
                match (origin, exchange.shape) {
                    (Origin::ScriptTrial, _) => self.scripts.end_trial(&outcome),
                    (_, Shape::CheckedScript) => self.scripts.end_call(&outcome),
                    _ => {}
                }
                self.exchanges.pop_front();
                self.drop_withdrawn();
                return Ok(Some(Incoming::Outcome(origin, outcome)));
            }
        }
        Ok(None)
    }

    fn decode(&mut self, config: &Config) -> Result<Option<Frame>, Cause> {
        match self.decoder.decode(&mut self.input) {
            Ok(Some(frame)) => {
                self.partial_bytes = self.input.len();
                Ok(Some(frame))
            }
            Ok(None) if self.partial_bytes > config.max_reply_bytes => {
                self.is_reply_too_long = true;
                let text = format!("reply exceeds {} bytes", config.max_reply_bytes);
                Err(Cause::BadReply(self.address.clone(), text))
            }
            Ok(None) => {
                if self.input_peak > IDLE_CAPACITY.max(4 * self.input.len()) {
                    (self.input, self.input_peak) = (self.input[..].into(), self.input.len());
                }
                Ok(None)
            }
            Err(error) => Err(Cause::Decode(self.address.clone(), error)),
        }
    }

    /// Returns the time at which the connection must be retired because of its age, if any.
    pub(crate) fn retires_at(&self, config: &Config) -> Option<Instant> {
        let age = config.max_connection_age.filter(|_| !self.is_retired)?;
        Some(self.opened_at + age.max(Duration::from_secs(1)))
    }

    /// Returns the time at which the connection times out, if any.
    pub(crate) fn deadline(&self, config: &Config) -> Option<Instant> {
        if !self.is_waiting() {
            return match self.role {
                Role::Reserved { .. } => None,
                _ if self.is_retired => Some(self.last_progress),
                Role::Spare => Some(self.last_progress + SPARE_TIMEOUT),
                Role::Shared | Role::Confirming => None,
            };
        }
        let timeout = match self.is_established() {
            true => config.response_timeout,
            false => config.connect_timeout,
        };
        let start = self.last_progress.max(self.extended_at);
        let deadline = start + timeout + self.blocks_for().unwrap_or_default();
        // A primary that has stepped down in good order answers within the extra time.
        let given_up = self.replaced_at.map(|at| at + config.late_after);
        Some(given_up.map_or(deadline, |at| at.min(deadline)))
    }

    /// Returns the time for which the node has been silent, if a request may wait longer than
    /// [`Self::deadline`].
    pub(crate) fn tolerable_silence(&self, now: Instant) -> Option<Duration> {
        (self.is_established() && self.replaced_at.is_none()).then(|| now.since(self.last_progress))
    }

    /// Starts the response timeout again.
    pub(crate) const fn extend(&mut self, now: Instant) {
        self.extended_at = now;
    }

    /// Returns the reason to report when [`Self::deadline`] has passed.
    pub(crate) fn timeout_cause(&self) -> Cause {
        match self.replaced_at {
            Some(_) => Cause::Replaced(self.address.clone()),
            None => Cause::Timeout(self.address.clone()),
        }
    }

    /// Returns the next time at which to report the connection as late, if it stays silent.
    pub(crate) fn late_at(&self, config: &Config) -> Option<Instant> {
        let interval = config.late_after.max(Duration::from_millis(1));
        let due = self.last_progress + self.blocks_for().unwrap_or_default();
        let can_be_late = self.is_waiting() && !self.is_blocked();
        can_be_late.then(|| due.max(self.reported_late) + interval)
    }

    pub(crate) const fn report_late(&mut self, now: Instant) {
        self.reported_late = now;
    }

    /// Returns the requests that await their replies, if the node has been silent for long.
    pub(crate) fn stalled_requests(
        &self,
        now: Instant,
        config: &Config,
    ) -> impl Iterator<Item = RequestId> {
        let is_silent = self.last_progress + config.late_after <= now;
        self.requests().take_while(move |_| is_silent)
    }

    /// Returns the requests that await their confirmations or replies, oldest first.
    pub(crate) fn requests(&self) -> impl Iterator<Item = RequestId> {
        let unanswered = self.exchanges.iter().filter_map(|it| match it.origin {
            Origin::Request(id) => Some(id),
            _ => None,
        });
        self.batch.requests.iter().copied().chain(unanswered)
    }

    /// Records whether the slot map shows that the node has been replaced.
    pub(crate) fn set_replaced(&mut self, now: Instant, is_replaced: bool) {
        self.replaced_at = is_replaced.then(|| self.replaced_at.unwrap_or(now));
    }

    /// Returns whether the node is executing a blocking request.
    pub(crate) fn is_blocked(&self) -> bool {
        self.blocks_for().is_some() && self.role != Role::Confirming
    }

    /// Returns the timeout of the blocking command that the node is executing, if any.
    fn blocks_for(&self) -> Option<Duration> {
        let oldest = self.exchanges.front().filter(|_| self.has_written)?;
        oldest.blocks_for
    }

    /// Returns the time of the last activity, or `None` if the connection is in use.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        let is_reserved = matches!(self.role, Role::Reserved { .. });
        (self.exchanges.is_empty() && !is_reserved).then_some(self.last_progress)
    }

    /// Returns the outcome of each unanswered exchange of a failed connection, oldest first.
    pub(crate) fn abort(self, cause: &Cause) -> impl Iterator<Item = (Origin, Outcome)> {
        let (written, mut is_too_long) = (self.outbox.position(), self.is_reply_too_long);
        self.exchanges.into_iter().map(move |exchange| {
            let outcome = match exchange.start < written {
                true if core::mem::take(&mut is_too_long) => Outcome::TooLong(cause.clone()),
                true => Outcome::Lost(cause.clone()),
                false => Outcome::Unsent(cause.clone()),
            };
            (exchange.origin, outcome)
        })
    }

    /// Returns whether the client is waiting for the node. A connection whose requests were all
    /// withdrawn before it opened still counts, or short timeouts would hide an unreachable node.
    fn is_waiting(&self) -> bool {
        !self.exchanges.is_empty() || (!self.has_written && self.outbox.position() > 0)
    }

    fn is_established(&self) -> bool {
        self.has_written && !self.is_in_handshake()
    }

    fn is_in_handshake(&self) -> bool {
        let oldest = self.exchanges.front();
        oldest.is_some_and(|exchange| exchange.origin == Origin::Handshake)
    }
}
