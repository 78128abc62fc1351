//! Applies the inputs that pass the gate, and those that have waited when it opens.

use super::control::apply_control;
use super::disk::apply_disk_result;
use super::followup::apply_followup;
use super::pending_work::propagate;
use super::role::mark_diverged;
use super::{apply_link_input, begin_shutdown, fire_timers, follow, one_server};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, LogLevel};
use crate::data_plane::clients::key_of;
use crate::data_plane::execution::scripts::busy::kill_script;
use crate::data_plane::execution::serve_ready;
use crate::data_plane::gate::Input;
use crate::data_plane::replication::StatusReporter;
use crate::data_plane::services::{resync, run_slow_expiry, scheduler, update_slow_path};
use crate::topology::NewRole;

/// Applies `input`, or queues it until the gate opens.
pub(crate) fn submit(plane: &mut DataPlane, input: Input) {
    if plane.gate.is_closed()
        && !plane
            .gate
            .admits(&input, &plane.clients, plane.replication.is_resyncing())
    {
        if let Input::Closed(client) = input {
            plane.clients.note_disconnected(client);
        }
        plane.gate.enqueue(input);
        if plane.gate.is_link_full()
            && let Some(upstream) = &mut plane.replication.upstream
        {
            upstream.pause(&mut plane.outbox);
        }
        return;
    }
    match input {
        Input::Control(message) => apply_control(plane, message),
        Input::PrimaryLink { generation, event } => {
            if generation == plane.outbox.primary_link_generation() {
                apply_link_input(plane, event.as_input());
            }
        }
        Input::Disk(purpose, answer) => apply_disk_result(plane, purpose, answer),
        Input::Followup(followup) => apply_followup(plane, followup),
        Input::Closed(client) => remove_client(plane, client),
    }
}

/// Does everything that has waited for the gate. This precedes the next command, so that a
/// series of long scripts cannot delay anything indefinitely.
#[cold]
pub(super) fn open_gate(plane: &mut DataPlane) {
    let (inputs, closed_at) = plane.gate.open();
    if let Some(since) = closed_at {
        let stall = plane.outbox.now.instant.since(since);
        plane.resharding.key_migrations.extend_deadlines(stall);
    }
    plane.clients.unpark_submitted(&mut plane.outbox);
    update_slow_path(plane);
    // The operation's reply needs its commit marker before a failover can pause the stream.
    propagate(plane);
    for input in inputs {
        submit(plane, input);
        propagate(plane);
    }
    if !plane.schedule.cron_paused
        && let Some(request) = plane.persistence.shutdown.take_wanted()
    {
        begin_shutdown(plane, request);
    }
    scheduler::begin_due_snapshots(plane);
    // Blocked clients come first, as they do after any command.
    update_slow_path(plane);
    serve_ready(plane);
    run_slow_expiry(plane);
    fire_timers(plane);
    propagate(plane);
    plane.pause.release(&mut plane.clients, &plane.outbox);
    // Otherwise a client that pipelines long scripts would always close the gate first.
    if let Some(client) = plane.gate.take_last_client() {
        plane.clients.resume_last(client);
    }
}

/// Gives up an overdue script if it delays a role change, or too many other inputs.
/// Such a script may never end.
pub(super) fn abort_obstructing_script(plane: &mut DataPlane) {
    let scripts = &plane.executor.scripts;
    let Some(script) = scripts.overdue_script().filter(|it| !it.from_replication) else {
        return;
    };
    let (wrote, is_full) = (script.wrote, plane.gate.is_full());
    match plane.gate.next_role().cloned() {
        Some(NewRole::ReplicaOf { host, port, .. })
            if wrote || plane.replication.stream.has_buffered_writes() =>
        {
            abort_writes(plane, &host, port);
        }
        role if !wrote && (role.is_some() || is_full) => {
            let text = "Killing a slow script that delays a change of the cluster";
            plane.outbox.log(LogLevel::Warning, text);
            kill_script(plane);
        }
        _ if is_full => {
            let text = "Exiting, because too many inputs wait for a slow script that has written";
            plane.outbox.fatal(text.to_owned());
        }
        _ => {}
    }
}

/// Aborts the operation of a primary that the node at `host` has replaced. The writes cannot be
/// undone, and nobody may see only a part of them, so the whole dataset is discarded.
fn abort_writes(plane: &mut DataPlane, host: &str, port: u16) {
    if let Some(client) = plane.gate.abandon_operation() {
        plane.clients.close_now(client, &mut plane.outbox);
    }
    plane.replication.stream.discard_unit();
    kill_script(plane);
    mark_diverged(
        plane,
        "a slow script was aborted because this primary has been replaced",
    );
    follow(plane, host, port);
    resync::discard_dataset(plane);
}

fn remove_client(plane: &mut DataPlane, client: ClientId) {
    let Some(session) = plane.clients.disconnect(client) else {
        return;
    };
    plane.registry.tracking.schedule_cleanup(client);
    one_server::handle_removed(plane, client, session.flags);
    if let Some(management) = &mut plane.clients.management {
        management.handle_closed(client, &mut plane.outbox);
        let was_provisional = management.logins.handle_closed(client);
        plane.telemetry.stats.connections_rejected += u64::from(was_provisional);
    }
    if let Some(lease) = &mut plane.dataset.import_lease {
        lease.handle_closed(client, plane.outbox.now.instant);
    }
    let payloads = &mut plane.dataset.large_payloads;
    if payloads.forget(Some(client), &mut plane.keyspace) {
        plane.pause.release(&mut plane.clients, &plane.outbox);
    }
    if session.is_replica() {
        let primary = &mut plane.replication.primary;
        primary.detach(plane.outbox.now, key_of(client));
        let text = format!(
            "Connection with replica client id #{} lost.",
            session.number
        );
        plane.outbox.log(LogLevel::Notice, text);
        StatusReporter::of(plane).report();
    }
}
