//! Role changes between primary and replica.

use super::link::{CONNECTION_ENDED, poll_link_events, serve_link};
use super::load::report_timeout;
use super::options::share_budget;
use super::pause_changed;
use super::sync::update_sync_role;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel};
use crate::data_plane::persistence::lost_data::LoadedCopy;
use crate::data_plane::persistence::save_pause::SavePause;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::replication::{StatusReporter, link_config};
use crate::data_plane::resharding::slot_migration::SlotMigrator;
use crate::data_plane::services::{ROLE_CHANGED, end_import_lease, resync, unblock};

/// The number of node timeouts without a link after which a promotion no longer counts as a
/// failover, but as a return to older data. This is the default `cluster-replica-validity-factor`.
const DATA_AGE_MAX: u32 = 10;

/// Makes this node a replica of the given primary.
pub(crate) fn follow(plane: &mut DataPlane, host: &str, port: u16) {
    let old = plane.replication.upstream.as_ref();
    if old.is_some_and(|old| old.is_at(host, port)) {
        return;
    }
    let last_up_at = old.and_then(|old| old.last_up_at(plane.outbox.now));
    let lost_data = &mut plane.persistence.lost_data;
    lost_data.end(&mut plane.replication.primary, &mut plane.outbox);
    let lineage = &mut plane.replication.lineage;
    let loaded_db = lineage.rewind(&mut plane.replication.primary);
    let old = leave_primary(plane);
    let history = match &old {
        // This node was a primary, so send its own replication ID and offset in `PSYNC`. If the
        // new primary used to replicate this node, it knows that ID and can grant a partial
        // resync.
        None => Some(plane.replication.primary.history()),
        Some(old) => old.history(),
    };
    if old.is_none() {
        if !plane.replication.handover.is_offered() {
            unblock::unblock_all(plane, &format!("REDIRECT {host}:{port}"));
        }
        let migrations = &mut plane.resharding.key_migrations;
        migrations.abandon(ROLE_CHANGED, &mut plane.outbox);
        end_import_lease(plane);
        plane.replication.primary.become_replica();
        plane.outbox.log(LogLevel::Notice, "Before turning into a replica, using my own master parameters to synthesize a cached master: I may be able to synchronize with the new master with just a partial transfer.");
        plane
            .outbox
            .push(DataEvent::RoleChanged { is_replica: true });
    }
    plane
        .env
        .config
        .set_primary((!plane.env.settings.cluster_enabled).then_some((host.as_bytes(), port)));
    let config = link_config(&plane.env);
    let mut link = PrimaryLink::new(host, port, config, history, plane.outbox.now);
    if let Some(db) = old.as_ref().map(|old| old.stream_db()).or(loaded_db) {
        // After a partial resync the stream continues without a new `SELECT`, so keep the
        // selected database.
        link.link.select_db(db);
    }
    let is_electable = plane.clients.management.is_some() && plane.replication.sync.is_none();
    link.ranking_offset = match &old {
        Some(old) => old.ranking_offset,
        None => is_electable.then(|| plane.persistence.provenance.settled()),
    };
    // A primary that is replaced within its shard has a copy too, unless it has lost its files.
    link.has_loaded_copy = old.is_none()
        && is_electable
        && plane.env.config.append_only().enabled
        && !plane.replication.lineage.is_foreign
        && plane
            .persistence
            .provenance
            .latest()
            .is_some_and(|it| it.offset.0 > 0);
    link.has_lost_aof = plane.persistence.provenance.has_lost_aof;
    if let Some(until) = last_up_at {
        link.link.set_down_since(until);
    }
    if plane.replication.handover.is_offered() {
        link.link.hand_over();
    }
    plane.replication.upstream = Some(Box::new(link));
    update_sync_role(plane);
    if plane.pause.end_if_demoted(&plane.env.view) {
        pause_changed(plane);
    }
    // During startup, do not connect yet. The replication ID and offset for `PSYNC` are unknown
    // until the dataset is loaded.
    if !plane.persistence.loading.is_starting() {
        serve_link(plane);
    }
    StatusReporter::of(plane).report();
}

/// Completes the `FAILOVER` command in progress, if any. Called when the new primary has
/// accepted this node's `PSYNC`.
pub(super) fn complete_failover(plane: &mut DataPlane) {
    if plane.replication.handover.is_offered()
        && let Some(upstream) = &plane.replication.upstream
    {
        let text = format!("REDIRECT {}:{}", upstream.host, upstream.port);
        unblock::unblock_all(plane, &text);
    }
    let handover = &mut plane.replication.handover;
    handover.note_answer(true, &mut plane.outbox);
}

/// Closes the link to the primary without reconnecting, and returns it.
fn leave_primary(plane: &mut DataPlane) -> Option<Box<PrimaryLink>> {
    let link = &mut plane.replication.upstream.as_mut()?.link;
    if let Some(sync) = &mut plane.replication.sync {
        sync.note_stream(plane.outbox.now, link);
    }
    link.stop();
    plane.dataset.budget.end_expectation();
    poll_link_events(plane);
    resync::abort(plane, CONNECTION_ENDED);
    plane.replication.upstream.take()
}

/// Promotes this replica to primary. It gets a new replication ID, and keeps the old one as its
/// secondary ID so that other replicas can do a partial resync.
pub(crate) fn become_primary(plane: &mut DataPlane) {
    promote(plane, false);
}

/// Like [`become_primary`], but serves only if no replica has newer data, as after any restart of a
/// primary.
pub(super) fn inherit_promotion(plane: &mut DataPlane) {
    // The end of the load makes the same comparison, and a sync set makes it unnecessary.
    let compares = !plane.persistence.loading.is_starting() && !plane.replication.has_sync_set();
    promote(plane, compares);
}

fn promote(plane: &mut DataPlane, compares: bool) {
    super::link::apply_delayed(plane);
    if plane.replication.data_may_differ() {
        let text = "Promoting a replica whose data may differ from that in Valkey";
        plane.outbox.log(LogLevel::Warning, text);
    }
    let now = plane.outbox.now;
    let age = plane
        .replication
        .upstream
        .as_ref()
        .filter(|_| !plane.persistence.provenance.is_catching_up)
        .and_then(|it| it.data_age(now));
    if leave_primary(plane).is_none() {
        return;
    }
    plane
        .outbox
        .push(DataEvent::RoleChanged { is_replica: false });
    plane.env.config.set_primary(None);
    plane.persistence.save_pause = SavePause::Off;
    // A handover has ended the pause, and the final snapshot would lack any further write.
    if plane.persistence.shutdown.has_begun() {
        plane.pause.by_shutdown();
    }
    plane.outbox.log(
        LogLevel::Notice,
        "Discarding previously cached master state.",
    );
    let ping_period = plane.replication.primary.config().ping_period;
    let age_max = plane.env.config.cluster_node_timeout() * DATA_AGE_MAX + ping_period;
    match age {
        Some(age) if age <= age_max => plane.replication.primary.become_successor(now),
        _ => plane.replication.primary.become_primary(now),
    }
    let (id, second) = (
        plane.replication.primary.replid(),
        plane.replication.primary.replid2(),
    );
    let offset = plane.replication.primary.offset();
    plane.outbox.log(
        LogLevel::Notice,
        format!("Setting secondary replication ID to {second}, valid up to offset: {}. New replication ID is {id}", offset.0 + 1),
    );
    plane.dataset.replica_ttl_keys.clear();
    share_budget(plane);
    let context = plane.aof_context();
    if (plane.persistence.aof).handle_promotion(context, &mut plane.outbox) {
        // The next command of a pipeline runs before any follow-up.
        plane.pause.by_disk(true);
    }
    // A full resync can discard the data while the election is under way.
    if plane.replication.lineage.is_discarded()
        && plane.env.settings.cluster_enabled
        && plane.replication.sync.is_none()
    {
        mark_diverged(plane, "this node was promoted during a full resync");
        let timeout = plane.env.settings.lost_data_timeout;
        let lost_data = &mut plane.persistence.lost_data;
        lost_data.begin_after_promotion(timeout, &mut plane.outbox);
    } else if compares {
        let has_position = offset.0 > 0;
        let loaded = (has_position || plane.keyspace.total_keys() > 0).then(|| LoadedCopy {
            replid: has_position.then_some(second),
            offset,
            report_timeout: report_timeout(plane),
        });
        let timeout = plane.env.settings.lost_data_timeout;
        let lost_data = &mut plane.persistence.lost_data;
        lost_data.begin_after_inherited_promotion(loaded, timeout, &mut plane.outbox);
    }
    update_sync_role(plane);
    SlotMigrator::of(plane).handle_promotion();
    StatusReporter::of(plane).report();
}

/// Records that the dataset no longer equals its replication offset. Drops the replication
/// history, and takes a new incarnation, which clears the claim (rule S7).
///
/// Call this before the change is appended to the AOF. A replica then needs a full resync. A
/// primary that keeps serving starts a new history, and rewrites its AOF.
pub(super) fn mark_diverged(plane: &mut DataPlane, reason: &str) {
    if plane
        .replication
        .diverge(reason, &mut plane.persistence.aof, &mut plane.outbox)
    {
        poll_link_events(plane);
    }
}
