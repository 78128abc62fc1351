//! The metrics of a managed node. Reasons, goals and lock holders are free text, and are therefore
//! never labels.

use super::families::Families;
use super::families::Kind::{Counter, Gauge};
use crate::management::Management;
use crate::message::autopilot::AutopilotState::{Idle, Off, Standby, Waiting, Working};

/// Adds the metrics. Each state has a series, so that an alert never refers to a missing one.
pub(super) fn add(families: &mut Families, node: &Management) {
    for state in [Off, Standby, Idle, Working, Waiting] {
        let (labels, value) = ([("state", state.name())], node.autopilot == state);
        families.add(Gauge, "shoal_autopilot_state", &labels, u8::from(value));
    }
    // A node that stops leading keeps its counts, so a 0 in their place would look like a reset.
    if node.is_leader() {
        for (outcome, count) in [
            ("completed", node.goals_completed),
            ("failed", node.goals_failed),
        ] {
            let labels = [("outcome", outcome)];
            families.add(Counter, "shoal_autopilot_goals_total", &labels, count);
        }
    }
    for (name, value) in [
        ("shoal_refusing_clients", node.refusal.is_some().into()),
        ("shoal_settings_version", node.settings_version),
        (
            "shoal_topology_lock_held",
            node.lock_holder.is_some().into(),
        ),
    ] {
        families.add(Gauge, name, &[], value);
    }
    let name = "shoal_topology_manual_changes_total";
    families.add(Counter, name, &[], node.manual_changes);
}
