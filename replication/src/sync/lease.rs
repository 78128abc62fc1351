//! Read leases (S10): the time for which a primary knows that no successor has committed anything.
//!
//! A [`Lease`] starts before the primary sends a marker, and the [`Promise`] of a replica starts
//! after it has received that marker. Both have the same length, so the lease ends first.

use core::time::Duration;

use shoal_slots::{Instant, Now, ReplOffset};

/// The part of a lease that its holder uses, in percent. The rest allows its clock to run slower
/// than that of a successor.
const USABLE_PERCENT: u32 = 90;
/// The number of renewals within the length of a lease.
const RENEWALS: u32 = 4;
/// The shortest time between two renewals, which keeps a driver from polling.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_millis(3);

/// A primary's right to answer reads without a commit.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Lease {
    length: Duration,
    /// The time before the last committed marker was sent.
    since: Option<Now>,
    /// The end of the marker that will renew the lease, and the time before it was sent.
    requested: Option<(ReplOffset, Now)>,
}

impl Lease {
    pub(super) fn set_length(&mut self, length: Duration) {
        self.length = length;
        if length.is_zero() {
            self.release();
        }
    }

    pub(super) const fn length(&self) -> Duration {
        self.length
    }

    /// Keeps the oldest request, because a busy primary sends markers faster than it commits them.
    pub(super) fn request(&mut self, now: Now, marker_end: ReplOffset) {
        if !self.length.is_zero() {
            self.requested.get_or_insert((marker_end, now));
        }
    }

    pub(super) fn handle_commit(&mut self, committed: ReplOffset) {
        if let Some((_, since)) = self.requested.take_if(|(end, _)| *end <= committed) {
            self.since = Some(since);
        }
    }

    pub(super) const fn release(&mut self) {
        (self.since, self.requested) = (None, None);
    }

    /// Checks both clocks, because the monotonic one stops while a machine is suspended, and the
    /// wall clock can be set back.
    #[inline]
    pub(super) fn is_held(&self, now: Now) -> bool {
        self.since.is_some_and(|since| {
            let usable = self.length * USABLE_PERCENT / 100;
            let by_wall_clock = now.unix_micros.checked_sub(since.unix_micros);
            now.instant.since(since.instant) < usable
                && by_wall_clock.is_some_and(|it| Duration::from_micros(it) < usable)
        })
    }

    pub(super) fn renew_at(&self) -> Option<Instant> {
        let interval = || (self.length / RENEWALS).max(RENEWAL_INTERVAL_MIN);
        (!self.length.is_zero() && self.requested.is_none()).then(|| {
            self.since
                .map_or(Instant::ORIGIN, |it| it.instant + interval())
        })
    }

    pub(super) fn check_invariants(&self) {
        assert!(!self.length.is_zero() || self.since.is_none() && self.requested.is_none());
    }
}

/// A node's promise to remove no member as a primary while that member may still hold a lease.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Promise {
    /// The offset of the replication stream when it was last seen.
    offset: Option<ReplOffset>,
    /// The time of the last possible acknowledgment, unless the primary has since released its lease.
    since: Option<Instant>,
}

impl Promise {
    /// Promises for all that this node may have acknowledged until `now` without recording that.
    pub(super) const fn assume(&mut self, now: Instant) {
        self.since = Some(now);
    }

    pub(super) fn handle_stream(&mut self, now: Instant, offset: ReplOffset, is_released: bool) {
        if self.offset.replace(offset) != Some(offset) {
            self.since = (!is_released).then_some(now);
        }
    }

    pub(super) const fn has_seen_stream(&self) -> bool {
        self.offset.is_some()
    }

    /// Forgets the offset, because a full resync can end at the same offset of another stream.
    pub(super) const fn restart_stream(&mut self) {
        self.offset = None;
    }

    /// Returns the time at which every lease of this length that relies on this node has ended.
    pub(super) fn end(&self, lease: Duration) -> Option<Instant> {
        Some(self.since? + lease)
    }
}
