//! The calls that the failover state machines make: vote requests, votes, manual failover messages
//! and role changes. Also Pub/Sub broadcasts.

use bytes::Bytes;
use shoal_slots::{Epoch, NodeId, Now, ReplOffset, SlotSet};

use crate::cluster::Cluster;
use crate::epochs::Bump;
use crate::gossip::Gossip;
use crate::peer::Peer;
use crate::wire::{Body, MessageFlags, Publication, kind};

impl Gossip {
    /// Sends a Pub/Sub message to all other nodes. If `shard` is set, sends it only to the nodes in
    /// this shard (`SPUBLISH`).
    pub fn publish(&mut self, now: Now, channel: Bytes, message: Bytes, shard: bool) {
        self.begin(now);
        let publication = Publication { channel, message };
        let body = if shard {
            Body::PublishShard(publication)
        } else {
            Body::Publish(publication)
        };
        let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
        self.sender.broadcast(cluster, mflags, body, shard);
        self.end();
    }

    /// Requests votes from all nodes. The caller must have raised currentEpoch to `epoch`.
    pub fn broadcast_vote_request(&mut self, now: Now, epoch: Epoch, force: bool) {
        self.begin(now);
        debug_assert!(self.cluster.epochs.current() >= epoch);
        self.cluster.cx.out.save_durably();
        self.sender.request_votes(&mut self.cluster, epoch, force);
        self.end();
    }

    /// Votes for candidate `to` in the election of currentEpoch. The vote is synced to nodes.conf
    /// before it is sent.
    pub fn send_vote(&mut self, now: Now, to: NodeId) {
        self.begin(now);
        let Cluster { cx, epochs, .. } = &mut self.cluster;
        epochs.set_last_vote(&mut cx.out, epochs.current());
        self.sender.send_to(&mut self.cluster, &to, Body::AuthAck);
        self.end();
    }

    /// Sets lastVoteEpoch. [`Self::send_vote`] does this automatically.
    pub fn set_last_vote_epoch(&mut self, epoch: Epoch) {
        let Cluster { cx, epochs, .. } = &mut self.cluster;
        if epochs.last_vote() != epoch {
            epochs.set_last_vote(&mut cx.out, epoch);
            self.end();
        }
    }

    /// Increments currentEpoch for an election and returns it. The new epoch is synced to
    /// nodes.conf before any packet carries it.
    pub fn raise_current_epoch(&mut self) -> Epoch {
        let Cluster { cx, epochs, .. } = &mut self.cluster;
        let epoch = epochs.advance(&mut cx.out);
        self.end();
        epoch
    }

    /// Takes a new configEpoch without an election, unless this node's is already the greatest.
    pub fn bump_epoch(&mut self) -> Bump {
        let Cluster {
            cx, nodes, epochs, ..
        } = &mut self.cluster;
        let bump = epochs.bump(nodes, &mut cx.out);
        self.end();
        bump
    }

    /// Records that `target` has agreed to import `slots` atomically from this node.
    ///
    /// If the slots have only just arrived from `target`, its next claim to them would otherwise be
    /// mistaken for a stale one from before that migration, and be outbid.
    pub fn expect_claim(&mut self, target: &NodeId, slots: &SlotSet) {
        let others = SlotSet::full().difference(slots);
        self.cluster.slots.open.note_claim(target, &others);
    }

    /// Takes and announces a configEpoch that outranks a slot claim which this node has not seen,
    /// provided that the claimant took the next epoch for it. Returns `None` on a replica.
    ///
    /// The source of an atomic slot migration calls this before it resumes writes to slots that an
    /// unreachable target may have taken.
    pub fn outbid_unseen_claim(&mut self, now: Now) -> Option<Epoch> {
        if !self.cluster.nodes.me().is_primary() {
            return None;
        }
        self.begin(now);
        let Cluster {
            cx, nodes, epochs, ..
        } = &mut self.cluster;
        let theirs = epochs.advance(&mut cx.out);
        let epoch = epochs.outbid(nodes, &mut cx.out, theirs);
        self.sender.broadcast_pong(&mut self.cluster, false);
        self.end();
        Some(epoch)
    }

    /// Broadcasts FAIL for `node` again. A candidate calls this before it requests votes, so that
    /// the voters receive the FAIL first. Does nothing unless the node is flagged FAIL locally.
    pub fn announce_failure(&mut self, now: Now, node: NodeId) {
        self.begin(now);
        if self.cluster.nodes.get(&node).is_some_and(Peer::is_failed) {
            let (cluster, mflags) = (&mut self.cluster, MessageFlags::empty());
            let body = Body::Fail(node);
            self.sender.broadcast(cluster, mflags, body, false);
        }
        self.end();
    }

    /// Starts [`Timing::writable_delay`](crate::Timing::writable_delay) again. Call this after a
    /// [silent](Self::set_silent) start, during which an election to replace this node may have begun.
    pub const fn restart_writable_delay(&mut self, now: Now) {
        self.cluster.health.restart_writable_delay(now.instant);
    }

    /// Returns whether this node is not [silent](Self::set_silent), and has a connection to `node`.
    #[must_use]
    pub fn can_send(&self, node: &NodeId) -> bool {
        let Cluster { nodes, links, .. } = &self.cluster;
        let is_linked = |peer: &Peer| peer.links().any(|link| links.is_connected(link));
        !self.sender.is_silent() && nodes.known(node).is_some_and(is_linked)
    }

    /// Sends MFSTART, which asks the primary to pause its clients for a manual failover. Does nothing
    /// unless [`Self::can_send`] holds.
    pub fn send_mfstart(&mut self, to: NodeId) {
        self.sender.send_to(&mut self.cluster, &to, Body::MfStart);
        self.end();
    }

    /// Sends an unsolicited PONG to all nodes, or only to those in this shard.
    pub fn broadcast_pong(&mut self, now: Now, shard_only: bool) {
        self.begin(now);
        self.sender.broadcast_pong(&mut self.cluster, shard_only);
        self.end();
    }

    /// Sends a PING to a node on the outbound connection. The node timeout of an unanswered ping
    /// keeps running.
    pub fn ping(&mut self, now: Now, node: NodeId) {
        self.begin(now);
        let cluster = &mut self.cluster;
        let pending = cluster.nodes.known(&node).and_then(|peer| peer.ping_sent);
        self.sender.heartbeat_to(cluster, kind::PING, &node);
        if let Some(peer) = cluster.nodes.get_mut_transient(&node) {
            peer.ping_sent = pending.or(peer.ping_sent);
        }
        self.end();
    }

    /// Sets the replication offset that this node announces in every header.
    pub fn set_offset(&mut self, offset: ReplOffset) {
        self.cluster.nodes.me_mut().repl_offset = offset;
    }

    /// Makes this node a replica of `primary`. Returns `false` if this node owns slots, or if
    /// `primary` is unknown or is this node.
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

    /// Records that this replica has synchronized with its primary, and so no longer holds data
    /// from a previous shard ([`Cluster::has_foreign_data`]).
    pub fn clear_foreign_data(&mut self) {
        let Cluster { cx, roles, .. } = &mut self.cluster;
        if roles.has_foreign_data() {
            roles.set_foreign_data(false);
            cx.out.save();
            self.end();
        }
    }

    /// Promotes this replica, takes over its primary's slots and broadcasts the change. Returns
    /// `false` if this node is already a primary.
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
            // Recompute the cluster state (`ok` or `fail`) first, because the PONGs below announce
            // it.
            self.cluster.update_state();
            self.sender.broadcast_pong(&mut self.cluster, false);
            self.sender.ping_unconnected(&mut self.cluster);
        }
        self.end();
        is_replica
    }

    /// Sets whether clients are paused for a manual failover.
    ///
    /// Pass `true` only after writes have stopped and the final replication offset was passed to
    /// [`Self::set_offset`].
    ///
    /// During the pause, every packet carries the PAUSED flag. The replica that requested the
    /// failover is pinged immediately and then on every tick.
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
