//! Latency spikes by event type, for `LATENCY LATEST`, `HISTORY`, `GRAPH` and `DOCTOR`.
//!
//! Each event type keeps its last 160 samples, and each sample is the worst spike of one second.

use std::collections::{BTreeMap, VecDeque};

const SAMPLES_MAX: usize = 160;

/// The highest latency of one event type within one second.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Sample {
    pub(super) unix_seconds: i64,
    pub(super) millis: u64,
}

/// The latency spikes of one event type, such as `command` or `expire-cycle`.
#[derive(Clone, Debug, Default)]
pub(super) struct Series {
    /// The most recent spikes, oldest first.
    pub(super) samples: VecDeque<Sample>,
    /// The all-time maximum, in milliseconds.
    pub(super) worst: u64,
    /// The total of all spikes, in milliseconds, including those that `samples` does not keep.
    pub(super) sum: u64,
    /// The number of spikes in `sum`.
    pub(super) count: u64,
}

/// Statistics of one event type's latency spikes. `average` and `deviation` are in milliseconds.
/// `period` is the age of the oldest spike, in seconds.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Summary {
    pub(super) average: u64,
    pub(super) deviation: u64,
    pub(super) period: u64,
}

impl Series {
    fn add(&mut self, sample: Sample) {
        self.worst = self.worst.max(sample.millis);
        self.sum = self.sum.saturating_add(sample.millis);
        self.count += 1;
        match self.samples.back_mut() {
            Some(last) if last.unix_seconds == sample.unix_seconds => {
                last.millis = last.millis.max(sample.millis);
            }
            _ => {
                if self.samples.len() == SAMPLES_MAX {
                    self.samples.pop_front();
                }
                self.samples.push_back(sample);
            }
        }
    }

    pub(super) fn summary(&self, now: i64) -> Summary {
        let count = self.samples.len() as u64;
        let (Some(first), true) = (self.samples.front(), count > 0) else {
            return Summary::default();
        };
        let all = || self.samples.iter().map(|sample| sample.millis);
        let average = all().sum::<u64>() / count;
        let deviation = all().map(|millis| millis.abs_diff(average)).sum::<u64>() / count;
        let period = u64::try_from(now - first.unix_seconds).unwrap_or(0).max(1);
        Summary {
            average,
            deviation,
            period,
        }
    }
}

/// The histories of all event types.
#[derive(Debug, Default)]
pub(crate) struct Events {
    by_kind: BTreeMap<&'static str, Series>,
}

impl Events {
    pub(super) fn add(&mut self, kind: &'static str, unix_seconds: i64, millis: u64) {
        let sample = Sample {
            unix_seconds,
            millis,
        };
        self.by_kind.entry(kind).or_default().add(sample);
    }

    pub(super) fn get(&self, kind: &[u8]) -> Option<(&'static str, &Series)> {
        let mut all = self.iter();
        all.find(|(known, _)| known.as_bytes() == kind)
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = (&'static str, &Series)> {
        self.by_kind.iter().map(|(kind, series)| (*kind, series))
    }

    /// Deletes the named event types, or all of them if `all` is set. Returns the number deleted.
    pub(super) fn reset<'a>(
        &mut self,
        kinds: impl Iterator<Item = &'a [u8]> + Clone,
        all: bool,
    ) -> usize {
        let before = self.by_kind.len();
        self.by_kind.retain(|known, _| {
            let named = kinds
                .clone()
                .any(|kind| kind.eq_ignore_ascii_case(known.as_bytes()));
            !(all || named)
        });
        before - self.by_kind.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_history_keeps_only_the_largest_sample_of_each_second() {
        let mut events = Events::default();
        for (second, millis) in [(1, 300), (1, 200), (2, 400)] {
            events.add("command", second, millis);
        }
        let (_, series) = events.get(b"command").expect("the event type has samples");
        assert_eq!((series.samples.len(), series.worst), (2, 400));
        let summary = series.summary(11);
        assert_eq!(
            (summary.average, summary.deviation, summary.period),
            (350, 50, 10)
        );
        assert_eq!(events.reset([&b"COMMAND"[..]].into_iter(), false), 1);
    }

    #[test]
    fn full_latency_history_drops_its_oldest_samples() {
        let mut series = Series::default();
        for second in 0..1000 {
            series.add(Sample {
                unix_seconds: second,
                millis: 1,
            });
        }
        assert_eq!(series.samples.len(), SAMPLES_MAX);
        assert_eq!(
            series.samples.front().map(|sample| sample.unix_seconds),
            Some(840)
        );
    }
}
