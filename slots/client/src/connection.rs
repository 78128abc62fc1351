//! One connection: its buffers, its handshake, and the matching of replies to requests.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::ToString;
use alloc::vec::Vec;

use bytes::BytesMut;
use shoal_resp::{Decoder, Frame, Version};
use shoal_slots::{Address, Instant};

use crate::rejection::{Rejection, error_text};
use crate::request::{Shape, encode};
use crate::{Cause, Config, Request, RequestId};

/// The capacity in bytes that an empty output buffer may keep.
const IDLE_CAPACITY: usize = 256 << 10;

pub(crate) struct Connection {
    address: Address,
    output: Vec<u8>,
    /// The number of bytes at the start of `output` that the driver has written.
    cursor: usize,
    /// The number of bytes written since the connection was opened.
    written: u64,
    input: BytesMut,
    decoder: Decoder,
    /// The number of bytes received since the end of the last complete frame.
    partial_bytes: usize,
    /// The exchanges that await their replies, oldest first.
    exchanges: VecDeque<Exchange>,
    assembly: Assembly,
    last_progress: Instant,
}

/// A request, or a command of the client itself, that is queued or written on a connection.
struct Exchange {
    origin: Origin,
    shape: Shape,
    /// Whether the reply to a preceding ASKING is still to come.
    asking: bool,
    /// The offset of the first byte in the outgoing stream.
    start: u64,
}

/// The sender of a command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Origin {
    Handshake,
    Refresh,
    Request(RequestId),
}

/// The result of one attempt to execute a request.
pub(crate) enum Outcome {
    Reply(Frame),
    /// The connection failed before any byte of the request was written.
    Unsent(Cause),
    /// The node may have executed the request, but there is no usable reply.
    Lost(Cause),
}

/// A complete message from a node.
pub(crate) enum Incoming {
    Push(Frame),
    Outcome(Origin, Outcome),
}

impl Connection {
    /// Creates a connection with the handshake commands in its output.
    pub(crate) fn new(now: Instant, address: Address, config: &Config) -> Self {
        let mut connection = Self {
            address,
            output: Vec::new(),
            cursor: 0,
            written: 0,
            input: BytesMut::new(),
            decoder: Decoder::new(config.limits),
            partial_bytes: 0,
            exchanges: VecDeque::new(),
            assembly: Assembly::default(),
            last_progress: now,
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
        connection
    }

    pub(crate) const fn address(&self) -> &Address {
        &self.address
    }

    /// Queues a command of the client itself.
    pub(crate) fn send_command(&mut self, now: Instant, origin: Origin, args: &[&[u8]]) {
        self.begin_exchange(now, origin, Shape::Command, false);
        encode(args, &mut self.output);
    }

    /// Queues a request, preceded by ASKING if `asking` is set.
    pub(crate) fn send(&mut self, now: Instant, id: RequestId, request: &Request, asking: bool) {
        self.begin_exchange(now, Origin::Request(id), request.shape, asking);
        if asking {
            encode(&["ASKING"], &mut self.output);
        }
        self.output.extend_from_slice(&request.bytes);
    }

    fn begin_exchange(&mut self, now: Instant, origin: Origin, shape: Shape, asking: bool) {
        if self.exchanges.is_empty() {
            self.last_progress = now;
        }
        self.exchanges.push_back(Exchange {
            origin,
            shape,
            asking,
            start: self.written + (self.output.len() - self.cursor) as u64,
        });
    }

    /// Returns the bytes to write. Requests are withheld until the handshake has succeeded, because
    /// they would otherwise run as the wrong user or in the wrong database if it fails.
    pub(crate) fn output(&self) -> &[u8] {
        let unwritten = &self.output[self.cursor..];
        let is_withheld = |exchange: &&Exchange| exchange.origin != Origin::Handshake;
        if self.is_in_handshake()
            && let Some(first) = self.exchanges.iter().find(is_withheld)
        {
            return &unwritten[..(first.start - self.written) as usize];
        }
        unwritten
    }

    /// Removes up to `len` bytes from the output.
    pub(crate) fn advance_output(&mut self, now: Instant, len: usize) {
        let len = len.min(self.output().len());
        // Only the oldest exchange counts as progress. The kernel accepts later requests even if
        // the node has stopped responding.
        let second = self.exchanges.get(1);
        if len > 0 && second.is_none_or(|second| self.written < second.start) {
            self.last_progress = now;
        }
        self.written += len as u64;
        self.cursor += len;
        if self.cursor > self.output.len() / 2 {
            self.output.drain(..self.cursor);
            self.cursor = 0;
        }
        if self.output.is_empty() {
            self.output.shrink_to(IDLE_CAPACITY);
        }
    }

    pub(crate) fn receive(&mut self, now: Instant, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.input.extend_from_slice(bytes);
            self.partial_bytes = self.partial_bytes.saturating_add(bytes.len());
            self.last_progress = now;
        }
    }

    /// Returns the next complete message. After an error, the connection must be closed.
    pub(crate) fn poll_incoming(&mut self, config: &Config) -> Result<Option<Incoming>, Cause> {
        while let Some(frame) = self.decode(config)? {
            if let Frame::Push(_) = frame.value() {
                return Ok(Some(Incoming::Push(frame)));
            }
            let oldest = self.exchanges.front_mut();
            let Some(exchange) = oldest.filter(|exchange| exchange.start < self.written) else {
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
                let text = format!("reply exceeds {} bytes", config.max_reply_bytes);
                Err(Cause::BadReply(self.address.clone(), text))
            }
            Ok(None) => Ok(None),
            Err(error) => Err(Cause::Decode(self.address.clone(), error)),
        }
    }

    /// Returns the time at which the connection times out, or `None` if it is idle.
    pub(crate) fn deadline(&self, config: &Config) -> Option<Instant> {
        let timeout = match self.written == 0 || self.is_in_handshake() {
            true => config.connect_timeout,
            false => config.response_timeout,
        };
        (!self.exchanges.is_empty()).then(|| self.last_progress + timeout)
    }

    /// Returns the time of the last activity, or `None` if a reply is outstanding.
    pub(crate) fn idle_since(&self) -> Option<Instant> {
        self.exchanges.is_empty().then_some(self.last_progress)
    }

    /// Returns the outcome of each unanswered exchange of a failed connection, oldest first.
    pub(crate) fn abort(self, cause: &Cause) -> impl Iterator<Item = (Origin, Outcome)> {
        self.exchanges.into_iter().map(move |exchange| {
            let outcome = match exchange.start < self.written {
                true => Outcome::Lost(cause.clone()),
                false => Outcome::Unsent(cause.clone()),
            };
            (exchange.origin, outcome)
        })
    }

    fn is_in_handshake(&self) -> bool {
        let oldest = self.exchanges.front();
        oldest.is_some_and(|exchange| exchange.origin == Origin::Handshake)
    }
}

/// Combines the frames that answer one exchange into its outcome.
#[derive(Default)]
struct Assembly {
    frames: usize,
    /// The first error reply, and its position among the frames.
    first_error: Option<(usize, Frame)>,
}

impl Assembly {
    /// Adds the next frame from `node`. Returns the outcome if the frame was the last one.
    fn add(&mut self, shape: Shape, frame: Frame, node: &Address) -> Option<Outcome> {
        let is_error = frame.as_error().is_some();
        let is_last = match shape {
            Shape::Command | Shape::Unsupported => return Some(Outcome::Reply(frame)),
            Shape::Transaction { commands } => self.frames > commands,
            Shape::Subscription => self.frames > 0 || !is_error,
        };
        if !is_last {
            if is_error && self.first_error.is_none() {
                self.first_error = Some((self.frames, frame));
            }
            self.frames += 1;
            return None;
        }
        Some(match (shape, core::mem::take(self).first_error) {
            (Shape::Subscription, None) => Outcome::Reply(Frame::Null),
            (Shape::Subscription, Some((_, error))) => Outcome::Reply(error),
            // MULTI itself failed, so the node has executed the commands one by one.
            (_, Some((0, error))) => {
                Outcome::Lost(Cause::Rejected(node.clone(), error_text(&error)))
            }
            (_, Some((_, error))) if is_error => Outcome::Reply(error),
            _ => Outcome::Reply(frame),
        })
    }
}
