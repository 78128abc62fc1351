//! Chooses the next goal, as a pure function of the layout, the policy and the timers.
//!
//! No goal depends on the memory of an earlier one, so a new leader continues from any state.

mod copies;
mod faults;
mod growth;
mod planner;
mod removal;
mod slots;
mod spread;
mod votes;

use crate::guard;
use crate::layout::Layout;
use crate::policy::Policy;
use crate::timers::Timers;
pub use planner::Goal;
use planner::Planner;

/// The result of [`decide`]. The enum is exhaustive because a driver must handle every variant.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Decision {
    /// The cluster is at its target.
    Idle,
    /// The cluster is not at its target, but no change is possible now, for this reason.
    Wait(String),
    /// These changes are next.
    Goal(Goal),
}

/// The sources of goals, in order of priority.
const STAGES: [fn(&mut Planner<'_>) -> Option<Goal>; 11] = [
    votes::repair,
    faults::hand_over,
    copies::refill,
    removal::forget,
    removal::drain,
    slots::empty_surplus_shard,
    growth::place,
    votes::spread,
    spread::copies,
    spread::primaries,
    slots::rebalance,
];

/// Returns the most urgent goal whose changes are safe, or else the most important reason to wait.
///
/// The goal is valid only for the survey that `layout` describes. Decide again after each goal.
#[must_use]
pub fn decide(layout: &Layout, policy: &Policy, timers: &Timers) -> Decision {
    if let Err(reason) = guard::check_quorum(layout) {
        return Decision::Wait(reason);
    }
    let mut planner = Planner::new(layout, policy, timers);
    if let Some(member) = timers.manual_change(policy) {
        // The pause must not prolong an outage.
        if layout.disagreement.is_none()
            && let Some(goal) = faults::hand_over(&mut planner)
        {
            return Decision::Goal(goal);
        }
        return Decision::Wait(format!(
            "Paused for one grace period, because of a manual change of the topology on {member}"
        ));
    }
    if let Some(reason) = &layout.disagreement {
        return Decision::Wait(reason.clone());
    }
    // Dead members whose places are filled only await the end of their grace period.
    if !guard::has_all_copies(layout, policy)
        && let Err(reason) = guard::check_outage(layout)
    {
        planner.wait(reason);
    }
    if let Err(reason) = guard::check_coverage(layout) {
        planner.wait(reason);
    }
    if let Some(goal) = STAGES.iter().find_map(|stage| stage(&mut planner)) {
        return Decision::Goal(goal);
    }
    let reason = planner.obstacle.take();
    let reason = reason.or_else(|| planner.unhealthy_member());
    let reason = reason.or_else(|| copies::shortage(&planner));
    let draining = layout.members.iter().filter(|it| it.is_draining);
    let draining = Vec::from_iter(draining.map(ToString::to_string)).join(", ");
    match reason {
        None => Decision::Idle,
        Some(reason) if draining.is_empty() => Decision::Wait(reason),
        Some(reason) => Decision::Wait(format!("{reason}. Still to drain: {draining}")),
    }
}
