//! Starts and stops serving as the host, and does the periodic work of both roles.

use core::time::Duration;

use shoal_config::options;
use shoal_slots::Instant;

use super::{entry, host, release};
use crate::data_plane::DataPlane;
use crate::data_plane::clients::Flags;
use crate::data_plane::gate::Input;
use crate::data_plane::relay::scope::Scope;
use crate::data_plane::workflows::{options_changed, pause_changed, submit};
use crate::messages::ToData;

/// The number of ticks in a node timeout. An entry sends a ping at each.
pub(super) const TICKS_PER_NODE_TIMEOUT: u32 = 5;
/// The silence after which either end closes a link. A failover has usually happened by then.
pub(super) const SILENT_TICKS_MAX: u32 = 2 * TICKS_PER_NODE_TIMEOUT;
/// The silence after which an entry no longer expects a replaced host to hand its clients over.
pub(super) const HANDOVER_SILENCE: u32 = 3;

pub(super) fn tick_period(plane: &DataPlane) -> Duration {
    plane.env.config.cluster_node_timeout() / TICKS_PER_NODE_TIMEOUT
}

/// Returns the instant that is `duration` before `now`, or the earliest one.
pub(super) fn before(now: Instant, duration: Duration) -> Instant {
    Instant::ORIGIN + now.since(Instant::ORIGIN).saturating_sub(duration)
}

/// Reacts to a new view, or to changed options.
pub(crate) fn update_scope(plane: &mut DataPlane) {
    let env = &plane.env;
    let scope = Scope::of(&env.view, &env.config, env.settings.databases);
    let had_owner = core::mem::replace(&mut plane.relays.scope, scope)
        .owner
        .is_some();
    if had_owner && scope.owner.is_none() && env.view.nodes().len() == 1 {
        // This node has left its cluster, so its clients wait in vain.
        let patience = tick_period(plane) * SILENT_TICKS_MAX;
        plane.relays.unserved_since = Some(before(plane.outbox.now.instant, patience));
    }
    update_role(plane);
}

/// Starts or stops serving, and follows the host. Call this before any further command runs.
pub(crate) fn update_role(plane: &mut DataPlane) {
    if plane.clients.management.is_none() {
        return;
    }
    let scope = plane.relays.scope;
    let should_serve = scope.is_one_server
        && scope.owner == Some(plane.env.view.me().id)
        && !scope.is_cut_off
        && !plane.is_replica()
        && !plane.persistence.shutdown.has_begun()
        && plane.clients.refusal_for(Flags::empty()).is_none()
        && plane.relays.handover_deadline.is_none();
    match (plane.relays.is_serving, should_serve) {
        (false, true) => begin_serving(plane),
        (true, false) => stop_serving(plane),
        _ => {}
    }
    entry::follow_host(plane);
}

fn begin_serving(plane: &mut DataPlane) {
    let (now, tick) = (plane.outbox.now.instant, tick_period(plane));
    let relays = &mut plane.relays;
    (
        relays.is_serving,
        relays.unserved_since,
        relays.has_given_up,
    ) = (true, None, false);
    relays.uplink.forget_refusal();
    let is_recent = |at| now.since(at) < tick * SILENT_TICKS_MAX;
    if relays.gathering.last_handover().is_some_and(is_recent) || entry::expects_handover(plane) {
        // The predecessor waits for its clients for one tick.
        plane.relays.gathering.begin(now + 2 * tick);
        plane.relays.is_due = true;
        plane.pause.by_gathering(true);
        pause_changed(plane);
    } else {
        entry::close_uplink(plane);
    }
    entry::place_waiting(plane);
}

fn stop_serving(plane: &mut DataPlane) {
    let (now, tick) = (plane.outbox.now.instant, tick_period(plane));
    plane.relays.is_serving = false;
    plane.relays.last_history = Some(plane.replication.primary.replid());
    end_gathering(plane);
    // It has taken a node timeout to notice that the other nodes are gone.
    let is_cut_off = plane.relays.scope.is_cut_off;
    let noticing = tick * TICKS_PER_NODE_TIMEOUT * u32::from(is_cut_off);
    plane.relays.unserved_since = Some(before(now, noticing));
    release::begin_handover(plane, now + tick);
}

/// Lets the clients run once all have arrived, and this node can commit their commands.
pub(super) fn advance_gathering(plane: &mut DataPlane) {
    let gathering = &plane.relays.gathering;
    if !gathering.is_active() {
        return;
    }
    let can_commit = (plane.replication.sync.as_ref()).is_none_or(|it| it.refusal().is_none());
    let is_hopeless = gathering.last_handover().is_none() && !plane.relays.uplink.is_open();
    // An edit counts as applied on a replica, even if the primary has not loaded its libraries.
    let management = plane.clients.management.as_ref();
    let has_libraries = management.is_none_or(|it| !it.settings.awaits_libraries);
    if (can_commit && has_libraries && gathering.is_complete(plane.env.view.me().id))
        || is_hopeless
        || gathering.is_overdue(plane.outbox.now.instant)
    {
        end_gathering(plane);
        entry::close_uplink(plane);
    } else {
        plane.relays.is_waiting = true;
    }
}

fn end_gathering(plane: &mut DataPlane) {
    let gathering = &mut plane.relays.gathering;
    if !gathering.is_active() {
        return;
    }
    gathering.end();
    for client in core::mem::take(&mut gathering.trackers) {
        plane.clients.invalidate_cache(client, &mut plane.outbox);
    }
    gathering.blocked.sort_unstable();
    let blocked = core::mem::take(&mut gathering.blocked);
    plane
        .pause
        .hold_first(blocked.iter().map(|(_, client)| *client));
    plane.pause.by_gathering(false);
    pause_changed(plane);
    let deferred = plane.relays.gathering.deferred_failover.take();
    if let Some(until) =
        deferred.filter(|it| *it > plane.outbox.now.instant && plane.relays.is_serving)
    {
        submit(plane, Input::Control(ToData::PauseWrites { until }));
    }
}

/// Does the periodic work.
pub(crate) fn poll(plane: &mut DataPlane) {
    if plane.clients.management.is_none() {
        return;
    }
    let now = plane.outbox.now.instant;
    if now >= plane.relays.next_tick {
        plane.relays.next_tick = now + tick_period(plane);
        host::tick(plane);
        entry::tick(plane);
        // The options may have changed.
        update_scope(plane);
    }
    update_role(plane);
    let has_left = plane.is_replica() || !plane.relays.scope.is_one_server;
    if has_left && !plane.relays.local_changes.is_empty() && !plane.gate.is_closed() {
        let changes = core::mem::take(&mut plane.relays.local_changes);
        plane.env.config.revert(changes.clone());
        options_changed(plane, &changes);
    }
    let timeout = plane.env.config.read(options::PROXY_HOLD_TIMEOUT);
    if let Some(duration) = plane.pause.outage.poll(now, timeout) {
        if duration >= tick_period(plane) {
            plane.clients.drop_departed(&mut plane.outbox);
        }
        plane.pause.release(&mut plane.clients, &plane.outbox);
    }
}
