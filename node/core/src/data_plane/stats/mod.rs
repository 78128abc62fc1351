//! Counters for `INFO`. They are plain integers, because the hot path updates several per command.

pub(crate) mod health;
pub(crate) mod hot_keys;
pub(crate) mod limits;
pub(crate) mod sharding;
pub(crate) mod slot_stats;
pub(crate) mod timing;

use core::time::Duration;

use shoal_config::Config;
use shoal_slots::Instant;

use super::base::Env;
use health::Health;
use hot_keys::{HotKeyOptions, HotKeys, Totals};
use limits::Limits;
use sharding::ShardingStats;
use slot_stats::SlotStats;
use timing::{Iterations, Timing};

/// The counters and measurements that `INFO`, `SLOWLOG`, `LATENCY` and `HOTKEYS` report.
pub(crate) struct Telemetry {
    pub(crate) stats: Stats,
    pub(crate) timing: Timing,
    pub(crate) slot_stats: SlotStats,
    pub(crate) health: Health,
    pub(crate) hot_keys: HotKeys,
    pub(crate) limits: Limits,
    pub(crate) sharding: ShardingStats,
    /// The current number of clients of the node's own proxy.
    pub(crate) proxy_clients: usize,
}

impl Telemetry {
    pub(crate) fn new(config: &Config, now: Instant) -> Self {
        Self {
            stats: Stats::default(),
            timing: Timing::default(),
            slot_stats: SlotStats::default(),
            health: Health::default(),
            hot_keys: HotKeys::new(HotKeyOptions::of(config), now),
            limits: Limits::default(),
            sharding: ShardingStats::new(now),
            proxy_clients: 0,
        }
    }

    pub(crate) fn reconfigure(&mut self, env: &Env, now: Instant) {
        self.timing.reconfigure(&env.config, &env.settings);
        let options = HotKeyOptions::of(&env.config);
        self.hot_keys.reconfigure(options, now);
        self.slot_stats.set_enabled(env.settings.slot_stats);
    }

    /// Starts to time a call into the data plane, which `INFO` reports as an event-loop iteration.
    #[inline]
    pub(crate) fn begin_iteration(&mut self) {
        self.timing.begin_iteration(self.stats.commands);
    }

    #[inline]
    pub(crate) fn end_iteration(&mut self, now: Instant) {
        self.timing.end_iteration(now, self.stats.commands);
    }

    /// Returns whether `HOTKEYS` samples a command before `more` further ones have run.
    #[inline]
    pub(crate) fn is_sample_due(&self, more: u64) -> bool {
        self.hot_keys.is_sample_due(self.stats.commands + more)
    }

    /// Performs the work of a cron tick.
    pub(crate) fn cron(&mut self, env: &Env, now: Instant) {
        self.stats.sample(now, self.timing.iterations());
        self.timing.resume_grouping(now, &env.settings);
        let totals = Totals::of(&self.timing, &self.stats, &env.process);
        self.hot_keys.expire(now, totals);
    }
}

/// The counters since startup or the last `CONFIG RESETSTAT`.
#[derive(Debug, Default)]
pub(crate) struct Stats {
    pub(crate) connections_received: u64,
    pub(crate) connections_rejected: u64,
    /// The connections that the node's own proxy has refused.
    pub(crate) rejected_by_proxy: u64,
    pub(crate) commands: u64,
    /// The number of commands that blocked their client before completing, as `BLPOP` can. These
    /// are also included in `commands`.
    pub(crate) delayed_commands: u64,
    pub(crate) net_input: u64,
    pub(crate) net_output: u64,
    pub(crate) repl_input: u64,
    pub(crate) repl_output: u64,
    pub(crate) reads: u64,
    pub(crate) writes: u64,
    pub(crate) sync_full: u64,
    pub(crate) sync_partial_ok: u64,
    pub(crate) sync_partial_err: u64,
    pub(crate) evicted_scripts: u64,
    /// The time for which any thread has held the data plane's lock.
    pub(crate) lock_held: Duration,
    pub(crate) rates: Rates,
}

impl Stats {
    /// Updates the moving averages from the current counters.
    pub(crate) fn sample(&mut self, now: Instant, iterations: &Iterations) {
        let rates = &mut self.rates;
        rates.iterations.sample(now, iterations.count);
        rates
            .iteration_nanos
            .sample(iterations.nanos, iterations.count);
        rates.commands.sample(now, self.commands);
        let micros = u64::try_from(self.lock_held.as_micros()).unwrap_or(u64::MAX);
        rates.lock_micros.sample(now, micros);
        rates.input.sample(now, self.net_input);
        rates.output.sample(now, self.net_output);
        rates.repl_input.sample(now, self.repl_input);
        rates.repl_output.sample(now, self.repl_output);
    }

    /// Returns the number of completed commands, excluding those that blocked their client.
    pub(crate) const fn undelayed_commands(&self) -> u64 {
        self.commands - self.delayed_commands
    }

    /// Resets all counters, for `CONFIG RESETSTAT`.
    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }
}

/// The moving averages that `INFO` reports in its `instantaneous_*` fields.
#[derive(Debug, Default)]
pub(crate) struct Rates {
    pub(crate) commands: Rate,
    pub(crate) input: Rate,
    pub(crate) output: Rate,
    pub(crate) repl_input: Rate,
    pub(crate) repl_output: Rate,
    pub(crate) iterations: Rate,
    pub(crate) lock_micros: Rate,
    pub(crate) iteration_nanos: Quotient,
}

/// One counter's rate per second, averaged over the last 16 samples.
#[derive(Debug, Default)]
pub(crate) struct Rate {
    samples: [u64; 16],
    next: usize,
    last_count: u64,
    last_time: Instant,
}

impl Rate {
    pub(crate) fn sample(&mut self, now: Instant, count: u64) {
        let elapsed = now.since(self.last_time);
        if elapsed < Duration::from_millis(1) {
            return;
        }
        let grown = u128::from(count.saturating_sub(self.last_count));
        let per_second = grown * 1_000_000 / elapsed.as_micros().max(1);
        if let Some(sample) = self.samples.get_mut(self.next) {
            *sample = u64::try_from(per_second).unwrap_or(u64::MAX);
        }
        self.next = (self.next + 1) % self.samples.len();
        self.last_count = count;
        self.last_time = now;
    }

    pub(crate) fn per_second(&self) -> u64 {
        self.samples
            .iter()
            .fold(0u64, |sum, s| sum.saturating_add(*s))
            / self.samples.len() as u64
    }

    /// Returns the average in KiB per second, for `instantaneous_input_kbps` and similar fields.
    pub(crate) fn kilobytes(&self) -> f64 {
        self.per_second() as f64 / 1024.0
    }
}

/// A moving average of a cost per event, such as nanoseconds per event-loop iteration. Each of the
/// last 16 samples is the growth of the total cost divided by the number of new events.
#[derive(Debug, Default)]
pub(crate) struct Quotient {
    samples: [u64; 16],
    next: usize,
    last: (u64, u64),
}

impl Quotient {
    pub(crate) fn sample(&mut self, sum: u64, count: u64) {
        let grown = (
            sum.saturating_sub(self.last.0),
            count.saturating_sub(self.last.1),
        );
        if let Some(sample) = self.samples.get_mut(self.next) {
            *sample = grown.0 / grown.1.max(1);
        }
        self.next = (self.next + 1) % self.samples.len();
        self.last = (sum, count);
    }

    pub(crate) fn average(&self) -> u64 {
        let sum = self
            .samples
            .iter()
            .fold(0u64, |sum, one| sum.saturating_add(*one));
        sum / self.samples.len() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_that_grows_by_50_every_100_ms_has_a_rate_of_500_per_second() {
        let mut rate = Rate::default();
        for tick in 1..=20u64 {
            rate.sample(Instant::from_micros(tick * 100_000), tick * 50);
        }
        assert_eq!(rate.per_second(), 500);
    }
}
