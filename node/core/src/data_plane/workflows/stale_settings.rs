//! Holds the clients of a managed node that may have missed a revocation, until its manager has
//! checked the shared settings.
//!
//! An edit does not wait for a member that is suspected of having failed. Such a member would serve
//! the requests that have piled up meanwhile before it learns of the edit.

use core::time::Duration;

use shoal_slots::ClusterView;

use super::pause_changed;
use crate::data_plane::DataPlane;
use crate::data_plane::base::DataEvent;
use crate::data_plane::relay::scope::is_cut_off;
use crate::management::ToManager;
use crate::messages::{HEARTBEAT_INTERVAL_MAX, Ticket};

/// No shorter delay of the periodic work counts as a freeze, whatever the node timeout.
pub(super) const FREEZE_MIN: Duration = Duration::from_millis(50);

/// Holds the clients if this is the first call after a freeze.
#[cold]
pub(super) fn hold_if_thawed(plane: &mut DataPlane) {
    let (now, schedule) = (plane.outbox.now.instant, &mut plane.schedule);
    let gap = now.since(schedule.next_cron.max(schedule.late_call));
    schedule.late_call = now;
    // The freeze may have begun a period before the timer, and a ping earlier still.
    if gap > HEARTBEAT_INTERVAL_MAX.min(plane.env.config.cluster_node_timeout() / 2) {
        hold(plane);
    }
}

/// Holds the clients if the node was cut off in the view `previous`, and now serves data again.
pub(super) fn hold_if_rejoined(plane: &mut DataPlane, previous: &ClusterView) {
    if plane.clients.shares_settings() && is_cut_off(previous) && !is_cut_off(&plane.env.view) {
        hold(plane);
    }
}

fn hold(plane: &mut DataPlane) {
    if plane.clients.shares_settings() {
        let check = plane.outbox.new_ticket();
        plane.pause.by_settings(check);
        plane.clients.begin_doubt();
        (plane.outbox).push(DataEvent::Manager(ToManager::CheckSettings(check)));
    }
}

/// Lets the clients continue, or closes them if the manager has failed to confirm the users.
pub(crate) fn handle_checked(plane: &mut DataPlane, check: Ticket) {
    if !plane.pause.end_by_settings(check) {
        return;
    }
    if let Some(error) = plane.registry.access.login_refusal() {
        plane.clients.close_in_doubt(error, &mut plane.outbox);
    }
    plane.clients.end_doubt(&mut plane.outbox);
    pause_changed(plane);
}
