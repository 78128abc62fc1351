//! Performs the steps that `Shutdown` decides on.

use shoal_replication::{ManualKind, Primary};
use shoal_slots::NodeId;

use super::{follow_up, pause_changed};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, LogLevel, Outbox};
use crate::data_plane::clients::{Blocked, client_of, replica_address, replica_name};
use crate::data_plane::execution::scripts::busy::kill_script;
use crate::data_plane::persistence::aof::AofShutdown;
use crate::data_plane::persistence::shutdown::{ShutdownOptions, ShutdownStep};
use crate::data_plane::persistence::snapshots::Purpose;
use crate::data_plane::replication::stream::Stream;
use crate::data_plane::replication::sync::LoadedData;
use crate::data_plane::services::{scheduler, unblock};

/// Starts the shutdown, unless it is in progress.
pub(crate) fn begin_shutdown(plane: &mut DataPlane, mut options: ShutdownOptions) {
    if plane.persistence.shutdown.has_begun() {
        return;
    }
    let request = &mut options.request;
    if plane.is_loading() {
        // Do not save during a load. The partly loaded dataset would overwrite the complete
        // file.
        request.save = Some(false);
    }
    let saves = (request.save).unwrap_or(!plane.env.settings.saving.points.is_empty());
    let may_end_soon = plane.executor.scripts.overdue_script().is_none();
    if plane.replication.stream.is_open() && (saves || may_end_soon) {
        // Postpone the shutdown, because the final files must not contain half of a script or
        // transaction.
        return plane.persistence.shutdown.want(options);
    }
    request.failover &= plane.env.settings.cluster_enabled && !plane.is_replica();
    // Do not pause writes for lagging replicas if `SAFE` is going to cancel the shutdown.
    request.now |= options.safe && !request.force && !request.failover && serves_slots(plane);
    if request.failover {
        plane.replication.release_lease();
    }
    let timeout = plane.env.settings.saving.shutdown_timeout;
    let members = plane
        .replication
        .sync
        .as_ref()
        .map(|sync| &sync.node.shard().members);
    plane.persistence.shutdown.electable = members
        .into_iter()
        .flatten()
        .map(|(node, _)| *node)
        .collect();
    let priorities = plane.sentinel.as_ref().map(|it| it.replica_priorities());
    let mut priorities = priorities.unwrap_or_default();
    // A quarantined replica is the last choice, because the voters would replace it too.
    for node in plane.env.view.nodes().iter().filter(|node| node.failing) {
        if priorities.get(&node.id) != Some(&0) {
            priorities.insert(node.id, u32::MAX);
        }
    }
    plane.persistence.shutdown.priorities = priorities;
    plane.persistence.shutdown.begin(
        options,
        timeout,
        &plane.replication.primary,
        &mut plane.outbox,
    );
    plane.pause.by_shutdown();
    super::one_server::update_role(plane);
    poll_shutdown(plane);
    if plane.persistence.shutdown.due().is_some() {
        plane.replication.primary.request_acks();
        plane.replication.stream.note_growth();
        let text = "Waiting for replicas before shutting down.";
        plane.outbox.log(LogLevel::Notice, text);
    }
}

/// Keeps an overdue script, which may never end, from postponing a shutdown forever.
///
/// A script is killed if neither it nor its transaction writes. Otherwise no snapshot can be saved
/// until it ends, so the node exits only if it needs none.
pub(super) fn shut_down_despite_script(plane: &mut DataPlane) {
    let Some(script) = plane.executor.scripts.overdue_script() else {
        return;
    };
    let wanted = plane.persistence.shutdown.wanted();
    let Some(mut options) = wanted.filter(|_| !plane.schedule.cron_paused) else {
        return;
    };
    let writes =
        script.wrote || plane.dataset.command_room.has_written() || plane.gate.has_queued_writes();
    if !writes && !script.from_replication {
        let text = "Killing a slow script that delays the shutdown";
        plane.outbox.log(LogLevel::Warning, text);
        return kill_script(plane);
    }
    let has_save_points = !plane.env.settings.saving.points.is_empty();
    let aof = &plane.persistence.aof;
    let needs_snapshot = has_save_points && (!aof.is_appending() || aof.awaits_base());
    if options.request.save.unwrap_or(needs_snapshot) {
        return;
    }
    options.request.save = Some(false);
    // A failover cannot begin during the script, so waiting for it would only prolong the outage.
    options.request.failover = false;
    plane.persistence.shutdown.take_wanted();
    begin_shutdown(plane, options);
}

/// Returns whether this node is a cluster primary that owns at least one slot.
fn serves_slots(plane: &DataPlane) -> bool {
    !plane.is_replica() && !plane.env.view.my_slots().is_empty()
}

/// Advances the shutdown after an acknowledgment, a role change or a timeout.
pub(crate) fn poll_shutdown(plane: &mut DataPlane) {
    // Postpone the shutdown's failover in two cases:
    //
    // - A manual failover is already running.
    // - A script or transaction is unfinished. Its writes would follow the failover command,
    //   which must be the last command in the replication stream.
    let may_fail_over = !plane.pause.for_failover() && !plane.gate.is_closed();
    let (is_replica, outbox) = (plane.is_replica(), &mut plane.outbox);
    let step = plane.persistence.shutdown.poll(
        &plane.replication.primary,
        is_replica,
        may_fail_over,
        outbox,
    );
    run_shutdown_step(plane, step);
}

/// Performs `step` and the steps that follow from it.
pub(crate) fn run_shutdown_step(plane: &mut DataPlane, step: ShutdownStep) {
    match step {
        ShutdownStep::Wait => {}
        ShutdownStep::OrderFailover(id, replica, kind) => {
            let name = replica_name(
                &plane.replication.primary,
                &plane.clients,
                client_of(replica),
            );
            send_failover_command(
                id,
                kind,
                &name,
                &mut plane.replication.stream,
                &mut plane.replication.primary,
                &mut plane.outbox,
            );
            plane.pause.by_handover(true);
            pause_changed(plane);
        }
        ShutdownStep::TakenOver => {
            plane.pause.by_handover(false);
            plane.pause.end_by_shutdown();
            pause_changed(plane);
            run_shutdown_step(plane, ShutdownStep::Save);
        }
        ShutdownStep::Save => {
            // An exit in the middle of a handover would look like a crash to all clients.
            if let Some(deadline) = &mut plane.relays.handover_deadline {
                (*deadline, plane.relays.is_due) = (plane.outbox.now.instant, true);
            }
            if serves_slots(plane)
                && let Some(step) = plane.persistence.shutdown.refuse_if_safe(&mut plane.outbox)
            {
                return run_shutdown_step(plane, step);
            }
            let primary = &plane.replication.primary;
            let replicas = primary.replicas().filter(|_| !plane.is_replica());
            let addresses: Vec<_> = replicas
                .map(|info| replica_address(&plane.clients, &info))
                .collect();
            let outbox = &mut plane.outbox;
            let step = plane.persistence.shutdown.begin_saving(
                &plane.replication.primary,
                &addresses,
                outbox,
            );
            run_shutdown_step(plane, step);
        }
        ShutdownStep::FinishAof { force } => {
            plane.replication.primary.set_paused(true);
            plane
                .replication
                .record_position(&mut plane.persistence, &plane.env.settings, true);
            // Without data, there is no first rewrite to wait for.
            let force = force || plane.replication.lineage.is_discarded();
            let context = plane.aof_context();
            let end = plane.persistence.aof.end(force, context, &mut plane.outbox);
            follow_up(plane);
            let step = match end {
                AofShutdown::Safe => ShutdownStep::SaveSnapshot,
                AofShutdown::Waits => ShutdownStep::Wait,
                AofShutdown::Unfinished => plane.persistence.shutdown.refuse(&mut plane.outbox),
            };
            run_shutdown_step(plane, step);
        }
        ShutdownStep::SaveSnapshot if !plane.persistence.shutdown.has_begun() => {}
        ShutdownStep::SaveSnapshot => {
            note_final_data(plane);
            if plane.persistence.snapshots.background_since().is_some() {
                let text = "There is a child saving an .rdb. Killing it!";
                plane.outbox.log(LogLevel::Warning, text);
                scheduler::stop_background_save(plane);
            }
            let has_points = !plane.env.settings.saving.points.is_empty()
                && plane.persistence.provenance.unloaded_keys == 0;
            if plane.persistence.shutdown.wants_snapshot(has_points) {
                let text = "Saving the final RDB snapshot before exiting.";
                plane.outbox.log(LogLevel::Notice, text);
                scheduler::want_snapshot(plane, Purpose::Shutdown);
            } else {
                let step = plane.persistence.shutdown.saved(true, &mut plane.outbox);
                run_shutdown_step(plane, step);
            }
        }
        ShutdownStep::Exit(request) => {
            if !plane
                .replication
                .sync
                .as_mut()
                .is_some_and(|sync| sync.file.delay_exit(request))
            {
                plane.outbox.push(DataEvent::Shutdown(request));
            }
        }
        ShutdownStep::Resume => {
            plane.persistence.aof.resume();
            if let Some(sync) = &mut plane.replication.sync {
                sync.file.cancel_shutdown();
            }
            plane.pause.end_by_shutdown();
            plane.pause.by_handover(false);
            pause_changed(plane);
            for client in plane.clients.ids() {
                let session = plane.clients.get(client);
                if session.is_some_and(|session| session.blocked == Some(Blocked::Shutdown)) {
                    let text = "ERR Errors trying to SHUTDOWN. Check logs.";
                    unblock::end_wait(plane, client, Some(text));
                }
            }
        }
    }
}

/// Sends `CLUSTER FAILOVER [FORCE] REPLICAID id`, which makes that replica start a manual failover.
pub(crate) fn send_failover_command(
    id: NodeId,
    kind: ManualKind,
    name: &str,
    stream: &mut Stream,
    primary: &mut Primary,
    outbox: &mut Outbox,
) {
    let mut words = vec!["CLUSTER", "FAILOVER"];
    words.extend((kind == ManualKind::Force).then_some("FORCE"));
    let text = format!("Sending {} to replica {name}.", words.join(" "));
    outbox.log(LogLevel::Notice, text);
    words.extend(["REPLICAID", id.as_str()]);
    let command: Vec<&[u8]> = words.into_iter().map(str::as_bytes).collect();
    stream.feed_replicas(0, &command, primary);
}

/// Records what the data files will hold after the shutdown in progress.
fn note_final_data(plane: &mut DataPlane) {
    let is_changing = plane.is_loading() || plane.gate.may_change_data();
    let position = plane.replication.position();
    if let Some(sync) = plane.replication.sync.as_mut().filter(|_| !is_changing) {
        let aof = plane.persistence.aof.synced_size().map(LoadedData::Aof);

        if let Some(data) = aof.or(position.history.map(LoadedData::Rdb)) {
            sync.file.keeper.begin_shutdown(data, &sync.node);
        }
    }
}
