//! The readiness check behind `shoal ping` and `/ready`.
//!
//! A ready node serves clients and, if it is a replica, can take over from its primary. A rolling
//! restart can therefore stop the next node once the previous one is ready.
//!
//! The check requires standard fields only, so it also works with Redis and Valkey. Callers must
//! send `CLUSTER INFO` before `INFO`: a restarted primary reports `cluster_state:ok` as soon as it
//! is demoted, and an earlier `INFO` would still show it as a primary.

use crate::Info;

/// Checks the replication, AOF and shutdown state in the reply to `INFO`.
///
/// # Errors
/// Returns the reason why the node is not ready.
pub fn check_node(info: &Info) -> Result<(), String> {
    if info.get("shutdown_in_milliseconds").is_some() {
        return Err("is shutting down".into());
    }
    let Some(link) = info.get("master_link_status") else {
        return Ok(());
    };
    if link == "up" {
        // After a full resync the files hold older data until the first rewrite completes. If the
        // replica were promoted and then crashed, it would restart with that data.
        return match info.get("aof_awaiting_base") {
            Some("1") => Err("aof_awaiting_base:1 (the AOF is not written yet)".into()),
            _ => Ok(()),
        };
    }
    let reason = if info.get("master_sync_in_progress") == Some("1") {
        "full resync in progress"
    } else {
        info.get("master_link_down_reason")
            .unwrap_or("not synchronized with its primary")
    };
    Err(format!("master_link_status:down ({reason})"))
}

/// Checks the reply to `CLUSTER INFO`.
///
/// # Errors
/// Returns the cluster state if the node answers `CLUSTERDOWN`.
pub fn check_cluster(cluster_info: &Info) -> Result<(), String> {
    match cluster_info.get("cluster_state") {
        Some("ok") => Ok(()),
        Some(state) if awaits_creation(cluster_info) => {
            Err(format!("cluster_state:{state} (no slots are assigned)"))
        }
        Some(state) => Err(format!("cluster_state:{state}")),
        None => Err("CLUSTER INFO has no cluster_state".into()),
    }
}

/// Returns whether `CLUSTER INFO` describes a new node that knows of no assigned slot.
pub fn awaits_creation(cluster_info: &Info) -> bool {
    cluster_info.get("cluster_slots_assigned") == Some("0")
}

/// Returns whether the reply to `INFO` comes from a node in cluster mode.
pub fn is_cluster_node(info: &Info) -> bool {
    info.get("cluster_enabled") == Some("1")
}
