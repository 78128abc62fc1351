//! Every duration of failover, in one place. The reference servers have them as constants; operators of
//! fast networks asked for years to have them as options.

use core::time::Duration;

use shoal_slots::Rules;

/// The durations that elections, votes, manual failovers and replica migration obey.
///
/// [`Timing::redis`] is what the reference servers do; [`Timing::shoal`] is the same with
/// [`EarlyStart`] on.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Timing {
    /// `cluster-node-timeout`.
    pub node_timeout: Duration,
    /// Fixed part of the delay between FAIL and the vote request: lets the FAIL message reach the voters
    /// and the replicas learn each other's offsets.
    pub election_delay: Duration,
    /// Random part of that delay (exclusive upper bound): keeps equal replicas apart.
    pub election_jitter: Duration,
    /// Additional delay per rank, so that the replica with the most data goes first.
    pub rank_step: Duration,
    /// Additional delay per failed primary with a smaller id, so that shards that failed together do not
    /// compete for the same epoch. Zero (as in Redis): off.
    pub shard_step: Duration,
    /// How long a candidate waits for votes before it asks again, if another shard had an election meanwhile and may have
    /// got them. Twice as long each time. Zero (as in Redis): off.
    pub contest_pause: Duration,
    /// Lower bound of [`Timing::election_timeout`].
    pub election_timeout_min: Duration,
    /// `cluster-replica-validity-factor`: 0 = data is never too old.
    pub validity_factor: u32,
    /// `repl-ping-replica-period`, which enters the age check.
    pub ping_period: Duration,
    /// How long a manual failover may take.
    pub manual_timeout: Duration,
    /// How long a primary in a manual failover holds back writes at most.
    pub manual_pause: Duration,
    /// How often a paused primary pings the replica that asked.
    pub manual_ping_period: Duration,
    /// How long a primary must be orphaned before a replica moves to it.
    pub migration_delay: Duration,
    /// Start before the fixed delay is over when that is known to be safe.
    pub early_start: Option<EarlyStart>,
    /// All rules hold.
    pub rules: Rules,
}

/// When a candidate may leave out the fixed and the random part of the election delay.
///
/// The fixed part serves two purposes, and both can be had without waiting:
///
/// * *The voters must know the FAIL.* The candidate broadcasts FAIL once more directly before its request
///   ([`crate::ElectionAction::AnnounceFailure`]), on the same links. Links are ordered and receivers of FAIL
///   count no quorum, so every voter that reads the request has read the FAIL.
/// * *Replicas must learn each other's offsets.* The candidate starts early only when every live rival has
///   reported its offset since the failure and none is ahead (ties go to the smaller id). Replicas tell each
///   other their offset when they schedule an election, so this takes a round trip. A rival that says
///   nothing costs the full delay, as before.
///
/// The random part separates equals; the tie-break by id does that already. Nothing else changes:
/// epochs, votes and quorum are what make an election safe, never its delay.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct EarlyStart {
    /// Delay that remains.
    pub delay: Duration,
}

impl Timing {
    /// The constants of Redis 7.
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
            rules: Rules::ALL,
        }
    }

    /// What a Shoal node uses: Redis' constants, early starts, and shards that failed together spread out. A replica that
    /// asks for a short node timeout wants short elections, too, so the constants are no more than a part of it.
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

    /// How long a candidate collects votes.
    #[must_use]
    pub fn election_timeout(&self) -> Duration {
        (self.node_timeout * 2).max(self.election_timeout_min)
    }

    /// How long after one attempt's scheduled time the next one is scheduled.
    #[must_use]
    pub fn retry_after(&self) -> Duration {
        self.election_timeout() * 2
    }

    /// How long a voter that voted in a shard votes for no other replica there.
    #[must_use]
    pub fn vote_pause(&self) -> Duration {
        self.node_timeout * 2
    }

    /// The oldest data a candidate may have, if there is a limit.
    #[must_use]
    pub fn data_age_max(&self) -> Option<Duration> {
        (self.validity_factor != 0).then(|| {
            self.ping_period
                .saturating_add(self.node_timeout.saturating_mul(self.validity_factor))
        })
    }
}

/// The duration, but no more than this part of the node timeout.
const fn shorter(duration: Duration, node_timeout: Duration, parts: u128) -> Duration {
    let part = node_timeout.as_micros() / parts;
    if duration.as_micros() <= part {
        duration
    } else {
        // Less than the duration, whose microseconds fit.
        Duration::from_micros(part as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elections_scale_with_a_short_node_timeout_only() {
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
