//! Reports this node's shard, and the other nodes in it, to the data plane.

use shoal_gossip::{Gossip, Peer};
use shoal_slots::{Epoch, NodeId, ShardId};

use super::barrier::Barrier;
use crate::messages::{ShardPlace, ToData};

/// The content of the last [`ToData::Shard`].
#[derive(Debug, Default)]
pub(super) struct ShardReporter {
    identity: Option<(ShardId, Epoch)>,
    peers: Vec<NodeId>,
}

impl ShardReporter {
    /// Sends [`ToData::Shard`] if its content has changed. Scans the node table only if
    /// `has_new_view` is set.
    pub(super) fn report(&mut self, gossip: &Gossip, has_new_view: bool, barrier: &mut Barrier) {
        let me = gossip.myself();
        let (id, epoch) = (me.shard, me.config_epoch);
        let old = self.identity.replace((id, epoch));
        let mut is_changed = old != self.identity;
        if has_new_view {
            let peers = peers(gossip);
            // A restarted primary waits only for the nodes that nodes.conf lists in its shard.
            if old.is_some() && me.is_primary() && peers.iter().any(|it| !self.peers.contains(it)) {
                barrier.request_save(true);
            }
            is_changed |= peers != self.peers;
            self.peers = peers;
        }
        if is_changed {
            let peers = self.peers.clone();
            barrier.send_to_data(ToData::Shard(Box::new(ShardPlace { id, epoch, peers })));
        }
    }
}

/// Returns the other nodes of the shard, except an owner of slots. After a failover, they include the
/// former primary and its replicas, which may not have announced their new roles yet.
fn peers(gossip: &Gossip) -> Vec<NodeId> {
    let me = gossip.myself();
    let is_peer = |peer: &&Peer| peer.primary == Some(me.id) || peer.shard == me.shard;
    let ids = gossip.nodes().filter(is_peer).map(|peer| peer.id);
    ids.filter(|id| *id != me.id && gossip.slot_count_of(id) == 0)
        .collect()
}
