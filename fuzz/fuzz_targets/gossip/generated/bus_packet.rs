//! Generates a bus message together with its bytes, and compares both the parser and the encoder.

use bytes::{BufMut, Bytes};
use shoal_gossip::shoal_slots::{ClusterState, Epoch, NodeId, ReplOffset, ShardId, Slot, SlotSet};
use shoal_gossip::wire::{
    Body, Capabilities, ClusterTag, Dialect, Extension, FailoverRequest, GossipEntry, Header,
    Heartbeat, IpText, LightMessage, Message, MessageFlags, ModuleMessage, Name, NodeFlags, Packet,
    Publication, SentinelStatus, Update,
};

use super::draw::Draw;
use super::{DIALECTS, split_messages};

/// Offsets in the header.
const LENGTH: usize = 4;
const KIND: usize = 12;
const GOSSIP_COUNT: usize = 14;
const SENDER: usize = 40;
const EXTENSION_COUNT: usize = 2214;
const MESSAGE_FLAGS: usize = 2253;

pub fn check(draw: &mut Draw) {
    let dialect = draw.pick(&DIALECTS);
    let mut encoder = Encoder {
        draw,
        dialect,
        out: b"RCmb\0\0\0\0\0\x01".to_vec(),
    };
    let message = encoder.message();
    let Encoder { draw, mut out, .. } = encoder;
    set_length(&mut out);
    assert_eq!(
        Message::parse(&out, dialect).as_ref(),
        Ok(&message),
        "{dialect:?}"
    );
    assert_eq!(message.encode(), out, "{message:?}");
    let read = draw.read_size(out.len());
    let framed = split_messages(&out.repeat(2), |_| read, dialect);
    assert_eq!(framed, (vec![Bytes::from(out.clone()); 2], Ok(0)));

    let packet = match &message {
        Message::Full(packet) => Some(packet),
        Message::Light(_) => None,
    };
    let heartbeat = packet.and_then(|packet| packet.body.heartbeat());
    match draw.below(6) {
        0 if packet.is_some() => out[SENDER + draw.below(40)] = draw.pick(b"\0 A/:`{"),
        1 if heartbeat.is_some_and(|it| !it.extensions.is_empty()) => out[MESSAGE_FLAGS] &= !4,
        2 if heartbeat.is_some() => out[EXTENSION_COUNT + 1] += 1,
        3 | 4 if !packet.is_some_and(|it| matches!(it.body, Body::Record(_))) => {
            // The header's length is correct, but the body does not fill it exactly.
            let change = draw.pick(&[-8, -1, 1, 8]);
            out.resize(out.len().saturating_add_signed(change), 0);
            set_length(&mut out);
        }
        // The first ten bytes are the signature, the length and the version.
        _ => out[draw.below(10)] ^= 1 << draw.below(8),
    }
    assert!(Message::parse(&out, dialect).is_err(), "{message:?}");
}

fn set_length(message: &mut [u8]) {
    let len = message.len() as u32;
    message[LENGTH..][..4].copy_from_slice(&len.to_be_bytes());
}

/// Each method generates a value, appends its encoding, and returns the value. Struct expressions
/// therefore list their fields in wire order.
struct Encoder<'a> {
    draw: &'a mut Draw,
    dialect: Dialect,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn number(&mut self, width: usize) -> u64 {
        let number = self.draw.number(u64::MAX >> (64 - 8 * width));
        self.out.put_uint(number, width);
        number
    }

    fn short(&mut self) -> u16 {
        self.number(2) as u16
    }

    fn set(&mut self, offset: usize, value: u16) {
        self.out[offset..][..2].copy_from_slice(&value.to_be_bytes());
    }

    fn id(&mut self) -> NodeId {
        let id = self.draw.id();
        self.out.extend(id.bytes());
        NodeId::parse(id.as_bytes()).unwrap()
    }

    fn ip(&mut self) -> IpText {
        let ip = self.draw.maybe(Draw::host).unwrap_or_default();
        self.out.extend(ip.bytes());
        self.out.put_bytes(0, 46 - ip.len());
        IpText::new(&ip).unwrap()
    }

    fn name(&mut self) -> Name {
        let name = self.draw.text("azAZ09-._:%", 1024);
        self.out.extend(name.bytes().chain([0]));
        Name::host(&name).unwrap()
    }

    fn slots(&mut self) -> SlotSet {
        let (mut slots, mut bitmap) = (SlotSet::new(), [0_u8; 2048]);
        for slot in self
            .draw
            .slot_ranges()
            .into_iter()
            .flat_map(<[u16; 2]>::from)
        {
            slots.insert(Slot::new(slot).unwrap());
            bitmap[usize::from(slot / 8)] |= 1 << (slot % 8);
        }
        self.out.extend(bitmap);
        slots
    }

    fn message(&mut self) -> Message {
        if matches!(self.dialect, Dialect::Valkey8 | Dialect::Valkey9) && self.draw.one_in(6) {
            let kind = self.draw.pick(&[4, 10]);
            self.out.extend([0, 0, 0x80, kind, 0, 0]);
            return Message::Light(match kind {
                4 => LightMessage::Publish(self.publication()),
                _ => LightMessage::PublishShard(self.publication()),
            });
        }
        let mut header = self.header();
        let kind = if self.draw.flag() {
            self.draw.below(3)
        } else {
            self.draw.pick(&[3, 4, 5, 6, 7, 8, 9, 10, 0x5348])
        };
        self.set(KIND, kind as u16);
        let body = match kind {
            0 => Body::Ping(self.heartbeat(&mut header)),
            1 => Body::Pong(self.heartbeat(&mut header)),
            2 => Body::Meet(self.heartbeat(&mut header)),
            3 => Body::Fail(self.id()),
            4 => Body::Publish(self.publication()),
            5 => Body::AuthRequest,
            6 => Body::AuthAck,
            7 => Body::Update(Box::new(Update {
                config_epoch: Epoch(self.number(8)),
                node: self.id(),
                slots: self.slots(),
            })),
            8 => Body::MfStart,
            9 => Body::Module(self.module()),
            10 => Body::PublishShard(self.publication()),
            _ => Body::Record(self.opaque(1)),
        };
        Message::Full(Box::new(Packet { header, body }))
    }

    fn header(&mut self) -> Header {
        let port = self.short();
        self.out.put_bytes(0, 4);
        let [current_epoch, config_epoch, offset] = [8; 3].map(|width| self.number(width));
        let (sender, slots) = (self.id(), Box::new(self.slots()));
        let primary = self.draw.flag().then(|| self.id());
        self.out.resize(2168, 0);
        let ip = self.ip();
        self.out.resize(2240, 0);
        // The tag is the start of the SHA-256 hash of the cluster's name.
        let (name, tag) =
            self.draw
                .pick(&[("", 0), ("a", 0xca_9781_12ca), ("abc", 0xba_7816_bf8f)]);
        self.out.put_uint(tag, 5);
        let abilities = Capabilities::from_bits_retain(self.number(1) as u8);
        let [pport, cport, flags] = [(); 3].map(|()| self.short());
        let (byte, state) = self
            .draw
            .pick(&[(0, ClusterState::Ok), (1, ClusterState::Fail)]);
        self.out.push(byte);
        let mflags = MessageFlags::from_bits_retain(self.number(1) as u8);
        self.out.put_bytes(0, 2);
        Header {
            port,
            pport,
            cport,
            current_epoch: Epoch(current_epoch),
            config_epoch: Epoch(config_epoch),
            offset: ReplOffset(offset),
            sender,
            slots,
            primary,
            ip,
            flags: NodeFlags::from_bits_retain(flags),
            state,
            mflags,
            cluster: ClusterTag::of_name(name),
            abilities,
        }
    }

    fn publication(&mut self) -> Publication {
        let (channel, message) = (self.draw.bytes(300), self.draw.bytes(20_000));
        self.out.put_u32(channel.len() as u32);
        self.out.put_u32(message.len() as u32);
        self.out.extend([&channel[..], &message].concat());
        Publication {
            channel: channel.into(),
            message: message.into(),
        }
    }

    fn module(&mut self) -> ModuleMessage {
        let (module_id, payload) = (self.number(8).to_be_bytes(), self.draw.bytes(300));
        self.out.put_u32(payload.len() as u32);
        let kind = self.number(1) as u8;
        self.out.extend(&payload);
        ModuleMessage {
            module_id,
            kind,
            payload: payload.into(),
        }
    }

    fn heartbeat(&mut self, header: &mut Header) -> Heartbeat {
        let (entries, extensions) = (self.draw.size(20) as u16, self.draw.below(5) as u16);
        self.set(GOSSIP_COUNT, entries);
        self.set(EXTENSION_COUNT, extensions);
        if extensions > 0 {
            self.out[MESSAGE_FLAGS] |= 4;
            header.mflags |= MessageFlags::EXT_DATA;
        }
        Heartbeat {
            gossip: (0..entries).map(|_| self.gossip()).collect(),
            extensions: (0..extensions).map(|_| self.extension()).collect(),
            malformed: 0,
        }
    }

    fn gossip(&mut self) -> GossipEntry {
        let entry = GossipEntry {
            node: self.id(),
            ping_sent: self.number(4) as u32,
            pong_received: self.number(4) as u32,
            ip: self.ip(),
            port: self.short(),
            cport: self.short(),
            flags: NodeFlags::from_bits_retain(self.short()),
            pport: self.short(),
        };
        self.out.put_bytes(0, 2);
        entry
    }

    /// Generates bytes that this crate does not interpret, in a multiple of `unit`.
    fn opaque(&mut self, unit: usize) -> Bytes {
        let mut bytes = self.draw.bytes(300);
        bytes.resize(bytes.len().next_multiple_of(unit), 0);
        self.out.extend(&bytes);
        bytes.into()
    }

    fn sentinel_status(&mut self) -> SentinelStatus {
        let (mut status, flags) = (SentinelStatus::default(), self.draw.below(64) as u8);
        // Only a failover request can have the last flag.
        let flags = if flags & 16 == 0 { flags & !32 } else { flags };
        let has = |flag: u8| flags & flag != 0;
        self.out.put_u64_le(flags.into());
        (status.is_link_up, status.is_announced, status.is_electable) = (has(1), has(4), has(8));
        status.priority = self.number(4) as u32;
        status.link_down_secs = has(2).then(|| self.number(4) as u32);
        self.out.put_bytes(0, if has(2) { 0 } else { 4 });
        status.started = self.number(8);
        status.failover = has(16).then(|| {
            let (id, epoch) = (self.number(8), Epoch(self.number(8)));
            let mut request = FailoverRequest::new(id, self.id(), epoch);
            request.may_force = has(32);
            request
        });
        status
    }

    fn extension(&mut self) -> Extension {
        use Dialect::{Redis8, Redis70, Valkey8, Valkey9};
        let (start, kind) = (
            self.out.len(),
            if self.draw.one_in(3) {
                0x5348 + self.draw.below(6)
            } else {
                self.draw.below(10)
            } as u16,
        );
        self.out.put_bytes(0, 8);
        let is_modern = self.dialect != Redis70;
        let extension = match (kind, self.dialect) {
            (0, _) => Extension::Hostname(self.name()),
            (1, _) if is_modern => Extension::HumanNodename(self.name()),
            (2, _) if is_modern => Extension::ForgottenNode {
                node: self.id(),
                ttl_secs: self.number(8),
            },
            (3, _) if is_modern => {
                Extension::ShardId(ShardId::parse(self.id().as_bytes()).unwrap())
            }
            (4, Redis8) => Extension::InternalSecret(*self.id().as_bytes()),
            (4, Valkey8 | Valkey9) => Extension::ClientIpv4(self.name()),
            (5, Valkey8 | Valkey9) => Extension::ClientIpv6(self.name()),
            (6, Valkey9) => Extension::ClientPort(self.short()),
            (7, Valkey9) => Extension::ClientTlsPort(self.short()),
            (8, Valkey9) => Extension::AvailabilityZone(self.name()),
            (0x5349, _) => Extension::RecordStatus(self.opaque(8)),
            (0x534a, _) => Extension::ReplicaPriority(self.number(4) as u32),
            (0x534b, _) => Extension::SentinelStatus(self.sentinel_status()),
            (0x534c, _) => Extension::DatabaseLayout(self.opaque(8)),
            _ => {
                // Most of the data is valid for some type of another dialect.
                let data = self
                    .draw
                    .pick(&[&b""[..], b"name\0\0\0\0", &[b'a'; 40]])
                    .to_vec();
                self.out.extend(&data);
                Extension::Unknown {
                    kind,
                    data: data.into(),
                }
            }
        };
        let len = (self.out.len() - start).next_multiple_of(8);
        self.out.resize(start + len, 0);
        self.set(start + 2, len as u16);
        self.set(start + 4, kind);
        extension
    }
}
