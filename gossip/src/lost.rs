//! Members whose address is not known, because another node has answered there (NOADDR).
//!
//! Redis hears where such a member is from gossip, by chance. Heartbeats with a roster name no other nodes, so each of them asks for
//! one lost member instead. Without that, two members that have lost each other would never meet again: neither dials the other.

use alloc::collections::VecDeque;

use shoal_slots::NodeId;

use crate::nodes::NodeTable;
use crate::peer::Peer;

/// The lost members, in the order in which they are asked for.
#[derive(Clone, Debug, Default)]
pub(crate) struct LostMembers(VecDeque<NodeId>);

impl LostMembers {
    /// A tick looks at this node.
    pub(crate) fn note(&mut self, peer: &Peer) {
        if is_lost(peer) && !self.0.contains(&peer.id) {
            self.0.push_front(peer.id);
        }
    }

    /// The member to ask for now. Those that were found or forgotten meanwhile are dropped.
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
