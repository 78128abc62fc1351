//! A node's cumulative counters, and the activity between two readings of them.

use std::time::Duration;

use shoal_observer::Info;
use shoal_resp::Frame;

use crate::remote::field;

/// The number of latency buckets. Servers record at most one second, which is in the last bucket.
const BUCKETS: usize = 21;
/// The upper bound of the first bucket, in microseconds. Each later bucket doubles it.
const FIRST_BOUND: f64 = 1.024;

/// Counts of command executions by duration, in the buckets of `LATENCY HISTOGRAM`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Histogram([u64; BUCKETS]);

impl Histogram {
    /// Sums the histograms in a reply to `LATENCY HISTOGRAM`.
    pub(super) fn parse(reply: &Frame) -> Self {
        let mut sum = Self::default();
        for (_, details) in reply.as_pairs().into_iter().flatten() {
            let buckets = field(details, "histogram_usec").and_then(Frame::as_pairs);
            let number = |frame: &Frame| u64::try_from(frame.as_integer()?).ok();
            let buckets = buckets.into_iter().flatten();
            let buckets = buckets.filter_map(|(bound, calls)| number(bound).zip(number(calls)));
            // Each count includes the buckets before it.
            let mut below = 0;
            for (bound, calls) in buckets {
                let count = &mut sum.0[(bound.max(1).ilog2() as usize).min(BUCKETS - 1)];
                *count = count.saturating_add(calls.saturating_sub(below));
                below = calls;
            }
        }
        sum
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (count, more) in self.0.iter_mut().zip(other.0) {
            *count = count.saturating_add(more);
        }
    }

    /// Estimates the duration in microseconds that `percent` percent of the executions did not
    /// exceed, by interpolating within its bucket. Returns `None` if there were no executions.
    pub(super) fn percentile(&self, percent: f64) -> Option<f64> {
        let counts = self.0.map(|count| count as f64);
        let mut rank = counts.iter().sum::<f64>() * percent / 100.0;
        let (mut lower, mut upper) = (0.0, FIRST_BOUND);
        for count in counts {
            if count > 0.0 && rank <= count {
                return Some(lower + (upper - lower) * rank / count);
            }
            rank -= count;
            (lower, upper) = (upper, 2.0 * upper);
        }
        None
    }
}

/// The amounts that only grow while a server runs, or their increase over an interval.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Totals {
    pub(super) commands: f64,
    pub(super) cpu_seconds: f64,
    pub(super) hits: f64,
    pub(super) misses: f64,
    pub(super) evictions: f64,
    pub(super) network_bytes: f64,
    pub(super) latency: Histogram,
}

impl Totals {
    fn add(&mut self, other: &Self) {
        self.commands += other.commands;
        self.cpu_seconds += other.cpu_seconds;
        self.hits += other.hits;
        self.misses += other.misses;
        self.evictions += other.evictions;
        self.network_bytes += other.network_bytes;
        self.latency.add(&other.latency);
    }

    /// Returns the increase since `before`, or `None` if a counter was reset.
    fn since(&self, before: &Self) -> Option<Self> {
        let increase =
            |get: fn(&Self) -> f64| Some(get(self) - get(before)).filter(|it| *it >= 0.0);
        let mut latency = self.latency.clone();
        for (count, earlier) in latency.0.iter_mut().zip(before.latency.0) {
            *count = count.checked_sub(earlier)?;
        }
        Some(Self {
            commands: increase(|it| it.commands)?,
            cpu_seconds: increase(|it| it.cpu_seconds)?,
            hits: increase(|it| it.hits)?,
            misses: increase(|it| it.misses)?,
            evictions: increase(|it| it.evictions)?,
            network_bytes: increase(|it| it.network_bytes)?,
            latency,
        })
    }
}

/// The values that describe a node at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Gauges {
    pub(super) is_primary: bool,
    pub(super) memory: f64,
    pub(super) keys: f64,
    pub(super) clients: f64,
}

/// One reading of a node's statistics.
#[derive(Debug)]
pub(super) struct Counters {
    /// The `run_id`, which changes when the server restarts.
    run_id: String,
    totals: Totals,
    gauges: Gauges,
}

impl Counters {
    pub(super) fn new(info: &Info, latency: Histogram) -> Self {
        let number = |name| info.number::<f64>(name).unwrap_or(0.0);
        Self {
            run_id: info.get("run_id").unwrap_or_default().into(),
            totals: Totals {
                commands: info.application_commands().unwrap_or(0) as f64,
                cpu_seconds: number("used_cpu_sys") + number("used_cpu_user"),
                hits: number("keyspace_hits"),
                misses: number("keyspace_misses"),
                evictions: number("evicted_keys"),
                network_bytes: number("total_net_input_bytes") + number("total_net_output_bytes"),
                latency,
            },
            gauges: Gauges {
                is_primary: info.get("role") == Some("master"),
                memory: number("used_memory"),
                keys: info.databases().map(|(_, keys)| keys as f64).sum(),
                clients: number("connected_clients"),
            },
        }
    }

    /// Returns the activity since the `previous` reading, which has the given age. The sample
    /// covers no time if there is no such reading, or if the counters have been reset since.
    pub(super) fn since(&self, previous: Option<(Duration, &Self)>) -> Sample {
        let previous = previous.filter(|(_, before)| before.run_id == self.run_id);
        let increase = previous.and_then(|(age, before)| {
            Some((age.as_secs_f64(), self.totals.since(&before.totals)?))
        });
        let (seconds, totals) = increase.unwrap_or_default();
        Sample {
            seconds,
            totals,
            gauges: self.gauges,
        }
    }
}

/// The activity of a node during an interval, and its state at the end.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Sample {
    /// The time that `totals` covers.
    pub(super) seconds: f64,
    pub(super) totals: Totals,
    pub(super) gauges: Gauges,
}

impl Sample {
    /// Extends the interval by the `later` one.
    pub(super) fn extend(&mut self, later: &Self) {
        self.seconds += later.seconds;
        self.totals.add(&later.totals);
        self.gauges = later.gauges;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the counters of a server whose commands have the given cumulative histograms.
    fn counters(run_id: &str, commands: &[(&'static str, &[i64])]) -> Counters {
        let mut info = format!("run_id:{run_id}\r\nused_memory:100\r\n");
        let mut reply = Vec::new();
        for (name, buckets) in commands {
            let calls = buckets[buckets.len() - 1];
            info.push_str(&format!("cmdstat_{name}:calls={calls},usec=1\r\n"));
            let buckets = Frame::array(buckets.iter().map(|it| Frame::Integer(*it)));
            let details = Frame::array([Frame::bulk("histogram_usec"), buckets]);
            reply.extend([Frame::bulk(*name), details]);
        }
        Counters::new(&Info::new(info), Histogram::parse(&Frame::array(reply)))
    }

    #[test]
    fn sample_covers_only_the_interval_between_two_readings() {
        let before = counters("a", &[("get", &[1, 1_000_000]), ("set", &[66, 5])]);
        let get = [1, 1_000_000, 16, 1_000_090, 1056, 1_000_100];
        let after = counters("a", &[("get", &get), ("set", &[66, 5])]);
        let sample = after.since(Some((Duration::from_secs(2), &before)));
        assert_eq!((sample.seconds, sample.totals.commands), (2.0, 100.0));
        let percentile = |percent| sample.totals.latency.percentile(percent).unwrap();
        assert!((8.0..17.0).contains(&percentile(50.0)));
        assert!((524.0..1049.0).contains(&percentile(99.0)));
    }

    #[test]
    fn sample_after_a_restart_or_a_reset_has_only_gauges() {
        let before = counters("a", &[("get", &[1, 10])]);
        for (run_id, calls) in [("b", 20), ("a", 5)] {
            let after = counters(run_id, &[("get", &[1, calls])]);
            let sample = after.since(Some((Duration::from_secs(2), &before)));
            assert_eq!((sample.seconds, sample.gauges.memory), (0.0, 100.0));
            assert_eq!(sample.totals.latency.percentile(50.0), None);
        }
    }
}
