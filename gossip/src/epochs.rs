//! Epochs: the cluster's logical clock, who may take a new one without asking, and what happens when two
//! primaries have the same.
//!
//! Epochs only grow. No peer can push ours to the end of the counter: a packet whose epoch is implausibly
//! far ahead is ignored as a whole, since with the counter exhausted no election could ever be won.

use shoal_slots::Epoch;

use crate::context::Context;
use crate::event::Event;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::outbox::Outbox;
use crate::slot_table::SlotTable;
use crate::wire::{Header, MessageFlags};

/// Any epoch up to here is believed; at a thousand elections a second it takes nine thousand years.
const HONEST: u64 = 1 << 48;

/// Beyond that, this far ahead of ours is believed, so that the limit is no cliff for the cluster itself.
const STEP: u64 = 1 << 32;

/// The epochs that belong to no single node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Epochs {
    current: Epoch,
    last_vote: Epoch,
}

/// What `CLUSTER BUMPEPOCH` did.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Bump {
    /// We have a new configEpoch.
    Bumped(Epoch),
    /// Ours was the greatest already.
    Still(Epoch),
}

impl core::fmt::Display for Bump {
    /// The reply of CLUSTER BUMPEPOCH.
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

    /// The highest epoch we have seen.
    pub(crate) const fn current(&self) -> Epoch {
        self.current
    }

    /// The epoch of our last vote.
    pub(crate) const fn last_vote(&self) -> Epoch {
        self.last_vote
    }

    /// A vote is on disk before any peer gets it.
    pub(crate) const fn set_last_vote(&mut self, out: &mut Outbox, epoch: Epoch) {
        self.last_vote = epoch;
        out.save_durably();
    }

    /// There is such an epoch.
    pub(crate) fn see(&mut self, epoch: Epoch) {
        self.current = self.current.max(epoch);
    }

    pub(crate) const fn is_plausible(&self, epoch: Epoch) -> bool {
        epoch.0 <= HONEST || epoch.0 <= self.current.0.saturating_add(STEP)
    }

    /// Takes epochs and offset from the header of any packet of a known sender. False if the packet is to be
    /// ignored.
    ///
    /// A configEpoch belongs to the slots beside it, and those are taken from heartbeats only. Taken alone it would make the
    /// sender's old claims look new, and we would correct others with them.
    pub(crate) fn take_header(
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
            cx.out.complain(Notice::EpochImplausible {
                from: sender,
                epoch: highest,
            });
            return false;
        }
        self.see(header.current_epoch);
        let follows = nodes.me().primary == Some(sender);
        let Some(peer) = nodes.contact_mut(&sender) else {
            return false;
        };
        peer.repl_offset = header.offset;
        peer.repl_offset_at = Some(cx.now.instant);
        // A primary that was replaced shows the slots that we know as its own, and the epoch of its successor.
        let is_own = || header.primary.is_none() && slots.slots_of(&sender) == *header.slots;
        if header.config_epoch > peer.config_epoch && (is_heartbeat || is_own()) {
            peer.config_epoch = header.config_epoch;
            peer.renewed = Some(cx.now.instant);
            // The line of a replica shows the epoch of its primary.
            if peer.primary.is_none() {
                cx.out.save_durably();
            }
            nodes.touch(&sender);
        }
        if follows && header.mflags.contains(MessageFlags::PAUSED) {
            cx.out.event(Event::PrimaryPaused {
                offset: header.offset,
            });
        }
        true
    }

    /// One further. At the end of the counter it stays; [`Self::is_plausible`] keeps us far from there.
    pub(crate) fn advance(&mut self, out: &mut Outbox) -> Epoch {
        self.current = self.current.next().unwrap_or(self.current);
        out.save_durably();
        self.current
    }

    /// Takes a new configEpoch without asking any peer, unless ours is the greatest.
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

    /// Makes our configEpoch the greatest of all, and greater than this one; what it is.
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

    /// Two primaries with the same configEpoch cannot both win a slot: the one with the smaller id takes a
    /// new epoch at once. The node with the greatest id never moves, so this ends.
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

/// Whether the sender said this before something that we know of it already. There are two connections between nodes, so the news of
/// an election can overtake what was said before.
///
/// No node's currentEpoch is below a configEpoch that it has told of. Where they are the same, and a primary with slots speaks as
/// the replica of an older one, it did so between its request for votes and the last of them. After a node timeout nothing is
/// under way any more, and whatever it says is true, however strange: it may be a replica again, or its epoch was forged.
pub(crate) fn is_outdated(
    nodes: &NodeTable,
    slots: &SlotTable,
    cx: &Context,
    header: &Header,
) -> bool {
    let Some(peer) = nodes.get(&header.sender) else {
        return false;
    };
    let renewed = peer.renewed.map(|at| cx.since(at));
    if renewed.is_none_or(|ago| ago >= cx.config.node_timeout) {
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
