//! The exchange of [`SentinelStatus`] between the nodes that serve Sentinel clients.

use alloc::boxed::Box;

use shoal_slots::Now;

use crate::gossip::Gossip;
use crate::peer::Peer;
use crate::wire::{Capabilities, Extension, Header, SentinelStatus};

impl Gossip {
    /// Sets the status that heartbeats carry to the nodes that have set one too. They store it in
    /// [`Peer::sentinel`]. Any change other than that of `link_down_secs` is broadcast at once.
    pub fn set_sentinel_status(&mut self, now: Now, status: SentinelStatus) {
        let old = self.cluster.myself().sentinel.as_deref().copied();
        if old == Some(status) {
            return;
        }
        self.begin(now);
        self.cluster.nodes.me_mut().sentinel = Some(Box::new(status));
        let link_down_secs = status.link_down_secs;
        let aged = old.map(|old| SentinelStatus {
            link_down_secs,
            ..old
        });
        if aged != Some(status) {
            self.sender.broadcast_pong(&mut self.cluster, false);
        }
        self.end();
    }
}

/// Returns the extension for a heartbeat from `me` to `peer`, if that peer has asked for it.
pub(crate) fn extension_for(me: &Peer, peer: &Peer) -> Option<Extension> {
    let status = me.sentinel.as_deref().filter(|_| peer.accepts_sentinel);
    status.copied().map(Extension::SentinelStatus)
}

/// Stores the status in a heartbeat of `peer`, or handles its absence.
pub(crate) fn apply(peer: &mut Peer, header: &Header, extensions: &[Extension]) {
    let status = extensions.iter().find_map(|extension| match extension {
        Extension::SentinelStatus(status) => Some(*status),
        _ => None,
    });
    match (status, &mut peer.sentinel) {
        (Some(status), Some(known)) => **known = status,
        (Some(status), None) => peer.sentinel = Some(Box::new(status)),
        // A peer that has restarted sends no status until it has received a packet from this node.
        // Its options are probably unchanged, but its data may be gone.
        (None, Some(known)) if header.abilities.contains(Capabilities::SENTINEL) => {
            (known.is_link_up, known.is_electable) = (false, false);
            known.failover = None;
        }
        (None, _) => peer.sentinel = None,
    }
}
