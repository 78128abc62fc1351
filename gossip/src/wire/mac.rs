//! The packet MAC, which proves that the sender has the cluster secret (`cluster-auth`).
//!
//! The MAC is stored in header bytes that Redis and Valkey leave zero and never read. A MAC can
//! therefore be sent without negotiation: a peer that does not support it parses the packet as
//! usual.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use shoal_slots::NodeId;

use super::header::{AUTH_MAC, AUTH_NONCE, HEADER_LEN};

/// A random number that each endpoint generates for a new connection, to prevent replays. Zero
/// means that the nonce has not been generated or received yet.
pub(crate) type Nonce = u64;

/// The per-connection values that a packet's MAC covers in addition to the packet itself. They
/// prevent replays: the MAC is invalid on another connection, in the opposite direction, or at
/// another position in the packet sequence.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct MacContext {
    /// Whether the sender opened the connection.
    pub(crate) from_initiator: bool,
    /// The sender's nonce.
    pub(crate) sender: Nonce,
    /// The receiver's nonce, or zero if the sender has not received it yet. The receiver generates
    /// a new nonce for each connection, so a packet replayed from an earlier connection fails the
    /// MAC check.
    pub(crate) receiver: Nonce,
    /// The receiver's node ID, or `None` if the MAC does not cover it, as before the sender knows
    /// the ID.
    pub(crate) receiver_id: Option<NodeId>,
    /// The sequence number: how many packets with a MAC the sender has sent on this connection.
    pub(crate) count: u64,
}

/// Writes the nonce and MAC into a packet. Does nothing if it is shorter than a full header.
pub(crate) fn add_mac(packet: &mut [u8], secret: &[u8], context: MacContext) {
    let mac = mac_of(packet, secret, context).map(|mac| mac.finalize().into_bytes());
    if let Some((head, mac)) = packet.first_chunk_mut::<HEADER_LEN>().zip(mac) {
        let mut short = [0; 16];
        short.iter_mut().zip(mac).for_each(|(to, from)| *to = from);
        AUTH_NONCE.put(head, context.sender);
        AUTH_MAC.write(head, short);
    }
}

/// Returns the sender's nonce, or `None` if the packet has no MAC.
pub(crate) fn nonce_of(packet: &[u8]) -> Option<Nonce> {
    let head = packet.first_chunk::<HEADER_LEN>()?;
    Some(AUTH_NONCE.get(head)).filter(|nonce| *nonce != 0)
}

/// Verifies the packet's MAC for `secret` and `context` in constant time.
pub(crate) fn verify_mac(packet: &[u8], secret: &[u8], context: MacContext) -> bool {
    let head = packet.first_chunk::<HEADER_LEN>();
    head.zip(mac_of(packet, secret, context))
        .is_some_and(|(head, mac)| mac.verify_truncated_left(&AUTH_MAC.read(head)).is_ok())
}

/// Computes a packet's HMAC with the key `secret`. The HMAC covers the connection values in
/// `context`, and the whole packet except for its nonce and MAC fields.
fn mac_of(packet: &[u8], secret: &[u8], context: MacContext) -> Option<Hmac<Sha256>> {
    // HMAC accepts keys of any length, so this never fails.
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).ok()?;
    let named = u8::from(context.receiver_id.is_some()) << 1;
    mac.update(&[u8::from(context.from_initiator) | named]);
    for number in [context.sender, context.receiver, context.count] {
        mac.update(&number.to_be_bytes());
    }
    if let Some(receiver_id) = context.receiver_id {
        mac.update(receiver_id.as_bytes());
    }
    let (before, after) = (AUTH_NONCE.start(), AUTH_MAC.end());
    mac.update(packet.get(..before).unwrap_or_default());
    mac.update(packet.get(after..).unwrap_or_default());
    Some(mac)
}
