//! Keeps a peer flagged although it answers pings, because the driver knows that it cannot serve.
//!
//! The peer's packets are still processed. It can therefore vote, and counts as alive again as soon
//! as the other voters form no majority.

use shoal_slots::NodeId;

use crate::context::Context;
use crate::event::Event;
use crate::nodes::NodeTable;
use crate::peer::{Liveness, Peer};
use crate::slot_table::SlotTable;

/// Returns the quarantined peer, if a majority of the voters are alive without it.
pub(crate) fn in_effect(nodes: &NodeTable, slots: &SlotTable, cx: &Context) -> Option<NodeId> {
    let id = cx.quarantined.filter(|id| *id != nodes.me().id)?;
    let others = slots.authority.voters()?.iter().filter(|it| **it != id);
    let alive = others.filter(|it| nodes.get(it).is_some_and(Peer::is_alive));
    (alive.count() >= slots.quorum()).then_some(id)
}

/// Clears the flag of a quarantined peer that responds, if the majority needs it. Waiting for its
/// next PONG would take the cluster state to `fail` in between.
pub(crate) fn lift_if_needed(nodes: &mut NodeTable, slots: &SlotTable, cx: &mut Context) {
    let peer = cx.quarantined.and_then(|id| nodes.get(&id));
    let Some(peer) = peer.filter(|it| !it.is_alive() && slots.is_voter(&it.id)) else {
        return;
    };
    let responds = (peer.pong_received).is_some_and(|at| cx.since(at) <= cx.config.node_timeout);
    if !responds || in_effect(nodes, slots, cx).is_some() {
        return;
    }
    let (id, was_failed) = (peer.id, peer.is_failed());
    nodes.set_liveness(&id, Liveness::Alive);
    nodes.schedule(&id, cx.now.instant);
    if was_failed {
        cx.out.event(Event::NodeRecovered(id));
        cx.out.save();
    }
    cx.out.view();
}
