//! The timing parameters, and the schedule of the periodic tick.
//!
//! As in Redis, periodic cluster work runs in a tick every 100 ms. Shoal keeps this schedule
//! because peers can observe it: a handshake starts within one tick, and a random peer is pinged on
//! every tenth tick. A timeout is therefore detected on a tick, not at the exact moment when it
//! expires.

use core::time::Duration;

use shoal_slots::Instant;

/// Intervals and timeouts, with the Redis values as defaults. Durations that scale with
/// `cluster-node-timeout` are given as multiples of it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Timing {
    /// The period of the cron tick.
    pub tick: Duration,
    /// The number of ticks between two pings to a randomly chosen peer.
    ///
    /// With [`Config::rosters`](crate::Config::rosters), these pings also report when each node was
    /// last seen. A short node timeout then shortens the interval, so that the reports spread in
    /// time.
    pub random_ping_ticks: u64,
    /// The number of peers sampled for a random ping; the one with the oldest pong is pinged.
    pub random_ping_draws: u32,
    /// `cluster-ping-interval`: a peer is pinged when its last pong is older than this. `None`
    /// means half the node timeout.
    pub ping_interval: Option<Duration>,
    /// Limits the reconnect backoff: two attempts to reconnect to a peer are at most
    /// `node_timeout / redial_parts` apart.
    ///
    /// Zero disables both the backoff and the reconnect rate limit. The node then tries to
    /// reconnect to every disconnected peer on every tick.
    pub redial_parts: u32,
    /// How long a peer must be unreachable before its address is looked up in DNS. Further lookups
    /// follow at growing intervals of up to one node timeout.
    pub search_delay: Duration,
    /// The lower bound of the handshake timeout. A handshake expires after the node timeout or
    /// after this duration, whichever is longer.
    pub handshake_lifetime_min: Duration,
    /// How long a failure report is valid, in node timeouts.
    pub report_validity_timeouts: u32,
    /// How long a primary with slots stays FAIL even if it is reachable again, in node timeouts.
    pub fail_undo_timeouts: u32,
    /// The lower bound of the rejoin delay. A primary that was in a minority partition waits for
    /// this delay before it serves clients again. The delay is the node timeout, clamped to
    /// `rejoin_delay_min..=rejoin_delay_max`.
    pub rejoin_delay_min: Duration,
    /// The upper bound of the time that a primary waits after a minority partition before it serves
    /// clients again.
    pub rejoin_delay_max: Duration,
    /// The delay after startup before a primary accepts commands.
    pub writable_delay: Duration,
    /// `cluster-blacklist-ttl`: how long a forgotten node is blacklisted.
    pub blacklist_ttl: Duration,
    /// The upper limit on the blacklist time that a peer can request when it gossips a
    /// `CLUSTER FORGET` (the FORGOTTEN_NODE extension).
    pub blacklist_ttl_max: Duration,
    /// How far in the future a gossiped pong time may be, to allow for clock skew.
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

/// The schedule of the periodic tick (`clusterCron` in Redis). Ticks are due at a fixed interval,
/// but a tick that has no work is skipped.
#[derive(Clone, Debug)]
pub(crate) struct Ticker {
    next: Instant,
    /// The number of the current tick. Skipped ticks are counted too.
    count: u64,
    /// The value of `count` at the previous tick that ran. The ticks between `before` and `count`
    /// were skipped, so any periodic task that was due on one of them must run now.
    before: u64,
}

impl Ticker {
    /// Creates a schedule whose tick count starts at `phase`. With different phases, nodes that
    /// start together do not all run their periodic work, such as the random ping, on the same
    /// tick.
    pub(crate) fn new(now: Instant, phase: u16) -> Self {
        Self {
            next: now,
            count: phase.into(),
            before: phase.into(),
        }
    }

    pub(crate) const fn next(&self) -> Instant {
        self.next
    }

    /// Returns the time at which a task that runs every `ticks` ticks is next due.
    pub(crate) fn next_of(&self, ticks: u64, period: Duration) -> Instant {
        let Some(passed) = self.count.checked_rem(ticks) else {
            return self.next;
        };
        let left = u32::try_from(ticks - 1 - passed).unwrap_or(u32::MAX);
        self.next + period.saturating_mul(left)
    }

    /// Returns whether a tick is due, and advances the schedule if so. If several periods have
    /// passed, only one tick is due.
    pub(crate) fn due(&mut self, now: Instant, period: Duration) -> bool {
        if now < self.next {
            return false;
        }
        // A period of zero would make the driver busy-loop.
        let period = period.max(Duration::from_millis(1));
        let left_out = now.since(self.next).as_micros() / period.as_micros();
        let left_out = u32::try_from(left_out).unwrap_or(u32::MAX);
        self.next = self.next + period.saturating_mul(left_out) + period;
        self.before = self.count;
        self.count += u64::from(left_out) + 1;
        true
    }

    /// Returns whether a task that runs every `ticks` ticks is due now. A task that fell on a
    /// skipped tick is due on the next tick that runs.
    pub(crate) const fn every(&self, ticks: u64) -> bool {
        ticks != 0 && self.count / ticks > self.before / ticks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticker_fires_once_when_polled_late_and_not_at_all_when_polled_early() {
        let period = Duration::from_millis(100);
        let at = Instant::from_micros;
        let mut ticker = Ticker::new(Instant::ORIGIN, 0);
        assert!(ticker.due(Instant::ORIGIN, period));
        assert!(!ticker.due(at(99_999), period));
        assert!(ticker.due(at(5_030_000), period));
        assert!(!ticker.due(at(5_050_000), period));
        assert_eq!(ticker.next(), at(5_100_000));
        assert!(ticker.every(51) && !ticker.every(52) && !ticker.every(0));
        assert!(ticker.due(at(5_100_000), period));
        assert!(ticker.every(52) && !ticker.every(51));
    }

    #[test]
    fn ticker_predicts_the_time_of_every_tenth_tick() {
        let period = Duration::from_millis(100);
        let mut ticker = Ticker::new(Instant::ORIGIN, 0);
        for _ in 0..3 {
            let tenth = ticker.next_of(10, period);
            assert!(ticker.due(tenth, period) && ticker.every(10));
        }
        assert_eq!(ticker.next(), Instant::from_micros(3_000_000));
    }
}
