//! Every constant of time of the membership machine, one row per kind, and the beat that drives it.
//!
//! Redis does its periodic work in one cron every 100 ms, and what peers can observe (that a handshake
//! starts within a tick, that a random ping goes out every tenth) follows that beat. So there is one
//! deadline, the next tick, and everything else is an age compared with `now`.

use core::time::Duration;

use shoal_slots::Instant;

/// The constants of time, with the reference server's values as defaults. Durations that scale with
/// `cluster-node-timeout` are given as multiples of it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Timing {
    /// The beat.
    pub tick: Duration,
    /// Every so many ticks a random peer is pinged, or more often where rosters have to get round (`Config::rosters`).
    pub random_ping_ticks: u64,
    /// How many peers are drawn for the random ping; the one heard of least recently is pinged.
    pub random_ping_draws: u32,
    /// `cluster-ping-interval`: a pong older than this calls for a ping; `None` is half a node timeout.
    pub ping_interval: Option<Duration>,
    /// A peer that cannot be reached is dialled again after a pause, which grows up to this part of a node timeout: 4 is
    /// a quarter. Zero: with every tick, however many there are.
    pub redial_parts: u32,
    /// Where a peer that is out of touch might be is asked for after this time, and then more and more seldom, up to once in a node timeout.
    pub search_delay: Duration,
    /// A handshake lives for a node timeout, and at least this long.
    pub handshake_lifetime_min: Duration,
    /// How many node timeouts a failure report counts.
    pub report_validity_timeouts: u32,
    /// How many node timeouts FAIL sticks to a primary with slots that answers again.
    pub fail_undo_timeouts: u32,
    /// After being in a minority a primary waits for a node timeout, within these bounds.
    pub rejoin_delay_min: Duration,
    /// The upper bound.
    pub rejoin_delay_max: Duration,
    /// A primary accepts no commands for this long after it started.
    pub writable_delay: Duration,
    /// `cluster-blacklist-ttl`: how long a forgotten node stays forgotten.
    pub blacklist_ttl: Duration,
    /// The longest time for which a peer's FORGOTTEN_NODE note is believed.
    pub blacklist_ttl_max: Duration,
    /// A gossiped pong this far in the future is still believed (clocks differ).
    pub gossip_clock_skew: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            tick: Duration::from_millis(100),
            random_ping_ticks: 10,
            random_ping_draws: 5,
            ping_interval: None,
            redial_parts: 4,
            search_delay: Duration::from_secs(1),
            handshake_lifetime_min: Duration::from_secs(1),
            report_validity_timeouts: 2,
            fail_undo_timeouts: 2,
            rejoin_delay_min: Duration::from_millis(500),
            rejoin_delay_max: Duration::from_secs(5),
            writable_delay: Duration::from_secs(2),
            blacklist_ttl: Duration::from_secs(60),
            blacklist_ttl_max: Duration::from_secs(24 * 3600),
            gossip_clock_skew: Duration::from_millis(500),
        }
    }
}

/// The beat: ticks fall on multiples of its period, and those on which there would be nothing to do are left out.
#[derive(Clone, Debug)]
pub(crate) struct Beat {
    next: Instant,
    /// How many periods have passed, those without a tick included.
    count: u64,
    /// The same at the tick before.
    before: u64,
}

impl Beat {
    /// It begins as if `phase` periods had passed, so that nodes which start together do not all ping with the same tick.
    pub(crate) fn new(now: Instant, phase: u16) -> Self {
        Self {
            next: now,
            count: phase.into(),
            before: phase.into(),
        }
    }

    /// The earliest time for a tick.
    pub(crate) const fn next(&self) -> Instant {
        self.next
    }

    /// The time of the next tick that is one in so many.
    pub(crate) fn next_of(&self, ticks: u64, period: Duration) -> Instant {
        let Some(passed) = self.count.checked_rem(ticks) else {
            return self.next;
        };
        let left = u32::try_from(ticks - 1 - passed).unwrap_or(u32::MAX);
        self.next + period.saturating_mul(left)
    }

    /// Whether a tick is due. A late call makes one tick, not several: missed work is done once.
    pub(crate) fn due(&mut self, now: Instant, period: Duration) -> bool {
        if now < self.next {
            return false;
        }
        // A period of zero would make the driver spin for ever.
        let period = period.max(Duration::from_millis(1));
        let left_out = now.since(self.next).as_micros() / period.as_micros();
        let left_out = u32::try_from(left_out).unwrap_or(u32::MAX);
        self.next = self.next + period.saturating_mul(left_out) + period;
        self.before = self.count;
        self.count += u64::from(left_out) + 1;
        true
    }

    /// Whether a tick that is one in so many has come since the last one.
    pub(crate) const fn every(&self, ticks: u64) -> bool {
        ticks != 0 && self.count / ticks > self.before / ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_late_call_ticks_once_and_an_early_one_never() {
        let period = Duration::from_millis(100);
        let at = Instant::from_micros;
        let mut beat = Beat::new(Instant::ORIGIN, 0);
        assert!(beat.due(Instant::ORIGIN, period));
        assert!(!beat.due(at(99_999), period));
        assert!(beat.due(at(5_030_000), period));
        assert!(!beat.due(at(5_050_000), period));
        assert_eq!(beat.next(), at(5_100_000));
        assert!(beat.every(51) && !beat.every(52) && !beat.every(0));
        assert!(beat.due(at(5_100_000), period));
        assert!(beat.every(52) && !beat.every(51));
    }

    #[test]
    fn it_is_known_when_every_tenth_tick_is_due() {
        let period = Duration::from_millis(100);
        let mut beat = Beat::new(Instant::ORIGIN, 0);
        for _ in 0..3 {
            let tenth = beat.next_of(10, period);
            assert!(beat.due(tenth, period) && beat.every(10));
        }
        assert_eq!(beat.next(), Instant::from_micros(3_000_000));
    }
}
