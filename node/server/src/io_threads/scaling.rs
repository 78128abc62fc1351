//! How many of the workers serve clients.
//!
//! A worker with little to do sleeps after each request, and to wake it costs as much as the request does. So clients share as few
//! workers as can serve them. As long as one can, their commands are also executed in the order of their arrival, as without threads.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use shoal_core::ClientId;
use shoal_slots::Instant;

/// For how long a load is measured, at least.
const PERIOD: Duration = Duration::from_millis(100);
/// A worker that has not told its load for so long sleeps.
const ASLEEP_AFTER: Duration = Duration::from_millis(300);
/// Another worker joins when they are busier than this on average, in percent of a processor.
const BUSY: usize = 75;
/// One leaves when the others would be less busy than this without it. The gap keeps clients from going to and fro.
const CALM: usize = 50;

/// The worker of a client in a crew of this size. Clients have consecutive indices, so each worker gets its share.
pub(super) const fn home_of(client: ClientId, size: usize) -> Option<usize> {
    client.index().checked_rem(size)
}

/// The workers that clients belong to: the first ones.
#[derive(Debug, Default)]
pub(super) struct Crew {
    size: usize,
    least: usize,
    most: usize,
    /// What each worker has said last, and when.
    loads: Vec<(usize, Instant)>,
}

impl Crew {
    /// Zero if the data thread serves new clients itself.
    pub(super) const fn size(&self) -> usize {
        self.size
    }

    /// There are so many workers, on so many processors. One processor is left to the data thread: more workers would only take
    /// turns.
    pub(super) fn follow_load(&mut self, workers: usize, processors: usize) {
        self.least = workers.min(1);
        self.most = workers.min(processors.saturating_sub(1)).max(self.least);
        self.size = self.size.clamp(self.least, self.most);
    }

    /// So many workers serve, whatever the load.
    pub(super) const fn fix(&mut self, workers: usize) {
        (self.size, self.least, self.most) = (workers, workers, workers);
    }

    /// A worker has used so many percent of a processor lately.
    pub(super) fn note_load(&mut self, worker: usize, percent: usize, now: Instant) {
        if self.loads.len() <= worker {
            self.loads.resize(worker + 1, (0, now));
        }
        self.loads[worker] = (percent, now);
        let loads = self.loads.iter();
        let awake = loads.filter(|(_, at)| now.since(*at) < ASLEEP_AFTER);
        let total: usize = awake.map(|(percent, _)| percent).sum();
        let (needed, enough) = (total.div_ceil(BUSY), total / CALM + 1);
        let size = self.size.min(enough).max(needed);
        self.size = size.clamp(self.least, self.most);
    }
}

/// Measures the load of the thread that made it.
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

    /// Percent of a processor since the last reading, if that is long enough ago.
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

    /// The size after each period in which the crew shares so much work, as far as it can do it.
    fn sizes(crew: &mut Crew, now: &mut Instant, work: usize) -> [usize; 5] {
        std::array::from_fn(|_| {
            *now += PERIOD;
            let size = crew.size();
            for worker in 0..size {
                crew.note_load(worker, (work / size).min(100), *now);
            }
            crew.size()
        })
    }

    #[test]
    fn the_crew_grows_with_the_work_and_shrinks_after_it() {
        let (mut crew, mut now) = (Crew::default(), Instant::ORIGIN);
        crew.follow_load(7, 16);
        assert_eq!(sizes(&mut crew, &mut now, 70), [1; 5]);
        assert_eq!(sizes(&mut crew, &mut now, 360), [2, 3, 4, 5, 5]);
        assert_eq!(sizes(&mut crew, &mut now, 250), [5; 5]);
        assert_eq!(sizes(&mut crew, &mut now, 2000), [7; 5]);
        assert_eq!(sizes(&mut crew, &mut now, 20), [1; 5]);
    }

    #[test]
    fn workers_that_sleep_count_as_idle() {
        let (mut crew, mut now) = (Crew::default(), Instant::ORIGIN);
        crew.follow_load(3, 8);
        assert_eq!(sizes(&mut crew, &mut now, 300)[4], 3);
        crew.note_load(2, 0, now + Duration::from_secs(60));
        assert_eq!(crew.size(), 1);
    }

    #[test]
    fn processors_limit_it_unless_it_is_fixed() {
        for (workers, processors, size) in [(3, 1, 1), (3, 2, 1), (3, 3, 2), (3, 9, 3), (0, 9, 0)] {
            let (mut crew, mut now) = (Crew::default(), Instant::ORIGIN);
            crew.follow_load(workers, processors);
            assert_eq!(sizes(&mut crew, &mut now, 1000)[4], size);
            crew.fix(workers);
            assert_eq!(sizes(&mut crew, &mut now, 0), [workers; 5]);
        }
    }
}
