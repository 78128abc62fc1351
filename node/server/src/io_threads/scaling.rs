//! Scales the number of active I/O threads (workers) with the load.
//!
//! Clients are packed onto as few workers as possible, for two reasons:
//!
//! - A lightly loaded worker sleeps after each request, and waking it costs as much as the request
//!   itself.
//! - With a single worker, commands from different clients execute in their order of arrival.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use shoal_core::ClientId;
use shoal_slots::Instant;

/// Minimum duration of a load measurement.
const PERIOD: Duration = Duration::from_millis(100);
/// A worker that has not reported its load for this long counts as idle.
const IDLE_AFTER: Duration = Duration::from_millis(300);
/// Average CPU percentage above which another worker is activated.
const SCALE_UP: usize = 75;
/// An I/O thread is deactivated if the remaining threads would average less than this CPU
/// percentage. The value is well below [`SCALE_UP`], so that the number of active threads does not
/// oscillate.
const SCALE_DOWN: usize = 50;

/// Returns the index of the worker that should serve a client when `size` workers are active, or
/// `None` if `size` is zero. Client indices are consecutive, so taking them modulo `size` spreads
/// the clients evenly.
pub(super) const fn assigned_worker(client: ClientId, size: usize) -> Option<usize> {
    client.index().checked_rem(size)
}

/// The number of active I/O threads. The threads with an index below `size` are active.
#[derive(Debug, Default)]
pub(super) struct ActiveWorkers {
    size: usize,
    min: usize,
    max: usize,
    /// Each worker's last reported CPU percentage, and the time of the report.
    loads: Vec<(usize, Instant)>,
}

impl ActiveWorkers {
    /// Returns the number of active I/O threads. If it is 0, the data thread serves new clients
    /// itself.
    pub(super) const fn size(&self) -> usize {
        self.size
    }

    /// Makes the number of active I/O threads follow the load, up to `workers`. The number also
    /// stays below `cpus` where possible, so that the data thread keeps a CPU.
    pub(super) fn scale_with_load(&mut self, workers: usize, cpus: usize) {
        self.min = workers.min(1);
        self.max = workers.min(cpus.saturating_sub(1)).max(self.min);
        self.size = self.size.clamp(self.min, self.max);
    }

    /// Keeps all `workers` active regardless of the load.
    pub(super) const fn keep_all_active(&mut self, workers: usize) {
        (self.size, self.min, self.max) = (workers, workers, workers);
    }

    /// Records a worker's recent CPU usage and recomputes the number of active workers.
    pub(super) fn record_load(&mut self, worker: usize, percent: usize, now: Instant) {
        if self.loads.len() <= worker {
            self.loads.resize(worker + 1, (0, now));
        }
        self.loads[worker] = (percent, now);
        let loads = self.loads.iter();
        let awake = loads.filter(|(_, at)| now.since(*at) < IDLE_AFTER);
        let total: usize = awake.map(|(percent, _)| percent).sum();
        let (needed, enough) = (total.div_ceil(SCALE_UP), total / SCALE_DOWN + 1);
        let size = self.size.min(enough).max(needed);
        self.size = size.clamp(self.min, self.max);
    }
}

/// Measures the CPU usage of the thread that created it.
#[derive(Debug)]
pub(super) struct LoadMeter {
    since: Instant,
    used: Duration,
}

impl LoadMeter {
    pub(super) fn new(now: Instant) -> Self {
        let used = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime));
        Self {
            since: now,
            used: used.unwrap_or_default(),
        }
    }

    /// Returns the CPU percentage since the last reading, or `None` before [`PERIOD`] has passed.
    pub(super) fn read(&mut self, now: Instant) -> Option<usize> {
        let passed = Some(now.since(self.since)).filter(|passed| *passed >= PERIOD)?;
        let before = std::mem::replace(self, Self::new(now));
        let used = self.used.saturating_sub(before.used);
        usize::try_from(used.as_micros() * 100 / passed.as_micros()).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates five measurement periods in which a total load of `work` percent of one CPU is
    /// spread over the active workers. Returns the number of active workers after each period.
    fn sizes(active: &mut ActiveWorkers, now: &mut Instant, work: usize) -> [usize; 5] {
        std::array::from_fn(|_| {
            *now += PERIOD;
            let size = active.size();
            for worker in 0..size {
                active.record_load(worker, (work / size).min(100), *now);
            }
            active.size()
        })
    }

    #[test]
    fn active_io_thread_count_grows_and_shrinks_with_load() {
        let (mut active, mut now) = (ActiveWorkers::default(), Instant::ORIGIN);
        active.scale_with_load(7, 16);
        assert_eq!(sizes(&mut active, &mut now, 70), [1; 5]);
        assert_eq!(sizes(&mut active, &mut now, 360), [2, 3, 4, 5, 5]);
        assert_eq!(sizes(&mut active, &mut now, 250), [5; 5]);
        assert_eq!(sizes(&mut active, &mut now, 2000), [7; 5]);
        assert_eq!(sizes(&mut active, &mut now, 20), [1; 5]);
    }

    #[test]
    fn only_one_io_thread_stays_active_after_a_minute_of_inactivity() {
        let (mut active, mut now) = (ActiveWorkers::default(), Instant::ORIGIN);
        active.scale_with_load(3, 8);
        assert_eq!(sizes(&mut active, &mut now, 300)[4], 3);
        active.record_load(2, 0, now + Duration::from_secs(60));
        assert_eq!(active.size(), 1);
    }

    #[test]
    fn number_of_active_io_threads_is_limited_by_the_cpu_count_unless_all_are_forced_on() {
        for (workers, cpus, size) in [(3, 1, 1), (3, 2, 1), (3, 3, 2), (3, 9, 3), (0, 9, 0)] {
            let (mut active, mut now) = (ActiveWorkers::default(), Instant::ORIGIN);
            active.scale_with_load(workers, cpus);
            assert_eq!(sizes(&mut active, &mut now, 1000)[4], size);
            active.keep_all_active(workers);
            assert_eq!(sizes(&mut active, &mut now, 0), [workers; 5]);
        }
    }
}
