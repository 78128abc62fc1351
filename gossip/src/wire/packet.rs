//! A cluster bus message with the full 2256-byte header, and the body of each message type.

use alloc::boxed::Box;

use bytes::{Bytes, BytesMut};
use shoal_slots::NodeId;

use super::dialect::Dialect;
use super::error::PacketError;
use super::header::{Envelope, HEADER_LEN, Header};
use super::heartbeat::Heartbeat;
use super::input::Input;
use super::module::ModuleMessage;
use super::publish::Publication;
use super::update::{self, FAIL_LEN, UPDATE_LEN, Update};

/// The numbers of the message types.
pub mod kind {
    /// A heartbeat that requests a PONG.
    pub const PING: u16 = 0;
    /// A heartbeat sent as a reply, or unsolicited to announce a change.
    pub const PONG: u16 = 1;
    /// A PING that also asks the receiver to add the sender to its cluster.
    pub const MEET: u16 = 2;
    /// An announcement that a node is flagged FAIL.
    pub const FAIL: u16 = 3;
    /// A Pub/Sub message.
    pub const PUBLISH: u16 = 4;
    /// A replica's request for a vote in a failover election.
    pub const AUTH_REQUEST: u16 = 5;
    /// A vote in a failover election.
    pub const AUTH_ACK: u16 = 6;
    /// A slot owner's current slots and configEpoch, sent to a node that still claims one of them.
    pub const UPDATE: u16 = 7;
    /// A replica's request to start a manual failover.
    pub const MF_START: u16 = 8;
    /// A message defined by a Redis module.
    pub const MODULE: u16 = 9;
    /// A sharded Pub/Sub message.
    pub const PUBLISH_SHARD: u16 = 10;
    /// A message about the cluster record. Only Shoal has this type.
    pub const RECORD: u16 = 0x5348;
}

/// A cluster bus message with the full 2256-byte header.
///
/// ```
/// use shoal_gossip::wire::{Body, Dialect, Packet, PacketError};
///
/// assert!(matches!(Packet::parse(b"RCmb", Dialect::Redis72), Err(PacketError::TooShort { .. })));
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Packet {
    /// The sender's state.
    pub header: Header,
    /// The type-specific contents.
    pub body: Body,
}

/// The type and contents of a [`Packet`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Body {
    /// A heartbeat that requests a PONG.
    Ping(Heartbeat),
    /// A heartbeat sent as a reply, or unsolicited to announce a change.
    Pong(Heartbeat),
    /// A PING that also asks the receiver to add the sender to its cluster.
    Meet(Heartbeat),
    /// An announcement that the given node is flagged FAIL.
    Fail(NodeId),
    /// A message for the subscribers of every node.
    Publish(Publication),
    /// A message for the subscribers of the sender's shard.
    PublishShard(Publication),
    /// A replica's request for a vote in a failover election.
    AuthRequest,
    /// A vote in a failover election.
    AuthAck,
    /// A slot owner's current slots and configEpoch, sent to a node that still claims one of them.
    Update(Box<Update>),
    /// A replica's request to start a manual failover.
    MfStart,
    /// A message defined by a Redis module.
    Module(ModuleMessage),
    /// A message of an unknown type. The header is still valid; the body is discarded.
    Unknown(u16),
    /// An encoded message of the `shoal-record` crate. It is sent only to nodes that announce
    /// [`Capabilities::VOTERS`](super::Capabilities::VOTERS).
    Record(Bytes),
}

impl Packet {
    /// Parses one complete message with a full header.
    ///
    /// # Errors
    /// Returns [`PacketError`] if it is malformed. See [`PacketError::is_fatal`] for the handling.
    pub fn parse(packet: &[u8], dialect: Dialect) -> Result<Self, PacketError> {
        Self::parse_input(Input::borrowed(packet), dialect)
    }

    pub(crate) fn parse_input(input: Input<'_>, dialect: Dialect) -> Result<Self, PacketError> {
        let (header, envelope) = Header::parse(input.bytes())?;
        let body = Body::parse(input, &header, envelope, dialect)?;
        Ok(Self { header, body })
    }

    /// Encodes the message. Parsing and encoding a well-formed packet reproduces its bytes.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let total = HEADER_LEN + self.body.len();
        let mut out = BytesMut::with_capacity(total);
        self.header.write(self.body.envelope(), total, &mut out);
        self.body.write(&mut out);
        debug_assert_eq!(
            out.len(),
            total,
            "the encoded length must match the computed length"
        );
        out.freeze()
    }
}

impl Body {
    fn parse(
        input: Input<'_>,
        header: &Header,
        envelope: Envelope,
        dialect: Dialect,
    ) -> Result<Self, PacketError> {
        let number = envelope.kind;
        let packet = input.bytes();
        let heartbeat = || Heartbeat::parse(input, header, envelope, dialect);
        let publication = || Publication::parse(input, HEADER_LEN, number);
        let nothing = || update::exactly::<0>(packet, number);
        Ok(match number {
            kind::PING => Self::Ping(heartbeat()?),
            kind::PONG => Self::Pong(heartbeat()?),
            kind::MEET => Self::Meet(heartbeat()?),
            kind::FAIL => Self::Fail(update::parse_fail(packet, number)?),
            kind::PUBLISH => Self::Publish(publication()?),
            kind::PUBLISH_SHARD => Self::PublishShard(publication()?),
            kind::AUTH_REQUEST => nothing().map(|_| Self::AuthRequest)?,
            kind::AUTH_ACK => nothing().map(|_| Self::AuthAck)?,
            kind::UPDATE => Self::Update(Box::new(Update::parse(packet, number)?)),
            kind::MF_START => nothing().map(|_| Self::MfStart)?,
            kind::MODULE => Self::Module(ModuleMessage::parse(input, number)?),
            kind::RECORD => Self::Record(input.take(HEADER_LEN..packet.len())),
            unknown => Self::Unknown(unknown),
        })
    }

    /// Returns the message type number.
    #[must_use]
    pub const fn kind(&self) -> u16 {
        match self {
            Self::Ping(_) => kind::PING,
            Self::Pong(_) => kind::PONG,
            Self::Meet(_) => kind::MEET,
            Self::Fail(_) => kind::FAIL,
            Self::Publish(_) => kind::PUBLISH,
            Self::PublishShard(_) => kind::PUBLISH_SHARD,
            Self::AuthRequest => kind::AUTH_REQUEST,
            Self::AuthAck => kind::AUTH_ACK,
            Self::Update(_) => kind::UPDATE,
            Self::MfStart => kind::MF_START,
            Self::Module(_) => kind::MODULE,
            Self::Record(_) => kind::RECORD,
            Self::Unknown(number) => *number,
        }
    }

    /// Returns the name of the type in `CLUSTER INFO`, such as `auth-req`.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Ping(_) => "ping",
            Self::Pong(_) => "pong",
            Self::Meet(_) => "meet",
            Self::Fail(_) => "fail",
            Self::Publish(_) => "publish",
            Self::PublishShard(_) => "publishshard",
            Self::AuthRequest => "auth-req",
            Self::AuthAck => "auth-ack",
            Self::Update(_) => "update",
            Self::MfStart => "mfstart",
            Self::Module(_) => "module",
            Self::Record(_) => "record",
            Self::Unknown(_) => "unknown",
        }
    }

    /// Returns the gossip and extensions of a PING, PONG or MEET.
    #[must_use]
    pub const fn heartbeat(&self) -> Option<&Heartbeat> {
        match self {
            Self::Ping(heartbeat) | Self::Pong(heartbeat) | Self::Meet(heartbeat) => {
                Some(heartbeat)
            }
            _ => None,
        }
    }

    fn envelope(&self) -> Envelope {
        match self.heartbeat() {
            Some(heartbeat) => heartbeat.envelope(self.kind()),
            None => Envelope::plain(self.kind()),
        }
    }

    fn len(&self) -> usize {
        match self {
            Self::Ping(heartbeat) | Self::Pong(heartbeat) | Self::Meet(heartbeat) => {
                heartbeat.len()
            }
            Self::Fail(_) => FAIL_LEN,
            Self::Publish(publication) | Self::PublishShard(publication) => publication.len(),
            Self::Update(_) => UPDATE_LEN,
            Self::Module(module) => module.len(),
            Self::Record(message) => message.len(),
            Self::AuthRequest | Self::AuthAck | Self::MfStart | Self::Unknown(_) => 0,
        }
    }

    fn write(&self, out: &mut BytesMut) {
        match self {
            Self::Ping(heartbeat) | Self::Pong(heartbeat) | Self::Meet(heartbeat) => {
                heartbeat.write(out)
            }
            Self::Fail(node) => out.extend_from_slice(node.as_bytes()),
            Self::Publish(publication) | Self::PublishShard(publication) => publication.write(out),
            Self::Update(update) => update.write(out),
            Self::Module(module) => module.write(out),
            Self::Record(message) => out.extend_from_slice(message),
            Self::AuthRequest | Self::AuthAck | Self::MfStart | Self::Unknown(_) => {}
        }
    }
}
