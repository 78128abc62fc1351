//! Chooses the member to quarantine, by comparing it with the others.

use std::collections::BTreeMap;

use shoal_core::management::NodeFacts;
use shoal_slots::{Instant, NodeId, SyncMode, ViewNode};

use super::member::Member;
use super::window::{Cause, FAULTS, Timing};

/// The factor by which a failing member's delay must exceed that of the members it is compared with.
const RATIO: u32 = 4;
/// The number of node timeouts without a write after which a primary gives way to any replica.
const SERVING_TIMEOUTS: u32 = 6;
/// The number of node timeouts for which a fault that has followed the primary's role causes no
/// second failover.
const RESTRAINT_TIMEOUTS: u32 = 150;
const ALL_CAUSES: &[Cause] = &[Cause::Unreachable, Cause::Lost, Cause::Busy];

/// The inputs of a verdict.
pub(super) struct Evidence<'a> {
    pub(super) now: Instant,
    pub(super) timing: Timing,
    pub(super) facts: &'a NodeFacts,
    pub(super) members: &'a BTreeMap<NodeId, Member>,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    pub(super) quarantined: Option<NodeId>,
    /// The last primary that was quarantined, and the last time at which it still had its slots.
    /// Present until its successor has been healthy.
    replaced: Option<(NodeId, Instant)>,
}

impl Verdict {
    /// Returns whether a verdict can change although no member is failing.
    pub(super) const fn is_open(&self) -> bool {
        self.quarantined.is_some() || self.replaced.is_some()
    }

    pub(super) fn update(&mut self, evidence: &Evidence<'_>) {
        let Evidence { now, timing, .. } = *evidence;
        let spared = self.spared_successor(evidence);
        let is_candidate = |(id, member): &(&NodeId, &Member)| {
            let is_new = self.quarantined != Some(**id);
            let is_failing = match is_new {
                true => member.window.is_failing(now, &timing) && spared != Some(**id),
                false => member.is_unanswered() || !member.window.has_recovered(now, &timing),
            };
            is_failing
                && evidence.is_dispensable(**id, self.quarantined)
                && !(is_new && evidence.shares_network_fault(**id, member))
        };
        let rank = |(id, member): &(&NodeId, &Member)| {
            let delay = member.window.delay(now, &timing, FAULTS);
            (
                evidence.owns_slots(**id),
                self.quarantined == Some(**id),
                delay,
            )
        };
        let chosen = evidence.peers().filter(is_candidate).max_by_key(rank);
        self.quarantined = chosen.map(|(id, _)| *id);
        let primary = self.quarantined.filter(|id| evidence.owns_slots(*id));
        self.replaced = primary.map(|id| (id, now)).or(self.replaced);
    }

    /// Returns the successor of the last quarantined primary, if the fault has moved to it with the
    /// role. Another failover would then not help.
    fn spared_successor(&mut self, evidence: &Evidence<'_>) -> Option<NodeId> {
        let Evidence { now, timing, .. } = *evidence;
        let (former, replaced_at) = self.replaced?;
        let age = now.since(replaced_at);
        let has_recovered = |id| {
            let member = evidence.members.get(&id);
            member.is_some_and(|member| member.window.has_recovered(now, &timing))
        };
        let successor = evidence.primary_of(former).map(|node| node.id);
        if age >= timing.recovery() && has_recovered(successor.unwrap_or(former))
            || age >= timing.node_timeout * RESTRAINT_TIMEOUTS
        {
            self.replaced = None;
            return None;
        }
        successor.filter(|_| has_recovered(former))
    }
}

impl Evidence<'_> {
    fn peers(&self) -> impl Iterator<Item = (&NodeId, &Member)> {
        let me = self.facts.view.me().id;
        self.members.iter().filter(move |(id, _)| **id != me)
    }

    fn owns_slots(&self, id: NodeId) -> bool {
        (self.facts.record.as_ref()).is_some_and(|record| record.shards().contains_key(&id))
    }

    fn primary_of(&self, id: NodeId) -> Option<&ViewNode> {
        let (_, node) = self.facts.view.find(&id)?;
        self.facts.view.node(node.primary?)
    }

    /// Returns whether the member's delay is mostly on the network, and most other members have a
    /// similar one. The cause is then the whole network, or this node's own link.
    fn shares_network_fault(&self, id: NodeId, member: &Member) -> bool {
        let (now, timing) = (self.now, &self.timing);
        let delay = member.window.delay(now, timing, &[Cause::Unreachable]);
        let is_similar = |other: &Member| {
            other.window.usual_delay(now, timing, &[Cause::Unreachable]) * RATIO > delay
        };
        let others = Vec::from_iter(self.peers().filter(|(other, _)| **other != id));
        let similar = others.iter().filter(|(_, other)| is_similar(other));
        delay > member.window.delay(now, timing, &[Cause::Lost])
            && similar.count() * 2 > others.len()
    }

    /// Returns whether the member's shard would serve better without it.
    fn is_dispensable(&self, id: NodeId, quarantined: Option<NodeId>) -> bool {
        let (Some((index, node)), Some(member)) =
            (self.facts.view.find(&id), self.members.get(&id))
        else {
            return false;
        };
        let delay = member.window.delay(self.now, &self.timing, FAULTS);
        // A quarantine ends with the member's recovery, and not when the others get busy.
        let is_better = |other: &Member| {
            quarantined == Some(id)
                || other.window.delay(self.now, &self.timing, ALL_CAUSES) * RATIO <= delay
        };
        let is_fit = |other: &ViewNode| {
            (!other.failing && !other.suspected || quarantined == Some(other.id))
                && self.members.get(&other.id).is_some_and(is_better)
        };
        if self.owns_slots(id) {
            let mut replicas = self.facts.view.replicas_of(index);
            return replicas.any(|replica| is_fit(replica) && self.may_succeed(replica.id, id));
        }
        node.primary.is_none() || self.primary_of(id).is_some_and(is_fit)
    }

    /// Returns whether `replica` can be elected. A primary that still serves must not give way to an
    /// outdated replica.
    fn may_succeed(&self, replica: NodeId, primary: NodeId) -> bool {
        let (now, timing) = (self.now, &self.timing);
        let (Some(successor), Some(member), Some(record)) = (
            self.members
                .get(&replica)
                .filter(|member| !member.declines_failover),
            self.members.get(&primary),
            &self.facts.record,
        ) else {
            return false;
        };
        let sync_set = record.sync_entry(&primary).map(|entry| &entry.members);
        if let Some(sync_set) = sync_set.filter(|members| !members.is_empty()) {
            let is_member = sync_set.contains_key(&replica);
            if !is_member || record.sync_options().mode == SyncMode::Yes {
                return is_member;
            }
        }
        // A fault of the network has also stopped the replication, as in a partition.
        let [unreachable, lost] = [Cause::Unreachable, Cause::Lost]
            .map(|cause| member.window.delay(now, timing, &[cause]));
        let lag_max = match unreachable > lost {
            true => timing.window(),
            false => timing.node_timeout,
        };
        let patience = timing.node_timeout * SERVING_TIMEOUTS;
        let written_at = member.advanced_at.filter(|at| now.since(*at) < patience);
        successor.advanced_at.map(|at| at + lag_max) >= written_at
    }
}
