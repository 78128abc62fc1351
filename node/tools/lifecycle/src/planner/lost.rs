//! The recovery from a lost majority: replaces the voters, and removes the lost nodes.
//!
//! The new voters take over in one step, after which the cluster is an ordinary one. A lost node that
//! returns adopts their record, and the promotions and removals are ordinary changes of it.
//!
//! A node of an earlier release cannot adopt that record. With such a survivor, all nodes leave voter
//! mode instead, and get new voters only after the lost nodes are removed.

use shoal_config::info_fields::{CLUSTER_SETTINGS_PENDING, CLUSTER_SETTINGS_VERSION};
use shoal_observer::VoterMode;
use shoal_slots::{NodeId, SlotSet};

use super::failover::{is_stopped, names, voters_lack_majority};
use super::{Next, VOTERS_MIN, await_up, first};
use crate::cluster::{Cluster, Node};
use crate::create::{appoint, choose_voters};
use crate::error::{Error, refuse};
use crate::step::Step;

/// The steps that follow the promotions.
#[derive(Debug)]
pub(super) struct Recovery {
    /// The members that were gone when the plan was made. A node that fails later is not removed.
    lost: Vec<NodeId>,
    /// Whether the operator accepts the loss of the shards without a survivor.
    gives_up_shards: bool,
}

impl Recovery {
    /// Returns `None` unless the voters are about to be reset, or an earlier run has reset them.
    pub(super) fn new(cluster: &Cluster, gives_up_shards: bool) -> Option<Self> {
        let lacks_majority = voters_lack_majority(cluster);
        let applies = lacks_majority
            || has_replaced(cluster)
            || cluster.up().any(|node| node.status.has_reset_voters)
            || is_enabling(cluster);
        // A new voter that is down has survived the loss.
        let is_lost = |node: &&Node| node.is_gone() && (lacks_majority || !node.is_voter());
        let lost = cluster.members().filter(is_lost);
        applies.then(|| Self {
            lost: lost.map(|node| node.id).collect(),
            gives_up_shards,
        })
    }

    /// Names the lost nodes that are given up if the shards of the primaries `replaced` fail over.
    pub(super) fn warning(&self, cluster: &Cluster, replaced: &[NodeId]) -> Option<String> {
        let is_given_up = |node: &&Node| {
            let primary = cluster.primary_of(node);
            self.gives_up_shards
                || primary.slots.is_empty()
                || !is_stopped(&primary)
                || replaced.contains(&primary.id)
        };
        let lost = names(self.lost(cluster).filter(is_given_up));
        (!lost.is_empty()).then(|| {
            format!(
                "These nodes must never return, or two groups can serve the same slots: {lost}. \
                 Wipe their data and nodes.conf before you use them again"
            )
        })
    }

    pub(super) fn next(&self, cluster: &Cluster) -> Result<Next, Error> {
        if !has_reset_voters(cluster) && !has_replaced(cluster) {
            return await_voters(cluster);
        }
        first!(self.reassign_slots(cluster));
        first!(self.forget(cluster));
        if let Some(node) = self.lost(cluster).next() {
            // A shard that the goal leaves without a primary needs another run.
            return Ok(match cluster.unserved_slots() {
                0 => Next::Wait(format!(
                    "Waiting for the replicas of {} to leave",
                    node.name()
                )),
                _ => Next::Done,
            });
        }
        if has_replaced(cluster) {
            // A node of an earlier release may have the former record, and then can never vote.
            let mut nodes = survivors(cluster);
            nodes.retain(|node| node.status.resets.is_some());
            let count = if nodes.len() < VOTERS_MIN {
                1
            } else {
                VOTERS_MIN
            };
            first!(appoint(cluster, &nodes, count));
            return await_voters(cluster);
        }
        // Every member must accept the new voters.
        for node in cluster.members().filter(|node| !node.is_joining()) {
            first!(await_up(node));
        }
        Ok(appoint(cluster, &survivors(cluster), voter_count(cluster)))
    }

    /// Gives the slots of the shards without a survivor to the smallest shard. An empty node comes
    /// last, because it has no replicas.
    fn reassign_slots(&self, cluster: &Cluster) -> Next {
        // An interruption of this step can leave the slots without an owner.
        let mut slots = Box::new(SlotSet::full());
        for node in cluster.members().filter(|node| !self.is_lost(node)) {
            slots.subtract(&cluster.primary_of(node).slots);
        }
        let target = (cluster.primaries()).min_by_key(|it| (it.slots.is_empty(), it.slots.len()));
        match target.map(Node::name) {
            Some(node) if self.gives_up_shards && !slots.is_empty() => {
                Next::Step(Step::AssignSlots { slots, node })
            }
            _ => Next::Done,
        }
    }

    /// Forgets one node, unless its shard still has no primary.
    fn forget(&self, cluster: &Cluster) -> Next {
        let is_dispensable = |node: &&Node| {
            let primary = cluster.primary_of(node);
            primary.slots.is_empty() || !is_stopped(&primary)
        };
        let Some(node) = self.lost(cluster).find(is_dispensable) else {
            return Next::Done;
        };
        // No node forgets its own primary. One with keys is about to follow the successor.
        match cluster.replicas_of(node.id).find(|it| it.is_up()) {
            None => Next::Step(Step::Forget(node.name())),
            Some(replica) if replica.keys() > 0 || node.successor.is_some() => Next::Done,
            Some(replica) => Next::Step(Step::Detach(replica.name())),
        }
    }

    fn lost<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = &'a Node> {
        cluster.members().filter(|node| self.is_lost(node))
    }

    fn is_lost(&self, node: &Node) -> bool {
        node.is_gone() && self.lost.contains(&node.id)
    }
}

/// Returns the step that ends the authority of voters that have lost their majority.
pub(super) fn reset(cluster: &Cluster) -> Step {
    let can_adopt = |node: &Node| node.status.resets.is_some();
    match cluster.up().all(can_adopt) && !is_enabling(cluster) {
        true => Step::ReplaceVoters(choose_voters(&survivors(cluster), voter_count(cluster))),
        false => Step::ResetVoters,
    }
}

/// Returns the running members, in the order in which they are preferred as voters.
fn survivors(cluster: &Cluster) -> Vec<&Node> {
    let mut nodes = Vec::from_iter(cluster.up());
    nodes.sort_by_key(|node| (node.slots.is_empty(), node.primary.is_none()));
    nodes
}

fn voter_count(cluster: &Cluster) -> usize {
    // Two voters tolerate no more failures than one.
    match cluster.up().count() {
        ..VOTERS_MIN => 1,
        _ => VOTERS_MIN,
    }
}

/// Returns `true` if this run or any earlier one has replaced the voters.
pub(super) fn has_replaced(cluster: &Cluster) -> bool {
    !is_enabling(cluster) && cluster.up().any(|node| node.status.resets > Some(0))
}

/// Fails if a node of an earlier release has returned with the voters that a reset has replaced. It
/// can never agree with the survivors.
pub(crate) fn check_returned(cluster: &Cluster) -> Result<(), Error> {
    let newest = cluster.up().max_by_key(|node| node.status.resets);
    let Some(newest) = newest.filter(|_| has_replaced(cluster)) else {
        return Ok(());
    };
    let has_former_voters = |node: &&Node| {
        let differs = |member: &Node| {
            let id = member.id.as_str();
            node.status.voters.is_voter(id) != newest.status.voters.is_voter(id)
        };
        node.status.resets.is_none() && node.is_in_voter_mode() && cluster.members().any(differs)
    };
    let returned = names(cluster.up().filter(has_former_voters));
    if !returned.is_empty() {
        refuse!(
            "These nodes run a release that cannot adopt the new voters: {returned}. Stop them, \
             and run the command again"
        );
    }
    Ok(())
}

/// Returns `true` if replaced voters have a majority, and so can grant the topology lock.
pub(crate) fn has_new_voters(cluster: &Cluster) -> bool {
    let resets = |node: &Node| node.status.resets;
    let newest = cluster.up().filter_map(resets).max();
    has_replaced(cluster)
        && !voters_lack_majority(cluster)
        && cluster.up().all(|node| resets(node) == newest)
}

/// Returns `true` if voter mode is off on all running nodes, as a result of a reset.
pub(super) fn has_reset_voters(cluster: &Cluster) -> bool {
    cluster.up().any(|node| node.status.has_reset_voters)
        && !cluster.up().any(Node::is_in_voter_mode)
}

fn is_enabling(cluster: &Cluster) -> bool {
    (cluster.up()).any(|node| node.status.voters.mode == VoterMode::Enabling)
}

/// Waits until all nodes have the new voters, and share their settings again if they did before.
fn await_voters(cluster: &Cluster) -> Result<Next, Error> {
    if is_enabling(cluster) {
        return Ok(Next::Wait(
            "Waiting for all nodes to accept the new voters".into(),
        ));
    }
    if let Some(node) = cluster.up().find(|node| node.status.has_reset_voters) {
        refuse!(
            "The former voters have returned after the reset of {}. Stop them",
            node.name()
        );
    }
    // The members agree on the settings only once the lost nodes are removed.
    if cluster.is_predicted {
        return Ok(Next::Done);
    }
    let sharing =
        (cluster.up()).filter(|it| it.cluster_info(CLUSTER_SETTINGS_VERSION) != Some("0"));
    let mut reasons = sharing.filter_map(|node| node.cluster_info(CLUSTER_SETTINGS_PENDING));
    Ok(reasons.next().map_or(Next::Done, |reason| {
        Next::Wait(format!("Waiting for the shared settings: {reason}"))
    }))
}
