//! One connection: its login, and its calls. A peer gets no command before the login has ended.

use core::net::IpAddr;
use std::collections::VecDeque;

use bytes::BytesMut;
use shoal_acl::{HandshakeStep, NodeHandshake, NodeLogin};
use shoal_config::{Config, options};
use shoal_core::LinkInput;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_slots::{Instant, NodeId};

use super::{Call, CallError, Channel, IDLE_TIMEOUT, Replies, Target};
use crate::output::{Id, Outbox, Output};
use crate::service::Input;

/// The maximum size of one reply, in bytes.
const REPLY_LEN_MAX: usize = 64 << 20;
/// The beginnings of the errors during a login that do not show the server to be a stranger.
const TEMPORARY_ERRORS: [&str; 3] = ["LOADING", "BUSY", "ERR max number of clients"];

pub(super) struct Link {
    pub(super) id: Id,
    pub(super) channel: Channel,
    state: State,
    nonce: u64,
    node: Option<NodeId>,
    /// The commands that wait for the login.
    unsent: Vec<u8>,
    calls: VecDeque<Pending>,
    decoder: Decoder,
    input: BytesMut,
    /// The bytes received since the last complete reply.
    partial_len: usize,
    last_active: Instant,
    keeps_open: bool,
}

enum State {
    Connecting,
    LoggingIn(Box<NodeHandshake>),
    Ready,
}

struct Pending {
    id: Id,
    count: usize,
    frames: Vec<Frame>,
    deadline: Instant,
}

impl Link {
    pub(super) fn new(id: Id, channel: Channel, nonce: u64) -> Self {
        let mut limits = Limits::default();
        limits.bulk_len_max = REPLY_LEN_MAX as u64;
        Self {
            id,
            channel,
            state: State::Connecting,
            nonce,
            node: None,
            unsent: Vec::new(),
            calls: VecDeque::new(),
            decoder: Decoder::new(limits),
            input: BytesMut::new(),
            partial_len: 0,
            last_active: Instant::ORIGIN,
            keeps_open: false,
        }
    }

    pub(super) fn call(&mut self, now: Instant, call: Call, outbox: &mut Outbox) -> Id {
        debug_assert!(call.count > 0, "a call needs a command");
        let id = outbox.new_id();
        self.keeps_open |= call.keeps_open;
        self.calls.push_back(Pending {
            id,
            count: call.count,
            frames: Vec::new(),
            deadline: now + call.timeout,
        });
        match self.state {
            State::Ready => outbox.push(Output::Write(self.id, call.bytes.into())),
            _ => self.unsent.extend(call.bytes),
        }
        id
    }

    /// Returns the time at which to close the connection.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let idle = (!self.keeps_open).then(|| self.last_active + IDLE_TIMEOUT);
        self.calls.iter().map(|it| it.deadline).min().or(idle)
    }

    pub(super) fn into_calls(self) -> impl Iterator<Item = Id> {
        self.calls.into_iter().map(|it| it.id)
    }

    /// Handles an event of the connection. An error ends the connection.
    pub(super) fn handle(
        &mut self,
        now: Instant,
        config: &Config,
        input: LinkInput<'_>,
        outbox: &mut Outbox,
        inputs: &mut VecDeque<Input>,
    ) -> Result<(), CallError> {
        self.last_active = now;
        match (input, self.channel.target) {
            (LinkInput::Connected, Target::Local) => self.open(outbox),
            (LinkInput::Connected, Target::Peer(peer)) => self.log_in(config, peer.ip(), outbox),
            (LinkInput::Written(_), _) => {}
            (LinkInput::Closed, _) => {
                return Err(CallError::Unreachable(match self.state {
                    State::Connecting => "cannot connect".into(),
                    _ => "the connection was closed".into(),
                }));
            }
            (LinkInput::Bytes(bytes), _) => match &mut self.state {
                State::Connecting => {}
                State::LoggingIn(handshake) => {
                    let step = handshake.handle_bytes(bytes);
                    self.node = handshake.node();
                    self.continue_login(step, outbox)?;
                }
                State::Ready => self.read(bytes, inputs).map_err(CallError::Unreachable)?,
            },
        }
        Ok(())
    }

    fn log_in(&mut self, config: &Config, ip: IpAddr, outbox: &mut Outbox) {
        let secret = config.read(options::CLUSTER_AUTH_SECRET);
        let login = NodeLogin::new(&secret.unwrap_or_default());
        let name = config.cluster_name().unwrap_or_default();
        let handshake = NodeHandshake::new(login, &name, ip, self.nonce);
        outbox.push(Output::Write(self.id, handshake.challenge().into()));
        self.state = State::LoggingIn(Box::new(handshake));
    }

    fn continue_login(
        &mut self,
        step: HandshakeStep,
        outbox: &mut Outbox,
    ) -> Result<(), CallError> {
        let is_temporary = |text: &str| TEMPORARY_ERRORS.iter().any(|it| text.starts_with(it));
        match step {
            HandshakeStep::Read => {}
            HandshakeStep::Write(bytes) => outbox.push(Output::Write(self.id, bytes.into())),
            HandshakeStep::LoggedIn => self.open(outbox),
            HandshakeStep::Refused(text) if is_temporary(&text) => {
                return Err(CallError::Unreachable(text));
            }
            HandshakeStep::Refused(text) | HandshakeStep::Invalid(text) => {
                return Err(CallError::Refused(text));
            }
        }
        Ok(())
    }

    fn open(&mut self, outbox: &mut Outbox) {
        self.state = State::Ready;
        let bytes = core::mem::take(&mut self.unsent);
        outbox.push(Output::Write(self.id, bytes.into()));
    }

    /// Passes the complete replies to their calls.
    fn read(&mut self, bytes: &[u8], inputs: &mut VecDeque<Input>) -> Result<(), String> {
        self.input.extend_from_slice(bytes);
        self.partial_len += bytes.len();
        let invalid = |error| format!("a reply is invalid: {error}");
        while let Some(frame) = self.decoder.decode(&mut self.input).map_err(invalid)? {
            self.partial_len = self.input.len();
            let call = self.calls.front_mut().ok_or("a reply is unexpected")?;
            call.frames.push(frame);
            if let Some(call) = self.calls.pop_front_if(|it| it.frames.len() >= it.count) {
                let (node, frames) = (self.node, call.frames);
                inputs.push_back(Input::Response(call.id, Ok(Replies { node, frames })));
            }
        }
        if self.partial_len > REPLY_LEN_MAX {
            return Err("a reply is too long".into());
        }
        Ok(())
    }
}
