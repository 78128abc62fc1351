//! The work that completes each call into the data plane, such as serving unblocked clients and
//! writing the AOF.
//!
//! Each kind of work is a [`Step`]. The data thread performs every step before its call returns. An
//! I/O thread that executes commands (inline execution) performs no steps. It records the
//! outstanding work as [`PendingWork`], for the data thread to perform later.
//!
//! A new step must define how to detect that it has work. It must also state whether replies or
//! later commands have to wait for it.

use shoal_slots::Now;

use super::cron::next_timer;
use super::disk::flush_aof;
use super::gate::{open_gate, submit};
use super::invariants::check_invariants;
use super::migrations::advance_slot_migrations;
use super::replicas::serve_replicas;
use super::stale_settings::{FREEZE_MIN, hold_if_thawed};
use super::sync::advance_sync;
use super::{follow_up, one_server, pause_changed};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{DataEvent, SlowPath};
use crate::data_plane::execution::{run_pending, serve_ready};
use crate::data_plane::gate::Input;
use crate::data_plane::services::{
    back_pressure, budget, flow_control, reconcile_clients, update_slow_path,
};
use crate::messages::{HEARTBEAT_INTERVAL_MAX, ToControl};

/// Capacity, in bytes, that a scratch buffer may keep between calls.
const SCRATCH_CAPACITY_MAX: usize = 256 * 1024;

/// One kind of work that is performed at the end of each call into the data plane.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Step {
    /// Handles the queued `Followup` requests, with which one part of the data plane asks another
    /// to do some work.
    Followups,
    /// Applies the inputs that have waited for a script, a transaction or a reload to end.
    Gate,
    /// Serves clients that are blocked on keys which became ready.
    ReadyKeys,
    /// Executes the buffered input of clients that are no longer blocked.
    ResumedClients,
    /// Executes the input that other nodes have relayed.
    RelayInput,
    /// Advances atomic slot migrations, which includes sending them the writes of this call.
    SlotMigrations,
    /// Notifies the driver that replicas have new replication stream data to be sent.
    Replicas,
    /// Begins or ends a slowdown, and resumes reading from slowed clients.
    FlowControl,
    /// Sends invalidations to clients in `CLIENT TRACKING ... BCAST` mode.
    Broadcasts,
    /// Enforces `maxmemory-clients`.
    ClientEviction,
    /// Releases the replies that were waiting for an AOF fsync. This step runs before the `Aof`
    /// step, so that the released clients can send more writes in time for the next fsync.
    Barrier,
    /// Advances synchronous replication. This step follows those that produce output, because it
    /// decides which commit that output waits for.
    Sync,
    /// Writes the AOF buffer.
    Aof,
    /// Sends the frames of relayed clients, and hands clients over. This step follows all that
    /// release output.
    RelayOutput,
    /// Passes deleted values to the lazy-free thread.
    LazyFree,
    /// Shrinks scratch buffers after a large command.
    Buffers,
}

impl Step {
    /// Steps that may execute commands. They must run before any later client input is executed.
    const EXECUTE: [Self; 5] = [
        Self::Followups,
        Self::Gate,
        Self::ReadyKeys,
        Self::ResumedClients,
        Self::RelayInput,
    ];
    /// Steps that propagate the effects of commands. No reply may be sent before them.
    const PROPAGATE: [Self; 8] = [
        Self::SlotMigrations,
        Self::Replicas,
        Self::FlowControl,
        Self::Broadcasts,
        Self::ClientEviction,
        Self::Barrier,
        Self::Sync,
        Self::Aof,
    ];
    /// Steps that only release memory.
    const CLEAN_UP: [Self; 2] = [Self::LazyFree, Self::Buffers];

    /// Returns `true` if executed commands have left work for this step.
    #[inline(always)]
    fn is_pending(self, plane: &DataPlane) -> bool {
        match self {
            Self::Followups => plane.outbox.has_followups(),
            Self::ReadyKeys => plane.keyspace.has_ready(),
            Self::ResumedClients => plane.clients.has_resumed(),
            Self::Gate => plane.gate.is_opening(),
            Self::RelayInput => plane.relays.has_input(),
            Self::RelayOutput => one_server::has_output(plane),
            Self::SlotMigrations => {
                plane.resharding.slot_migrations.is_running()
                    && plane.replication.stream.has_grown()
            }
            Self::Replicas => plane.replication.stream.has_grown(),
            // A write that must be slowed takes the slow path, which only the data thread runs.
            Self::FlowControl => false,
            Self::Broadcasts => plane.registry.tracking.has_broadcasts(),
            // An I/O thread never leaves client eviction to the data thread. It enforces
            // `maxmemory-clients` itself, after each client's input.
            Self::ClientEviction => false,
            // An I/O thread never leaves this step to the data thread. The step releases replies
            // after an AOF fsync, and an I/O thread never handles an fsync.
            Self::Barrier => false,
            Self::Sync => plane.clients.awaits_commit_offset(),
            Self::Aof => plane.persistence.aof.has_unwritten(),
            Self::LazyFree => !plane.keyspace.lazy_free_queue().is_empty(),
            Self::Buffers => plane.clients.sink.capacity() > SCRATCH_CAPACITY_MAX,
        }
    }

    /// Performs this step if it has work to do. Then cleans up after the clients that the step has
    /// changed, for example by removing the subscriptions of a closed client.
    #[inline(always)]
    fn run(self, plane: &mut DataPlane) {
        match self {
            Self::Followups => {
                if self.is_pending(plane) {
                    follow_up(plane);
                }
            }
            Self::ReadyKeys => serve_ready(plane),
            Self::ResumedClients => run_resumed_clients(plane),
            Self::Gate => {
                if self.is_pending(plane) {
                    open_gate(plane);
                }
            }
            Self::RelayInput => {
                if self.is_pending(plane) {
                    one_server::read_links(plane);
                    serve_ready(plane);
                }
            }
            Self::RelayOutput => one_server::write_links(plane),
            Self::SlotMigrations => advance_slot_migrations(plane),
            Self::Replicas => serve_replicas(plane),
            Self::FlowControl => control_flow(plane),
            Self::Broadcasts => {
                if self.is_pending(plane) {
                    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
                    plane.registry.tracking.send_broadcasts(clients, outbox);
                }
            }
            Self::ClientEviction => {
                plane.clients.evict(&mut plane.outbox);
            }
            Self::Barrier => plane.clients.recheck_barrier(),
            Self::Sync => {
                if plane.replication.sync.is_some() {
                    advance_sync(plane);
                }
            }
            Self::Aof => flush_aof(plane),
            Self::LazyFree => {
                if self.is_pending(plane) {
                    let values = plane.keyspace.lazy_free_queue_mut().take();
                    plane.outbox.push(DataEvent::Free(values));
                }
            }
            Self::Buffers => {
                plane.replication.stream.shrink_buffer(SCRATCH_CAPACITY_MAX);
                if self.is_pending(plane) {
                    plane.clients.sink = Vec::new();
                }
            }
        }
        reconcile_clients(plane);
    }
}

/// Runs a constant array of steps without a loop. A loop would select each step with an indirect
/// jump, which the CPU mispredicts after every context switch.
macro_rules! run_steps {
    ($plane:ident, $steps:expr) => {
        const { assert!($steps.len() <= 8) };
        run_steps!($plane, $steps, 0 1 2 3 4 5 6 7);
    };
    ($plane:ident, $steps:expr, $($index:literal)*) => {
        $(if let Some(step) = $steps.get($index) {
            step.run($plane);
        })*
    };
}

/// Tests a constant array of steps, like [`run_steps`] without a loop.
macro_rules! is_any_pending {
    ($plane:ident, $steps:expr) => {
        is_any_pending!($plane, $steps, 0 1 2 3 4 5 6 7)
    };
    ($plane:ident, $steps:expr, $($index:literal)*) => {
        $($steps.get($index).is_some_and(|step| step.is_pending($plane)))||*
    };
}

/// The most urgent kind of work that an I/O thread has left for the data thread after executing
/// commands itself.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum PendingWork {
    #[default]
    None,
    /// Memory must be freed. Replies can be sent and later commands can run before this is done.
    CleanUp,
    /// Writes must be propagated, for example to replicas and the AOF. Replies have to wait for
    /// that.
    Propagate,
    /// Commands are waiting to run, for example those of unblocked clients. Until they have run, no
    /// reply may be sent and no later command may run.
    Execute,
}

/// Returns the work that [`finish_call`] would perform now.
pub(crate) fn find_pending_work(plane: &DataPlane) -> PendingWork {
    if is_any_pending!(plane, Step::EXECUTE) {
        PendingWork::Execute
    } else if is_any_pending!(plane, Step::PROPAGATE) || Step::RelayOutput.is_pending(plane) {
        PendingWork::Propagate
    } else if is_any_pending!(plane, Step::CLEAN_UP) {
        PendingWork::CleanUp
    } else {
        PendingWork::None
    }
}

/// Runs `work` as one call into the data plane on the data thread, and then all pending work.
pub(crate) fn run_call(plane: &mut DataPlane, now: Now, work: impl FnOnce(&mut DataPlane)) {
    begin_on_data_thread(plane, now);
    work(plane);
    finish_call(plane);
}

/// Like [`run_timed_call`] for the input of clients. Most such calls only read some keys, and then
/// skip the steps.
#[inline]
pub(crate) fn run_input_call(plane: &mut DataPlane, now: Now, work: impl FnOnce(&mut DataPlane)) {
    begin_on_data_thread(plane, now);
    plane.telemetry.begin_iteration();
    let (changes, due) = (
        plane.persistence.dirty,
        cfg!(debug_assertions).then(|| next_timer(plane)),
    );
    plane.outbox.has_left_fast_path = false;
    work(plane);
    reconcile_clients(plane);
    if plane.outbox.has_left_fast_path || plane.persistence.dirty != changes || !is_calm(plane) {
        return finish_call(plane);
    }
    debug_assert!(
        due <= Some(next_timer(plane)),
        "a read has advanced a timer"
    );
    (plane.schedule.deferred, plane.schedule.has_only_read) = (PendingWork::None, true);
    plane.telemetry.end_iteration(now.instant);
    check_invariants(plane);
}

/// Returns whether no step has work, and none watches a condition that a read could have changed.
#[inline]
fn is_calm(plane: &DataPlane) -> bool {
    let room = &plane.clients.room;
    find_pending_work(plane) == PendingWork::None
        && !plane.outbox.has_queued()
        && (plane.slow_path - SlowPath::REPLICA).is_empty()
        && plane.executor.turns.due(plane.outbox.now.instant).is_none()
        && budget::has_ample_room(plane)
        && !(room.is_due || room.leader.is_some() || plane.relays.is_waiting)
        && plane.clients.held_input().is_empty()
        && plane.replication.sync.is_none()
        && !plane.persistence.aof.holds_output()
}

fn begin_on_data_thread(plane: &mut DataPlane, now: Now) {
    // The replies of an I/O thread need their commit marker before a call can pause the stream.
    let deferred = plane.schedule.deferred;
    if deferred == PendingWork::Execute
        || (deferred == PendingWork::Propagate && Step::Sync.is_pending(plane))
    {
        catch_up(plane, now);
    }
    begin_call(plane, now);
}

/// Records the time of a call that may execute commands, and pauses clients after a freeze.
#[inline]
pub(crate) fn begin_call(plane: &mut DataPlane, now: Now) {
    (plane.outbox.now, plane.schedule.has_only_read) = (now, false);
    let lateness = now.instant.since(plane.schedule.next_cron);
    if lateness > FREEZE_MIN {
        hold_if_thawed(plane);
        if lateness > HEARTBEAT_INTERVAL_MAX {
            pause_if_thawed(plane);
        }
    }
    update_slow_path(plane);
}

/// Pauses the writes of a managed node that has been frozen, because it may have been replaced.
/// Otherwise they would run before the new view arrives.
#[cold]
fn pause_if_thawed(plane: &mut DataPlane) {
    let (at, schedule) = (plane.outbox.now.instant, &mut plane.schedule);
    let is_new = at.since(schedule.thawed_at) > HEARTBEAT_INTERVAL_MAX;
    if !is_new || plane.clients.management.is_none() {
        return;
    }
    schedule.thawed_at = at;
    let gap = at.since(schedule.next_cron);
    // If every slow read extended the pause, a series of them would starve the writes.
    if !plane.pause.for_thaw() || gap > plane.env.config.cluster_node_timeout() {
        plane.pause.by_thaw(at);
    }
    plane.outbox.send_to_control(ToControl::Thawed { at, gap });
}

/// Performs the work that an I/O thread has deferred.
pub(crate) fn catch_up(plane: &mut DataPlane, now: Now) {
    plane.schedule.deferred = PendingWork::None;
    run_timed_call(plane, now, |_| {});
}

/// Like [`run_call`], and counts the call in the event-loop statistics.
pub(crate) fn run_timed_call(plane: &mut DataPlane, now: Now, work: impl FnOnce(&mut DataPlane)) {
    run_call(plane, now, |plane| {
        plane.telemetry.begin_iteration();
        work(plane);
    });
}

fn finish_call(plane: &mut DataPlane) {
    plane.schedule.deferred = PendingWork::None;
    reconcile_clients(plane);
    // This loop condition deliberately omits `Step::ReadyKeys`. While the gate is closed,
    // clients blocked on keys cannot be served. Their keys would stay ready, and the loop would
    // never end.
    let has_commands_to_resume = |plane: &DataPlane| {
        plane.outbox.has_followups() || plane.clients.has_resumed() || plane.gate.is_opening()
    };
    loop {
        run_steps!(plane, Step::EXECUTE);
        if has_commands_to_resume(plane) {
            continue;
        }
        run_steps!(plane, Step::PROPAGATE);
        // The propagation steps may have unblocked clients that were waiting for a replica or
        // an AOF fsync. If so, loop again to run their commands.
        if has_commands_to_resume(plane) {
            continue;
        }
        if !(Step::RelayOutput.is_pending(plane) || plane.relays.is_waiting) {
            break;
        }
        let had_unmarked_output = Step::Sync.is_pending(plane);
        Step::RelayOutput.run(plane);
        if !has_commands_to_resume(plane)
            && !Step::RelayOutput.is_pending(plane)
            && (had_unmarked_output || !Step::Sync.is_pending(plane))
        {
            break;
        }
    }
    run_steps!(plane, Step::CLEAN_UP);
    let now = plane.outbox.now.instant;
    plane.telemetry.end_iteration(now);
    check_invariants(plane);
}

/// Performs the steps that end a call, except those that execute the commands of clients.
pub(super) fn propagate(plane: &mut DataPlane) {
    follow_up(plane);
    reconcile_clients(plane);
    run_steps!(plane, Step::PROPAGATE);
    update_slow_path(plane);
}

pub(super) fn control_flow(plane: &mut DataPlane) {
    let slowdown = flow_control::wanted_slowdown(plane);
    if slowdown != plane.pause.slowdown() {
        plane.pause.set_slowdown(slowdown);
        pause_changed(plane);
    }
    back_pressure::serve(plane);
    // A resumed client may have to wait again before it has used up its input.
    if !plane.clients.held_input().is_empty() && !plane.clients.has_resumed() {
        flow_control::release_input(plane);
    }
}

fn run_resumed_clients(plane: &mut DataPlane) {
    while let Some(client) = plane.clients.next_resumed() {
        update_slow_path(plane);
        let executed = plane.telemetry.stats.undelayed_commands();
        run_pending(plane, client);
        back_pressure::input::review(plane, client);
        plane.clients.count_memory_of(client);
        let stats = &plane.telemetry.stats;
        let executed = stats.undelayed_commands().saturating_sub(executed);
        if let Some(session) = plane.clients.get_mut(client) {
            session.traffic.commands += executed;
            (session.place.has_waited, session.place.may_use_all) = (false, false);
            if session.unsent() > 0 {
                plane.clients.announce(client, &mut plane.outbox);
            }
        }
        plane.clients.close_if_finished(client, &plane.pause);
    }
    while let Some(client) = plane.clients.next_departed() {
        submit(plane, Input::Closed(client));
    }
}
