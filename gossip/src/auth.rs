//! `cluster-auth`: who speaks on the bus has to know the cluster's secret.
//!
//! Each side of a connection draws a number for it. A packet is sealed with the secret, both numbers and its place in the
//! order of the connection, so that a stranger can neither make nor repeat one. The opener does not know the
//! other number yet when it speaks first. That first word proves nothing about today, so it is answered and otherwise
//! ignored; with the answer comes the number, and the opener says its word again, if it was the right node that answered.
//!
//! What a packet decides is under its seal, with the node that it is for and the address of its sender. The address that a
//! connection comes from may be that of a machine that passes packets on.
//!
//! Nothing is negotiated. With `prefer` a node seals what it says and believes all others, as it must while others are
//! being switched over or are of another make; with `require` what is not sealed does not exist.

use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};
use rand_core::Rng;

use shoal_slots::{ClusterAuth, NodeId};

use crate::context::Context;
use crate::event::LinkId;
use crate::wire::{Abilities, Header, IpText, Nonce, Place, is_sealed, nonce_of, seal};

/// The secret, and how much it is insisted on.
#[derive(Clone, Default, Eq, PartialEq)]
pub struct Auth {
    /// How much.
    pub mode: ClusterAuth,
    /// Secrets that are good. The first one seals; a second one makes it possible to change it node by node. Without any
    /// no node can prove anything, so that a node that requires it is alone.
    pub secrets: Vec<Vec<u8>>,
}

impl core::fmt::Debug for Auth {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        // Secrets do not belong into logs.
        f.debug_struct("Auth")
            .field("mode", &self.mode)
            .field("secrets", &self.secrets.len())
            .finish()
    }
}

/// What is known of the other side of a connection.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Acquaintance {
    ours: Nonce,
    theirs: Nonce,
    sent: u64,
    received: u64,
    /// It has sealed something with our number.
    proven: bool,
    /// The id of the other side, if that understands seals with the name of their receiver.
    name: Option<NodeId>,
    /// What we have said so far proved nothing, since we did not know its number.
    unheard: bool,
}

/// How far a packet is believed.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Belief {
    /// As if there was no question.
    Full,
    /// Its sender has the secret, or repeats a node that had: it may hear our number.
    Answer,
    /// Not at all.
    None,
}

impl Acquaintance {
    /// Whether the other side has shown on this connection that it has the secret.
    pub(crate) const fn is_proven(&self) -> bool {
        self.proven
    }

    /// Seals a packet for this connection, if packets are sealed. `local_ip` is our address on it.
    pub(crate) fn seal(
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
        let place = Place {
            from_opener: !link.is_inbound(),
            sender: self.ours,
            receiver: self.theirs,
            addressee: self.name,
            count: self.sent,
        };
        self.sent += 1;
        let mut packet = BytesMut::from(&packet[..]);
        // What others would take from the connection otherwise.
        Header::place_sender(&mut packet, IpText::new(local_ip).unwrap_or_default());
        seal(&mut packet, secret, place);
        packet.freeze()
    }

    /// How far the seal of a packet shows that its sender has one of these secrets.
    pub(crate) fn judge(
        &mut self,
        secrets: &[Vec<u8>],
        me: NodeId,
        link: LinkId,
        packet: &[u8],
    ) -> Belief {
        let (Some(theirs), Some((sender, abilities))) = (nonce_of(packet), Header::speaker(packet))
        else {
            return Belief::None;
        };
        let names = abilities.contains(Abilities::NAMED_SEALS);
        let place = |receiver| Place {
            from_opener: link.is_inbound(),
            sender: theirs,
            receiver,
            // Our number came with our name.
            addressee: (names && receiver != 0).then_some(me),
            count: self.received,
        };
        let fits = |place| {
            let mut secrets = secrets.iter();
            secrets.any(|secret| is_sealed(packet, secret, place))
        };
        let (now, ever) = (place(self.ours), place(0));
        let belief = match self.ours {
            1.. if fits(now) => Belief::Full,
            _ if !self.proven && fits(ever) => Belief::Answer,
            _ => return Belief::None,
        };
        self.received += 1;
        let news = self.theirs != theirs;
        self.theirs = theirs;
        self.name = names.then_some(sender);
        self.proven |= belief == Belief::Full;
        self.unheard |= news && belief == Belief::Full && !link.is_inbound();
        belief
    }

    /// Whether what we have said has to be said again, now that it proves something.
    pub(crate) const fn take_unheard(&mut self) -> bool {
        core::mem::replace(&mut self.unheard, false)
    }
}
