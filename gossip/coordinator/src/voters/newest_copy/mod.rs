//! Promotes the newest copy of a shard that has no electable member (`sync-promote-newest-copy`).
//!
//! No node leads while an entry is vacant, so the copies do not change. Each node reports its copy to
//! the others, and the best one proposes its own promotion. Nothing is persisted: after an
//! interruption, the exchange starts over.

mod report;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_gossip::{Gossip, Peer};
use shoal_record::Change;
use shoal_slots::{Epoch, Incarnation, Instant, NodeId, ReplOffset};

use super::sync::SyncTracker;
use report::{Data, Report, choose};

const REPORT_INTERVAL: Duration = Duration::from_millis(200);

/// The data plane's description of its data while the shard is vacant.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct LocalCopy {
    /// The primary epoch of the vacant entry.
    pub vacancy: Epoch,
    /// The incarnation, or `None` while the data is loading or discarded.
    pub incarnation: Option<Incarnation>,
    /// `copy_epoch` and `copy_offset`, if they are known.
    pub version: Option<(Epoch, ReplOffset)>,
    /// Whether the node has no keys.
    pub is_empty: bool,
    /// `sync-eligible`
    pub is_eligible: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct NewestCopy {
    /// Present while the option is on and the shard is vacant.
    pub(super) local: Option<LocalCopy>,
    /// The latest report of each known node, and the time of its arrival.
    reports: BTreeMap<NodeId, (Instant, Report)>,
    report_at: Option<Instant>,
}

impl NewestCopy {
    pub(super) const fn poll_timeout(&self) -> Option<Instant> {
        self.report_at
    }

    /// Handles a message from another node. Anything but a report is ignored.
    pub(super) fn handle_message(&mut self, now: Instant, from: NodeId, message: &[u8]) {
        if let Some(report) = Report::decode(message) {
            self.reports.insert(from, (now, report));
        }
    }

    /// Sends this node's report when it is due. Returns the change to propose for as long as this
    /// node is the one to promote.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        gossip: &mut Gossip,
        sync: &SyncTracker,
    ) -> Option<Change> {
        let shard = sync.view().and_then(|view| view.shard.as_ref());
        let Some((local, shard)) = self.local.zip(shard).filter(|(local, shard)| {
            shard.is_vacant && local.vacancy == shard.epoch && local.incarnation == sync.incarnation
        }) else {
            self.reports.clear();
            self.report_at = None;
            return None;
        };
        let me = gossip.my_id();
        // A replica that has yet to finish its first resync has none of this shard's data.
        let is_newcomer =
            !shard.members.contains_key(&me) && (local.is_empty || gossip.has_foreign_data());
        let own = Report {
            vacancy: shard.epoch,
            data: match local.version {
                _ if sync.is_member(gossip) => Data::Unranked,
                None if is_newcomer => Data::Empty,
                _ if local.incarnation.is_none() => Data::Unranked,
                Some((epoch, offset)) => Data::At(epoch, offset),
                None if local.is_empty => Data::Empty,
                None => Data::Unranked,
            },
            may_lead: shard.primary == me
                || local.is_eligible && !gossip.config().replica_no_failover,
        };
        let members = Vec::from_iter(shard.members.keys().copied());
        let is_in_shard = |it: &&Peer| it.shard == shard.id || members.contains(&it.id);
        if self.report_at.is_none_or(|at| at <= now) {
            self.report_at = Some(now + REPORT_INTERVAL);
            let nodes = gossip.nodes().filter(is_in_shard).map(|it| it.id);
            for node in Vec::from_iter(nodes.filter(|node| *node != me)) {
                gossip.send_record_message(&node, own.encode());
            }
        }
        let age_max = gossip.config().node_timeout.max(2 * REPORT_INTERVAL);
        self.reports.insert(me, (now, own));
        self.reports
            .retain(|_, (at, it)| it.vacancy == shard.epoch && now.since(*at) <= age_max);
        let reports = self.reports.iter().map(|(node, (_, it))| (*node, *it));
        let running = gossip
            .nodes()
            .filter(is_in_shard)
            .filter(|it| it.is_alive());
        let running = Vec::from_iter(running.map(|it| it.id));
        let chosen = choose(&reports.collect(), &members, &running)?;
        (chosen == me).then_some(Change::PromoteUnclean {
            from: shard.primary,
            to: me,
            incarnation: local.incarnation?,
        })
    }
}
