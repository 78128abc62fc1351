//! Is the cluster able to serve, and is our side of a partition the majority?

use shoal_slots::{ClusterState, Instant};

use crate::context::Context;
use crate::event::Event;
use crate::node_status::Standing;
use crate::nodes::NodeTable;
use crate::slot_table::SlotTable;

/// The cluster state and what it remembers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    state: ClusterState,
    /// When the state was evaluated first.
    first: Option<Instant>,
    /// When we were last seen on the side of a minority.
    minority: Option<Instant>,
    /// This node cannot serve.
    withheld: bool,
}

impl Health {
    pub(crate) const fn state(&self) -> ClusterState {
        self.state
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.state == ClusterState::Fail
    }

    pub(crate) const fn set_withheld(&mut self, withheld: bool) {
        self.withheld = withheld;
    }

    /// Evaluates the state.
    pub(crate) fn update(&mut self, nodes: &NodeTable, slots: &SlotTable, cx: &mut Context) {
        let now = cx.now.instant;
        let is_primary = nodes.me().is_primary();
        let first = *self.first.get_or_insert(now);
        // A primary that just started first lets others tell it what it missed.
        let is_new = now.since(first) < cx.config.timing.writable_delay;
        if is_primary && self.is_failing() && is_new {
            return;
        }
        let majority = reaches_majority(nodes, slots);
        if !majority {
            self.minority = Some(now);
        }
        // Every slot has an owner that is not FAIL, or coverage is not asked for.
        let covered = !cx.config.require_full_coverage
            || slots.is_covered() && nodes.standings().voters(Standing::Failed) == 0;
        let state = match majority && covered && !self.withheld {
            true => ClusterState::Ok,
            false => ClusterState::Fail,
        };
        if state == self.state {
            return;
        }
        // A primary that comes back from a minority waits until it has heard of a failover.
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

/// The voters that are neither FAIL nor PFAIL, we included, make a quorum.
pub(crate) fn reaches_majority(nodes: &NodeTable, slots: &SlotTable) -> bool {
    nodes.standings().voters(Standing::Alive) >= slots.quorum()
}
