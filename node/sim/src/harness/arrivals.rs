//! Records when a node has received the writes of its shard.

use core::time::Duration;

/// Pairs of a time, and the time up to which the node then had all writes. Both ascend.
///
/// A crash loses the writes that have *arrived* since the last sync. After a replica has caught up,
/// those can be much older.
#[derive(Clone, Default)]
pub(super) struct Arrivals(Vec<(Duration, Duration)>);

impl Arrivals {
    /// Records that the node now has the writes up to `current_at`, and no later ones.
    pub(super) fn record(&mut self, now: Duration, current_at: Duration) {
        let kept = self.0.partition_point(|(_, had)| *had <= current_at);
        self.0.truncate(kept);
        if self.0.last().is_none_or(|(_, had)| *had < current_at) {
            self.0.push((now, current_at));
        }
    }

    /// Returns the time up to which the node has had all writes ever since `time`.
    pub(super) fn current_by(&self, time: Duration) -> Duration {
        let earlier = &self.0[..self.0.partition_point(|(at, _)| *at <= time)];
        earlier.last().map_or(Duration::ZERO, |(_, had)| *had)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_count_from_their_last_arrival() {
        let seconds = Duration::from_secs;
        let mut arrivals = Arrivals::default();
        // The node crashes at 9 s, restarts at 15 s, and catches up at 16 s.
        for (now, current_at) in [(7, 7), (9, 9), (15, 7), (16, 16)] {
            arrivals.record(seconds(now), seconds(current_at));
        }
        let current = [6, 9, 14, 16].map(|time| arrivals.current_by(seconds(time)).as_secs());
        assert_eq!(current, [0, 7, 7, 16]);
    }
}
