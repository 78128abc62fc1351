//! Chooses the member to quarantine, by comparing it with the others.

use core::cell::LazyCell;
use core::time::Duration;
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
    /// The quarantined primaries whose successors have yet to be healthy.
    replaced: BTreeMap<NodeId, Replaced>,
}

#[derive(Clone, Copy, Debug)]
struct Replaced {
    /// The end of the quarantine. Until then, a successor that cannot commit is not blamed.
    at: Instant,
    fault: Cause,
}

impl Verdict {
    pub(super) fn update(&mut self, evidence: &Evidence<'_>) {
        let Evidence { now, timing, .. } = *evidence;
        self.replaced
            .retain(|former, replaced| replaced.is_pending(*former, evidence));
        let network = LazyCell::new(|| evidence.usual_network_delays());
        let is_candidate = |(id, member): &(&NodeId, &Member)| {
            let is_failing = match self.quarantined == Some(**id) {
                true => member.is_unanswered() || !member.window.has_recovered(now, &timing),
                false => {
                    member.window.is_failing(now, &timing)
                        && !self.has_inherited_fault(**id, member, evidence)
                        && !evidence.shares_network_fault(member, &network)
                }
            };
            is_failing && evidence.is_dispensable(**id, self.quarantined)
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
        if let Some((id, member)) = chosen.filter(|(id, _)| evidence.owns_slots(**id)) {
            let fault = member.window.main_fault(now, &timing);
            self.replaced.insert(*id, Replaced { at: now, fault });
        } else if let Some(replaced) = chosen.and_then(|(id, _)| self.replaced.get_mut(id)) {
            replaced.at = now;
        }
    }

    /// Returns whether the fault of a quarantined primary has moved to this successor with the role.
    /// Another failover would then not help.
    fn has_inherited_fault(&self, id: NodeId, member: &Member, evidence: &Evidence<'_>) -> bool {
        self.replaced.iter().any(|(former, replaced)| {
            evidence
                .primary_of(*former)
                .is_some_and(|node| node.id == id)
                && evidence.has_recovered(*former)
                && member.window.main_fault(evidence.now, &evidence.timing) == replaced.fault
        })
    }
}

impl Replaced {
    fn is_pending(&self, former: NodeId, evidence: &Evidence<'_>) -> bool {
        let (age, timing) = (evidence.now.since(self.at), &evidence.timing);
        let primary = evidence.primary_of(former).map_or(former, |node| node.id);
        if evidence.has_recovered(primary) {
            age < timing.recovery() && !evidence.has_served(primary)
        } else {
            age < timing.node_timeout * RESTRAINT_TIMEOUTS
        }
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

    fn has_recovered(&self, id: NodeId) -> bool {
        let member = self.members.get(&id);
        member.is_some_and(|member| member.window.has_recovered(self.now, &self.timing))
    }

    /// Returns whether a primary has had its role for long enough to show a fault, and replicates writes.
    fn has_served(&self, primary: NodeId) -> bool {
        let (now, timing) = (self.now, &self.timing);
        let receives_writes = |(id, member): (&NodeId, &Member)| {
            self.primary_of(*id).is_some_and(|node| node.id == primary)
                && member.has_writes(now, timing)
        };
        let member = self.members.get(&primary);
        member.is_some_and(|member| now.since(member.role_since) >= timing.recovery())
            && self.members.iter().any(receives_writes)
    }

    /// Returns the usual delay of each other member on the network, in ascending order.
    fn usual_network_delays(&self) -> Vec<Duration> {
        let delay = |(_, member): (_, &Member)| {
            (member.window).usual_delay(self.now, &self.timing, &[Cause::Unreachable])
        };
        let mut delays = Vec::from_iter(self.peers().map(delay));
        delays.sort_unstable();
        delays
    }

    /// Returns whether the member's delay is mostly on the network, and most other members have a
    /// similar one. The cause is then the whole network, or this node's own link.
    fn shares_network_fault(&self, member: &Member, usual_delays: &[Duration]) -> bool {
        let (now, timing) = (self.now, &self.timing);
        let delay = member.window.delay(now, timing, &[Cause::Unreachable]);
        let faster = usual_delays.partition_point(|usual| *usual * RATIO <= delay);
        let others = usual_delays.len().saturating_sub(1);
        member.window.main_fault(now, timing) == Cause::Unreachable
            && others.saturating_sub(faster) * 2 > others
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
        let lag_max = match member.window.main_fault(now, timing) {
            Cause::Unreachable => timing.window(),
            _ => timing.node_timeout,
        };
        if member.is_of_earlier_release {
            return successor.has_followed_within(now, lag_max);
        }
        // A primary that this node cannot reach may still take writes.
        let is_idle = member.offsets.is_recent(now, timing.window())
            && member.offsets.unchanged_for() >= timing.node_timeout * SERVING_TIMEOUTS;
        is_idle || successor.offsets.latest() >= member.offsets.earlier(lag_max)
    }
}
