//! Failure detection: setting and clearing the PFAIL and FAIL flags.
//!
//! PFAIL is one node's suspicion that a peer is down. A node that has failure reports from a
//! majority of the voters sets FAIL and broadcasts it. The voters are those of the cluster record in
//! voter mode, and otherwise the primaries with slots.

use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{Instant, NodeId};

use crate::context::Context;
use crate::event::{Event, LinkId};
use crate::health::reaches_majority;
use crate::node_status::Status;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::{Liveness, Peer};
use crate::quarantine;
use crate::rosters;
use crate::slot_table::SlotTable;
use crate::wire::{GossipEntry, NodeFlags};

/// The number of primaries to which a node immediately sends a new PFAIL report. All nodes choose
/// the same primaries, so that these collect a quorum quickly. A single primary would be enough,
/// but it may be down too.
const REPORT_FANOUT: usize = 3;

/// Tracks the PFAIL flags that this node has set, so that it can report them to other nodes.
/// Reports received from other nodes are in `Peer::reports`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FailureDetector {
    /// Whether a node was flagged PFAIL since the last reports were sent.
    has_unreported: bool,
    /// When this node last flagged a node PFAIL.
    last_suspicion: Option<Instant>,
}

impl FailureDetector {
    /// Flags a node PFAIL. Returns `true` if that was enough to flag the node FAIL. The caller must
    /// then broadcast a FAIL message.
    pub(crate) fn suspect(
        &mut self,
        nodes: &mut NodeTable,
        slots: &SlotTable,
        cx: &mut Context,
        id: &NodeId,
    ) -> bool {
        nodes.set_liveness(id, Liveness::Suspected);
        self.has_unreported = true;
        self.last_suspicion = Some(cx.now.instant);
        cx.out.view();
        cx.out.state();
        // If this node is the only voter, its own suspicion is already a majority.
        slots.voters() == [nodes.me().id] && fail_if_agreed(nodes, slots, cx, id)
    }

    pub(crate) const fn has_unreported(&self) -> bool {
        self.has_unreported
    }

    /// Returns the links on which to send this node's PFAIL reports now. The list is empty unless
    /// this node is a voter and has flagged some node PFAIL.
    ///
    /// Regular heartbeats also carry the reports, but spread them slowly in a large cluster. Every
    /// voter therefore also reports directly to the same few primaries, which quickly collect a
    /// quorum.
    pub(crate) fn take_report_links(
        &mut self,
        nodes: &NodeTable,
        slots: &SlotTable,
    ) -> Vec<LinkId> {
        self.has_unreported = false;
        let me = nodes.me().id;
        if nodes.statuses().count(Status::Suspected) == 0 || !slots.is_voter(&me) {
            return Vec::new();
        }
        let voters = nodes
            .iter()
            .filter(|peer| peer.id != me && peer.is_alive() && slots.is_voter(&peer.id));
        let links = voters.filter_map(|peer| peer.outbound);
        links.take(REPORT_FANOUT).collect()
    }

    /// Returns whether this node has a peer flagged PFAIL, or flagged one so recently that other
    /// nodes may still count the failure report.
    pub(crate) fn has_suspected_recently(&self, nodes: &NodeTable, cx: &Context) -> bool {
        let validity = cx.config.report_validity();
        let counts = |at| cx.since(at) <= validity;
        self.last_suspicion.is_some_and(counts) || nodes.statuses().count(Status::Suspected) > 0
    }

    #[cfg(feature = "explore")]
    pub(crate) const fn has_suspected(&self) -> bool {
        self.last_suspicion.is_some()
    }
}

/// Adds or removes the failure report of `voter` about the node in `entry`, depending on the
/// entry's flags. Returns `true` if the report completed the quorum for FAIL. The caller must then
/// broadcast a FAIL message.
pub(crate) fn handle_report(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &mut Context,
    voter: &NodeId,
    entry: &GossipEntry,
) -> bool {
    let failing = entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL);
    let Some(peer) = nodes.get_mut_transient(&entry.node) else {
        return false;
    };
    let before = if failing {
        peer.reports.insert(*voter, cx.now.instant)
    } else {
        peer.reports.remove(voter)
    };
    if before.is_some() != failing
        && let (Some(node), Some(by)) = (nodes.get(&entry.node), nodes.get(voter))
    {
        let (node, by) = (node.into(), by.into());
        cx.out.notice(Notice::Reported { node, by, failing });
    }
    failing && fail_if_agreed(nodes, slots, cx, &entry.node)
}

/// Returns whether the sender of the gossip `entry` appears to have missed a FAIL message. All of
/// these must hold:
///
/// - The entry reports a peer as PFAIL.
/// - This node has already flagged that peer FAIL.
/// - That peer is still unresponsive, or is quarantined.
pub(crate) fn has_missed_fail(nodes: &NodeTable, cx: &Context, entry: &GossipEntry) -> bool {
    let is_silent = |peer: &Peer| {
        let silence = peer.silence(cx.now.instant);
        let long = silence.is_some_and(|silence| silence > cx.config.node_timeout);
        long || cx.quarantined == Some(peer.id)
            || rosters::unanswered_ping_time(nodes, cx, peer).is_some()
    };
    let failed = || nodes.get(&entry.node).filter(|peer| peer.is_failed());
    entry.flags.contains(NodeFlags::PFAIL) && failed().is_some_and(is_silent)
}

/// Removes the expired failure reports about a node, and counts the remaining reports that come
/// from voters.
pub(crate) fn count_reports(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &Context,
    id: &NodeId,
) -> usize {
    let validity = cx.config.report_validity();
    let Some(peer) = nodes.get_mut_transient(id) else {
        return 0;
    };
    peer.reports.retain(|_, at| cx.since(*at) <= validity);
    let reporters = peer.reports.keys();
    reporters.filter(|voter| slots.is_voter(voter)).count()
}

/// Changes a node's PFAIL flag to FAIL if a majority of the voters report
/// the failure. Returns whether the flag changed. Replicas run this check too.
///
/// Does nothing while this node is in a minority partition. The stored reports may then come from
/// nodes that were cut off from the majority too.
fn fail_if_agreed(nodes: &mut NodeTable, slots: &SlotTable, cx: &mut Context, id: &NodeId) -> bool {
    if !nodes.get(id).is_some_and(Peer::is_suspected) {
        return false;
    }
    let quorum = slots.quorum();
    let mine = usize::from(slots.is_voter(&nodes.me().id));
    // Fast path: return if even all stored reports, including expired ones, are too few for a
    // quorum. This function runs for every report received, and `count_reports` is slower.
    if nodes
        .get(id)
        .is_some_and(|peer| peer.reports.len() + mine < quorum)
    {
        return false;
    }
    let votes = count_reports(nodes, slots, cx, id) + mine;
    if votes < quorum || !reaches_majority(nodes, slots) {
        return false;
    }
    let node = *id;
    cx.out.notice(Notice::FailDecided {
        node,
        votes,
        quorum,
    });
    fail(nodes, cx, id);
    true
}

/// Changes a node's PFAIL flag to FAIL if neither this node nor a majority of the voters knows its
/// address (NOADDR). Returns whether the flag changed.
///
/// Failure reports may never reach the quorum in this case, because Redis nodes do not report
/// NOADDR nodes as failing. This function therefore counts the voters that are in contact but have
/// not supplied the address within half a node timeout. A voter that could reach the missing node
/// would have gossiped the address by then.
pub(crate) fn fail_if_noaddr(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &mut Context,
    id: &NodeId,
) -> bool {
    let Some(peer) = nodes.get(id) else {
        return false;
    };
    let timeout = cx.config.node_timeout;
    let last_seen = |peer: &Peer| nodes.last_pong(peer, &cx.config).max(peer.data_received);
    let is_absent = cx.since(peer.address_lost_at) > timeout
        && last_seen(peer).is_none_or(|at| cx.since(at) > timeout);
    if !is_absent || !reaches_majority(nodes, slots) {
        return false;
    }
    let contact_after = Some(peer.address_lost_at + timeout / 2);
    let is_in_contact = |voter: &&Peer| voter.is_alive() && last_seen(voter) >= contact_after;
    let voters = slots.voters().iter().filter_map(|voter| nodes.get(voter));
    let agreeing = voters.filter(|voter| voter.id == nodes.me().id || is_in_contact(voter));
    if agreeing.count() < slots.quorum() {
        return false;
    }
    cx.out.notice(Notice::LostNodeFailed { node: *id });
    fail(nodes, cx, id);
    true
}

fn fail(nodes: &mut NodeTable, cx: &mut Context, id: &NodeId) {
    let since = Some(cx.now.instant);
    nodes.set_liveness(id, Liveness::Failed { since });
    cx.out.event(Event::NodeFailed(*id));
    cx.out.cluster_changed();
}

/// Handles a FAIL message from a known node, without rechecking the quorum. A FAIL message about
/// this node itself is ignored, and so is one that may predate a [confirmation](confirm).
pub(crate) fn handle_fail(nodes: &mut NodeTable, cx: &mut Context, id: &NodeId) {
    let is_recent = |at| cx.since(at) < cx.config.node_timeout;
    let is_confirmed = |peer: &Peer| peer.is_alive() && peer.confirmed_at.is_some_and(is_recent);
    let known = nodes.known(id).filter(|peer| !peer.is_failed());
    if known.is_some_and(|peer| peer.id != nodes.me().id && !is_confirmed(peer)) {
        fail(nodes, cx, id);
    }
}

/// Discards all evidence that a peer has failed, and restarts its timeout.
pub(crate) fn confirm(nodes: &mut NodeTable, slots: &SlotTable, cx: &mut Context, id: &NodeId) {
    let now = cx.now.instant;
    let Some(peer) = nodes.get_mut_transient(id) else {
        return;
    };
    peer.confirmed_at = Some(now);
    peer.ping_sent = peer.ping_sent.map(|_| now);
    peer.reports.clear();
    if !peer.is_alive() {
        mark_alive(nodes, slots, cx, id);
    }
    nodes.schedule(id, now);
}

/// Handles a PONG on the outbound link. Returns the round-trip time if a ping was pending.
pub(crate) fn handle_pong(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &mut Context,
    id: &NodeId,
) -> Option<Duration> {
    nodes.set_pong(id, cx.now.instant);
    let is_quarantined = quarantine::in_effect(nodes, slots, cx) == Some(*id);
    let peer = nodes.get_mut_transient(id)?;
    let ping_sent = peer.ping_sent.take();
    match peer.liveness {
        Liveness::Alive => {}
        _ if is_quarantined => {}
        // As in Redis, a primary with slots keeps its FAIL flag for a while after it responds
        // again, so that a replica has time to complete the failover. In voter mode, a promotion is
        // quick, and the delay would only prolong the outage after a false alarm.
        Liveness::Failed { since: Some(since) }
            if slots.follows_gossip()
                && slots.has_slots(id)
                && cx.since(since) <= cx.config.fail_undo() => {}
        Liveness::Suspected | Liveness::Failed { .. } => mark_alive(nodes, slots, cx, id),
    }
    ping_sent.map(|at| cx.since(at))
}

pub(crate) fn mark_alive(nodes: &mut NodeTable, slots: &SlotTable, cx: &mut Context, id: &NodeId) {
    let recovered = nodes.get(id).is_some_and(Peer::is_failed);
    let was_cut_off = !reaches_majority(nodes, slots);
    nodes.set_liveness(id, Liveness::Alive);
    if was_cut_off && reaches_majority(nodes, slots) {
        restart_timeouts(nodes, cx.now.instant);
        if !slots.follows_gossip() {
            recheck_failed_primary(nodes);
        }
    }
    if recovered {
        cx.out.event(Event::NodeRecovered(*id));
        cx.out.save();
    }
    cx.out.view();
    cx.out.state();
}

/// Changes the FAIL flag of this replica's primary back to PFAIL, until the voters report it again.
///
/// The primary may have recovered while this node was partitioned. In voter mode, no voter would
/// refuse a promotion for that reason.
fn recheck_failed_primary(nodes: &mut NodeTable) {
    let failed = nodes.my_primary().filter(|primary| primary.is_failed());
    if let Some(id) = failed.map(|primary| primary.id) {
        nodes.set_liveness(&id, Liveness::Suspected);
        if let Some(peer) = nodes.get_mut(&id) {
            peer.reports.clear();
        }
    }
}

/// Clears all PFAIL flags and restarts the timeouts of those nodes. Called when this node rejoins
/// the majority after a partition. The flags were probably caused by the partition, not by real
/// failures.
fn restart_timeouts(nodes: &mut NodeTable, now: Instant) {
    let suspected = nodes.ids_with_status(Status::Suspected).map(|(id, _)| *id);
    for id in suspected.collect::<Vec<_>>() {
        nodes.set_liveness(&id, Liveness::Alive);
        if let Some(peer) = nodes.get_mut_transient(&id) {
            peer.ping_sent = Some(now);
            peer.address_lost_at = now;
            peer.reports.clear();
        }
        nodes.schedule(&id, now);
    }
}
