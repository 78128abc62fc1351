//! The metrics of synchronous replication.

use super::families::Families;
use super::families::Kind::{self, Counter, Gauge};
use crate::Info;

/// The values of `sync_state`. Each has a series, so that an alert never refers to a missing one.
const STATES: [&str; 6] = [
    "ok",
    "starting",
    "too-few-replicas",
    "awaiting-promotion",
    "member",
    "not-member",
];

/// Each numeric `INFO` field with the type and the name of its metric.
#[rustfmt::skip]
const SERIES: [(&str, Kind, &str); 10] = [
    ("sync_epoch", Gauge, "shoal_sync_epoch"),
    ("sync_min_replicas", Gauge, "shoal_sync_min_replicas"),
    ("sync_set_size", Gauge, "shoal_sync_set_size"),
    ("sync_replicas", Gauge, "shoal_sync_replicas"),
    ("sync_commit_offset", Gauge, "shoal_sync_commit_offset"),
    ("sync_commit_lag_bytes", Gauge, "shoal_sync_commit_lag_bytes"),
    ("sync_held_clients", Gauge, "shoal_sync_held_clients"),
    ("sync_survives_crash", Gauge, "shoal_sync_survives_crash"),
    ("sync_refused_commands", Counter, "shoal_sync_refused_commands_total"),
    ("sync_closed_clients", Counter, "shoal_sync_closed_clients_total"),
];

/// Adds the metrics, unless synchronous replication is off.
pub(super) fn add(families: &mut Families, info: &Info) {
    let Some(mode) = info.get("sync_replication") else {
        return;
    };
    families.add(Gauge, "shoal_sync_replication", &[("mode", mode)], 1);
    let current = info.get("sync_state");
    for state in STATES {
        let value = u8::from(current == Some(state));
        families.add(Gauge, "shoal_sync_state", &[("state", state)], value);
    }
    for (field, kind, name) in SERIES {
        families.add(kind, name, &[], info.get(field).unwrap_or_default());
    }
    if let Some(millis) = info.number::<f64>("sync_commit_lag_ms") {
        families.add(Gauge, "shoal_sync_commit_lag_seconds", &[], millis / 1e3);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_sync_metric_has_a_description() {
        let fields = String::from_iter(SERIES.map(|(field, ..)| format!("{field}:1\n")));
        let info = Info::new(fields + "sync_replication:yes\nsync_commit_lag_ms:1");
        let mut families = Families::default();
        add(&mut families, &info);
        let page = families.text();
        assert_eq!(page.matches("# HELP ").count(), SERIES.len() + 3);
        assert!(!page.contains("The server's field"), "{page}");
    }
}
