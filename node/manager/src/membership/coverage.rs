//! The evidence that a node needs before it starts over: its cluster serves all slots without it.

use core::net::SocketAddr;

use shoal_lifecycle::{Action, Address, Cluster, Node, Operation};
use shoal_slots::{Instant, SLOT_COUNT, SlotSet};

use crate::context::Context;
use crate::runner::Runner;
use crate::service::Input;

/// One survey of all members.
pub(super) struct Coverage(Box<Runner<Cluster>>);

impl Coverage {
    /// Starts at `member`. Call [`Self::handle`] afterward, with any input.
    pub(super) fn new(member: SocketAddr) -> Self {
        let member = Address::new(member.ip().to_string(), member.port());
        Self(Box::new(Runner::new(
            "membership",
            Operation::survey(member),
        )))
    }

    pub(super) fn timeout(&self) -> Option<Instant> {
        self.0.timeout()
    }

    /// Handles an input, and returns the verdict once the survey has ended.
    pub(super) fn handle(&mut self, cx: &mut Context, input: &Input) -> Option<Result<(), String>> {
        self.0.handle(input);
        match self.0.poll(cx)? {
            Action::Finished(Ok(cluster)) => Some(check(cx, &cluster)),
            Action::Finished(Err(error)) => Some(Err(error.to_string())),
            _ => None,
        }
    }
}

fn check(cx: &Context, cluster: &Cluster) -> Result<(), String> {
    if cluster.node(cx.my_id()).is_some() {
        return Err("a member still lists this node".into());
    }
    // A shard may lack a replica until this node has joined.
    let owners = cluster.nodes().iter().filter(|it| is_serving(it));
    let served = owners.fold(SlotSet::new(), |all, it| all.union(&it.slots));
    let unserved = usize::from(SLOT_COUNT) - served.len();
    if unserved > 0 {
        return Err(format!("{unserved} slots have no serving primary"));
    }
    // For a node timeout, the members still count this node's former vote toward their majority.
    let voters = cluster.nodes().iter().filter(|node| node.is_voter());
    let (all, running) = (
        voters.clone().count(),
        voters
            .filter(|node| node.is_up() && !cluster.has_lost_vote(node.id))
            .count(),
    );
    if running * 2 <= all {
        return Err(format!("only {running} of {all} voters are running"));
    }
    Ok(())
}

/// A primary that has lost its data, or reaches no majority, reports the state `fail`.
fn is_serving(node: &Node) -> bool {
    node.is_up() && node.cluster_info("cluster_state") == Some("ok") && !node.awaits_promotion()
}
