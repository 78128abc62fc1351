//! The 2256-byte header that starts every message, except for Valkey's light Pub/Sub messages.

use alloc::boxed::Box;

use bytes::BytesMut;
use shoal_slots::{ClusterState, Epoch, NodeId, ReplOffset, SlotSet};

use super::error::PacketError;
use super::field::Field;
use super::flags::{Capabilities, MessageFlags, NodeFlags};
use super::light::checked_header;
use super::tag::ClusterTag;
use super::text::IpText;

/// The length of the full header in bytes.
pub const HEADER_LEN: usize = 2256;

/// The first four bytes of every message.
pub(crate) const SIGNATURE: [u8; 4] = *b"RCmb";

/// The only existing protocol version.
pub(crate) const VERSION: u16 = 1;

pub(super) type At<const AT: usize, const LEN: usize> = Field<AT, LEN, HEADER_LEN>;

const SIG: At<0, 4> = At::new();
const TOTAL_LEN: At<4, 4> = At::new();
const VER: At<8, 2> = At::new();
const PORT: At<10, 2> = At::new();
const KIND: At<12, 2> = At::new();
const COUNT: At<14, 2> = At::new();
const CURRENT_EPOCH: At<16, 8> = At::new();
const CONFIG_EPOCH: At<24, 8> = At::new();
const OFFSET: At<32, 8> = At::new();
const SENDER: At<40, 40> = At::new();
const SLOTS: At<80, 2048> = At::new();
const PRIMARY: At<2128, 40> = At::new();
const IP: At<2168, 46> = At::new();
const EXTENSIONS: At<2214, 2> = At::new();
pub(super) const AUTH_NONCE: At<2216, 8> = At::new();
pub(super) const AUTH_MAC: At<2224, 16> = At::new();
const CLUSTER: At<2240, 5> = At::new();
const CAPABILITIES: At<2245, 1> = At::new();
const PPORT: At<2246, 2> = At::new();
const CPORT: At<2248, 2> = At::new();
const FLAGS: At<2250, 2> = At::new();
const STATE: At<2252, 1> = At::new();
const MFLAGS: At<2253, 1> = At::new();
const MFLAGS_RESERVED: At<2254, 2> = At::new();

/// Checks at compile time that the fields are contiguous and fill the header.
const _: () = {
    assert!(SIG.start() == 0);
    assert!(TOTAL_LEN.start() == SIG.end());
    assert!(VER.start() == TOTAL_LEN.end());
    assert!(PORT.start() == VER.end());
    assert!(KIND.start() == PORT.end());
    assert!(COUNT.start() == KIND.end());
    assert!(CURRENT_EPOCH.start() == COUNT.end());
    assert!(CONFIG_EPOCH.start() == CURRENT_EPOCH.end());
    assert!(OFFSET.start() == CONFIG_EPOCH.end());
    assert!(SENDER.start() == OFFSET.end());
    assert!(SLOTS.start() == SENDER.end());
    assert!(PRIMARY.start() == SLOTS.end());
    assert!(IP.start() == PRIMARY.end());
    assert!(EXTENSIONS.start() == IP.end());
    assert!(AUTH_NONCE.start() == EXTENSIONS.end());
    assert!(AUTH_MAC.start() == AUTH_NONCE.end());
    assert!(CLUSTER.start() == AUTH_MAC.end());
    assert!(CAPABILITIES.start() == CLUSTER.end());
    assert!(PPORT.start() == CAPABILITIES.end());
    assert!(CPORT.start() == PPORT.end());
    assert!(FLAGS.start() == CPORT.end());
    assert!(STATE.start() == FLAGS.end());
    assert!(MFLAGS.start() == STATE.end());
    assert!(MFLAGS_RESERVED.start() == MFLAGS.end());
    assert!(MFLAGS_RESERVED.end() == HEADER_LEN);
};

/// The sender's state, as carried in the full 2256-byte message header.
///
/// This struct omits the header's length, type and count fields, because they are derived from the
/// body.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Header {
    /// The sender's main client port. It is the TLS port in a TLS cluster, and the plaintext port
    /// in any other cluster.
    pub port: u16,
    /// The sender's second client port, or 0 if it has none. It is the plaintext port if `port`
    /// uses TLS, and the TLS port if `port` is plaintext.
    pub pport: u16,
    /// Bus port.
    pub cport: u16,
    /// The highest epoch the sender has seen.
    pub current_epoch: Epoch,
    /// The sender's configuration epoch; a replica's is that of its primary.
    pub config_epoch: Epoch,
    /// The sender's replication offset.
    pub offset: ReplOffset,
    /// The sender.
    pub sender: NodeId,
    /// The sender's slots; a replica sends those of its primary.
    pub slots: Box<SlotSet>,
    /// The sender's primary, if the sender is a replica.
    pub primary: Option<NodeId>,
    /// The announced address; if empty, the receiver uses the connection's remote address.
    pub ip: IpText,
    /// The sender's own node flags, such as primary or replica.
    pub flags: NodeFlags,
    /// The cluster state as seen by the sender.
    pub state: ClusterState,
    /// The message flags.
    pub mflags: MessageFlags,
    /// The hash of the sender's `cluster-name`. Zero if the name is unset, or if the sender is
    /// Redis or Valkey.
    pub cluster: ClusterTag,
    /// The sender's Shoal-specific capabilities. Empty if the sender is Redis or Valkey.
    pub abilities: Capabilities,
}

/// The header fields that describe the body: the message type, the number of gossip entries and the
/// number of extensions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Envelope {
    pub(crate) kind: u16,
    pub(crate) count: u16,
    pub(crate) extensions: u16,
}

impl Envelope {
    pub(crate) const fn plain(kind: u16) -> Self {
        Self {
            kind,
            count: 0,
            extensions: 0,
        }
    }
}

impl Header {
    const SENDER_AT: usize = SENDER.start();

    /// Parses the header of a complete packet, and performs the checks common to all types.
    pub(crate) fn parse(packet: &[u8]) -> Result<(Self, Envelope), PacketError> {
        let raw = checked_header(packet)?;
        let envelope = Envelope {
            kind: KIND.get(raw),
            count: COUNT.get(raw),
            extensions: EXTENSIONS.get(raw),
        };
        Ok((Self::read(raw)?, envelope))
    }

    /// Reads only the sender's ID and capabilities from an unvalidated packet.
    pub(crate) fn peek_sender(packet: &[u8]) -> Option<(NodeId, Capabilities)> {
        let raw = packet.first_chunk::<HEADER_LEN>()?;
        let sender = NodeId::parse(&SENDER.read(raw)).ok()?;
        Some((
            sender,
            Capabilities::from_bits_retain(CAPABILITIES.get(raw)),
        ))
    }

    /// Reads only the IDs of the sender and its primary from an unvalidated packet.
    pub(crate) fn names(packet: &[u8]) -> Option<[Option<NodeId>; 2]> {
        let raw = packet.first_chunk::<HEADER_LEN>()?;
        Some([SENDER.read(raw), PRIMARY.read(raw)].map(|id| NodeId::parse(&id).ok()))
    }

    /// Sets the IP field of an encoded packet if the field is empty.
    pub(crate) fn fill_sender_ip(packet: &mut [u8], ip: IpText) {
        let raw = packet.first_chunk_mut::<HEADER_LEN>();
        if let Some(raw) = raw.filter(|raw| IP.read(raw)[0] == 0) {
            IP.write(raw, ip.as_bytes());
        }
    }

    fn read(raw: &[u8; HEADER_LEN]) -> Result<Self, PacketError> {
        let sender = NodeId::parse(&SENDER.read(raw)).map_err(|_| PacketError::BadId {
            at: Self::SENDER_AT,
        })?;
        let state = if STATE.get(raw) == 0 {
            ClusterState::Ok
        } else {
            ClusterState::Fail
        };
        Ok(Self {
            port: PORT.get(raw),
            pport: PPORT.get(raw),
            cport: CPORT.get(raw),
            current_epoch: Epoch(CURRENT_EPOCH.get(raw)),
            config_epoch: Epoch(CONFIG_EPOCH.get(raw)),
            offset: ReplOffset(OFFSET.get(raw)),
            sender,
            slots: Box::new(SlotSet::from_bytes(SLOTS.read(raw))),
            primary: optional_id(PRIMARY.read(raw), PRIMARY.start())?,
            // Treat an invalid address as empty, so that the connection's address is used.
            ip: IpText::parse(IP.read(raw)).unwrap_or_default(),
            flags: NodeFlags::from_bits_retain(FLAGS.get(raw)),
            state,
            mflags: MessageFlags::from_bits_retain(MFLAGS.get(raw)),
            cluster: ClusterTag(CLUSTER.read(raw)),
            abilities: Capabilities::from_bits_retain(CAPABILITIES.get(raw)),
        })
    }

    /// Appends the header of a message of `total` bytes.
    pub(crate) fn write(&self, envelope: Envelope, total: usize, out: &mut BytesMut) {
        let start = out.len();
        out.resize(start + HEADER_LEN, 0);
        let Some(raw) = out
            .get_mut(start..)
            .and_then(<[u8]>::first_chunk_mut::<HEADER_LEN>)
        else {
            return;
        };
        SIG.write(raw, SIGNATURE);
        TOTAL_LEN.put(raw, u32::try_from(total).unwrap_or(u32::MAX));
        VER.put(raw, VERSION);
        PORT.put(raw, self.port);
        KIND.put(raw, envelope.kind);
        COUNT.put(raw, envelope.count);
        CURRENT_EPOCH.put(raw, self.current_epoch.0);
        CONFIG_EPOCH.put(raw, self.config_epoch.0);
        OFFSET.put(raw, self.offset.0);
        SENDER.write(raw, *self.sender.as_bytes());
        SLOTS.write(raw, *self.slots.as_bytes());
        if let Some(primary) = self.primary {
            PRIMARY.write(raw, *primary.as_bytes());
        }
        IP.write(raw, self.ip.as_bytes());
        EXTENSIONS.put(raw, envelope.extensions);
        CLUSTER.write(raw, self.cluster.0);
        CAPABILITIES.put(raw, self.abilities.bits());
        PPORT.put(raw, self.pport);
        CPORT.put(raw, self.cport);
        FLAGS.put(raw, self.flags.bits());
        STATE.put(raw, u8::from(self.state == ClusterState::Fail));
        // Receivers drop a packet that has extensions but no EXT_DATA flag.
        let extended = if envelope.extensions > 0 {
            MessageFlags::EXT_DATA
        } else {
            MessageFlags::empty()
        };
        MFLAGS.put(raw, (self.mflags | extended).bits());
    }
}

/// Parses a node ID field in which 40 zero bytes mean `None`.
fn optional_id(raw: [u8; 40], at: usize) -> Result<Option<NodeId>, PacketError> {
    if raw == [0; 40] {
        return Ok(None);
    }
    NodeId::parse(&raw)
        .map(Some)
        .map_err(|_| PacketError::BadId { at })
}
