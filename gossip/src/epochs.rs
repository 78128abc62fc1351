//! Epochs, the cluster's logical clock. This module takes new config epochs without an election,
//! and resolves collisions between them.
//!
//! Epochs only increase. A packet whose epoch is implausibly far ahead is ignored, because a peer
//! could otherwise exhaust the counter and prevent all future elections.

use shoal_slots::Epoch;

use crate::context::Context;
use crate::event::Event;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::outbox::Outbox;
use crate::slot_table::SlotTable;
use crate::wire::{Header, MessageFlags};

/// Epochs up to this value are always accepted from a peer. Greater ones may be rejected as
/// implausible. Reaching this value would take 9,000 years at 1,000 elections per second.
const PLAUSIBLE_MAX: u64 = 1 << 48;

/// A peer's epoch above [`PLAUSIBLE_MAX`] is accepted only if it is at most this far ahead of
/// currentEpoch. Rejecting all such epochs would prevent elections in a cluster that has reached
/// that limit.
const LEAD_MAX: u64 = 1 << 32;

/// currentEpoch and lastVoteEpoch. Config epochs are stored per node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Epochs {
    current: Epoch,
    last_vote: Epoch,
}

/// The result of `CLUSTER BUMPEPOCH`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Bump {
    /// This node took a new configEpoch.
    Bumped(Epoch),
    /// This node's configEpoch was already the greatest.
    Still(Epoch),
}

impl core::fmt::Display for Bump {
    /// Formats the reply to `CLUSTER BUMPEPOCH`.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        match self {
            Self::Bumped(epoch) => write!(f, "BUMPED {epoch}"),
            Self::Still(epoch) => write!(f, "STILL {epoch}"),
        }
    }
}

impl Epochs {
    pub(crate) const fn new(current: Epoch, last_vote: Epoch) -> Self {
        Self { current, last_vote }
    }

    pub(crate) const fn current(&self) -> Epoch {
        self.current
    }

    pub(crate) const fn last_vote(&self) -> Epoch {
        self.last_vote
    }

    /// Records a vote, and requests an fsync so that the vote is on disk before it is sent.
    pub(crate) const fn set_last_vote(&mut self, out: &mut Outbox, epoch: Epoch) {
        self.last_vote = epoch;
        out.save_durably();
    }

    pub(crate) fn see(&mut self, epoch: Epoch) {
        self.current = self.current.max(epoch);
    }

    pub(crate) const fn is_plausible(&self, epoch: Epoch) -> bool {
        epoch.0 <= PLAUSIBLE_MAX || epoch.0 <= self.current.0.saturating_add(LEAD_MAX)
    }

    /// Stores the epochs and the replication offset from the packet header of a known sender.
    /// Returns `false` if the packet must be ignored.
    ///
    /// The sender's stored configEpoch and slots must stay consistent, because UPDATE messages
    /// spread them together. Only heartbeats update the slots. Other packets therefore update the
    /// configEpoch only if their header lists the slots that are already stored.
    pub(crate) fn apply_header(
        &mut self,
        nodes: &mut NodeTable,
        slots: &SlotTable,
        cx: &mut Context,
        header: &Header,
        is_heartbeat: bool,
    ) -> bool {
        let sender = header.sender;
        let highest = header.current_epoch.max(header.config_epoch);
        if !self.is_plausible(highest) {
            cx.out.notice_rate_limited(Notice::EpochImplausible {
                from: sender,
                epoch: highest,
            });
            return false;
        }
        self.see(header.current_epoch);
        let follows = nodes.me().primary == Some(sender);
        let Some(peer) = nodes.get_mut_transient(&sender) else {
            return false;
        };
        peer.repl_offset = header.offset;
        peer.repl_offset_at = Some(cx.now.instant);
        // A packet other than a heartbeat may update the sender's configEpoch only if the sender is
        // a primary and its slots match the slot table. A replica's header carries the configEpoch
        // of its primary, not its own.
        let is_own = || header.primary.is_none() && slots.slots_of(&sender) == *header.slots;
        let is_recorded = !slots.follows_gossip() && slots.has_slots(&sender);
        if header.config_epoch > peer.config_epoch && !is_recorded && (is_heartbeat || is_own()) {
            peer.config_epoch = header.config_epoch;
            peer.epoch_raised_at = Some(cx.now.instant);
            // The sender's configEpoch changed. Save it only if the sender is a primary, because
            // nodes.conf does not store a replica's own configEpoch.
            if peer.primary.is_none() {
                cx.out.save_durably();
            }
            nodes.mark_dirty(&sender);
        }
        if follows && header.mflags.contains(MessageFlags::PAUSED) {
            cx.out.event(Event::PrimaryPaused {
                offset: header.offset,
            });
        }
        true
    }

    /// Increments currentEpoch and returns it. The counter saturates instead of overflowing. Peers
    /// cannot push it near the maximum, because [`Self::is_plausible`] rejects such epochs.
    pub(crate) fn advance(&mut self, out: &mut Outbox) -> Epoch {
        self.current = self.current.next().unwrap_or(self.current);
        out.save_durably();
        self.current
    }

    /// Takes a new configEpoch without an election, unless this node's is already the greatest.
    pub(crate) fn bump(&mut self, nodes: &mut NodeTable, out: &mut Outbox) -> Bump {
        let known = nodes.iter().map(|peer| peer.config_epoch).max();
        let highest = known.unwrap_or_default().max(self.current);
        let mine = nodes.me().config_epoch;
        if mine != Epoch(0) && mine == highest {
            return Bump::Still(mine);
        }
        self.current = highest;
        Bump::Bumped(self.take_next(nodes, out))
    }

    /// Raises this node's configEpoch above `theirs`, the epoch of a competing slot claim. Returns
    /// the resulting configEpoch. No known node has a greater one.
    pub(crate) fn outbid(
        &mut self,
        nodes: &mut NodeTable,
        out: &mut Outbox,
        theirs: Epoch,
    ) -> Epoch {
        self.bump(nodes, out);
        if nodes.me().config_epoch <= theirs {
            self.take_next(nodes, out);
        }
        nodes.me().config_epoch
    }

    fn take_next(&mut self, nodes: &mut NodeTable, out: &mut Outbox) -> Epoch {
        let next = self.advance(out);
        nodes.me_mut().config_epoch = next;
        next
    }

    /// Resolves a configEpoch collision between two primaries: the one with the smaller ID takes a
    /// new epoch. Collisions cannot repeat forever, because the node with the greatest ID always
    /// keeps its epoch.
    pub(crate) fn resolve_collision(
        &mut self,
        nodes: &mut NodeTable,
        out: &mut Outbox,
        header: &Header,
    ) {
        let (me, sender) = (nodes.me(), nodes.get(&header.sender));
        let both = me.is_primary() && sender.is_some_and(|peer| peer.is_primary());
        let same = header.config_epoch == me.config_epoch;
        if !both || !same || me.id >= header.sender {
            return;
        }
        let epoch = self.take_next(nodes, out);
        let with = header.sender;
        out.notice(Notice::EpochCollision { with, epoch });
    }
}

/// Returns whether `header` is outdated, because a newer packet from its sender has already been
/// applied. Packets can overtake each other because each pair of nodes has two connections.
///
/// A header is outdated in two cases:
///
/// - Its currentEpoch and configEpoch are both below the sender's known configEpoch.
/// - The sender was a candidate when it sent the header, but has since won and owns slots.
///
/// The check applies only for one node timeout after the sender's promotion or epoch change. No
/// older packet is in flight after that. Old values then mean that the sender is a replica again,
/// or that the stored epoch was forged.
pub(crate) fn is_outdated(
    nodes: &NodeTable,
    slots: &SlotTable,
    cx: &Context,
    header: &Header,
) -> bool {
    let Some(peer) = nodes.get(&header.sender) else {
        return false;
    };
    let epoch_raised_at = peer.epoch_raised_at.map(|at| cx.since(at));
    if epoch_raised_at.is_none_or(|ago| ago >= cx.config.node_timeout) {
        return false;
    }
    let epoch = header.current_epoch.max(header.config_epoch);
    let is_candidate = epoch == peer.config_epoch
        && header.config_epoch < epoch
        && peer.is_primary()
        && slots.has_slots(&peer.id)
        && header.primary.is_some();
    epoch < peer.config_epoch || is_candidate
}
