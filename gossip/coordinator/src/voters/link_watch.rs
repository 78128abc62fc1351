//! Detects that a shard cannot commit because a member has lost its replication link, although the
//! primary still answers on the cluster bus.
//!
//! The member decides, because the primary cannot distinguish a broken link from a dead or busy
//! replica, which could not take over. Safety does not depend on this (rule S3).

use core::time::Duration;

use shoal_gossip::Gossip;
use shoal_replication::PrimaryLink;
use shoal_slots::{Epoch, Instant, ReplOffset, SyncMode};

use super::sync::SyncTracker;
use crate::input::DataStatus;

#[derive(Clone, Debug, Default)]
pub(super) struct LinkWatch {
    /// The last primary epoch in which the link was up. A node that has never reached its primary does
    /// not replace it, or a cut between all nodes would cause one failover after another.
    linked_epoch: Option<Epoch>,
    stall: Option<Stall>,
}

#[derive(Clone, Debug)]
struct Stall {
    /// The applied offset, and the time of the last input if the link is up.
    position: (ReplOffset, Option<Instant>),
    observed: Duration,
    reported_at: Instant,
    expired_at: Option<Instant>,
}

impl LinkWatch {
    pub(super) fn handle_status(
        &mut self,
        now: Instant,
        status: &DataStatus,
        gossip: &Gossip,
        sync: &SyncTracker,
    ) {
        let primary = gossip
            .my_primary()
            .filter(|it| Some(it.id) == status.primary && it.is_alive());
        let Some((primary, shard)) = primary.zip(sync.shard()) else {
            return self.restart();
        };
        let last_io = match status.link {
            PrimaryLink::Up { last_io } => Some(last_io),
            _ => None,
        };
        if last_io.is_some() {
            self.linked_epoch = Some(shard.epoch);
        }
        let is_waiting = last_io.is_none() || primary.repl_offset > status.offset;
        if !is_waiting || !self.may_help(gossip, sync) {
            return self.restart();
        }
        let position = (status.offset, last_io);
        self.stall.take_if(|stall| stall.position != position);
        let stall = self.stall.get_or_insert(Stall {
            position,
            observed: Duration::ZERO,
            reported_at: now,
            expired_at: None,
        });
        // One long gap between reports shows only that this node was not reading its link.
        let timeout = gossip.config().node_timeout;
        stall.observed += now.since(stall.reported_at).min(timeout / 2);
        stall.reported_at = now;
        if stall.observed >= timeout {
            stall.expired_at.get_or_insert(now);
        }
    }

    pub(super) const fn restart(&mut self) {
        self.stall = None;
    }

    /// Returns the time since which this replica should replace its primary.
    pub(super) fn broken_since(&self, gossip: &Gossip, sync: &SyncTracker) -> Option<Instant> {
        self.stall
            .as_ref()?
            .expired_at
            .filter(|_| self.may_help(gossip, sync))
    }

    /// Returns whether the primary cannot commit without this replica, and this replica could commit
    /// without the primary.
    fn may_help(&self, gossip: &Gossip, sync: &SyncTracker) -> bool {
        // With `optin`, the primary still acknowledges writes, which a failover would discard.
        let is_required = sync
            .view()
            .is_some_and(|it| it.options.mode == SyncMode::Yes);
        sync.shard().is_some_and(|shard| {
            is_required
                && self.linked_epoch == Some(shard.epoch)
                && sync.is_member(gossip)
                && shard.members.len() <= shard.min_replicas + 1
                && gossip.siblings().filter(|it| it.is_alive()).count() >= shard.min_replicas
        })
    }
}
