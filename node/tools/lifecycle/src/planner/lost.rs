//! Removes the nodes that are lost when the voters are reset.
//!
//! The lost voters keep a majority among themselves. If they returned as members, they would retake
//! their slots with outdated data. Members ignore the claims of a node that they have forgotten.

use shoal_slots::NodeId;

use super::Next;
use super::failover::{is_stopped, names, voters_lack_majority};
use crate::cluster::{Cluster, Node, State};
use crate::goal::Force;
use crate::step::Step;

/// The members that were down when the plan was made. A node that fails later is not removed.
#[derive(Debug)]
pub(super) struct LostNodes(Vec<NodeId>);

impl LostNodes {
    /// Returns no nodes unless the voters are about to be reset, or an earlier run has reset them.
    pub(super) fn new(cluster: &Cluster, force: Force) -> Self {
        let applies = force == Force::ResetVoters
            && (voters_lack_majority(cluster) || has_reset_voters(cluster));
        let down = cluster.members().filter(|node| node.state == State::Down);
        Self(down.filter(|_| applies).map(|node| node.id).collect())
    }

    pub(super) fn warning(&self, cluster: &Cluster) -> Option<String> {
        let lost = names(self.nodes(cluster));
        (!lost.is_empty()).then(|| {
            format!(
                "These nodes must never return, or two groups can serve the same slots: {lost}. \
                 Wipe their data and nodes.conf before you use them again"
            )
        })
    }

    /// Forgets one node. The nodes of a shard that still has no primary stay, because they may have
    /// the only copies of its data.
    pub(super) fn next(&self, cluster: &Cluster) -> Next {
        let is_dispensable = |node: &&Node| {
            let primary = cluster.primary_of(node);
            (primary.slots.is_empty() || !is_stopped(&primary))
                && !cluster.replicas_of(node.id).any(Node::is_up)
        };
        let node = self.nodes(cluster).find(is_dispensable);
        let node = node.filter(|_| has_reset_voters(cluster));
        node.map_or(Next::Done, |node| Next::Step(Step::Forget(node.name())))
    }

    fn nodes<'a>(&'a self, cluster: &'a Cluster) -> impl Iterator<Item = &'a Node> {
        let nodes = self.0.iter().filter_map(|id| cluster.node(*id));
        nodes.filter(|node| node.state == State::Down)
    }
}

/// Returns `true` if voter mode is off on all running nodes, as a result of a reset.
pub(super) fn has_reset_voters(cluster: &Cluster) -> bool {
    cluster.up().any(|node| node.status.has_reset_voters)
        && !cluster.up().any(Node::is_in_voter_mode)
}
