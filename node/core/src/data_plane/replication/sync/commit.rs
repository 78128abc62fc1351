//! The work of synchronous replication at the end of each call into the data plane.

use shoal_slots::ReplOffset;

use super::role::{SyncRole, update_sync_role};
use super::{SyncReplication, local_copy};
use crate::data_plane::DataPlane;
use crate::data_plane::clients::key_of;
use crate::data_plane::replication::slot_migration::SlotMigrator;
use crate::data_plane::services::unblock;
use crate::data_plane::workflows::link::serve_link;
use crate::data_plane::workflows::replicas::serve_replicas;
use crate::messages::ToControl;

/// An offset that is never committed.
const NEVER: ReplOffset = ReplOffset(u64::MAX);
/// The time that a resigned primary leaves for an election, in units of `sync-replica-timeout`.
const ELECTION_TIMEOUTS: u32 = 3;

/// Assigns the commit that this call's output waits for, and releases the output that no longer
/// has to wait.
#[inline(never)]
pub(crate) fn advance_sync(plane: &mut DataPlane) {
    update_sync_role(plane);
    update_sync_identity(plane);
    let Some(mut sync) = plane.sync.take() else {
        return;
    };
    let before = sync.node.set().map(|set| set.committed());
    match sync.role {
        SyncRole::Leader(..) => advance_leader(plane, &mut sync),
        SyncRole::Replica => advance_replica(plane, &mut sync),
        SyncRole::Undecided | SyncRole::Inactive => {
            sync.file.advance(
                &sync.node,
                &mut plane.aof,
                plane.primary.offset(),
                &mut plane.outbox,
            );
            advance_output(plane, &sync, NEVER, ReplOffset(0));
        }
    }
    plane.aof.set_waiting_clients(plane.clients.held_clients());
    if plane.settings.maxmemory > 0 {
        plane.clients.measure_delayed_output();
    }
    report_sync(plane, &mut sync);
    let limit = sync.consumer_limit(plane.upstream.as_ref().map(|upstream| &upstream.link));
    if plane.primary.set_consumer_limit(limit) {
        plane.stream.note_growth();
    }
    let has_committed = before != sync.node.set().map(|set| set.committed());
    plane.sync = Some(sync);
    local_copy::report(plane);
    if has_committed {
        unblock::poll_waits(plane);
        if !plane.slot_migrations.is_idle() {
            // An import may now send its next message, which the reply barrier must release.
            SlotMigrator::of(plane).advance();
            return advance_sync(plane);
        }
    }
    if plane.stream.has_grown() {
        serve_replicas(plane);
    }
}

/// Reconnects a replica whose epoch, incarnation or eligibility has changed (rule S4).
fn update_sync_identity(plane: &mut DataPlane) {
    if let Some((sync, upstream)) = plane.sync.as_ref().zip(plane.upstream.as_mut())
        // A promoted replica is about to close its link.
        && (sync.node.shard().primary != sync.me || upstream.link.sync_identity().is_none())
        && let identity = Some(sync.node.identity(sync.is_eligible))
        && identity != upstream.link.sync_identity()
    {
        upstream.link.set_sync_identity(plane.outbox.now, identity);
        if !plane.loading.is_starting() {
            serve_link(plane);
        }
    }
}

fn advance_leader(plane: &mut DataPlane, sync: &mut SyncReplication) {
    let (now, start) = (plane.outbox.now.instant, plane.primary.offset());
    let is_serving = sync.is_leading();
    let required = if is_serving { start.advance(1) } else { NEVER };
    let progress = plane.aof.progress(plane.snapshots.is_busy());
    let offset = awaited_offset(plane, sync, required);
    let has_output = plane
        .clients
        .mark_output(progress, offset, &mut plane.outbox);
    let has_publishes = offset.is_some_and(|offset| sync.publishes.mark(offset));
    let Some(set) = sync.node.set_mut() else {
        return;
    };
    // The cron tick bounds the time between two calls, unless this node itself has stalled.
    if let Some(last) = sync.last_advance.replace(now)
        && let due = last + plane.settings.cron_period
        && due < now
    {
        set.excuse(due..now);
    }
    if has_output || has_publishes {
        let barrier = set.barrier(start);
        debug_assert!(!is_serving || barrier == required);
    }
    sync.links.retain_mut(|link| {
        let Some(replica) = plane.primary.replica(key_of(link.client)) else {
            set.disconnect(now, &link.identity);
            return false;
        };
        if core::mem::replace(&mut link.acked, replica.acked) != replica.acked {
            set.acknowledge(now, &link.identity, replica.acked, start);
        }
        true
    });
    // A marker after the final snapshot of a shutdown would put the replicas ahead of the file.
    let may_announce = !plane.pause.for_handover_or_shutdown();
    let is_announcement_due = may_announce && set.announce_at().is_some_and(|at| at <= now);
    if (set.needs_marker(start) || is_announcement_due)
        && plane.primary.append_commit(set.committed())
    {
        set.marker_appended(start..plane.primary.offset());
        plane.stream.note_growth();
    }
    let end = plane.primary.offset();
    let stored = sync
        .file
        .advance(&sync.node, &mut plane.aof, end, &mut plane.outbox);
    let Some(set) = sync.node.set_mut() else {
        return;
    };
    set.advance(now, end, stored.unwrap_or(end), sync.timeout);
    let committed = set.committed();
    plane
        .clients
        .release_output(progress, committed, &mut plane.outbox);
    sync.publishes.release(committed, &mut plane.outbox);
}

fn advance_replica(plane: &mut DataPlane, sync: &mut SyncReplication) {
    let Some(upstream) = &mut plane.upstream else {
        return;
    };
    let (now, has_data) = (plane.outbox.now.instant, sync.node.electable().is_some());
    let stored = sync.file.advance(
        &sync.node,
        &mut plane.aof,
        upstream.offset(),
        &mut plane.outbox,
    );
    let may_acknowledge = has_data && !sync.file.keeper.is_shutting_down();
    upstream.link.set_ack_limit(if may_acknowledge {
        stored
    } else {
        Some(ReplOffset(0))
    });
    upstream.link.acknowledge_progress();
    upstream.send(&mut plane.outbox);

    let committed = upstream.link.committed();
    let required = if has_data {
        upstream.link.last_write().max(ReplOffset(1))
    } else {
        NEVER
    };
    sync.unconfirmed = match sync.unconfirmed {
        _ if committed >= Some(required) => None,
        Some((offset, since)) if offset == committed => Some((offset, since)),
        _ => Some((committed, now)),
    };
    sync.is_stalled = sync
        .unconfirmed
        .is_some_and(|(_, since)| now.since(since) >= sync.timeout);
    advance_output(plane, sync, required, committed.unwrap_or_default());
}

/// Advances the reply barrier of a node that appends no markers.
fn advance_output(
    plane: &mut DataPlane,
    sync: &SyncReplication,
    required: ReplOffset,
    committed: ReplOffset,
) {
    let progress = plane.aof.progress(plane.snapshots.is_busy());
    plane
        .clients
        .release_output(progress, committed, &mut plane.outbox);
    let offset = awaited_offset(plane, sync, required);
    plane
        .clients
        .mark_output(progress, offset, &mut plane.outbox);
}

/// Returns the offset that new output waits for, which is usually `required`. Returns `None` while
/// a long-running script has made writes that have no offset yet.
fn awaited_offset(
    plane: &DataPlane,
    sync: &SyncReplication,
    required: ReplOffset,
) -> Option<ReplOffset> {
    if sync.is_empty_shard() {
        return Some(ReplOffset(0));
    }
    (!plane.stream.has_buffered_writes()).then_some(required)
}

/// Sends the incarnation, any request for the voters, and the end of a drain to the control plane.
fn report_sync(plane: &mut DataPlane, sync: &mut SyncReplication) {
    let electable = sync
        .node
        .electable()
        .filter(|_| !plane.loading.is_starting());
    if sync.reported.replace(electable) != Some(electable) {
        plane
            .outbox
            .send_to_control(ToControl::Incarnation(electable));
    }
    let request = if sync.role == SyncRole::Inactive && electable.is_some() {
        let (now, wait) = (plane.outbox.now.instant, sync.timeout * ELECTION_TIMEOUTS);
        sync.succession.poll_request(&mut sync.node, now, wait)
    } else {
        sync.node.poll_request()
    };
    if let Some((revision, request)) = request {
        plane
            .outbox
            .send_to_control(ToControl::SyncRequest { revision, request });
    }
    sync.is_draining &= plane.pause.for_failover();
    let offset = plane.primary.offset();
    if sync.is_draining
        && (sync.has_committed(offset) || plane.clients.uncommitted().next().is_none())
    {
        sync.is_draining = false;
        plane.outbox.send_to_control(ToControl::PausedAt { offset });
    }
}
