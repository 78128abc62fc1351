//! What is going to happen, ordered by time and then by cause.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_slots::Instant;

use crate::host::HostId;

/// See the module. `T` happens to a host.
#[derive(Debug)]
pub(crate) struct Agenda<T> {
    moments: BTreeMap<Instant, Moment<T>>,
    /// Times are multiples of so many microseconds, and each host has its turn at a time. Zero: neither.
    grain: u64,
}

/// All that happens at one time. Never empty.
#[derive(Debug)]
struct Moment<T> {
    things: VecDeque<(HostId, T)>,
    has_begun: bool,
}

impl<T> Agenda<T> {
    pub(crate) const fn new() -> Self {
        Self {
            moments: BTreeMap::new(),
            grain: 0,
        }
    }

    pub(crate) fn set_grain(&mut self, grain: Duration) {
        self.grain = u64::try_from(grain.as_micros()).unwrap_or(u64::MAX);
    }

    pub(crate) fn add(&mut self, at: Instant, host: HostId, thing: T) {
        let at = match at.as_micros().checked_next_multiple_of(self.grain) {
            Some(micros) => Instant::from_micros(micros),
            None => at,
        };
        let moment = self.moments.entry(at).or_insert_with(|| Moment {
            things: VecDeque::new(),
            has_begun: false,
        });
        moment.things.push_back((host, thing));
    }

    pub(crate) fn next(&self) -> Option<Instant> {
        self.moments.first_key_value().map(|(at, _)| *at)
    }

    /// What happens at the same time as the next thing, so many places behind it.
    pub(crate) fn behind(&self, places: usize) -> Option<&T> {
        let (_, moment) = self.moments.first_key_value()?;
        moment.things.get(places).map(|(_, thing)| thing)
    }

    /// The next thing that has happened by now, and when.
    pub(crate) fn take(&mut self, now: Instant) -> Option<(Instant, T)> {
        let mut first = self.moments.first_entry().filter(|it| *it.key() <= now)?;
        let (at, moment) = (*first.key(), first.get_mut());
        if !core::mem::replace(&mut moment.has_begun, true) && self.grain > 0 {
            // Stable: each host keeps the order of its causes.
            let things = moment.things.make_contiguous();
            things.sort_by_key(|(host, _)| *host);
        }
        let (_, thing) = moment.things.pop_front()?;
        if moment.things.is_empty() {
            first.remove();
        }
        Some((at, thing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(grain: u64) -> Vec<(u64, char)> {
        let mut agenda = Agenda::new();
        agenda.set_grain(Duration::from_micros(grain));
        for (at, host, name) in [(7, 2, 'a'), (7, 1, 'b'), (3, 2, 'c'), (11, 0, 'd')] {
            agenda.add(Instant::from_micros(at), HostId(host), name);
        }
        assert_eq!(agenda.take(Instant::from_micros(2)), None);
        let all = core::iter::from_fn(|| agenda.take(Instant::from_micros(20)));
        all.map(|(at, name)| (at.as_micros(), name)).collect()
    }

    #[test]
    fn things_happen_by_time_and_then_by_cause() {
        assert_eq!(order(0), [(3, 'c'), (7, 'a'), (7, 'b'), (11, 'd')]);
    }

    #[test]
    fn with_a_grain_each_host_has_its_turn() {
        assert_eq!(order(10), [(10, 'b'), (10, 'a'), (10, 'c'), (20, 'd')]);
    }
}
