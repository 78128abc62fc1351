//! Group commit for `appendfsync always`, so that one fsync serves many clients.
//!
//! Busy clients tend to split into two groups: those whose writes the running fsync covers, and
//! those that wait for the next one. If each fsync started as soon as the previous one ended, the
//! groups would alternate forever. The next fsync is therefore delayed, so that the first group can
//! receive its replies, write again and join the second group. The delay is at most a fraction of
//! the average fsync time, and delays are skipped with exponential backoff if they time out.
//!
//! Fast fsyncs are never delayed, because they complete before a client could write again.

use core::time::Duration;

use shoal_slots::Instant;

/// Limits how long an fsync waits for more clients: at most `average fsync time / DELAY_DIVISOR`.
const DELAY_DIVISOR: u32 = 4;
/// The approximate number of fsyncs in the moving average, which smooths out latency spikes.
const AVERAGE_WINDOW: u32 = 8;
/// An fsync that takes less than this counts as fast. Fast fsyncs skip group commit and run on the
/// data plane's own thread, where they block clients no longer than a slow command would.
const FAST_FSYNC: Duration = Duration::from_millis(1);
/// The longest time that an fsync is delayed to wait for more clients.
const WAIT_MAX: Duration = Duration::from_millis(1);
/// The maximum exponent of the group commit backoff.
///
/// Group commit delays an fsync to wait for more clients. If that wait times out `n` times in a
/// row, the next 2^`n` fsyncs are not delayed. This constant caps `n`.
const BACKOFF_EXPONENT_MAX: u32 = 6;

/// Decides whether to delay the next fsync, so that it also covers the writes of more clients.
#[derive(Debug, Default)]
pub(super) struct GroupCommit {
    /// The moving average of the fsync time, or `None` before the first fsync.
    average: Option<Duration>,
    /// The time until which the next fsync is delayed, if it is.
    until: Option<Instant>,
    /// The number of waiting clients at which the delayed fsync starts without further delay.
    expected: usize,
    /// The number of consecutive times that a delayed fsync timed out while waiting for more
    /// clients.
    timeouts: u32,
    /// The number of upcoming fsyncs that start without a delay, because an earlier delay timed
    /// out.
    skips: u32,
}

impl GroupCommit {
    pub(super) const fn sync_began(&mut self) {
        self.until = None;
    }

    /// Adds an fsync duration to the moving average.
    pub(super) fn sync_took(&mut self, took: Duration) {
        let average = self.average.unwrap_or(took);
        self.average = Some((average * (AVERAGE_WINDOW - 1) + took) / AVERAGE_WINDOW);
    }

    /// Returns whether the average fsync takes less than [`FAST_FSYNC`].
    pub(super) fn is_fast(&self) -> bool {
        self.average.is_some_and(|average| average < FAST_FSYNC)
    }

    /// Handles a completed fsync by briefly delaying the next one. The clients that have just
    /// received their replies can then send more writes in time for the next fsync.
    ///
    /// `clients` is the number of clients that were waiting for the completed fsync or the next
    /// one. The delay ends early once that many clients are waiting again.
    pub(super) fn sync_ended(&mut self, now: Instant, clients: usize) {
        if self.is_fast() {
            return;
        }
        if self.skips > 0 {
            self.skips -= 1;
            return;
        }
        self.expected = clients;
        let average = self.average.unwrap_or_default();
        self.until = Some(now + (average / DELAY_DIVISOR).min(WAIT_MAX));
    }

    /// Returns whether the next fsync is still delayed, given the number of `waiting` clients.
    pub(super) fn is_waiting(&mut self, now: Instant, waiting: usize) -> bool {
        let Some(until) = self.until else {
            return false;
        };
        if waiting >= self.expected {
            self.timeouts = 0;
        } else if now < until {
            return true;
        } else {
            self.timeouts = (self.timeouts + 1).min(BACKOFF_EXPONENT_MAX);
            self.skips = 1 << self.timeouts;
        }
        self.until = None;
        false
    }

    /// Returns the latest time at which the delayed fsync must start.
    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SYNC: Duration = Duration::from_millis(2);

    fn complete_sync(group: &mut GroupCommit, now: &mut Instant, clients: usize) {
        group.sync_began();
        *now += SYNC;
        group.sync_took(SYNC);
        group.sync_ended(*now, clients);
    }

    #[test]
    fn fsync_is_delayed_until_as_many_clients_are_waiting_as_for_the_previous_fsync() {
        let (mut group, mut now) = (GroupCommit::default(), Instant::default());
        complete_sync(&mut group, &mut now, 50);
        assert!(group.is_waiting(now, 30));
        assert!(group.is_waiting(now, 49));
        assert!(!group.is_waiting(now, 50));
        // A single client is never delayed.
        complete_sync(&mut group, &mut now, 1);
        assert!(!group.is_waiting(now, 1));
    }

    #[test]
    fn group_commit_does_not_delay_fsync_while_fsyncs_are_fast() {
        let (mut group, mut now) = (GroupCommit::default(), Instant::default());
        assert!(!group.is_fast(), "no fsync has been measured yet");
        for _ in 0..40 {
            group.sync_took(FAST_FSYNC / 5);
        }
        assert!(group.is_fast());
        group.sync_ended(now, 25);
        assert!(!group.is_waiting(now, 5));
        // One very slow fsync is enough to enable group commit.
        group.sync_took(FAST_FSYNC * 20);
        assert!(!group.is_fast());
        complete_sync(&mut group, &mut now, 25);
        assert!(group.is_waiting(now, 5));
    }

    #[test]
    fn group_commit_rarely_delays_an_fsync_if_earlier_delays_gathered_no_more_writes() {
        let (mut group, mut now) = (GroupCommit::default(), Instant::default());
        let mut waits = 0;
        for _ in 0..1000 {
            complete_sync(&mut group, &mut now, 2);
            if group.is_waiting(now, 1) {
                waits += 1;
                now = group.deadline().unwrap();
                assert!(!group.is_waiting(now, 1));
            }
        }
        assert!(waits < 30, "{waits}");
        assert!(waits > 10, "{waits}");
    }
}
