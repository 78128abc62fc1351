//! The event queue, ordered by time and then by insertion.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_slots::Instant;

use crate::host::HostId;

/// A queue of events of type `T`, each addressed to a host.
#[derive(Debug)]
pub(crate) struct EventQueue<T> {
    batches: BTreeMap<Instant, Batch<T>>,
    /// Time granularity in microseconds. If nonzero, times are rounded up to a multiple of it, and
    /// simultaneous events are grouped by host.
    granularity: u64,
}

/// All events due at one instant. Never empty.
#[derive(Debug)]
struct Batch<T> {
    events: VecDeque<(HostId, T)>,
    has_begun: bool,
}

impl<T> EventQueue<T> {
    pub(crate) const fn new() -> Self {
        Self {
            batches: BTreeMap::new(),
            granularity: 0,
        }
    }

    pub(crate) fn set_granularity(&mut self, granularity: Duration) {
        self.granularity = u64::try_from(granularity.as_micros()).unwrap_or(u64::MAX);
    }

    pub(crate) fn add(&mut self, at: Instant, host: HostId, event: T) {
        let at = match at.as_micros().checked_next_multiple_of(self.granularity) {
            Some(micros) => Instant::from_micros(micros),
            None => at,
        };
        let batch = self.batches.entry(at).or_insert_with(|| Batch {
            events: VecDeque::new(),
            has_begun: false,
        });
        batch.events.push_back((host, event));
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.batches.first_key_value().map(|(at, _)| *at)
    }

    /// Returns the event `n` positions after the next one, if it is due at the same instant.
    pub(crate) fn peek_nth(&self, n: usize) -> Option<&T> {
        let (_, batch) = self.batches.first_key_value()?;
        batch.events.get(n).map(|(_, event)| event)
    }

    /// Removes and returns the next event that is due by `now`, with its time.
    pub(crate) fn take(&mut self, now: Instant) -> Option<(Instant, T)> {
        let mut first = self.batches.first_entry().filter(|it| *it.key() <= now)?;
        let (at, batch) = (*first.key(), first.get_mut());
        if !core::mem::replace(&mut batch.has_begun, true) && self.granularity > 0 {
            // The sort is stable, so each host's events keep their insertion order.
            let events = batch.events.make_contiguous();
            events.sort_by_key(|(host, _)| *host);
        }
        let (_, event) = batch.events.pop_front()?;
        if batch.events.is_empty() {
            first.remove();
        }
        Some((at, event))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(granularity: u64) -> Vec<(u64, char)> {
        let mut queue = EventQueue::new();
        queue.set_granularity(Duration::from_micros(granularity));
        for (at, host, name) in [(7, 2, 'a'), (7, 1, 'b'), (3, 2, 'c'), (11, 0, 'd')] {
            queue.add(Instant::from_micros(at), HostId(host), name);
        }
        assert_eq!(queue.take(Instant::from_micros(2)), None);
        let all = core::iter::from_fn(|| queue.take(Instant::from_micros(20)));
        all.map(|(at, name)| (at.as_micros(), name)).collect()
    }

    #[test]
    fn events_are_ordered_by_time_then_insertion() {
        assert_eq!(order(0), [(3, 'c'), (7, 'a'), (7, 'b'), (11, 'd')]);
    }

    /// Events with the same rounded time are grouped by host.
    #[test]
    fn event_times_are_rounded_up_to_the_clock_resolution() {
        assert_eq!(order(10), [(10, 'b'), (10, 'a'), (10, 'c'), (20, 'd')]);
    }
}
