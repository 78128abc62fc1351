//! The wire format of the cluster bus: parsing and encoding of all messages and extensions.
//!
//! A connection carries messages back to back. [`Framer`] splits them, [`Message::parse`] parses
//! one, and [`Packet::encode`] and [`LightMessage::encode`] encode one. This module checks only the
//! format; the state machine decides whether to trust a packet.
//!
//! Every value can be encoded. No input causes a panic, or an allocation for bytes that have not
//! arrived. All field offsets are checked against their neighbors at compile time.

mod dialect;
mod error;
mod ext;
mod field;
mod flags;
mod framer;
mod header;
mod heartbeat;
mod input;
mod light;
mod mac;
mod message;
mod module;
mod packet;
mod publish;
mod roster;
mod sentinel;
mod tag;
mod text;
mod update;

pub use dialect::Dialect;
pub use error::PacketError;
pub use ext::{Extension, ExtensionKind};
pub use flags::{Capabilities, MessageFlags, NodeFlags};
pub use framer::{Framer, frame_len};
pub use header::{HEADER_LEN, Header};
pub use heartbeat::{GOSSIP_ENTRY_LEN, GossipEntry, Heartbeat};
pub use light::{LIGHT_HEADER_LEN, LightMessage};
pub(crate) use mac::{MacContext, Nonce, add_mac, nonce_of, verify_mac};
pub use message::Message;
pub use module::ModuleMessage;
pub use packet::{Body, Packet, kind};
pub use publish::Publication;
pub use roster::Roster;
pub(crate) use roster::{NO_REVISION, Revision, TOO_OLD, Unit};
pub use sentinel::{FailoverRequest, SentinelStatus};
pub use tag::ClusterTag;
pub use text::{IpText, Name};
pub use update::Update;

#[doc(hidden)]
#[allow(deprecated, reason = "old names stay reachable")]
pub use crate::compat::Abilities;
