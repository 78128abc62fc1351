//! The context that is passed to every component.

use core::time::Duration;

use rand_pcg::Pcg64Mcg;
use shoal_slots::{Instant, NodeId, Now, ShardId};

use crate::config::Config;
use crate::outbox::Outbox;
use crate::peer::Peer;

/// The configuration, the current time, the RNG and the output queue.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) config: Config,
    /// The time passed to the current call.
    pub(crate) now: Now,
    pub(crate) rng: Pcg64Mcg,
    pub(crate) out: Outbox,
    /// The peer that the driver has put into [quarantine](crate::quarantine).
    pub(crate) quarantined: Option<NodeId>,
}

impl Context {
    pub(crate) fn new(config: Config, rng: Pcg64Mcg, now: Now) -> Self {
        Self {
            config,
            now,
            rng,
            out: Outbox::default(),
            quarantined: None,
        }
    }

    pub(crate) fn begin(&mut self, now: Now) {
        // Keep the time monotonic even if the caller's clock steps back.
        self.now = Now {
            instant: now.instant.max(self.now.instant),
            ..now
        };
    }

    pub(crate) const fn since(&self, at: Instant) -> Duration {
        self.now.instant.since(at)
    }

    /// Converts an instant to Unix milliseconds, using the wall clock of the current call.
    pub(crate) fn unix_millis(&self, at: Instant) -> u64 {
        let age = u64::try_from(self.since(at).as_micros()).unwrap_or(u64::MAX);
        self.now.unix_micros.saturating_sub(age) / 1000
    }

    /// Converts an instant to Unix seconds for a gossip entry. `None` becomes 0.
    pub(crate) fn unix_seconds(&self, at: Option<Instant>) -> u32 {
        at.map_or(0, |at| {
            u32::try_from(self.unix_millis(at) / 1000).unwrap_or(u32::MAX)
        })
    }

    /// Converts a peer's Unix seconds to a local instant; `None` if it is too far in the future.
    pub(crate) fn instant_of(&self, seconds: u32) -> Option<Instant> {
        let at = u64::from(seconds).saturating_mul(1_000_000);
        let skew = self.config.timing.gossip_clock_skew.as_micros();
        let skew = u64::try_from(skew).unwrap_or(u64::MAX);
        if at > self.now.unix_micros.saturating_add(skew) {
            return None;
        }
        let age = self.now.unix_micros.saturating_sub(at);
        let at = self.now.instant.as_micros().saturating_sub(age);
        Some(Instant::from_micros(at))
    }

    pub(crate) fn blank_peer(&mut self, id: NodeId) -> Peer {
        let shard = ShardId::random(&mut self.rng);
        Peer::new(id, shard, self.now.instant)
    }
}
