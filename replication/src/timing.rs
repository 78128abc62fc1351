//! The delays and timeouts of a failover. Redis hard-codes most of them, but on a fast network,
//! shorter values speed up a failover.

use core::time::Duration;

/// The durations used by elections, voting, manual failover and replica migration.
///
/// [`Timing::redis`] matches Redis. [`Timing::shoal`] adds [`EarlyStart`] and faster retries.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Timing {
    /// `cluster-node-timeout`: how long a node may be unreachable before it is suspected of having
    /// failed.
    pub node_timeout: Duration,
    /// Fixed part of the delay between the primary being flagged FAIL and a replica's vote request.
    /// The delay lets the FAIL message reach the voters, and lets the replicas exchange their
    /// offsets.
    pub election_delay: Duration,
    /// Exclusive upper bound of the random part of the election delay. The jitter keeps equally
    /// ranked replicas from requesting votes at the same time.
    pub election_jitter: Duration,
    /// Additional election delay for each sibling replica that is a better candidate, so that the
    /// replica with the most data requests votes first.
    pub rank_step: Duration,
    /// Additional election delay for each failed primary whose ID is smaller than that of this
    /// replica's primary. Shards that fail together then hold their elections one after another,
    /// instead of competing for votes in the same epoch. Zero disables the delay, as in Redis.
    pub shard_step: Duration,
    /// How long a candidate waits for a quorum before it first repeats its vote request. The wait
    /// doubles after each request. Zero disables the repeats, as in Redis.
    ///
    /// A repeat helps when the voters gave their votes for this epoch to a candidate of another
    /// shard.
    pub contest_pause: Duration,
    /// Lower bound of [`Timing::election_timeout`].
    pub election_timeout_min: Duration,
    /// `cluster-replica-validity-factor`: the maximum age of a replica's data for an automatic
    /// failover, in multiples of the node timeout. Zero allows data of any age.
    pub validity_factor: u32,
    /// The interval at which a primary pings its replicas (`repl-ping-replica-period`). The limit
    /// on the age of a candidate's data, `data_age_max`, includes one such interval.
    pub ping_period: Duration,
    /// How long a manual failover may take.
    pub manual_timeout: Duration,
    /// Maximum time for which a primary pauses writes in a manual failover.
    pub manual_pause: Duration,
    /// Interval at which a paused primary pings the replica that requested the failover.
    pub manual_ping_period: Duration,
    /// How long a primary must be orphaned before a replica moves to it.
    pub migration_delay: Duration,
    /// If set, a candidate skips the election delay once it knows that it is the most up-to-date
    /// replica of its shard.
    pub early_start: Option<EarlyStart>,
    /// Obsolete and ignored. This field remains only so that existing programs compile.
    #[doc(hidden)]
    pub rules: shoal_slots::Rules,
}

/// Settings that let a candidate skip the fixed and random parts of the election delay.
///
/// The fixed part has two purposes, and both can be met without waiting:
///
/// - *Voters must know of the failure.* The candidate rebroadcasts FAIL just before its request
///   ([`crate::ElectionAction::AnnounceFailure`]), on the same links. Links are ordered and a FAIL
///   message needs no quorum, so every voter flags the primary before it reads the request.
/// - *Replicas must learn each other's offsets.* The candidate starts early only if every live
///   sibling has reported its offset since the failure and none is ahead (ties go to the smaller
///   ID). Replicas announce their offsets when they schedule an election, so this takes one round
///   trip. If a sibling does not report, the full delay applies.
///
/// The random part separates equally ranked replicas, which the tie-break by ID already does. The
/// safety of an election depends on epochs, votes and the quorum, never on the delay.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EarlyStart {
    /// How long a candidate waits before it requests votes when it skips the usual election delay.
    pub delay: Duration,
}

impl Timing {
    /// Returns the constants of Redis 7.
    #[must_use]
    pub const fn redis(node_timeout: Duration) -> Self {
        Self {
            node_timeout,
            election_delay: Duration::from_millis(500),
            election_jitter: Duration::from_millis(500),
            rank_step: Duration::from_millis(1000),
            shard_step: Duration::ZERO,
            contest_pause: Duration::ZERO,
            election_timeout_min: Duration::from_millis(2000),
            validity_factor: 10,
            ping_period: Duration::from_secs(10),
            manual_timeout: Duration::from_millis(5000),
            manual_pause: Duration::from_millis(10_000),
            manual_ping_period: Duration::from_millis(100),
            migration_delay: Duration::from_millis(5000),
            early_start: None,
            rules: shoal_slots::Rules::ALL,
        }
    }

    /// Returns Shoal's default timing, which differs from that of Redis mainly in these ways:
    ///
    /// - The best candidate can skip the election delay (`early_start`).
    /// - Shards that fail together hold their elections one after another (`shard_step`).
    /// - A candidate without a quorum repeats its vote request (`contest_pause`).
    /// - Delays are capped at a fraction of `node_timeout`, so a short timeout shortens elections.
    #[must_use]
    pub const fn shoal(node_timeout: Duration) -> Self {
        let mut timing = Self::redis(node_timeout);
        timing.election_delay = shorter(timing.election_delay, node_timeout, 4);
        timing.election_jitter = shorter(timing.election_jitter, node_timeout, 4);
        timing.rank_step = shorter(timing.rank_step, node_timeout, 2);
        timing.election_timeout_min = Duration::from_millis(500);
        timing.shard_step = Duration::from_millis(25);
        timing.contest_pause = shorter(Duration::from_millis(500), node_timeout, 8);
        timing.early_start = Some(EarlyStart {
            delay: Duration::from_millis(10),
        });
        timing
    }

    /// Returns how long a candidate collects votes.
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        (self.node_timeout * 2).max(self.election_timeout_min)
    }

    /// Returns the time from the start of a failed election until the replica schedules its next
    /// attempt: twice the election timeout.
    #[must_use]
    pub fn retry_after(&self) -> Duration {
        self.election_timeout() * 2
    }

    /// Returns how long a primary that has voted for a replica denies its vote to the other
    /// replicas of the same shard.
    #[must_use]
    pub fn vote_pause(&self) -> Duration {
        self.node_timeout * 2
    }

    /// Returns the maximum age of a candidate's data, or `None` if there is no limit.
    #[must_use]
    pub fn data_age_max(&self) -> Option<Duration> {
        (self.validity_factor != 0).then(|| {
            self.ping_period
                .saturating_add(self.node_timeout.saturating_mul(self.validity_factor))
        })
    }
}

/// Returns the smaller of `duration` and `node_timeout / parts`.
const fn shorter(duration: Duration, node_timeout: Duration, parts: u128) -> Duration {
    let part = node_timeout.as_micros() / parts;
    if duration.as_micros() <= part {
        duration
    } else {
        // The cast to `u64` is lossless: `part` is less than `duration` here, and callers pass a
        // `duration` of at most a second.
        Duration::from_micros(part as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn election_delays_equal_those_of_redis_unless_the_node_timeout_is_short() {
        let (long, short) = (Duration::from_secs(15), Duration::from_millis(400));
        let (redis, shoal) = (Timing::redis(long), Timing::shoal(long));
        assert_eq!(shoal.election_delay, redis.election_delay);
        assert_eq!(shoal.rank_step, redis.rank_step);
        assert_eq!(shoal.election_timeout(), redis.election_timeout());
        let shoal = Timing::shoal(short);
        assert_eq!(shoal.election_delay, Duration::from_millis(100));
        assert_eq!(shoal.rank_step, Duration::from_millis(200));
        assert_eq!(shoal.election_timeout(), Duration::from_millis(800));
        assert_eq!(
            Timing::redis(short).election_timeout(),
            Duration::from_secs(2)
        );
    }
}
