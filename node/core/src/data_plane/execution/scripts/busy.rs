//! Long-running scripts.
//!
//! A script runs in time slices, and is *suspended* between them. The event loop runs meanwhile, so
//! a client can kill the script, but the gate is closed. Other commands wait, and fail with `BUSY`
//! once the script has run for longer than `busy-reply-threshold`.

use core::time::Duration;

use shoal_resp::Args;
use shoal_script::{Execution, Finished, Outcome};
use shoal_slots::{Instant, Now, ReplOffset};

use super::host::{Host, KILLED, Restart, State};
use super::replay::log_replay_error;
use super::slice::Slice;
use super::{BUSY_FUNCTION, BUSY_SCRIPT, Running, Scripting, meter};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, Flow, LogLevel, Outbox, Settings, printable};
use crate::data_plane::clients::{Blocked, Flags};
use crate::data_plane::execution::blocked::execute_for;
use crate::data_plane::execution::operation::suspend_operation;
use crate::data_plane::execution::{continue_operation, end_unit_of};

/// The least time from the start of one time slice to that of the next. Real time has passed this
/// when a slice ends, but a simulated clock advances only between calls.
const BETWEEN_SLICES: Duration = Duration::from_millis(1);
/// The time after which a script is overdue if `busy-reply-threshold` is 0: that option's default.
const OVERDUE_WITHOUT_THRESHOLD: Duration = Duration::from_secs(5);
/// Session flags that a script may change, and that are restored when it ends.
const RESTORED_FLAGS: Flags = Flags::READONLY.union(Flags::ASKING);
/// The error for a long-running script if the data plane moves to another thread between two of the
/// script's time slices. The Lua state is bound to its thread, so the script cannot continue.
const MOVED_THREADS: &[u8] =
    b"-ERR Script aborted because the server moved to another thread while it was running\r\n";

/// The state that the data plane keeps for a script between its time slices. The calling client's
/// flags and database are saved here, and restored when the script ends.
#[derive(Debug)]
pub(crate) struct Suspended {
    pub(super) state: State,
    pub(super) saved_flags: Flags,
    pub(super) saved_db: usize,
    /// Whether the script's writes are propagated in a `MULTI`/`EXEC` block of their own. `false`
    /// if the script runs inside a transaction, or came from the primary or the AOF.
    pub(super) opens_unit: bool,
    /// The replication offset before the script started.
    pub(super) offset: ReplOffset,
    /// The start time, which all commands of the script use as the current time.
    pub(super) now: Now,
    /// The length above which the script's reply is incomplete.
    pub(super) reply_limit: usize,
}

impl Scripting {
    /// Returns the time at which an unfinished script should run its next time slice.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.suspended.as_ref()?;
        let running = self.running.as_ref();
        running.map(|running| running.last_checked + BETWEEN_SLICES)
    }

    /// Returns `true` once, when the running script becomes overdue. The caller must then retry the
    /// commands that were waiting for the script, so that they fail with `BUSY` or kill it.
    fn update_running_time(&mut self, settings: &Settings, outbox: &mut Outbox) -> bool {
        let now = outbox.now.instant;
        let Some(running) = &mut self.running else {
            return false;
        };
        running.last_checked = now;
        let threshold = Some(settings.busy_reply_threshold).filter(|time| !time.is_zero());
        let limit = threshold.unwrap_or(OVERDUE_WITHOUT_THRESHOLD);
        if running.is_overdue || now.since(running.started) < limit {
            return false;
        }
        running.is_overdue = true;
        running.is_slow = threshold.is_some();
        let text = format!(
            "Slow script detected: still in execution after {} milliseconds. You can try killing the script using the \
             {} command. Script name is: {}.",
            running.elapsed_millis(),
            if running.is_eval {
                "SCRIPT KILL"
            } else {
                "FUNCTION KILL"
            },
            printable(&running.name),
        );
        outbox.log(LogLevel::Warning, text);
        true
    }

    /// Returns the running script if it has exceeded `busy-reply-threshold`.
    pub(crate) fn slow_script(&self) -> Option<&Running> {
        self.running.as_ref().filter(|running| running.is_slow)
    }

    /// Returns the running script if it is [overdue](Running::is_overdue).
    pub(crate) fn overdue_script(&self) -> Option<&Running> {
        self.running.as_ref().filter(|running| running.is_overdue)
    }

    /// Kills the running script. `is_eval` is set for `SCRIPT KILL` and clear for `FUNCTION KILL`.
    ///
    /// # Errors
    /// Returns the error reply if no matching script is running or it cannot be killed.
    pub(super) fn kill(&mut self, is_eval: bool) -> Result<(), &'static str> {
        match &mut self.running {
            None => Err("NOTBUSY No scripts in execution right now."),
            Some(running) if running.from_replication => Err(
                "UNKILLABLE The busy script was sent by a master instance in the context of replication and cannot be \
                 killed.",
            ),
            Some(running) if running.wrote => Err(
                "UNKILLABLE Sorry the script already executed write commands against the dataset. You can either wait \
                 the script termination or kill the server in a hard way using the SHUTDOWN NOSAVE command.",
            ),
            Some(running) if running.is_eval != is_eval => Err(running.busy_text()),
            Some(running) => {
                running.killed = true;
                Ok(())
            }
        }
    }
}

impl Running {
    /// Returns the `BUSY` error for other clients.
    pub(crate) const fn busy_text(&self) -> &'static str {
        if self.is_eval {
            BUSY_SCRIPT
        } else {
            BUSY_FUNCTION
        }
    }
}

/// Runs the first time slice of a script. If the script does not finish, suspends it and blocks
/// its client. Returns [`Flow::Hold`] if the script must be [restarted](Restart).
pub(super) fn begin_script(
    plane: &mut DataPlane,
    mut execution: Execution,
    mut script: Suspended,
) -> Flow {
    let client = script.state.client;
    if script.opens_unit {
        plane.replication.stream.begin_unit();
    }
    if let Some(session) = plane.clients.get(client) {
        let (limits, may_write) = (
            &plane.clients.reply_limits,
            !script.state.restrictions.may_only_read(),
        );
        script.reply_limit = limits.of_script(session.flags, may_write, &plane.keyspace);
        execution.limit_reply(script.reply_limit);
    }
    // A function may have changed its library's variables, and a transaction cannot be undone.
    let is_eval = plane
        .executor
        .scripts
        .running
        .as_ref()
        .is_some_and(|it| it.is_eval);
    let is_overtaking = plane.executor.scripts.is_overtaking;
    if (is_overtaking || plane.persistence.snapshots.is_writing()) && is_eval && script.opens_unit {
        script.state.restart = Restart::Possible;
    }
    // The timing of the command has just read the stopwatch.
    let start = plane.telemetry.timing.last_reading();
    script.state.slice = Slice::new(start, Duration::ZERO, &plane.env.settings);
    let finished = execution.resume(&mut Host::new(plane, &mut script.state));
    // A later time slice could write.
    if is_overtaking && finished.is_none() && script.state.restart == Restart::Possible {
        script.state.restart = Restart::Required;
    }
    if core::mem::replace(&mut script.state.restart, Restart::Impossible) == Restart::Required {
        end_script(plane, finished.map(|_| execution), script, false);
        return Flow::Hold;
    }
    match finished {
        Some(finished) => {
            meter::note_result(plane, &finished.reply);
            let (limit, wrote) = (script.reply_limit, script.state.wrote);
            end_script(
                plane,
                Some(execution),
                script,
                finished.outcome.error_counted,
            );
            let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
            let reply = clients.admit_script_reply(client, (&finished.reply, limit), wrote, outbox);
            let start = clients.output_len(client);
            clients.reply(client).raw(reply);
            clients.enforce_reply_limit(client, start, outbox);
            Flow::Next
        }
        None => {
            plane.executor.scripts.suspended = Some((execution.park(), script));
            plane.clients.block(client, Blocked::Script);
            if !client.is_replay() {
                plane.telemetry.timing.defer();
            }
            suspend_operation(plane, client, plane.executor.scripts.awaited.map(|it| it.0));
            Flow::Stop
        }
    }
}

/// Runs the next slice of the suspended script, if one is due. Returns whether it was.
pub(crate) fn advance_script(plane: &mut DataPlane) -> bool {
    let now = plane.outbox.now.instant;
    if plane.executor.scripts.due().is_none_or(|due| due > now) {
        return false;
    }
    let scripts = &mut plane.executor.scripts;
    if scripts.update_running_time(&plane.env.settings, &mut plane.outbox) {
        // The waiting commands come before the next slice, which would delay their `BUSY` errors.
        plane.pause.release(&mut plane.clients, &plane.outbox);
    } else if scripts.awaited.is_none() && !plane.outbox.bus.is_full() {
        resume_script(plane, None);
    } else if scripts
        .running
        .as_ref()
        .is_some_and(|running| running.killed)
    {
        kill_script(plane);
    }
    true
}

/// Ends the suspended script with an error. It cannot call any further command.
pub(crate) fn kill_script(plane: &mut DataPlane) {
    if let Some(running) = &mut plane.executor.scripts.running {
        running.killed = true;
        let answer = format!("-ERR {KILLED}\r\n");
        resume_script(
            plane,
            plane.executor.scripts.awaited.map(|_| answer.as_bytes()),
        );
    }
}

/// Runs the next time slice of an unfinished script. If the script called a command that could
/// not reply at once, `answer` is the reply to that command.
pub(crate) fn resume_script(plane: &mut DataPlane, answer: Option<&[u8]>) {
    plane.executor.scripts.awaited = None;
    if let Some([b'-', error @ ..]) = answer {
        plane.clients.errors.count(error);
    }
    let Some((parked, mut script)) = plane.executor.scripts.suspended.take() else {
        return;
    };
    plane.gate.resume();
    let running = plane.executor.scripts.running.as_ref();
    let elapsed = running.map(|running| plane.outbox.now.instant.since(running.started));
    let start = plane.telemetry.timing.read();
    script.state.slice = Slice::new(start, elapsed.unwrap_or_default(), &plane.env.settings);
    let client = script.state.client;
    let mut execution = parked.unpark();
    let now = core::mem::replace(&mut plane.outbox.now, script.now);
    let finished = execute_for(plane, client, |plane| {
        let Some(execution) = &mut execution else {
            let (reply, outcome) = (MOVED_THREADS.to_vec(), Outcome::default());
            return Some(Finished { reply, outcome });
        };
        if let Some(answer) = answer {
            execution.answer(answer);
        }
        execution.resume(&mut Host::new(plane, &mut script.state))
    });
    plane.outbox.now = now;
    plane.telemetry.timing.deferred_nanos += plane.telemetry.timing.since(start);
    let Some(finished) = finished else {
        plane.executor.scripts.suspended = execution.map(|execution| (execution.park(), script));
        suspend_operation(plane, client, plane.executor.scripts.awaited.map(|it| it.0));
        let scripts = &mut plane.executor.scripts;
        if scripts.update_running_time(&plane.env.settings, &mut plane.outbox) {
            plane.pause.release(&mut plane.clients, &plane.outbox);
        }
        return;
    };
    if !client.is_replay() {
        record_duration(plane, client, finished.reply.starts_with(b"-"));
    }
    meter::note_result(plane, &finished.reply);
    let (limit, wrote) = (script.reply_limit, script.state.wrote);
    end_script(plane, execution, script, finished.outcome.error_counted);
    plane.telemetry.stats.commands += 1;
    if client.is_replay() {
        log_replay_error(&mut plane.outbox, &finished.reply);
    } else {
        let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
        let reply = clients.admit_script_reply(client, (&finished.reply, limit), wrote, outbox);
        let start = clients.output_len(client);
        clients.reply_late(client, outbox, |writer| writer.raw(reply));
        clients.enforce_reply_limit(client, start, outbox);
        plane.clients.unblock(client, plane.outbox.now.instant);
    }
    continue_operation(plane);
}

/// Adds a script that has taken several time slices to the statistics and the slow log.
fn record_duration(plane: &mut DataPlane, client: ClientId, failed: bool) {
    let command = plane
        .executor
        .scripts
        .running
        .iter()
        .flat_map(|running| &running.command);
    let words = Vec::from_iter(command.map(Vec::as_slice));
    let args = Args::from_slices(&words);
    let (timing, now) = (&mut plane.telemetry.timing, plane.outbox.now);
    if let Ok(spec) = plane.env.names.resolve(args)
        && let Some(slow) = timing.count(now, spec, timing.deferred_nanos, failed)
    {
        timing.log_slow(now, plane.clients.get(client), spec, args, slow);
    }
}

/// Propagates the writes of a finished script, and restores its caller's session.
fn end_script(
    plane: &mut DataPlane,
    execution: Option<Execution>,
    script: Suspended,
    error_counted: bool,
) {
    let client = script.state.client;
    let is_eval = plane
        .executor
        .scripts
        .running
        .take()
        .is_some_and(|running| running.is_eval);
    meter::end(plane);
    if script.opens_unit {
        end_unit_of(plane, client, script.offset);
    }
    if let Some(session) = plane.clients.get_mut(client) {
        session.flags = (session.flags - RESTORED_FLAGS) | (script.saved_flags & RESTORED_FLAGS);
        session.flags.remove(Flags::SCRIPT_WAITS);
        session.db = script.saved_db;
    }
    let slot_stats = &mut plane.telemetry.slot_stats;
    slot_stats.count_script_for(script.state.restrictions.only_slot());
    match execution {
        Some(execution) if is_eval => plane.executor.scripts.scripts.recycle(execution),
        Some(execution) => plane.dataset.functions.libraries.recycle(execution),
        None => {}
    }
    plane.clients.errors.set_counted(error_counted);
}
