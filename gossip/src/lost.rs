//! Address discovery for lost members: nodes flagged NOADDR because another ID answered at their
//! address.
//!
//! Redis learns such an address from random gossip entries. Heartbeats with a roster omit those, so
//! each one requests the address of one lost member instead. Otherwise two members that lost each
//! other's address would never reconnect.

use alloc::collections::VecDeque;

use shoal_slots::NodeId;

use crate::nodes::NodeTable;
use crate::peer::Peer;

/// The NOADDR members, in the order in which their addresses are requested.
#[derive(Clone, Debug, Default)]
pub(crate) struct LostMembers(VecDeque<NodeId>);

impl LostMembers {
    pub(crate) fn note(&mut self, peer: &Peer) {
        if is_lost(peer) && !self.0.contains(&peer.id) {
            self.0.push_front(peer.id);
        }
    }

    /// Returns the next member to ask about, dropping those that were since found or forgotten.
    pub(crate) fn next<'a>(&mut self, nodes: &'a NodeTable) -> Option<&'a Peer> {
        let mut waiting = core::iter::from_fn(|| self.0.pop_front());
        let peer = waiting.find_map(|id| nodes.get(&id).filter(|peer| is_lost(peer)))?;
        self.0.push_back(peer.id);
        Some(peer)
    }
}

const fn is_lost(peer: &Peer) -> bool {
    peer.noaddr && !peer.handshake
}
