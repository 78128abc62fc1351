//! Cluster bus authentication with a shared secret (`cluster-auth`).
//!
//! Each side of a connection draws a random nonce. A packet's MAC covers both nonces and a sequence
//! number, so packets cannot be forged or replayed without the secret.
//!
//! The node that opens a connection does not know the other side's nonce yet, so its first packet
//! could be a replay. The accepting node therefore does not apply that packet, and only replies
//! with its own nonce. If the reply comes from the intended node, the connecting node sends its
//! first packet again, now with a MAC over both nonces.
//!
//! The MAC also covers the receiver's ID and the sender's address, because the source address of
//! the connection may belong to a relay.
//!
//! Modes are not negotiated. With `prefer`, a node adds MACs but accepts all packets, as a rolling
//! activation or a mixed cluster requires. With `require`, it drops packets without a valid MAC.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use rand_core::Rng;

use shoal_slots::{ClusterAuth, NodeId};

use crate::context::Context;
use crate::event::LinkId;
use crate::wire::{Capabilities, Header, IpText, MacContext, Nonce, add_mac, nonce_of, verify_mac};

/// The settings for cluster bus authentication.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Auth {
    /// Whether packets carry a MAC, and whether incoming packets must have one.
    pub mode: ClusterAuth,
    /// The accepted secrets. The first is used for outgoing packets; a second allows a rolling
    /// rotation. If the list is empty, a node that requires authentication accepts no packets.
    pub secrets: Vec<Vec<u8>>,
}

impl core::fmt::Debug for Auth {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        // Keep the secrets out of logs.
        f.debug_struct("Auth")
            .field("mode", &self.mode)
            .field("secrets", &self.secrets.len())
            .finish()
    }
}

/// The authentication state of one connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LinkAuth {
    ours: Nonce,
    theirs: Nonce,
    sent: u64,
    received: u64,
    /// Whether the peer has proved that it has the secret, by sending a valid MAC that covers this
    /// node's nonce for the connection.
    authenticated: bool,
    /// The peer's node ID, which is included in the MAC of outgoing packets. `None` until the peer
    /// announces that it supports this form of MAC.
    peer_id: Option<NodeId>,
    /// Whether this node must resend the first packet of the connection. That packet's MAC could
    /// not include the peer's nonce yet, so the peer did not apply the packet.
    must_resend: bool,
}

/// The result of verifying a packet's MAC.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum AuthResult {
    /// The packet is processed normally.
    Trusted,
    /// The MAC is valid but does not cover this node's nonce, so the packet may be a replay. The
    /// receiver replies with its nonce, but does not apply the packet.
    ReplyOnly,
    /// The packet is dropped.
    Rejected,
}

impl LinkAuth {
    /// Returns whether the peer has proved on this connection that it has the secret.
    pub(crate) const fn is_authenticated(&self) -> bool {
        self.authenticated
    }

    /// Returns whether the peer has sent its nonce with a valid MAC, and has received no reply.
    pub(crate) const fn awaits_nonce(&self) -> bool {
        self.received > 0 && self.sent == 0
    }

    /// Returns the flag of [`Self::take_resend`] without clearing it.
    pub(crate) const fn must_resend(&self) -> bool {
        self.must_resend
    }

    /// Adds a MAC to `packet` if authentication is on. `local_ip` is the link's local address.
    pub(crate) fn add_mac(
        &mut self,
        cx: &mut Context,
        link: LinkId,
        local_ip: &str,
        packet: Bytes,
    ) -> Bytes {
        let auth = &cx.config.auth;
        let secret = auth
            .secrets
            .first()
            .filter(|_| auth.mode != ClusterAuth::Off);
        let Some(secret) = secret else {
            return packet;
        };
        while self.ours == 0 {
            self.ours = cx.rng.next_u64();
        }
        let context = MacContext {
            from_initiator: !link.is_inbound(),
            sender: self.ours,
            receiver: self.theirs,
            receiver_id: self.peer_id,
            count: self.sent,
        };
        self.sent += 1;
        let mut packet = BytesMut::from(&packet[..]);
        // Write the local IP address into the header, where the MAC protects it. Otherwise the
        // receiver would use the connection's source address, which is not authenticated.
        Header::fill_sender_ip(&mut packet, IpText::new(local_ip).unwrap_or_default());
        add_mac(&mut packet, secret, context);
        packet.freeze()
    }

    /// Verifies a packet's MAC against each of `secrets`. If one matches, stores the peer's nonce
    /// and increments the expected sequence number.
    pub(crate) fn verify(
        &mut self,
        secrets: &[Vec<u8>],
        me: NodeId,
        link: LinkId,
        packet: &[u8],
    ) -> AuthResult {
        let (Some(theirs), Some((sender, capabilities))) =
            (nonce_of(packet), Header::peek_sender(packet))
        else {
            return AuthResult::Rejected;
        };
        let covers_id = capabilities.contains(Capabilities::RECEIVER_ID_IN_MAC);
        let context = |receiver| MacContext {
            from_initiator: link.is_inbound(),
            sender: theirs,
            receiver,
            // The peer learns this node's nonce and ID from the same packet. A MAC that includes
            // the nonce must therefore include the ID too.
            receiver_id: (covers_id && receiver != 0).then_some(me),
            count: self.received,
        };
        let fits = |context| {
            let mut secrets = secrets.iter();
            secrets.any(|secret| verify_mac(packet, secret, context))
        };
        let (fresh, initial) = (context(self.ours), context(0));
        let result = match self.ours {
            1.. if fits(fresh) => AuthResult::Trusted,
            _ if !self.authenticated && fits(initial) => AuthResult::ReplyOnly,
            _ => return AuthResult::Rejected,
        };
        self.received += 1;
        let is_new_nonce = self.theirs != theirs;
        self.theirs = theirs;
        self.peer_id = covers_id.then_some(sender);
        self.authenticated |= result == AuthResult::Trusted;
        self.must_resend |= is_new_nonce && result == AuthResult::Trusted && !link.is_inbound();
        result
    }

    /// Returns whether the connection's first packet must be sent again, now that the peer's nonce
    /// is known and the MAC can cover it. Clears the flag.
    pub(crate) const fn take_resend(&mut self) -> bool {
        core::mem::replace(&mut self.must_resend, false)
    }
}
