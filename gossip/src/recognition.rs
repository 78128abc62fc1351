//! Tracks which voters know this node, so that a node stops serving after `CLUSTER FORGET`.
//!
//! Members answer the PING of an unknown node, so a forgotten node still reaches a majority. Their
//! PONG lacks the extensions that a member would receive, however. That needs no new message, and so
//! also works with peers that run an earlier release. Peers without support for voter mode, such as
//! Redis, are assumed to know this node.

use alloc::collections::BTreeSet;

use shoal_slots::NodeId;

use crate::cluster::Cluster;
use crate::event::LinkId;
use crate::nodes::NodeTable;
use crate::notice::Notice;
use crate::peer::Peer;
use crate::slot_table::SlotTable;
use crate::wire::{Capabilities, Extension, Header, kind};

#[derive(Clone, Debug, Default)]
pub(crate) struct Recognition {
    /// The voters that last answered this node as a stranger.
    unaware: BTreeSet<NodeId>,
    /// The voters that have shown since a restart that they know this node. `None` once that is no
    /// longer needed.
    confirmed: Option<BTreeSet<NodeId>>,
}

impl Recognition {
    /// Makes [`Self::check_confirmed`] wait for a majority.
    pub(crate) fn require_confirmation(&mut self) {
        self.confirmed = Some(BTreeSet::new());
    }

    /// Returns `false` until a majority of the voters have recognized a restarted slot owner.
    pub(crate) fn check_confirmed(&mut self, nodes: &NodeTable, slots: &SlotTable) -> bool {
        self.confirmed.take_if(|confirmed| {
            let counts = |id: &&NodeId| **id == nodes.me().id || confirmed.contains(*id);
            !is_recorded_owner(nodes, slots)
                || slots.voters().iter().filter(counts).count() >= slots.quorum()
        });
        self.confirmed.is_none()
    }

    /// Returns the number of reachable voters that do not know this node.
    pub(crate) fn unaware_voters(&self, nodes: &NodeTable, slots: &SlotTable) -> usize {
        let counts = |id: &&NodeId| slots.is_voter(id) && nodes.get(id).is_some_and(Peer::is_alive);
        self.unaware.iter().filter(counts).count()
    }

    /// Returns whether the voters that may know this node are too few for a majority.
    pub(crate) fn is_forgotten(&self, slots: &SlotTable) -> bool {
        let unaware = self.unaware.iter().filter(|id| slots.is_voter(id)).count();
        unaware > slots.voters().len().saturating_sub(slots.quorum())
    }

    pub(crate) fn remove(&mut self, id: &NodeId) {
        self.unaware.remove(id);
    }
}

/// Returns whether this node owns slots in voter mode. Such a node learns of its replacement only from
/// peers that know it.
pub(crate) fn is_recorded_owner(nodes: &NodeTable, slots: &SlotTable) -> bool {
    slots.authority.voters().is_some() && slots.has_slots(&nodes.me().id)
}

/// Handles a heartbeat from a known node.
pub(crate) fn handle_heartbeat(
    cluster: &mut Cluster,
    kind: u16,
    link: LinkId,
    header: &Header,
    extensions: &[Extension],
) {
    let Some(knows_me) = sender_knows_me(cluster, kind, link, header, extensions) else {
        return;
    };
    let Cluster {
        cx, slots, health, ..
    } = cluster;
    let (recognition, sender) = (&mut health.recognition, header.sender);
    let is_changed = if knows_me {
        let confirmed = recognition.confirmed.as_mut();
        let is_new = confirmed.is_some_and(|it| slots.is_voter(&sender) && it.insert(sender));
        recognition.unaware.remove(&sender) || is_new
    } else {
        let is_new = slots.is_voter(&sender) && recognition.unaware.insert(sender);
        if is_new && recognition.is_forgotten(slots) {
            cx.out.notice_rate_limited(Notice::Forgotten);
        }
        is_new
    };
    if is_changed {
        cx.out.state();
        cx.out.view();
    }
}

/// Returns whether the sender of a heartbeat knows this node, or `None` if the packet does not show it.
fn sender_knows_me(
    cluster: &Cluster,
    kind: u16,
    link: LinkId,
    header: &Header,
    extensions: &[Extension],
) -> Option<bool> {
    let Cluster {
        cx,
        nodes,
        slots,
        links,
        ..
    } = cluster;
    let has_rosters = cx.config.rosters && header.abilities.contains(Capabilities::ROSTER);
    let is_for_members = |extension: &Extension| match extension {
        Extension::Roster(_) | Extension::RecordStatus(_) => true,
        // This is weaker evidence, because a node that was reset sends it to strangers too.
        Extension::ShardId(_) => !has_rosters,
        _ => false,
    };
    let sends_extensions = header
        .abilities
        .contains(Capabilities::VOTERS | Capabilities::EXTENSIONS)
        && cx.config.dialect.always_flags_extensions();
    if !sends_extensions || extensions.iter().any(is_for_members) {
        return Some(true);
    }
    // A new connection from the peer usually means that it is adding this node, but may be a DNS
    // probe. A recorded owner pings the voters often enough to wait for proof.
    let inbound = nodes
        .get(&header.sender)?
        .inbound
        .and_then(|it| links.get(it));
    let is_joining =
        inbound.is_some_and(|it| cx.since(it.created()) <= cx.config.handshake_lifetime());
    if is_joining && !is_recorded_owner(nodes, slots) {
        return Some(true);
    }
    // With `cluster-auth`, the peer answers a link's first packet without looking up its sender.
    let is_answer = kind == kind::PONG && !link.is_inbound() && !links.get(link)?.must_resend();
    is_answer.then_some(false)
}
