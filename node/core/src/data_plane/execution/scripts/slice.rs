//! Decides when a running script pauses or is stopped.

use core::time::Duration;

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_script::{LogLevel, Tick};

use super::host::{Host, KILLED, RESTARTING, Restart};
use super::meter;
use crate::data_plane::base::Settings;
use crate::data_plane::stats::timing::TimeLimit;

/// The length of a script's time slice.
const SLICE: Duration = Duration::from_millis(10);

/// The time slice of a script.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slice(TimeLimit);

impl Slice {
    /// Starts a slice at the stopwatch reading `start`, for a script that has already run for
    /// `elapsed`. The slice ends early if `busy-reply-threshold` comes first.
    #[inline]
    pub(super) fn new(start: Option<u64>, elapsed: Duration, settings: &Settings) -> Self {
        let threshold = settings.busy_reply_threshold;
        let length = match threshold > elapsed && threshold < elapsed + SLICE {
            true => threshold - elapsed,
            false => SLICE,
        };
        Self(TimeLimit::new(start, length))
    }
}

impl Host<'_> {
    pub(super) fn read_clock(&mut self) -> Duration {
        if let Some(nanos) = self.plane.telemetry.timing.read() {
            return Duration::from_nanos(nanos);
        }
        // The driver has not provided a real-time clock. Use the event loop's time from the
        // script's previous time slice (or its start), which does not advance while Lua code runs.
        let running = self.plane.executor.scripts.running.as_ref();
        Duration::from_micros(running.map_or(0, |running| running.last_checked.as_micros()))
    }

    /// Reads the stopwatch after a publication, which is not timed but can reach many subscribers.
    pub(super) fn note_server_command(&mut self, spec: &CommandSpec) {
        if attributes(spec).contains(Attributes::PUBLISHES) {
            self.plane.telemetry.timing.read();
        }
    }

    /// Returns whether the script must pause after a command. Reuses the reading with which the
    /// command was timed, or that of an earlier command if its duration was estimated.
    ///
    /// A script also pauses until the cluster bus has taken its messages.
    #[inline]
    pub(super) fn pauses_after_command(&self) -> bool {
        let reading = self.plane.telemetry.timing.last_reading();
        (self.state.slice.0.has_expired_at(reading) || self.plane.outbox.bus.is_full())
            && self.may_pause()
    }

    /// Returns whether [`Self::check_slice`] would pause or stop the script.
    pub(super) fn is_slice_over(&mut self) -> bool {
        let reading = self.plane.telemetry.timing.read();
        self.must_stop() || self.state.slice.0.has_expired_at(reading) && self.may_pause()
    }

    pub(super) fn check_slice(&mut self) -> Tick {
        meter::measure(self.plane, 0);
        if self.state.restart == Restart::Required {
            return Tick::Kill(RESTARTING);
        }
        if self.must_stop() {
            let text = "Lua script killed by user with SCRIPT KILL.";
            self.plane.outbox.log(LogLevel::Notice, text);
            return Tick::Kill(KILLED);
        }
        let reading = self.plane.telemetry.timing.last_reading();
        if self.state.slice.0.tick(reading) && self.may_pause() {
            Tick::Pause
        } else {
            Tick::Continue
        }
    }

    fn must_stop(&self) -> bool {
        let running = self.plane.executor.scripts.running.as_ref();
        self.state.restart == Restart::Required || running.is_some_and(|running| running.killed)
    }

    /// A script from the primary never pauses, because clients would see its partial effects.
    #[cold]
    fn may_pause(&self) -> bool {
        !self.must_stop() && (!self.state.client.is_replay() || self.plane.is_loading())
    }
}
