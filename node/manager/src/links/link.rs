//! One connection: its login, and its calls.
//!
//! A peer gets no password and no command before it has answered `CLUSTER IDENTIFY` with a proof of
//! the secret. The proof covers the peer's IP address, so a server at a stale address cannot obtain
//! one by relaying the challenge to a member.

use core::net::IpAddr;
use std::collections::VecDeque;

use bytes::BytesMut;
use shoal_acl::{NodeClaim, NodeLogin};
use shoal_config::{Config, options};
use shoal_core::LinkInput;
use shoal_resp::{Decoder, Frame, Limits, write_command};
use shoal_slots::{Instant, NodeId};

use super::{Call, CallError, Channel, IDLE_TIMEOUT, Replies, Target};
use crate::output::{Id, Outbox, Output};
use crate::service::Input;

/// The maximum size of one reply before the login, and after it.
const REPLY_LEN_MAX: [usize; 2] = [4096, 64 << 20];
/// The maximum number of characters that an error quotes from a stranger's reply.
const QUOTE_LEN_MAX: usize = 200;

pub(super) struct Link {
    pub(super) id: Id,
    pub(super) channel: Channel,
    state: State,
    nonce: [u8; 8],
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
    Identifying(IpAddr, NodeLogin),
    LoggingIn,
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
        limits.bulk_len_max = REPLY_LEN_MAX[1] as u64;
        Self {
            id,
            channel,
            state: State::Connecting,
            nonce: nonce.to_be_bytes(),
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
            (LinkInput::Connected, Target::Peer(peer)) => self.identify(config, peer.ip(), outbox),
            (LinkInput::Written(_), _) => {}
            (LinkInput::Closed, _) => {
                return Err(CallError::Unreachable(match self.state {
                    State::Connecting => "cannot connect".into(),
                    _ => "the connection was closed".into(),
                }));
            }
            (LinkInput::Bytes(bytes), _) => {
                self.input.extend_from_slice(bytes);
                self.partial_len += bytes.len();
                while let Some(frame) = self.next_frame()? {
                    self.handle_frame(frame, outbox, inputs)?;
                }
            }
        }
        Ok(())
    }

    fn next_frame(&mut self) -> Result<Option<Frame>, CallError> {
        let max = REPLY_LEN_MAX[usize::from(matches!(self.state, State::Ready))];
        match self.decoder.decode(&mut self.input) {
            Ok(None) if self.partial_len > max => Err(self.failure("a reply is too long".into())),
            Ok(None) => Ok(None),
            Ok(frame) => {
                self.partial_len = self.input.len();
                Ok(frame)
            }
            Err(error) => Err(self.failure(format!("a reply is invalid: {error}"))),
        }
    }

    fn handle_frame(
        &mut self,
        frame: Frame,
        outbox: &mut Outbox,
        inputs: &mut VecDeque<Input>,
    ) -> Result<(), CallError> {
        match (&self.state, frame.as_error()) {
            (State::Ready, _) => {
                let Some(call) = self.calls.front_mut() else {
                    return Err(self.failure("a reply is unexpected".into()));
                };
                call.frames.push(frame);
                if let Some(call) = self.calls.pop_front_if(|it| it.frames.len() >= it.count) {
                    let (node, frames) = (self.node, call.frames);
                    inputs.push_back(Input::Response(call.id, Ok(Replies { node, frames })));
                }
            }
            (_, Some(text)) => return Err(refusal(text)),
            (State::Identifying(ip, login), None) => {
                let node = verified_id(&frame, login, *ip, &self.nonce);
                let no_proof = || self.failure("the server has not proved the secret".into());
                self.node = Some(node.ok_or_else(no_proof)?);
                let password = login.sign(NodeClaim::Password(Some(*ip)));
                let user = NodeLogin::USER.as_bytes();
                self.send(&[b"AUTH", user, password.as_bytes()], outbox);
                self.state = State::LoggingIn;
            }
            (State::LoggingIn | State::Connecting, None) => self.open(outbox),
        }
        Ok(())
    }

    fn identify(&mut self, config: &Config, ip: IpAddr, outbox: &mut Outbox) {
        let secret = config.read(options::CLUSTER_AUTH_SECRET);
        let login = NodeLogin::new(&secret.unwrap_or_default());
        let signature = login.sign(NodeClaim::Challenge(ip, &self.nonce));
        let (name, address) = (config.cluster_name().unwrap_or_default(), ip.to_string());
        let [name, address, signature] = [&name, &address, &signature].map(String::as_bytes);
        let command = [
            b"CLUSTER",
            &b"IDENTIFY"[..],
            name,
            address,
            &self.nonce,
            signature,
        ];
        self.send(&command, outbox);
        self.state = State::Identifying(ip, login);
    }

    fn open(&mut self, outbox: &mut Outbox) {
        self.state = State::Ready;
        let bytes = core::mem::take(&mut self.unsent);
        outbox.push(Output::Write(self.id, bytes.into()));
    }

    fn send(&self, command: &[&[u8]], outbox: &mut Outbox) {
        let mut bytes = Vec::new();
        write_command(&mut bytes, command);
        outbox.push(Output::Write(self.id, bytes.into()));
    }

    const fn failure(&self, reason: String) -> CallError {
        match self.state {
            State::Ready => CallError::Unreachable(reason),
            _ => CallError::Refused(reason),
        }
    }
}

/// Returns the node ID in a reply to `CLUSTER IDENTIFY`, if its proof is valid.
fn verified_id(reply: &Frame, login: &NodeLogin, ip: IpAddr, nonce: &[u8]) -> Option<NodeId> {
    let [id, proof] = reply.as_items()? else {
        return None;
    };
    let (id, proof) = (id.as_bytes()?, proof.as_bytes()?);
    let is_valid = login.verify(NodeClaim::Identity(ip, nonce, id), proof);
    NodeId::parse(id).ok().filter(|_| is_valid)
}

/// Classifies an error reply during the login.
fn refusal(text: &[u8]) -> CallError {
    let is_temporary = [&b"LOADING"[..], b"BUSY", b"ERR max number of clients"];
    let quoted = text.iter().take(QUOTE_LEN_MAX);
    let printable = |byte: &u8| {
        if matches!(byte, b' '..=b'~') {
            char::from(*byte)
        } else {
            '?'
        }
    };
    let quoted = quoted.map(printable).collect();
    match is_temporary.iter().any(|code| text.starts_with(code)) {
        true => CallError::Unreachable(quoted),
        false => CallError::Refused(quoted),
    }
}
