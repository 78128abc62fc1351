//! One connection: its buffers, its handshake, and the matching of replies to requests.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::ToString;
use core::time::Duration;

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Version};
use shoal_slots::{Address, Instant};

use crate::assembly::{Assembly, Outcome};
use crate::outbox::Outbox;
use crate::rejection::{Rejection, error_text};
use crate::request::{Shape, encode};
use crate::{Cause, Config, Request, RequestId};

/// The time after which an unused [`Role::Spare`] connection is closed.
const SPARE_TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Connection {
    address: Address,
    pub(crate) role: Role,
    /// Whether the pool lists the connection as writable.
    pub(crate) is_listed: bool,
    outbox: Outbox,
    /// The offset at which the handshake commands end.
    handshake_end: u64,
    has_written: bool,
    input: BytesMut,
    decoder: Decoder,
    /// The number of bytes received since the end of the last complete frame.
    partial_bytes: usize,
    is_reply_too_long: bool,
    /// The exchanges that await their replies, oldest first. The oldest is never withdrawn.
    exchanges: VecDeque<Exchange>,
    assembly: Assembly,
    last_progress: Instant,
    /// The last time at which the connection was reported as late.
    reported_late: Instant,
    /// The time at which the slot map first showed that the silent node has been replaced.
    replaced_at: Option<Instant>,
}

/// The requests that may use a connection.
#[derive(Clone, Copy, Eq, PartialEq)]
pub(crate) enum Role {
    /// All ordinary requests for the node.
    Shared,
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

/// The sender of a command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Origin {
    Handshake,
    Refresh,
    /// The UNWATCH that ends a reservation.
    Release,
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
            outbox: Outbox::default(),
            handshake_end: 0,
            has_written: false,
            input: BytesMut::new(),
            decoder: Decoder::new(config.limits),
            partial_bytes: 0,
            is_reply_too_long: false,
            exchanges: VecDeque::new(),
            assembly: Assembly::default(),
            last_progress: now,
            reported_late: now,
            replaced_at: None,
        };
        let mut send = |args: &[&[u8]]| connection.send_command(now, Origin::Handshake, args);
        if let Some(credentials) = &config.credentials {
            match &credentials.user {
                Some(user) => send(&[b"AUTH", user.as_bytes(), &credentials.password]),
                None => send(&[b"AUTH", &credentials.password]),
            }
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
        if config.read_from_replicas {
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
        let exchange = Exchange {
            origin,
            shape: Shape::Command,
            asking: false,
            start: self.outbox.end(),
            blocks_for: None,
        };
        self.begin(now, exchange);
        encode(args, self.outbox.buffer());
    }

    /// Queues a request, preceded by ASKING if `asking` is set. Returns the offset of its start.
    pub(crate) fn send(
        &mut self,
        now: Instant,
        id: RequestId,
        request: &Request,
        asking: bool,
    ) -> u64 {
        let start = self.outbox.end();
        let asking = asking || self.role == Role::Reserved { asking: true };
        let exchange = Exchange {
            origin: Origin::Request(id),
            shape: request.shape,
            asking,
            start,
            blocks_for: request.blocks_for,
        };
        self.begin(now, exchange);
        if asking {
            encode(&["ASKING"], self.outbox.buffer());
        }
        self.outbox.buffer().extend_from_slice(&request.bytes);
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
        // Withdrawn bytes stay in the outbox, but no longer count toward any other limit.
        let backlog = self.outbox.end() - self.outbox.position();
        if start < self.outbox.position() || backlog / 2 > config.max_request_bytes as u64 {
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
        self.has_written |= len > 0;
        self.outbox.advance(len);
    }

    pub(crate) fn receive(&mut self, now: Instant, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.input.extend_from_slice(bytes);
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
            Ok(None) => Ok(None),
            Err(error) => Err(Cause::Decode(self.address.clone(), error)),
        }
    }

    /// Returns the time at which the connection times out, if any.
    pub(crate) fn deadline(&self, config: &Config) -> Option<Instant> {
        if !self.is_waiting() {
            return (self.role == Role::Spare).then(|| self.last_progress + SPARE_TIMEOUT);
        }
        let timeout = match !self.has_written || self.is_in_handshake() {
            true => config.connect_timeout,
            false => config.response_timeout,
        };
        let deadline = self.last_progress + timeout + self.blocks_for().unwrap_or_default();
        // A primary that has stepped down in good order answers within the extra time.
        let given_up = self.replaced_at.map(|at| at + config.late_after);
        Some(given_up.map_or(deadline, |at| at.min(deadline)))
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
        let can_be_late = self.is_waiting() && self.blocks_for().is_none();
        can_be_late.then(|| self.last_progress.max(self.reported_late) + interval)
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
        let exchanges = self.exchanges.iter().take_while(move |_| is_silent);
        exchanges.filter_map(|exchange| match exchange.origin {
            Origin::Request(id) => Some(id),
            _ => None,
        })
    }

    /// Records whether the slot map shows that the node has been replaced.
    pub(crate) fn set_replaced(&mut self, now: Instant, is_replaced: bool) {
        self.replaced_at = is_replaced.then(|| self.replaced_at.unwrap_or(now));
    }

    /// Returns the timeout of the blocking command that the node is executing, if any.
    pub(crate) fn blocks_for(&self) -> Option<Duration> {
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

    fn is_in_handshake(&self) -> bool {
        let oldest = self.exchanges.front();
        oldest.is_some_and(|exchange| exchange.origin == Origin::Handshake)
    }
}
