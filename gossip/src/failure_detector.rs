//! From doubt to certainty: PFAIL is what one node sees, FAIL is what a majority of the voting primaries
//! has reported to one node, which then tells all others. And back.

use alloc::vec::Vec;
use core::time::Duration;

use shoal_slots::{Instant, NodeId};

use crate::context::Context;
use crate::event::{Event, LinkId};
use crate::health::reaches_majority;
use crate::node_status::Standing;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::{Liveness, Peer};
use crate::rosters;
use crate::slot_table::SlotTable;
use crate::wire::{GossipEntry, NodeFlags};

/// How many voters are told of a new doubt at once. One would do if it could be known that it lives.
const WITNESSES: usize = 3;

/// What this node remembers of its own doubts. The reports of others stand beside the nodes that they are about.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FailureDetector {
    /// A node came into doubt, and the others have not been told.
    has_news: bool,
    /// When a node came into doubt last.
    last_doubt: Option<Instant>,
}

impl FailureDetector {
    /// We have waited too long for this node. True if it is FAIL at once, and all others have to hear that.
    pub(crate) fn suspect(
        &mut self,
        nodes: &mut NodeTable,
        slots: &SlotTable,
        cx: &mut Context,
        id: &NodeId,
    ) -> bool {
        nodes.set_liveness(id, Liveness::Suspected);
        self.has_news = true;
        self.last_doubt = Some(cx.now.instant);
        cx.out.view();
        cx.out.state();
        // The only voter needs no second opinion.
        slots.owner_count() == 1
            && slots.has_slots(&nodes.me().id)
            && fail_if_agreed(nodes, slots, cx, id)
    }

    /// Whether there are doubts that no heartbeat has told yet.
    pub(crate) const fn has_news(&self) -> bool {
        self.has_news
    }

    /// A node that has a vote tells a few others at once which nodes it doubts: the same few as all voters, so that one of them soon
    /// has the word of a majority. Heartbeats tell it, too, but in a large cluster they take long.
    pub(crate) fn take_witnesses(&mut self, nodes: &NodeTable, slots: &SlotTable) -> Vec<LinkId> {
        self.has_news = false;
        let me = nodes.me().id;
        if nodes.standings().count(Standing::Doubted) == 0 || !slots.has_slots(&me) {
            return Vec::new();
        }
        let voters = nodes
            .iter()
            .filter(|peer| peer.id != me && peer.is_alive() && slots.has_slots(&peer.id));
        let links = voters.filter_map(|peer| peer.outbound);
        links.take(WITNESSES).collect()
    }

    /// Whether others may still count a doubt of ours.
    pub(crate) fn has_doubted_lately(&self, nodes: &NodeTable, cx: &Context) -> bool {
        let validity = cx.config.report_validity();
        let counts = |at| cx.since(at) <= validity;
        self.last_doubt.is_some_and(counts) || nodes.standings().count(Standing::Doubted) > 0
    }

    #[cfg(feature = "explore")]
    pub(crate) const fn has_doubted(&self) -> bool {
        self.last_doubt.is_some()
    }
}

/// A voter's opinion about a node: kept while it says "failing", dropped when it does not. True if the node is FAIL now, and
/// all others have to hear that.
pub(crate) fn take_report(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &mut Context,
    voter: &NodeId,
    entry: &GossipEntry,
) -> bool {
    let failing = entry.flags.intersects(NodeFlags::PFAIL | NodeFlags::FAIL);
    let Some(peer) = nodes.contact_mut(&entry.node) else {
        return false;
    };
    let before = match failing {
        true => peer.reports.insert(*voter, cx.now.instant),
        false => peer.reports.remove(voter),
    };
    if before.is_some() != failing
        && let (Some(node), Some(by)) = (nodes.get(&entry.node), nodes.get(voter))
    {
        let (node, by) = (node.into(), by.into());
        cx.out.notice(Notice::Reported { node, by, failing });
    }
    failing && fail_if_agreed(nodes, slots, cx, &entry.node)
}

/// Whether the sender of this entry has missed what a majority has decided: it still doubts the node.
pub(crate) fn has_missed_verdict(nodes: &NodeTable, cx: &Context, entry: &GossipEntry) -> bool {
    let is_silent = |peer: &Peer| {
        let silence = peer.silence(cx.now.instant);
        let long = silence.is_some_and(|silence| silence > cx.config.node_timeout);
        long || rosters::proven_silence(nodes, cx, peer).is_some()
    };
    let failed = || nodes.get(&entry.node).filter(|peer| peer.is_failed());
    entry.flags.contains(NodeFlags::PFAIL) && failed().is_some_and(is_silent)
}

/// Drops outdated reports on a node and counts the others that come from voters.
pub(crate) fn count_reports(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &Context,
    id: &NodeId,
) -> usize {
    let validity = cx.config.report_validity();
    let Some(peer) = nodes.contact_mut(id) else {
        return 0;
    };
    peer.reports.retain(|_, at| cx.since(*at) <= validity);
    let reporters = peer.reports.keys();
    reporters.filter(|voter| slots.has_slots(voter)).count()
}

/// PFAIL becomes FAIL when a majority agrees. Any node may find that out, replicas too, unless it is cut off itself: then
/// those who agree are cut off as well.
fn fail_if_agreed(nodes: &mut NodeTable, slots: &SlotTable, cx: &mut Context, id: &NodeId) -> bool {
    if !nodes.get(id).is_some_and(Peer::is_suspected) {
        return false;
    }
    let quorum = slots.quorum();
    let mine = usize::from(slots.has_slots(&nodes.me().id));
    // Each report of hundreds comes here: they are counted only when they could be enough.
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

/// Marks a suspected node without an address as FAIL if a majority of the voters cannot locate it.
/// Returns whether it did.
///
/// Redis never reports a NOADDR node as failing, so reports alone may never reach the quorum. A
/// voter that can reach the node would have gossiped its address. A voter therefore counts as
/// agreeing if it is still in contact with us half a node timeout after the address was lost.
pub(crate) fn fail_if_lost(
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
    let voters = slots.owners().filter_map(|(voter, _)| nodes.get(voter));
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

/// A node that we know saw a majority agree. The quorum is not checked again, and no peer can tell us
/// that we ourselves have failed.
pub(crate) fn take_fail(nodes: &mut NodeTable, cx: &mut Context, id: &NodeId) {
    let known = nodes.known(id).filter(|peer| !peer.is_failed());
    if known.is_some_and(|peer| peer.id != nodes.me().id) {
        fail(nodes, cx, id);
    }
}

/// A node answered on the connection that we opened. How long that took, if it was asked.
pub(crate) fn take_pong(
    nodes: &mut NodeTable,
    slots: &SlotTable,
    cx: &mut Context,
    id: &NodeId,
) -> Option<Duration> {
    nodes.set_pong(id, cx.now.instant);
    let peer = nodes.contact_mut(id)?;
    let asked = peer.ping_sent.take();
    match peer.liveness {
        Liveness::Alive => {}
        // A primary with slots had a failover coming: it has to wait whether another node takes over.
        Liveness::Failed { since: Some(since) }
            if slots.has_slots(id) && cx.since(since) <= cx.config.fail_undo() => {}
        Liveness::Suspected | Liveness::Failed { .. } => believe(nodes, slots, cx, id),
    }
    asked.map(|at| cx.since(at))
}

/// A node is there after all.
pub(crate) fn believe(nodes: &mut NodeTable, slots: &SlotTable, cx: &mut Context, id: &NodeId) {
    let recovered = nodes.get(id).is_some_and(Peer::is_failed);
    let was_cut_off = !reaches_majority(nodes, slots);
    nodes.set_liveness(id, Liveness::Alive);
    if was_cut_off && reaches_majority(nodes, slots) {
        begin_doubts_anew(nodes, cx.now.instant);
    }
    if recovered {
        cx.out.event(Event::NodeRecovered(*id));
        cx.out.save();
    }
    cx.out.view();
    cx.out.state();
}

/// The network was gone, not the nodes that did not answer. They have a whole node timeout again.
fn begin_doubts_anew(nodes: &mut NodeTable, now: Instant) {
    let doubted = nodes.ids_standing(Standing::Doubted).map(|(id, _)| *id);
    for id in doubted.collect::<Vec<_>>() {
        nodes.set_liveness(&id, Liveness::Alive);
        if let Some(peer) = nodes.contact_mut(&id) {
            peer.ping_sent = Some(now);
            peer.address_lost_at = now;
            peer.reports.clear();
        }
        nodes.look_at(&id, now);
    }
}
