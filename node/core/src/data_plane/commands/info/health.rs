//! `INFO health`: this node's answer to the voters' health checks.

use shoal_config::info_fields::LIMITS_ACTING_MS;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Lines, lines};
use crate::messages::PrimaryLinkStatus;
use crate::sentinel::declines_failover;

pub(super) fn health(plane: &DataPlane) -> Lines {
    if plane.clients.management.is_none() {
        return Lines::new();
    }
    let (health, now) = (&plane.telemetry.health, plane.outbox.now.instant);
    let status = plane.replication.status(&plane.env.view, &plane.keyspace);
    // After a long command, this one can run before the cron tick that records the delay.
    let lateness = now.since(plane.schedule.next_cron);
    let has_copy = match status.link {
        PrimaryLinkStatus::Up { .. } => true,
        PrimaryLinkStatus::Down { since, has_data } => since.is_some() || has_data,
        PrimaryLinkStatus::None => false,
    };
    let mut lines = lines! {
        "run_id": plane.env.run_id,
        "health_lost_ms": health.lost().as_millis(),
        "health_busy_ms": (health.busy() + lateness).as_millis(),
        "health_may_take_over": u8::from(has_copy && !declines_failover(&plane.env.config)),
        "health_changes": plane.persistence.dirty,
        LIMITS_ACTING_MS: plane.telemetry.limits.acting(now),
    };
    if !plane.is_loading() && !matches!(status.link, PrimaryLinkStatus::Down { since: None, .. }) {
        lines.extend(lines! { "health_offset": status.offset });
    }
    lines
}
