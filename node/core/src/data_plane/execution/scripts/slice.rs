//! Decides when a running script pauses or is stopped.

use core::time::Duration;

use shoal_script::{LogLevel, Tick};

use super::host::{Host, KILLED, RESTARTING, Restart};
use super::meter;

/// The length of a script's time slice, in ticks of 100,000 Lua instructions each.
const TICKS_PER_SLICE: u32 = 10;

/// The progress of a script through its time slice.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Slice {
    /// The number of ticks that the script has run so far.
    ticks: u32,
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

    pub(super) fn check_slice(&mut self) -> Tick {
        self.state.slice.ticks += 1;
        meter::measure(self.plane, 0);
        if self.state.restart == Restart::Required {
            return Tick::Kill(RESTARTING);
        }
        let Some(running) = &self.plane.executor.scripts.running else {
            return Tick::Continue;
        };
        if running.killed {
            let text = "Lua script killed by user with SCRIPT KILL.";
            self.plane.outbox.log(LogLevel::Notice, text);
            return Tick::Kill(KILLED);
        }
        let never_yields = self.plane.env.settings.busy_reply_threshold.is_zero()
            || self.state.client.is_replay() && !self.plane.is_loading();
        if !never_yields && self.state.slice.ticks.is_multiple_of(TICKS_PER_SLICE) {
            Tick::Pause
        } else {
            Tick::Continue
        }
    }
}
