//! One connection: its login, and its calls. A peer gets no command before the login has ended.

use core::net::IpAddr;
use std::collections::VecDeque;

use bytes::BytesMut;
use shoal_acl::{HandshakeStep, NodeHandshake, NodeLogin};
use shoal_config::{Config, options};
use shoal_core::LinkInput;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_slots::{Instant, NodeId, Rejection};

use super::{Call, CallError, Channel, IDLE_TIMEOUT, Replies, Target};
use crate::output::{Id, Outbox, Output};
use crate::service::Input;

/// The maximum size of one reply, in bytes.
const REPLY_LEN_MAX: usize = 64 << 20;

pub(super) struct Link {
    pub(super) id: Id,
    pub(super) channel: Channel,
    state: State,
    nonce: u64,
    /// The ID that the peer had at the login.
    pub(super) node: Option<NodeId>,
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

    /// Returns the error of the calls if the connection ends now.
    pub(super) fn failure(&self, reason: &str) -> CallError {
        match self.state {
            State::Connecting => CallError::NotConnected(reason.into()),
            _ => CallError::Unreachable(reason.into()),
        }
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
                return Err(self.failure(match self.state {
                    State::Connecting => "cannot connect",
                    _ => "the connection was closed",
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
        // A member of this cluster can also return these errors.
        let is_temporary = |text: &str| Rejection::parse(text.as_bytes()) == Some(Rejection::Busy);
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
        debug_assert!(
            self.channel.target == Target::Local || matches!(self.state, State::LoggingIn(_)),
            "commands can contain secrets, so a peer must get none without a login"
        );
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

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use shoal_acl::NodeClaim;
    use shoal_config::SetContext;
    use shoal_resp::write_command;

    use super::*;

    const SECRET: &[u8] = b"0123456789abcdef0123456789abcdef";
    const IP: [u8; 4] = [10, 0, 0, 1];
    const NONCE: u64 = 7;
    const ID: [u8; 40] = [b'a'; 40];

    /// A connection to [`IP`] that has sent its challenge, with one call waiting.
    struct Rig {
        link: Link,
        outbox: Outbox,
        inputs: VecDeque<Input>,
    }

    impl Rig {
        fn new() -> Self {
            let mut outbox = Outbox::default();
            let (purpose, target) = ("test", Target::Peer((IP, 6379).into()));
            let mut link = Link::new(outbox.new_id(), Channel { purpose, target }, NONCE);
            let call = Call::new(Duration::from_secs(1)).with(&[b"PING"]);
            link.call(Instant::ORIGIN, call, &mut outbox);
            let inputs = VecDeque::new();
            let mut rig = Self {
                link,
                outbox,
                inputs,
            };
            assert_eq!(rig.handle(LinkInput::Connected), Ok(()));
            let challenge = rig.written();
            assert!(challenge.contains("IDENTIFY") && !challenge.contains("PING"));
            rig
        }

        fn handle(&mut self, input: LinkInput<'_>) -> Result<(), CallError> {
            let (mut config, secret) = (Config::new(), (&b"cluster-auth-secret"[..], SECRET));
            assert!(config.update(&[secret], SetContext::default()).is_ok());
            let (outbox, inputs) = (&mut self.outbox, &mut self.inputs);
            self.link
                .handle(Instant::ORIGIN, &config, input, outbox, inputs)
        }

        fn receive(&mut self, bytes: &[u8]) -> Result<(), CallError> {
            self.handle(LinkInput::Bytes(bytes))
        }

        fn written(&mut self) -> String {
            let text = |output| match output {
                Output::Write(_, bytes) => String::from_utf8_lossy(&bytes).into_owned(),
                other => panic!("{other:?}"),
            };
            core::iter::from_fn(|| self.outbox.pop())
                .map(text)
                .collect()
        }
    }

    /// Returns the reply to `CLUSTER IDENTIFY` of a node with this secret and address.
    fn proof(secret: &[u8], ip: [u8; 4], nonce: u64) -> Vec<u8> {
        let nonce = nonce.to_be_bytes();
        let proof = NodeLogin::new(secret).sign(NodeClaim::Identity(ip.into(), &nonce, &ID));
        let mut reply = Vec::new();
        write_command(&mut reply, &[&ID, proof.as_bytes()]);
        reply
    }

    #[track_caller]
    fn assert_gets_no_password(reply: &[u8]) {
        let mut rig = Rig::new();
        assert!(matches!(rig.receive(reply), Err(CallError::Refused(_))));
        assert_eq!(rig.written(), "");
    }

    #[test]
    fn peer_with_the_proof_gets_the_password_of_its_address_and_then_the_commands() {
        let mut rig = Rig::new();
        for byte in proof(SECRET, IP, NONCE) {
            assert_eq!(rig.written(), "");
            rig.receive(&[byte]).unwrap();
        }
        let password = NodeLogin::new(SECRET).sign(NodeClaim::Password(Some(IP.into())));
        assert!(rig.written().ends_with(&format!("{password}\r\n")));
        rig.receive(b"+OK\r\n").unwrap();
        assert!(rig.written().contains("PING"));
        rig.receive(b"+PONG\r\n").unwrap();
        let Some(Input::Response(_, Ok(replies))) = rig.inputs.pop_front() else {
            panic!("no response");
        };
        assert_eq!(replies.node, NodeId::parse(&ID).ok());
    }

    #[test]
    fn server_without_the_proof_gets_no_password() {
        assert_gets_no_password(b"+OK\r\n");
        assert_gets_no_password(b"-ERR unknown subcommand\r\n");
        assert_gets_no_password(b"-WRONGADDR 10.0.0.1 is not an address of this node\r\n");
        assert_gets_no_password(&proof(b"another secret", IP, NONCE));
    }

    #[test]
    fn relayed_or_replayed_proof_gets_no_password() {
        assert_gets_no_password(&proof(SECRET, [10, 0, 0, 2], NONCE));
        assert_gets_no_password(&proof(SECRET, IP, NONCE + 1));
    }

    #[test]
    fn oversized_reply_ends_the_connection() {
        assert_gets_no_password(&[&b"$5000\r\n"[..], &[b'x'; 4096]].concat());
        let mut rig = Rig::new();
        rig.receive(&proof(SECRET, IP, NONCE)).unwrap();
        rig.receive(b"+OK\r\n").unwrap();
        let element = [&b"$1048576\r\n"[..], &vec![b'x'; 1 << 20], b"\r\n"].concat();
        rig.receive(b"*100\r\n").unwrap();
        let accepted = (0..100).take_while(|_| rig.receive(&element).is_ok());
        assert_eq!(accepted.count(), (REPLY_LEN_MAX >> 20) - 1);
    }

    #[test]
    fn starting_peer_is_unreachable_and_not_refused() {
        let result = Rig::new().receive(b"-LOADING This node is starting\r\n");
        assert!(matches!(result, Err(CallError::Unreachable(_))));
    }
}
