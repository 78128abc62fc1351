//! How long to wait before the data is copied anew, when a copy came to nothing.
//!
//! A copy that cannot be read, or that the stream then spoils, usually fares no better the next time: until an operator does
//! something about it, each attempt costs the primary a snapshot and the network all of the data.

use core::time::Duration;

use shoal_slots::Instant;

/// Copies that came to nothing, one after the other.
#[derive(Debug, Default)]
pub(super) struct Setbacks {
    count: u32,
    /// Since when the stream flows.
    flows_since: Option<Instant>,
}

impl Setbacks {
    pub(super) const fn stream_flows(&mut self, now: Instant) {
        self.flows_since = Some(now);
    }

    /// One more copy came to nothing. Returns how long to wait: twice as long as the last time, unless the stream has flowed
    /// for the longest pause since.
    pub(super) fn pause(&mut self, now: Instant, first: Duration, longest: Duration) -> Duration {
        let flowed = self.flows_since.take().map(|since| now.since(since));
        if flowed.is_some_and(|time| time >= longest) {
            self.count = 0;
        }
        let pause = first.saturating_mul(1 << self.count.min(31));
        self.count = self.count.saturating_add(1);
        pause.min(longest.max(first))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_until_the_stream_has_flowed_for_the_longest_of_them() {
        let (first, longest) = (Duration::from_secs(1), Duration::from_secs(5));
        let at = |secs: u64| Instant::from_micros(secs * 1_000_000);
        let mut setbacks = Setbacks::default();
        let pauses = [1, 2, 4, 5, 5].map(Duration::from_secs);
        assert_eq!(
            [0; 5].map(|_| setbacks.pause(at(0), first, longest)),
            pauses
        );
        setbacks.stream_flows(at(10));
        assert_eq!(setbacks.pause(at(14), first, longest), longest);
        setbacks.stream_flows(at(20));
        assert_eq!(setbacks.pause(at(25), first, longest), first);
        for _ in 0..100 {
            setbacks.pause(at(30), first, longest);
        }
        assert_eq!(setbacks.pause(at(30), first, longest), longest);
    }
}
