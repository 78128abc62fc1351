//! Decides whether a primary whose disk has stalled gives way to a replica.
//!
//! Such a primary stops its heartbeats to the control plane. Like one that runs an endless command,
//! it then falls silent on the cluster bus after a node timeout, and is failed over.

use shoal_replication::{Primary, ReplicaInfo, ReplicaStage};
use shoal_slots::{NodeId, ReplOffset};

use crate::data_plane::base::{LogLevel, Outbox};
use crate::disk::DiskTicket;
use crate::management::NodeFacts;

#[derive(Debug, Default)]
pub(crate) struct Stall {
    /// The oldest unfinished disk operation, and the replication offset when it was first seen.
    oldest: Option<(DiskTicket, ReplOffset)>,
    has_warned: bool,
}

impl Stall {
    /// Returns whether the disk has stalled on writes that a possible successor has stored.
    ///
    /// The `quarantined` member counts as running if it has stored those writes, because its
    /// quarantine ends as soon as the majority or its shard needs it.
    pub(crate) fn should_give_way(
        &mut self,
        primary: &Primary,
        facts: &NodeFacts,
        quarantined: Option<NodeId>,
        outbox: &mut Outbox,
    ) -> bool {
        let ticket = outbox.disk_watch.oldest();
        if self.oldest.map(|it| it.0) != ticket {
            *self = Self {
                oldest: ticket.map(|it| (it, primary.offset())),
                has_warned: false,
            };
        }
        let is_stalled = outbox.disk_watch.is_stalled(outbox.now.instant);
        let Some((_, offset)) = self.oldest.filter(|_| is_stalled) else {
            return false;
        };
        let has_stored = |replica: &ReplicaInfo<'_>| {
            replica.stage == ReplicaStage::Online && replica.fsynced >= Some(offset)
        };
        let quarantined = quarantined
            .filter(|id| (primary.replicas()).any(|it| it.node_id == Some(*id) && has_stored(&it)));
        let is_successor = |replica: ReplicaInfo<'_>| {
            let node = replica.node_id.and_then(|id| facts.view.find(&id));
            node.is_some_and(|(_, it)| !it.suspected && !it.failing || quarantined == Some(it.id))
                && has_stored(&replica)
                && !primary.declines_failover(replica.key)
        };
        let is_running = |id: &NodeId| facts.online_voters.contains(id) || quarantined == Some(*id);
        let other_voters = facts
            .voters()
            .filter(|id| *id != facts.view.me().id && is_running(id));
        let gives_way = other_voters.count() * 2 > facts.voters().count()
            && primary.replicas().any(is_successor);
        if gives_way && !core::mem::replace(&mut self.has_warned, true) {
            let text = "The disk has stalled. Unless it recovers, a replica will take over. Check the disk";
            outbox.log(LogLevel::Warning, text);
        }
        gives_way
    }
}
