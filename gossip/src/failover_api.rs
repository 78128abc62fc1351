//! What the machines that decide about failovers want done: requests for votes, votes, the packets of a manual failover,
//! the changes of our role, and messages for the subscribers of other nodes.

use bytes::Bytes;
use shoal_slots::{Epoch, NodeId, Now, ReplOffset};

use crate::cluster::Cluster;
use crate::epochs::Bump;
use crate::gossip::Gossip;
use crate::peer::Peer;
use crate::wire::{Body, MessageFlags, Publication, kind};

impl Gossip {
    /// Hands a message to the subscribers of all other nodes, or of the other nodes of this shard.
    pub fn publish(&mut self, now: Now, channel: Bytes, message: Bytes, shard: bool) {
        self.begin(now);
        let publication = Publication { channel, message };
        let body = match shard {
            true => Body::PublishShard(publication),
            false => Body::Publish(publication),
        };
        let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
        self.sender.broadcast(cluster, mflags, body, shard);
        self.end();
    }

    /// Asks all nodes for a vote in `epoch`; the core has raised currentEpoch to it.
    pub fn broadcast_vote_request(&mut self, now: Now, epoch: Epoch, force: bool) {
        self.begin(now);
        debug_assert!(self.cluster.epochs.current() >= epoch);
        self.cluster.cx.out.save_durably();
        self.sender.request_votes(&mut self.cluster, epoch, force);
        self.end();
    }

    /// Grants the vote of currentEpoch to a candidate: noted in nodes.conf, on disk before it is sent.
    pub fn send_vote(&mut self, now: Now, to: NodeId) {
        self.begin(now);
        let Cluster { cx, epochs, .. } = &mut self.cluster;
        epochs.set_last_vote(&mut cx.out, epochs.current());
        self.sender.send_to(&mut self.cluster, &to, Body::AuthAck);
        self.end();
    }

    /// Notes a vote that was decided elsewhere ([`Self::send_vote`] does it by itself).
    pub fn set_last_vote_epoch(&mut self, epoch: Epoch) {
        let Cluster { cx, epochs, .. } = &mut self.cluster;
        if epochs.last_vote() != epoch {
            epochs.set_last_vote(&mut cx.out, epoch);
            self.end();
        }
    }

    /// Takes the next epoch for an election; on disk before the request for votes leaves.
    pub fn raise_current_epoch(&mut self) -> Epoch {
        let Cluster { cx, epochs, .. } = &mut self.cluster;
        let epoch = epochs.advance(&mut cx.out);
        self.end();
        epoch
    }

    /// Takes a new configEpoch without asking any peer, unless ours is the greatest.
    pub fn bump_epoch(&mut self) -> Bump {
        let Cluster {
            cx, nodes, epochs, ..
        } = &mut self.cluster;
        let bump = epochs.bump(nodes, &mut cx.out);
        self.end();
        bump
    }

    /// Tells all nodes once more that a node is FAIL, on the links that a request for votes will take. Does nothing if
    /// it is not FAIL here: a failure is announced, never invented.
    pub fn announce_failure(&mut self, now: Now, node: NodeId) {
        self.begin(now);
        if self.cluster.nodes.get(&node).is_some_and(Peer::is_failed) {
            let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
            let body = Body::Fail(node);
            self.sender.broadcast(cluster, mflags, body, false);
        }
        self.end();
    }

    /// Asks our primary to pause its clients for a manual failover.
    pub fn send_mfstart(&mut self, to: NodeId) {
        self.sender.send_to(&mut self.cluster, &to, Body::MfStart);
        self.end();
    }

    /// Sends unsolicited PONGs: to all nodes, or to our own shard only.
    pub fn broadcast_pong(&mut self, now: Now, shard_only: bool) {
        self.begin(now);
        self.sender.pongs(&mut self.cluster, shard_only);
        self.end();
    }

    /// Sends a PING to a node, on the connection that we opened to it.
    pub fn ping(&mut self, now: Now, node: NodeId) {
        self.begin(now);
        let cluster = &mut self.cluster;
        self.sender.heartbeat_to(cluster, kind::PING, &node);
        self.end();
    }

    /// How far our replication is: travels in every header.
    pub fn set_offset(&mut self, offset: ReplOffset) {
        self.cluster.nodes.me_mut().repl_offset = offset;
    }

    /// Makes this node a replica of a known node; false if that cannot be (it owns slots, or the node is
    /// unknown or itself).
    pub fn become_replica_of(&mut self, now: Now, primary: NodeId) -> bool {
        self.begin(now);
        let Cluster {
            cx,
            nodes,
            slots,
            roles,
            ..
        } = &mut self.cluster;
        let done = roles.follow(nodes, slots, cx, &primary);
        self.end();
        done
    }

    /// This replica has the data of its primary.
    pub fn set_data_copied(&mut self) {
        let Cluster { cx, roles, .. } = &mut self.cluster;
        if roles.has_foreign_data() {
            roles.set_foreign_data(false);
            cx.out.save();
            self.end();
        }
    }

    /// This replica won: it becomes a primary with all slots of the old one, and tells all nodes. False if
    /// it is a primary already.
    pub fn promote_self(&mut self, now: Now, config_epoch: Epoch) -> bool {
        self.begin(now);
        let Cluster {
            cx,
            nodes,
            slots,
            roles,
            epochs,
            ..
        } = &mut self.cluster;
        let is_replica = nodes.me().is_replica();
        if is_replica {
            let me = nodes.me_mut();
            me.config_epoch = me.config_epoch.max(config_epoch);
            epochs.see(config_epoch);
            roles.promote(nodes, slots);
            cx.out.save_durably();
            cx.out.view();
            // Every packet shows the state.
            self.cluster.update_state();
            self.sender.pongs(&mut self.cluster, false);
        }
        self.end();
        is_replica
    }

    /// Clients are paused (or not any more). From now on every packet carries PAUSED, and the replica that
    /// asked gets a PING at once, on the connection of its request, and one every tick. To be called only
    /// once the data plane has confirmed the pause and [`Self::set_offset`] has its final offset.
    pub fn set_paused(&mut self, paused: bool) {
        self.cluster.roles.set_paused(paused);
        let requester = self.cluster.roles.requester();
        let requester = requester.and_then(|id| self.cluster.nodes.get(&id));
        if let Some(link) = requester.and_then(|peer| peer.inbound) {
            self.sender.heartbeat(&mut self.cluster, kind::PING, link);
        }
        self.end();
    }
}
