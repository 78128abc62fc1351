//! The fields of `INFO replication` about synchronous replication.

use shoal_slots::{Instant, NodeId};

use super::role::SyncRole;
use crate::data_plane::base::{Lines, lines};
use crate::data_plane::clients::Clients;
use crate::data_plane::replication::Replication;

/// Returns the fields, or nothing while synchronous replication is off.
pub(crate) fn info_lines(replication: &Replication, clients: &Clients, now: Instant) -> Lines {
    let Some(sync) = &replication.sync else {
        return Lines::new();
    };
    let (node, upstream) = (&sync.node, replication.upstream.as_deref());
    let state = match node.set() {
        None if sync.role != SyncRole::Replica => "awaiting-promotion",
        None if node.is_member() && node.electable().is_some() => "member",
        None => "not-member",
        Some(set) if set.awaits_predecessor() => "starting",
        Some(set) if set.lacks_replicas() => "too-few-replicas",
        Some(set) if set.is_complete() => "ok",
        Some(_) => "starting",
    };
    let committed = node.set().map(|set| set.committed());
    let committed = committed
        .or_else(|| upstream?.link.committed())
        .unwrap_or_default();
    // A replica never learns the commit of the last marker, which hides no data from its clients.
    let end = upstream.map_or_else(|| replication.primary.offset(), |it| it.link.last_write());
    let oldest = clients.uncommitted().map(|(_, since)| since).min();
    let members: Vec<&str> = node.shard().members.keys().map(NodeId::as_str).collect();
    let mut lines = lines! {
        "sync_replication": sync.mode.as_str(),
        "sync_state": state,
        "sync_eligible": u8::from(sync.is_eligible),
        "sync_epoch": node.shard().epoch,
        "sync_incarnation": node.incarnation(),
        "sync_min_replicas": node.shard().min_replicas,
        "sync_set": members.join(","),
        "sync_set_size": members.len(),
        "sync_replicas": node.set().map_or(0, |set| set.responsive_replicas()),
        "sync_commit_offset": committed,
        "sync_commit_lag_bytes": end.0.saturating_sub(committed.0),
        "sync_commit_lag_ms": oldest.map_or(0, |since| now.since(since).as_millis()),
        "sync_held_clients": clients.uncommitted().count(),
        "sync_refused_commands": sync.refused_commands,
        "sync_closed_clients": sync.closed_clients,
        "sync_read_lease": sync.read_lease_ms,
        "sync_lease_state": sync.lease_state(),
        "sync_survives_crash": u8::from(sync.file.survives_crash()),
    };
    if let Some((epoch, offset)) = replication.copy_version() {
        lines.extend(lines! { "copy_epoch": epoch, "copy_offset": offset });
    }
    lines
}
