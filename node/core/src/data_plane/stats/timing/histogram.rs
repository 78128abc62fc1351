//! Command latency histograms, for `LATENCY HISTOGRAM` and `INFO latencystats`.

use hdrhistogram::Histogram;

/// The longest duration that the histogram records, in nanoseconds. Longer durations are clamped to
/// it.
const NANOS_MAX: u64 = 1_000_000_000;
/// The precision of the histogram, in significant decimal digits.
const DIGITS: u8 = 2;
/// The upper bound of the first bucket, in nanoseconds. Each later bucket doubles it.
const FIRST_BOUND: u64 = 1024;

/// Durations of the calls of one command.
#[derive(Clone, Debug)]
pub(crate) struct Durations(Histogram<u64>);

impl Durations {
    pub(crate) fn new() -> Option<Self> {
        Histogram::new_with_bounds(1, NANOS_MAX, DIGITS)
            .ok()
            .map(Self)
    }

    /// Records `calls` calls of `nanos` each.
    pub(crate) fn add(&mut self, nanos: u64, calls: u64) {
        self.0.saturating_record_n(nanos.max(1), calls);
    }

    /// Returns the size of the histogram in bytes, which is constant.
    pub(crate) fn memory(&self) -> u64 {
        (self.0.distinct_values() * size_of::<u64>()) as u64
    }

    pub(crate) fn calls(&self) -> u64 {
        self.0.len()
    }

    /// Returns the duration at a percentile, in microseconds.
    pub(crate) fn percentile(&self, percent: f64) -> f64 {
        self.0.value_at_percentile(percent) as f64 / 1000.0
    }

    /// Returns `(upper bound in microseconds, cumulative calls)` for each non-empty bucket.
    pub(crate) fn cumulative(&self) -> Vec<(u64, u64)> {
        let mut buckets: Vec<(u64, u64)> = Vec::new();
        let mut bound = FIRST_BOUND;
        loop {
            let highest = self.0.highest_equivalent(bound);
            let count = self.0.count_between(0, highest);
            if count > buckets.last().map_or(0, |(_, count)| *count) {
                buckets.push((highest / 1000, count));
            }
            if count >= self.0.len() || bound > 2 * NANOS_MAX {
                return buckets;
            }
            bound *= 2;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cumulative_histogram_has_power_of_two_bounds_and_running_totals() {
        let mut durations = Durations::new().expect("the histogram bounds are valid");
        durations.add(500, 3);
        durations.add(30_000, 1);
        durations.add(u64::MAX, 1);
        let buckets = durations.cumulative();
        assert_eq!(buckets.first(), Some(&(1, 3)));
        assert_eq!(buckets.get(1), Some(&(33, 4)));
        assert_eq!(buckets.last().map(|(_, count)| *count), Some(5));
        assert_eq!(durations.calls(), 5);
        assert!(durations.percentile(50.0) < 1.0 && durations.percentile(100.0) > 900_000.0);
    }
}
