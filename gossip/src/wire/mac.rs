//! The seal of a packet: proof that its sender has the cluster's secret (`cluster-auth`).
//!
//! It stands in bytes of the header that the reference servers leave zero and never read. So it costs no negotiation:
//! who does not know it reads the packet as always.

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use shoal_slots::NodeId;

use super::header::{AUTH_MAC, AUTH_NONCE, HEADER_LEN};

/// What one side of a connection drew for it. Zero: nothing yet.
pub(crate) type Nonce = u64;

/// What a seal is about, besides the packet: the same bytes are worth nothing anywhere else.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Place {
    /// The sender opened the connection.
    pub(crate) from_opener: bool,
    /// What the sender drew.
    pub(crate) sender: Nonce,
    /// What the receiver drew, as far as the sender has heard; proves that the packet is not from yesterday.
    pub(crate) receiver: Nonce,
    /// The node that it is for, as soon as the sender knows that.
    pub(crate) addressee: Option<NodeId>,
    /// How many sealed packets the sender has sent on this connection before.
    pub(crate) count: u64,
}

/// Seals a whole packet of full form. Shorter ones stay as they are.
pub(crate) fn seal(packet: &mut [u8], secret: &[u8], place: Place) {
    let mac = mac_of(packet, secret, place).map(|mac| mac.finalize().into_bytes());
    if let Some((head, mac)) = packet.first_chunk_mut::<HEADER_LEN>().zip(mac) {
        let mut short = [0; 16];
        short.iter_mut().zip(mac).for_each(|(to, from)| *to = from);
        AUTH_NONCE.put(head, place.sender);
        AUTH_MAC.write(head, short);
    }
}

/// What the sender of a packet drew for the connection, if it is sealed.
pub(crate) fn nonce_of(packet: &[u8]) -> Option<Nonce> {
    let head = packet.first_chunk::<HEADER_LEN>()?;
    Some(AUTH_NONCE.get(head)).filter(|nonce| *nonce != 0)
}

/// Whether the seal is that of this secret and place. Takes as long for a wrong one as for a right one.
pub(crate) fn is_sealed(packet: &[u8], secret: &[u8], place: Place) -> bool {
    let head = packet.first_chunk::<HEADER_LEN>();
    head.zip(mac_of(packet, secret, place))
        .is_some_and(|(head, mac)| mac.verify_truncated_left(&AUTH_MAC.read(head)).is_ok())
}

/// Over everything but the seal itself.
fn mac_of(packet: &[u8], secret: &[u8], place: Place) -> Option<Hmac<Sha256>> {
    // Secrets of any length will do, so this is never `None`.
    let mut mac = Hmac::<Sha256>::new_from_slice(secret).ok()?;
    let named = u8::from(place.addressee.is_some()) << 1;
    mac.update(&[u8::from(place.from_opener) | named]);
    for number in [place.sender, place.receiver, place.count] {
        mac.update(&number.to_be_bytes());
    }
    if let Some(addressee) = place.addressee {
        mac.update(addressee.as_bytes());
    }
    let (before, after) = (AUTH_NONCE.start(), AUTH_MAC.end());
    mac.update(packet.get(..before).unwrap_or_default());
    mac.update(packet.get(after..).unwrap_or_default());
    Some(mac)
}
