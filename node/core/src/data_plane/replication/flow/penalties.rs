//! Remembers the replicas for which writes have waited in vain.
//!
//! A penalty must end, because a repaired replica of a busy primary may need slower writes to sync.

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_slots::Instant;

/// A shorter wait is not worth a penalty.
const COST_MIN: Duration = Duration::from_secs(1);
/// The first penalty, as a multiple of the wait. Each further failure doubles it.
const FIRST_FACTOR: u32 = 10;
/// The longest penalty, and the time after its end at which a replica's failures are forgotten.
const PENALTY_MAX: Duration = Duration::from_secs(3600);
const REPLICAS_MAX: usize = 1024;

/// The end and the factor of the last penalty, by the replica's address.
#[derive(Debug, Default)]
pub(super) struct Penalties(BTreeMap<String, (Instant, u32)>);

impl Penalties {
    /// Records that a replica has left after writes waited `cost` for it. Returns its penalty.
    pub(super) fn add(&mut self, name: &str, cost: Duration, now: Instant) -> Option<Duration> {
        if cost < COST_MIN {
            return None;
        }
        self.0.retain(|_, (end, _)| now < *end + PENALTY_MAX);
        let factor = (self.0.remove(name)).map_or(FIRST_FACTOR, |(_, it)| it.saturating_mul(2));
        let penalty = cost.saturating_mul(factor).min(PENALTY_MAX);
        if self.0.len() >= REPLICAS_MAX {
            self.0.pop_first();
        }
        self.0.insert(name.to_owned(), (now + penalty, factor));
        Some(penalty)
    }

    pub(super) fn applies_to(&self, name: &str, now: Instant) -> bool {
        self.0.get(name).is_some_and(|(end, _)| now < *end)
    }
}
