//! How long things take.
//!
//! This plane has no clock; the shell lends it a stopwatch. Reading one costs as much as a tenth of a GET, so commands
//! that are known to be quick share a reading: what all of them took since the last one is divided among them. Each
//! command is timed by itself if it is not quick, if it comes with much data, if an operator wants to see commands that
//! are about as fast as that, or if quick ones have just been slow together.

pub(crate) mod command_log;
mod commands;
mod doctor;
mod events;
mod graph;
mod histogram;
pub(crate) mod latency;
mod redact;

use core::time::Duration;

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, attributes};
use shoal_resp::Args;
use shoal_slots::{Instant, Now};

use crate::data_plane::DataPlane;
use crate::data_plane::clients::Clients;
use crate::data_plane::clients::session::Session;
use crate::data_plane::settings::Settings;
use command_log::CommandLog;
use commands::CommandStats;

pub(crate) use command_log::LogKind;
pub(crate) use latency::percentiles;
pub(crate) use redact::redacted;

context! {
    /// The state that `LATENCY`, `SLOWLOG` and `COMMANDLOG` report.
    pub(crate) struct TimingContext from DataPlane {
        mut { timing: Timing, clients: Clients }
        ref { settings: Settings }
    }
}

/// Nanoseconds since some moment: what the shell lends.
pub type Stopwatch = Box<dyn FnMut() -> u64 + Send>;

/// Who logs commands that take less than this wants each of them timed.
const FINE: u64 = 1_000_000;
/// A request with more data is timed by itself.
const LARGE: usize = 16 * 1024;
/// So long every command is timed after quick ones were slow.
const SUSPICION: Duration = Duration::from_secs(1);

/// What was measured, and how to measure.
#[derive(Default)]
pub(crate) struct Timing {
    stopwatch: Option<Stopwatch>,
    thresholds: Thresholds,
    /// Every command is timed by itself.
    each: bool,
    /// What the last one took that was.
    last_nanos: u64,
    /// How long the command at hand slept.
    slept: Duration,
    /// When this turn began, and how many commands had been executed before.
    turn: Option<(u64, u64)>,
    /// When the quick commands began that are not accounted for.
    quick_since: Option<u64>,
    /// Since when some of them took suspiciously long.
    suspicious: Option<Instant>,
    commands: CommandStats,
    turns: Turns,
    /// By [`LogKind`].
    logs: [CommandLog; 3],
    events: events::Events,
}

impl core::fmt::Debug for Timing {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Timing")
            .field("each", &self.each)
            .finish_non_exhaustive()
    }
}

/// Turns of the loop, as far as they are spent here. Times in nanoseconds.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    pub(crate) count: u64,
    pub(crate) nanos: u64,
    pub(crate) nanos_max: u64,
    pub(crate) command_nanos: u64,
    pub(crate) cron_nanos: u64,
    pub(crate) commands_max: u64,
}

impl Turns {
    /// A turn that took so long and executed so many commands.
    fn add(&mut self, nanos: u64, commands: u64) {
        self.count += 1;
        self.nanos = self.nanos.saturating_add(nanos);
        self.nanos_max = self.nanos_max.max(nanos);
        self.commands_max = self.commands_max.max(commands);
    }
}

/// When a command began, if it is timed by itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Began(Option<u64>);

/// What a command took that belongs into the slow log, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slow(u64);

/// What is to be measured.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Thresholds {
    /// `slowlog-log-slower-than`, in nanoseconds.
    slow: Option<u64>,
    /// `commandlog-request-larger-than`, in bytes.
    large_request: usize,
    /// `commandlog-reply-larger-than`, in bytes.
    large_reply: usize,
    /// How long the logs may be, by [`LogKind`].
    log_lens: [usize; 3],
    /// `latency-monitor-threshold`, in milliseconds.
    spike: Option<u64>,
    /// `latency-tracking`
    pub(crate) distributions: bool,
}

impl Thresholds {
    pub(crate) fn of(config: &shoal_config::Config) -> Self {
        use shoal_config::options;
        let micros = u64::try_from(config.read(options::SLOWLOG_LOG_SLOWER_THAN)).ok();
        // -1 is never.
        let bytes =
            |key: options::Key<i64>| usize::try_from(config.read(key)).unwrap_or(usize::MAX);
        let logs = [
            options::SLOWLOG_MAX_LEN,
            options::COMMANDLOG_LARGE_REQUEST_MAX_LEN,
            options::COMMANDLOG_LARGE_REPLY_MAX_LEN,
        ];
        Self {
            slow: micros.map(|micros| micros.saturating_mul(1000)),
            large_request: bytes(options::COMMANDLOG_REQUEST_LARGER_THAN),
            large_reply: bytes(options::COMMANDLOG_REPLY_LARGER_THAN),
            log_lens: logs.map(|key| config.read(key)),
            spike: config.read(options::LATENCY_MONITOR_THRESHOLD),
            distributions: config.read(options::LATENCY_TRACKING),
        }
    }
}

impl Timing {
    /// Without a stopwatch every command takes no time.
    pub(crate) fn lend_stopwatch(&mut self, stopwatch: Stopwatch) {
        self.stopwatch = Some(stopwatch);
    }

    /// The options have changed.
    pub(crate) fn follow(&mut self, settings: &Settings) {
        self.thresholds = settings.thresholds;
        let slow = self.thresholds.slow;
        self.each = settings.slot_stats || slow.is_some_and(|nanos| nanos < FINE);
        for (log, len) in self.logs.iter_mut().zip(self.thresholds.log_lens) {
            log.shorten(len);
        }
    }

    /// A turn begins, so many commands after the start: what passed since the last one was no command's fault.
    pub(crate) fn begin_turn(&mut self, commands: u64) {
        let now = self.read();
        self.quick_since = now;
        self.turn = Some((now.unwrap_or(0), commands));
    }

    /// A turn ends.
    pub(crate) fn end_turn(&mut self, at: Instant, commands: u64) {
        let Some((began, commands_before)) = self.turn.take() else {
            return;
        };
        let now = self.read();
        self.end_quick_ones(at, now);
        let nanos = now.unwrap_or(began).saturating_sub(began);
        self.turns
            .add(nanos, commands.saturating_sub(commands_before));
    }

    /// A command is about to be executed.
    #[inline]
    pub(crate) fn begin(&mut self, at: Instant, spec: &CommandSpec, request_len: usize) -> Began {
        if !self.each && is_quick(spec) && request_len < LARGE {
            return Began(None);
        }
        self.begin_alone(at)
    }

    /// As `begin`, for a command that is timed in any case.
    pub(crate) fn begin_alone(&mut self, at: Instant) -> Began {
        let now = self.read();
        self.end_quick_ones(at, now);
        Began(now.or(Some(0)))
    }

    /// A command was executed. If it took so long that it belongs into the slow log, that is returned.
    #[inline(always)]
    pub(crate) fn end(
        &mut self,
        at: Now,
        spec: &'static CommandSpec,
        began: Began,
        failed: bool,
    ) -> Option<Slow> {
        let Some(began) = began.0 else {
            self.commands.count_quick(spec, failed);
            return None;
        };
        self.end_alone(at, spec, began, failed)
    }

    fn end_alone(
        &mut self,
        at: Now,
        spec: &'static CommandSpec,
        began: u64,
        failed: bool,
    ) -> Option<Slow> {
        let now = self.read();
        // Those that it executed, if it is EXEC.
        self.end_quick_ones(at.instant, now);
        let nanos = now.unwrap_or(began).saturating_sub(began);
        self.count(at, spec, nanos, failed)
    }

    /// Counts a command that took so long.
    pub(crate) fn count(
        &mut self,
        at: Now,
        spec: &'static CommandSpec,
        nanos: u64,
        failed: bool,
    ) -> Option<Slow> {
        self.last_nanos = nanos;
        self.turns.command_nanos += nanos;
        self.commands
            .count(spec, failed, nanos, self.thresholds.distributions);
        let kind = match spec.flags.contains(CommandFlags::FAST) {
            true => "fast-command",
            false => "command",
        };
        self.note_spike(at, kind, nanos);
        let logged = !spec.flags.contains(CommandFlags::SKIP_SLOWLOG);
        (self.is_slow(nanos) && logged).then_some(Slow(nanos))
    }

    /// What a command of a script is taken to need, in nanoseconds, if it need not be timed this time. Quick ones cannot share a
    /// reading there, since Lua runs between them.
    pub(crate) fn guess(&mut self, spec: &'static CommandSpec) -> Option<u64> {
        (!self.each && is_quick(spec)).then(|| self.commands.guess(spec))?
    }

    /// Counts a command with what [`Self::guess`] has said.
    pub(crate) fn count_guessed(&mut self, spec: &'static CommandSpec, nanos: u64, failed: bool) {
        self.turns.command_nanos += nanos;
        self.commands
            .count(spec, failed, nanos, self.thresholds.distributions);
    }

    /// Counts a command that was not timed, outside of a client's session.
    pub(crate) fn count_quick(&mut self, spec: &'static CommandSpec, failed: bool) {
        self.commands.count_quick(spec, failed);
    }

    /// Counts a command that was not executed.
    pub(crate) fn count_rejected(&mut self, spec: &'static CommandSpec) {
        self.commands.reject(spec);
    }

    /// Requests that are as long as this are logged.
    #[inline]
    pub(crate) const fn large_request(&self) -> usize {
        self.thresholds.large_request
    }

    /// Replies that are as long as this are logged.
    #[inline]
    pub(crate) const fn large_reply(&self) -> usize {
        self.thresholds.large_reply
    }

    /// Adds a command to the slow log.
    #[cold]
    pub(crate) fn log_slow(
        &mut self,
        at: Now,
        session: Option<&Session>,
        spec: &CommandSpec,
        args: Args<'_>,
        slow: Slow,
    ) {
        self.log_command(at, session, spec, args, LogKind::Slow, slow.0 / 1000);
    }

    /// Adds a command to the log of those that stood out for this reason, by so many microseconds or bytes.
    #[cold]
    pub(crate) fn log_command(
        &mut self,
        at: Now,
        session: Option<&Session>,
        spec: &CommandSpec,
        args: Args<'_>,
        kind: LogKind,
        amount: u64,
    ) {
        if spec.flags.contains(CommandFlags::SKIP_SLOWLOG) {
            return;
        }
        let entry = command_log::Entry {
            unix_seconds: at.unix().0.div_euclid(1000),
            amount,
            args: command_log::shortened(redacted(spec, args).into_iter()),
            address: session.map_or_else(String::new, |session| session.about.peer.addr.clone()),
            client_name: session.map_or_else(Vec::new, |session| session.about.name.clone()),
        };
        let len_max = self.thresholds.log_lens[kind as usize];
        self.log(kind).add(entry, len_max);
    }

    fn log(&mut self, kind: LogKind) -> &mut CommandLog {
        &mut self.logs[kind as usize]
    }

    /// The cron began then, and is over.
    pub(crate) fn end_cron(&mut self, began: Option<u64>) {
        self.turns.cron_nanos += self.since(began);
    }

    /// What has passed since then, in nanoseconds.
    pub(crate) fn since(&mut self, began: Option<u64>) -> u64 {
        let now = self.read();
        now.zip(began)
            .map_or(0, |(now, began)| now.saturating_sub(began))
    }

    /// What the stopwatch says. What the command at hand is yet to sleep counts as if it were over.
    pub(crate) fn read(&mut self) -> Option<u64> {
        let slept = u64::try_from(self.slept.as_nanos()).unwrap_or(u64::MAX);
        let now = self.stopwatch.as_mut().map(|read| read());
        now.map(|now| now.saturating_add(slept))
    }

    /// The command at hand is to take longer (`DEBUG SLEEP`).
    pub(crate) const fn sleep(&mut self, pause: Duration) {
        self.slept = self.slept.saturating_add(pause);
    }

    /// How long it slept. The next one begins.
    pub(crate) const fn wake_up(&mut self) -> Duration {
        core::mem::replace(&mut self.slept, Duration::ZERO)
    }

    /// Divides what quick commands took since the last reading among them. If that was much, either there were many of
    /// them or one was not quick: the next ones are looked at more closely.
    fn end_quick_ones(&mut self, at: Instant, now: Option<u64>) {
        let since = core::mem::replace(&mut self.quick_since, now);
        if !self.commands.has_undivided() {
            return;
        }
        let nanos = now
            .zip(since)
            .map_or(0, |(now, since)| now.saturating_sub(since));
        self.turns.command_nanos += nanos;
        self.commands.divide(nanos, self.thresholds.distributions);
        if self.is_slow(nanos) {
            self.suspicious = Some(at);
            self.each = true;
        }
    }

    /// Called by the cron: no command is suspected for ever.
    pub(crate) fn calm_down(&mut self, at: Instant, settings: &Settings) {
        let calm = |since: Instant| at.since(since) >= SUSPICION;
        if self.suspicious.is_some_and(calm) {
            self.suspicious = None;
            self.follow(settings);
        }
    }

    /// Something took long that is no command, or a command did.
    pub(crate) fn note_spike(&mut self, at: Now, kind: &'static str, nanos: u64) {
        let millis = nanos / 1_000_000;
        if self.thresholds.spike.is_some_and(|least| millis >= least) {
            self.events.add(kind, at.unix().0.div_euclid(1000), millis);
        }
    }

    /// `CONFIG RESETSTAT`.
    pub(crate) fn reset(&mut self) {
        self.commands.reset();
        self.turns = Turns::default();
    }

    /// How long the command took that ended last, if it was timed by itself.
    pub(crate) const fn last_nanos(&self) -> u64 {
        self.last_nanos
    }

    /// The calls of each command.
    pub(crate) const fn commands(&self) -> &CommandStats {
        &self.commands
    }

    pub(crate) const fn turns(&self) -> &Turns {
        &self.turns
    }

    fn is_slow(&self, nanos: u64) -> bool {
        self.thresholds.slow.is_some_and(|slow| nanos >= slow)
    }
}

/// Whether a command takes about as long as any other of this kind: then it need not be timed by itself.
#[inline]
fn is_quick(spec: &CommandSpec) -> bool {
    spec.flags.contains(CommandFlags::FAST) && !spec.flags.contains(CommandFlags::BLOCKING)
        || attributes(spec).contains(Attributes::QUICK)
}
