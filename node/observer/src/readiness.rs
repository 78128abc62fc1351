//! The readiness check behind `shoal ping` and `/ready`.
//!
//! A ready node serves clients and, if it is a replica, can take over from its primary. A rolling
//! restart can therefore stop the next node once the previous one is ready.
//!
//! The check requires standard fields only, so it also works with Redis and Valkey.
//!
//! Callers must send `CLUSTER INFO` before `INFO`. A restarted primary reports `cluster_state:ok`
//! as soon as it is demoted to a replica. If `INFO` were sent first, its reply could predate the
//! demotion and describe a primary. The node would then appear ready before it has synchronized.
//! For the same reason, the commands of [`check_role`] also precede `INFO`.

use shoal_config::info_fields::MASTER_LINK_DOWN_REASON;
use shoal_resp::Frame;
use shoal_slots::Address;

use crate::management::Management;
use crate::topology::Topology;
use crate::{AutopilotState, Info, SyncState, SyncStatus, Voters};

/// Checks the replication, AOF and shutdown state in the reply to `INFO`.
///
/// # Errors
/// Returns the reason why the node is not ready.
pub fn check_node(info: &Info) -> Result<(), String> {
    if info.get("shutdown_in_milliseconds").is_some() {
        return Err("is shutting down".into());
    }
    check_health(info)?;
    let sync = SyncStatus::parse(info);
    if sync.as_ref().map(|it| it.state) == Some(SyncState::AwaitingPromotion) {
        return Err("sync_state:awaiting-promotion (the shard has no primary yet)".into());
    }
    let Some(link) = info.get("master_link_status") else {
        return Ok(());
    };
    if link == "up" {
        if sync.is_some_and(|it| it.awaits_membership()) {
            return Err("sync_state:not-member (not in the sync set yet)".into());
        }
        // After a full resync, the replica's AOF holds older data until the first AOF rewrite
        // completes. The replica is not ready before then: if it were promoted and then crashed, it
        // would restart with the older data.
        return match info.get("aof_awaiting_base") {
            Some("1") => Err("aof_awaiting_base:1 (the AOF is not written yet)".into()),
            _ => Ok(()),
        };
    }
    let reason = if info.get("master_sync_in_progress") == Some("1") {
        "full resync in progress"
    } else {
        info.get(MASTER_LINK_DOWN_REASON)
            .unwrap_or("not synchronized with its primary")
    };
    Err(format!("master_link_status:down ({reason})"))
}

/// Checks in the reply to `INFO cluster` that the voters have not quarantined the node.
///
/// # Errors
/// Returns the reason why clients should use another node.
pub fn check_health(info: &Info) -> Result<(), String> {
    match info.get("cluster_quarantined") {
        Some("1") => Err("is quarantined (writes through it are late)".into()),
        _ => Ok(()),
    }
}

/// Checks that the reply to `CLUSTER INFO` contains `cluster_state:ok`, and that a managed node
/// neither refuses clients nor awaits the autopilot.
///
/// # Errors
/// Returns the reason why the node is not ready.
pub fn check_cluster(cluster_info: &Info) -> Result<(), String> {
    if let Some(node) = Management::parse(cluster_info) {
        if let Some(reason) = node.refusal {
            return Err(format!("refuses clients ({reason})"));
        }
        if let Some(reason) = node.awaits_autopilot {
            return Err(format!("awaits the autopilot ({reason})"));
        }
    }
    match cluster_info.get("cluster_state") {
        Some("ok") => Ok(()),
        Some(state) if awaits_creation(cluster_info) => {
            Err(format!("cluster_state:{state} (no slots are assigned)"))
        }
        Some(state) => Err(format!("cluster_state:{state}")),
        None => Err("CLUSTER INFO has no cluster_state".into()),
    }
}

/// Returns `true` if `CLUSTER INFO` reports that the autopilot is on. The node must then also pass
/// [`check_role`].
#[must_use]
pub fn needs_role(cluster_info: &Info) -> bool {
    Management::parse(cluster_info).is_some_and(|node| node.autopilot != AutopilotState::Off)
}

/// Checks that a node belongs to a shard or is an arbiter, given its replies to `CLUSTER NODES` and
/// `CLUSTER VOTERS`. A node that has just joined is neither, until the autopilot assigns it.
///
/// # Errors
/// Returns a message if the node has no role.
pub fn check_role(nodes: &str, voters: &Frame) -> Result<(), String> {
    let lines = Topology::parse(nodes).unwrap_or_default();
    let has_role = lines.myself().is_some_and(|line| {
        line.primary.is_some()
            || !line.slots.is_empty()
            || lines.replicas(line.id).next().is_some()
            || Voters::parse(voters).is_arbiter(line.id.as_str())
    });
    match has_role {
        true => Ok(()),
        false => Err("has no role (the autopilot has not added it to a shard yet)".into()),
    }
}

/// Returns `true` if `CLUSTER INFO` reports no assigned slots, as it does on a new node before the
/// cluster is created.
pub fn awaits_creation(cluster_info: &Info) -> bool {
    cluster_info.get("cluster_slots_assigned") == Some("0")
}

/// Returns whether the reply to `INFO` comes from a node in cluster mode.
pub fn is_cluster_node(info: &Info) -> bool {
    info.get("cluster_enabled") == Some("1")
}

/// Returns a primary that can confirm the membership of a node, given that node's reply to
/// `CLUSTER NODES`. Returns `None` if the node owns slots itself, or is connected to no owner.
///
/// A Redis or Valkey node that the cluster has forgotten still reports `cluster_state:ok`, because
/// the members answer its pings and its `PSYNC`.
#[must_use]
pub fn witness(nodes: &str) -> Option<Address> {
    let lines = Topology::parse(nodes).ok()?;
    let myself = lines.myself().filter(|it| it.slots.is_empty())?;
    let owners = lines
        .owners()
        .filter(|it| it.connected && !lines.is_down(it.id));
    let witness = owners.min_by_key(|line| Some(line.id) != myself.primary)?;
    Some(Address::new(witness.ip.as_str(), witness.port))
}

/// Checks that a node's [`witness`] lists it, given their replies to `CLUSTER NODES`. Passes if
/// another server has answered in place of the witness.
///
/// # Errors
/// Returns a message if the witness does not list the node.
pub fn check_membership(nodes: &str, witness_nodes: &str) -> Result<(), String> {
    let [own, other] = [nodes, witness_nodes].map(|it| Topology::parse(it).unwrap_or_default());
    match own.myself().zip(other.myself()) {
        Some((node, witness)) if own.contains_key(&witness.id) && !other.contains_key(&node.id) => {
            Err(format!(
                "is not a member (primary {} does not list it)",
                witness.id
            ))
        }
        _ => Ok(()),
    }
}
