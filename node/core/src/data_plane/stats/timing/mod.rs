//! Timing of commands and event-loop iterations.
//!
//! The data plane has no clock, so the driver supplies a [`Stopwatch`]. One reading costs about a
//! tenth as much as a `GET`. To save readings, consecutive fast commands are timed together as a
//! *group*, and each is charged an equal share of the group's time.
//!
//! A command is timed individually in any of these cases:
//!
//! - The command is not a fast one, or its request is large.
//! - The slow log threshold is low.
//! - A group has recently exceeded the slow log threshold.
//! - `cluster-slot-stats-enabled` is set.

pub(crate) mod command_log;
mod commands;
mod doctor;
mod events;
mod graph;
mod histogram;
pub(crate) mod latency;
mod time_limit;

use core::time::Duration;

use shoal_config::{Config, options};
use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, Group, attributes};
use shoal_resp::Args;
use shoal_slots::{Instant, Now};

use crate::data_plane::base::{Names, Settings};
use crate::data_plane::clients::redact::redacted;
use crate::data_plane::clients::{Clients, Session};
use command_log::CommandLog;
use commands::CommandStats;

pub(crate) use command_log::LogKind;
pub(crate) use latency::percentiles;
pub(crate) use time_limit::TimeLimit;

/// The state that `LATENCY`, `SLOWLOG` and `COMMANDLOG` report.
pub(crate) struct TimingContext<'a> {
    pub(crate) timing: &'a mut Timing,
    pub(crate) clients: &'a mut Clients,
    pub(crate) settings: &'a Settings,
    pub(crate) names: &'a Names,
}

/// A monotonic clock that the driver supplies. Returns nanoseconds since an arbitrary origin.
pub type Stopwatch = Box<dyn FnMut() -> u64 + Send>;

/// If `slowlog-log-slower-than` is below this many nanoseconds, every command is timed
/// individually. At or above it, consecutive fast commands share one time measurement.
const FINE_THRESHOLD: u64 = 1_000_000;
/// Requests of at least this many bytes are timed individually.
const LARGE_REQUEST: usize = 16 * 1024;
/// Fast commands are normally timed in groups. After a group has exceeded the slow log threshold,
/// every command is timed individually for this long.
const DETAILED_TIMING_PERIOD: Duration = Duration::from_secs(1);

/// The stopwatch, thresholds and collected timing statistics.
#[derive(Default)]
pub(crate) struct Timing {
    stopwatch: Option<Stopwatch>,
    /// The last result of [`Self::read`].
    last_reading: Option<u64>,
    pub(crate) thresholds: Thresholds,
    /// Whether every command is timed individually.
    time_each: bool,
    /// The duration of the last individually timed command.
    last_nanos: u64,
    turn_nanos: u64,
    /// Whether the command that is being timed continues later; see [`Self::defer`].
    is_deferred: bool,
    /// The time for which the last deferred command has run so far.
    pub(crate) deferred_nanos: u64,
    /// The duration of a `DEBUG SLEEP` that the driver has not performed yet. It is added to
    /// stopwatch readings, so that the command appears to take that long.
    slept: Duration,
    /// The stopwatch reading and the total command count at the start of the current event-loop
    /// iteration.
    iteration: Option<(u64, u64)>,
    /// The stopwatch reading at the start of the current group of fast commands, which are timed
    /// together.
    group_start: Option<u64>,
    /// The last time at which consecutive fast commands together took long enough to exceed the
    /// slow log threshold.
    slow_group_at: Option<Instant>,
    commands: CommandStats,
    iterations: Iterations,
    /// The logs of slow commands, large requests and large replies, indexed by [`LogKind`].
    logs: [CommandLog; 3],
    events: events::Events,
}

impl core::fmt::Debug for Timing {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Timing")
            .field("each", &self.time_each)
            .finish_non_exhaustive()
    }
}

/// Statistics of event-loop iterations. Durations are in nanoseconds, and include only the time
/// spent in the data plane.
#[derive(Debug, Default)]
pub(crate) struct Iterations {
    pub(crate) count: u64,
    pub(crate) nanos: u64,
    pub(crate) nanos_max: u64,
    pub(crate) command_nanos: u64,
    pub(crate) cron_nanos: u64,
    pub(crate) commands_max: u64,
}

impl Iterations {
    /// Records an event-loop iteration that took `nanos` and executed `commands` commands.
    fn add(&mut self, nanos: u64, commands: u64) {
        self.count += 1;
        self.nanos = self.nanos.saturating_add(nanos);
        self.nanos_max = self.nanos_max.max(nanos);
        self.commands_max = self.commands_max.max(commands);
    }
}

/// The stopwatch reading at the start of a command, if the command is timed individually.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CommandTimer(Option<u64>);

/// The duration in nanoseconds of a command that belongs in the slow log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Slow(u64);

/// The options that control timing and command logs.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Thresholds {
    /// `slowlog-log-slower-than`, in nanoseconds.
    slow: Option<u64>,
    /// `commandlog-request-larger-than`, in bytes.
    large_request: usize,
    /// `commandlog-reply-larger-than`, in bytes.
    large_reply: usize,
    /// The maximum number of entries in the slow, large-request and large-reply logs, indexed by
    /// [`LogKind`].
    log_lens: [usize; 3],
    entry: command_log::EntryLimits,
    /// `latency-monitor-threshold` in milliseconds, or `None` if latency monitoring is off.
    spike: Option<u64>,
    /// Whether to keep a latency histogram for each command (`latency-tracking`).
    pub(crate) distributions: bool,
}

impl Thresholds {
    pub(crate) fn of(config: &Config) -> Self {
        let micros = u64::try_from(config.read(options::SLOWLOG_LOG_SLOWER_THAN)).ok();
        // A threshold of -1 disables that command log, so it maps to `usize::MAX`.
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
            entry: command_log::EntryLimits {
                args_max: config.read(options::SLOWLOG_ENTRY_MAX_ARGC),
                arg_len_max: config.read(options::SLOWLOG_ENTRY_MAX_STRING_LEN),
            },
            spike: config.read(options::LATENCY_MONITOR_THRESHOLD),
            distributions: config.read(options::LATENCY_TRACKING),
        }
    }
}

impl Timing {
    /// Sets the stopwatch. Without one, all durations are 0.
    pub(crate) fn set_stopwatch(&mut self, stopwatch: Stopwatch) {
        self.stopwatch = Some(stopwatch);
    }

    /// Applies the current settings.
    pub(crate) fn reconfigure(&mut self, config: &Config, settings: &Settings) {
        self.thresholds = Thresholds::of(config);
        self.select_grouping(settings);
        for (log, len) in self.logs.iter_mut().zip(self.thresholds.log_lens) {
            log.shorten(len);
        }
    }

    fn select_grouping(&mut self, settings: &Settings) {
        let slow = self.thresholds.slow;
        self.time_each = settings.slot_stats || slow.is_some_and(|nanos| nanos < FINE_THRESHOLD);
    }

    /// Starts timing an event-loop iteration. The idle time since the previous iteration is not
    /// charged to any command.
    ///
    /// `commands` is the total number of commands executed so far.
    pub(crate) fn begin_iteration(&mut self, commands: u64) {
        let now = self.read();
        self.group_start = now;
        self.iteration = Some((now.unwrap_or(0), commands));
    }

    /// Finishes an event-loop iteration.
    pub(crate) fn end_iteration(&mut self, at: Instant, commands: u64) {
        let Some((began, commands_before)) = self.iteration.take() else {
            return;
        };
        let now = self.read();
        self.end_fast_group(at, now);
        let nanos = now.unwrap_or(began).saturating_sub(began);
        self.iterations
            .add(nanos, commands.saturating_sub(commands_before));
    }

    /// Starts timing a command.
    ///
    /// To save clock reads, consecutive fast commands are usually timed together. The returned
    /// timer is empty for such a command.
    #[inline]
    pub(crate) fn begin(
        &mut self,
        at: Instant,
        spec: &CommandSpec,
        request_len: usize,
    ) -> CommandTimer {
        if !self.time_each && is_always_fast(spec) && request_len < LARGE_REQUEST {
            return CommandTimer(None);
        }
        self.begin_individual(at)
    }

    /// Like [`Self::begin`], but always times the command individually.
    pub(crate) fn begin_individual(&mut self, at: Instant) -> CommandTimer {
        let now = self.read();
        self.end_fast_group(at, now);
        CommandTimer(now.or(Some(0)))
    }

    /// Records a finished command. Returns its duration if it belongs in the slow log.
    #[inline(always)]
    pub(crate) fn end(
        &mut self,
        at: Now,
        spec: &'static CommandSpec,
        began: CommandTimer,
        failed: bool,
    ) -> Option<Slow> {
        let Some(began) = began.0 else {
            self.commands.count_untimed(spec, failed);
            return None;
        };
        self.end_individual(at, spec, began, failed)
    }

    fn end_individual(
        &mut self,
        at: Now,
        spec: &'static CommandSpec,
        began: u64,
        failed: bool,
    ) -> Option<Slow> {
        let now = self.read();
        // A command such as `EXEC` runs nested commands, and consecutive fast ones share one time
        // measurement. Finish that measurement now, and divide it among them.
        self.end_fast_group(at.instant, now);
        let nanos = now.unwrap_or(began).saturating_sub(began);
        if self.is_deferred {
            self.is_deferred = false;
            self.deferred_nanos = nanos;
            self.last_nanos = nanos;
            return None;
        }
        self.count(at, spec, nanos, failed)
    }

    /// Keeps the command that is being timed from being recorded, because it continues in later
    /// calls. The caller adds their time to `deferred_nanos`, and passes the sum to [`Self::count`].
    pub(crate) const fn defer(&mut self) {
        self.is_deferred = true;
    }

    /// Records a command that took `nanos`. Returns the duration if it belongs in the slow log.
    pub(crate) fn count(
        &mut self,
        at: Now,
        spec: &'static CommandSpec,
        nanos: u64,
        failed: bool,
    ) -> Option<Slow> {
        self.last_nanos = nanos;
        if !spec.flags.contains(CommandFlags::ADMIN) {
            // A budget of zero thus ends a turn even without a stopwatch.
            self.turn_nanos = self.turn_nanos.saturating_add(nanos.max(1));
        }
        self.iterations.command_nanos += nanos;
        self.commands
            .count(spec, failed, nanos, self.thresholds.distributions);
        let kind = if spec.flags.contains(CommandFlags::FAST) {
            "fast-command"
        } else {
            "command"
        };
        self.record_spike(at, kind, nanos);
        let logged = !spec.flags.contains(CommandFlags::SKIP_SLOWLOG);
        (self.is_slow(nanos) && logged).then_some(Slow(nanos))
    }

    /// Returns an estimated duration in nanoseconds for a command that a script calls, or `None` if
    /// the caller must time the command.
    ///
    /// Estimating saves clock reads. Timing several of a script's commands together would not work,
    /// because the measurement would include the Lua code between them.
    pub(crate) fn estimate(&mut self, spec: &'static CommandSpec) -> Option<u64> {
        (!self.time_each && is_always_fast(spec)).then(|| self.commands.estimate(spec))?
    }

    /// Records a command that a script called, with the estimated duration from [`Self::estimate`].
    pub(crate) fn count_estimated(&mut self, spec: &'static CommandSpec, nanos: u64, failed: bool) {
        self.iterations.command_nanos += nanos;
        self.commands
            .count(spec, failed, nanos, self.thresholds.distributions);
    }

    /// Counts a command applied from the primary or the AOF, without reading the clock. Consecutive
    /// commands are timed together, and each is later charged an equal share of that time.
    pub(crate) fn count_untimed(&mut self, spec: &'static CommandSpec, failed: bool) {
        self.commands.count_untimed(spec, failed);
    }

    /// Counts a command that was rejected before execution (`rejected_calls` in
    /// `INFO commandstats`).
    pub(crate) fn count_rejected(&mut self, spec: &'static CommandSpec) {
        self.commands.reject(spec);
    }

    /// Returns `commandlog-request-larger-than`, in bytes.
    #[inline]
    pub(crate) const fn large_request(&self) -> usize {
        self.thresholds.large_request
    }

    /// Returns `commandlog-reply-larger-than`, in bytes.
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

    /// Adds a command to the log of `kind`. `amount` is in microseconds or bytes.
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
            args: self
                .thresholds
                .entry
                .shortened(redacted(spec, args).into_iter()),
            is_pubsub: spec.group == Group::PubSub,
            address: session.map_or_else(String::new, |session| session.info.peer.addr.clone()),
            client_name: session.map_or_else(Vec::new, |session| session.info.name.clone()),
        };
        let len_max = self.thresholds.log_lens[kind as usize];
        self.log(kind).add(entry, len_max);
    }

    fn log(&mut self, kind: LogKind) -> &mut CommandLog {
        &mut self.logs[kind as usize]
    }

    /// Records a cron tick that started at the stopwatch reading `began`.
    pub(crate) fn end_cron(&mut self, began: Option<u64>) {
        self.iterations.cron_nanos += self.since(began);
    }

    /// Returns the nanoseconds elapsed since the stopwatch reading `began`.
    pub(crate) fn since(&mut self, began: Option<u64>) -> u64 {
        let now = self.read();
        now.zip(began)
            .map_or(0, |(now, began)| now.saturating_sub(began))
    }

    /// Returns the stopwatch reading in nanoseconds, or `None` if no stopwatch is set.
    ///
    /// Any pending `DEBUG SLEEP` time is added to the reading, because the driver sleeps only after
    /// the command has returned.
    pub(crate) fn read(&mut self) -> Option<u64> {
        let slept = u64::try_from(self.slept.as_nanos()).unwrap_or(u64::MAX);
        let now = self.stopwatch.as_mut().map(|read| read());
        self.last_reading = now.map(|now| now.saturating_add(slept));
        self.last_reading
    }

    /// Returns the last result of [`Self::read`], without the cost of a reading.
    #[inline]
    pub(crate) const fn last_reading(&self) -> Option<u64> {
        self.last_reading
    }

    /// Adds `pause` to the duration of the current command, for `DEBUG SLEEP`.
    pub(crate) const fn sleep(&mut self, pause: Duration) {
        self.slept = self.slept.saturating_add(pause);
    }

    /// Returns and clears the pending `DEBUG SLEEP` time.
    pub(crate) const fn take_sleep(&mut self) -> Duration {
        core::mem::replace(&mut self.slept, Duration::ZERO)
    }

    /// Finishes the shared time measurement of consecutive fast commands, and charges each an equal
    /// part of it.
    ///
    /// If the total exceeds the slow log threshold, one of those commands may have been slow. Later
    /// commands are then timed individually, so that the slow log can catch the next slow one.
    fn end_fast_group(&mut self, at: Instant, now: Option<u64>) {
        let since = core::mem::replace(&mut self.group_start, now);
        if !self.commands.has_untimed() {
            return;
        }
        let nanos = now
            .zip(since)
            .map_or(0, |(now, since)| now.saturating_sub(since));
        self.iterations.command_nanos += nanos;
        self.commands.divide(nanos, self.thresholds.distributions);
        if self.is_slow(nanos) {
            self.slow_group_at = Some(at);
            self.time_each = true;
        }
    }

    /// Goes back to timing fast commands in groups, once [`DETAILED_TIMING_PERIOD`] has passed
    /// since a group was slow. Called on each cron tick.
    pub(crate) fn resume_grouping(&mut self, at: Instant, settings: &Settings) {
        let has_expired = |since: Instant| at.since(since) >= DETAILED_TIMING_PERIOD;
        if self.slow_group_at.is_some_and(has_expired) {
            self.slow_group_at = None;
            self.select_grouping(settings);
        }
    }

    /// Records a latency event if `nanos` reaches `latency-monitor-threshold`.
    pub(crate) fn record_spike(&mut self, at: Now, kind: &'static str, nanos: u64) {
        let millis = nanos / 1_000_000;
        if self.thresholds.spike.is_some_and(|least| millis >= least) {
            self.events.add(kind, at.unix().0.div_euclid(1000), millis);
        }
    }

    /// Resets the command and event-loop statistics, for `CONFIG RESETSTAT`.
    pub(crate) fn reset(&mut self) {
        self.commands.reset();
        self.iterations = Iterations::default();
    }

    /// Returns the duration of the last individually timed command.
    pub(crate) const fn last_nanos(&self) -> u64 {
        self.last_nanos
    }

    #[inline]
    pub(crate) const fn begin_turn(&mut self) {
        self.turn_nanos = 0;
    }

    /// Returns the sum of the individually timed commands' durations since [`Self::begin_turn`].
    /// Administrative commands do not count, so that they do not split an operator's pipeline.
    #[inline]
    pub(crate) const fn turn_nanos(&self) -> u64 {
        self.turn_nanos
    }

    pub(crate) const fn commands(&self) -> &CommandStats {
        &self.commands
    }

    pub(crate) const fn iterations(&self) -> &Iterations {
        &self.iterations
    }

    fn is_slow(&self, nanos: u64) -> bool {
        self.thresholds.slow.is_some_and(|slow| nanos >= slow)
    }
}

/// Returns whether a command is reliably fast, so that it can be timed together with other commands
/// instead of individually.
#[inline]
fn is_always_fast(spec: &CommandSpec) -> bool {
    spec.flags.contains(CommandFlags::FAST) && !spec.flags.contains(CommandFlags::BLOCKING)
        || attributes(spec).contains(Attributes::QUICK)
}
