//! Address discovery for NOADDR members. A member is flagged NOADDR when a different node ID
//! answers at its address.
//!
//! Redis learns the new address of such a member from random gossip entries. Shoal usually replaces
//! those entries with a roster, an extension that lists last-seen times but no addresses. Two
//! members that lost each other's address would then never reconnect. To prevent that, each
//! heartbeat with a roster requests the address of one NOADDR member.

use alloc::collections::VecDeque;

use shoal_slots::NodeId;

use crate::nodes::NodeTable;
use crate::peer::Peer;

/// The members without a known address (NOADDR), in the order in which heartbeats request their
/// addresses from peers.
#[derive(Clone, Debug, Default)]
pub(crate) struct AddressRequests(VecDeque<NodeId>);

impl AddressRequests {
    pub(crate) fn note(&mut self, peer: &Peer) {
        if is_lost(peer) && !self.0.contains(&peer.id) {
            self.0.push_front(peer.id);
        }
    }

    /// Returns the next node without a known address (NOADDR), so that a heartbeat can request that
    /// address. Drops queued nodes that have an address again or are no longer in the node table.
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
