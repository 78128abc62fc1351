//! The cluster state (`ok` or `fail`), which depends on slot coverage and on reaching a majority.

use shoal_slots::{ClusterState, Instant, NodeId};

use crate::context::Context;
use crate::event::Event;
use crate::node_status::Status;
use crate::nodes::NodeTable;
use crate::peer::Peer;
use crate::recognition::{Recognition, is_recorded_owner};
use crate::slot_table::SlotTable;

/// The cluster state and the timestamps that delay its return to `ok`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    state: ClusterState,
    /// When the cluster state was first computed, which marks this node's startup.
    first: Option<Instant>,
    /// When this node was last in a minority partition.
    minority: Option<Instant>,
    /// Whether the driver has forced the cluster state to `fail`, because this node cannot serve
    /// its slots.
    forced_down: bool,
    pub(crate) recognition: Recognition,
}

impl Health {
    pub(crate) const fn state(&self) -> ClusterState {
        self.state
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.state == ClusterState::Fail
    }

    pub(crate) const fn set_forced_down(&mut self, forced_down: bool) {
        self.forced_down = forced_down;
    }

    pub(crate) const fn restart_writable_delay(&mut self, now: Instant) {
        self.first = Some(now);
    }

    pub(crate) fn update(&mut self, nodes: &NodeTable, slots: &SlotTable, cx: &mut Context) {
        let now = cx.now.instant;
        let is_primary = nodes.me().is_primary();
        let first = *self.first.get_or_insert(now);
        // A primary that has just started stays in the `fail` state for a while. It may have been
        // replaced while it was down, and needs time to learn that before it accepts writes.
        let is_new = now.since(first) < cx.config.timing.writable_delay;
        if is_primary && self.is_failing() && is_new {
            return;
        }
        let alive = alive_voters(nodes, slots);
        let majority = alive >= slots.quorum() + self.recognition.unaware_voters(nodes, slots);
        let is_confirmed = self.recognition.check_confirmed(nodes, slots);
        // A node that is only joining, and so is still unknown to some voters, needs no delay.
        if alive < slots.quorum() || !majority && is_recorded_owner(nodes, slots) {
            self.minority = Some(now);
        }
        let covered = !cx.config.require_full_coverage
            || slots.is_covered() && nodes.statuses().voters(Status::Failed) == 0;
        let state = if majority && is_confirmed && covered && !self.forced_down {
            ClusterState::Ok
        } else {
            ClusterState::Fail
        };
        if state == self.state {
            return;
        }
        // A primary that was in a minority partition delays its return to `ok`. It may have been
        // replaced meanwhile, and needs time to learn that before it accepts writes.
        let rejoining = self.minority.map(|at| now.since(at));
        let rejoining = rejoining.is_some_and(|ago| ago < cx.config.rejoin_delay());
        if state == ClusterState::Ok && is_primary && rejoining {
            return;
        }
        self.state = state;
        cx.out.event(Event::StateChanged(state));
        cx.out.view();
    }
}

/// Returns whether a majority of the voters are neither PFAIL nor FAIL. This node counts if it is a
/// voter.
pub(crate) fn reaches_majority(nodes: &NodeTable, slots: &SlotTable) -> bool {
    alive_voters(nodes, slots) >= slots.quorum()
}

fn alive_voters(nodes: &NodeTable, slots: &SlotTable) -> usize {
    let is_alive = |id: &&NodeId| nodes.get(id).is_some_and(Peer::is_alive);
    match slots.authority.voters() {
        Some(voters) => voters.iter().filter(is_alive).count(),
        None => nodes.statuses().voters(Status::Alive),
    }
}
