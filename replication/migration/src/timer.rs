//! The wait for a change of ownership to propagate through the cluster.

use core::time::Duration;

use shoal_slots::Instant;

/// The interval at which the state of the cluster is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Measures the time for which a node has been running and in contact with the majority of the
/// cluster.
///
/// Other time does not count, because the peer may have claimed the slots and accepted writes while
/// this node was partitioned or suspended.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct ContactTimer {
    in_contact: Duration,
    last_sample: Instant,
}

impl ContactTimer {
    pub(crate) const fn new(now: Instant) -> Self {
        Self {
            in_contact: Duration::ZERO,
            last_sample: now,
        }
    }

    pub(crate) fn sample(&mut self, now: Instant, cluster_ok: bool) {
        // A long gap between two samples means that the process was suspended.
        let elapsed = now.since(self.last_sample).min(2 * SAMPLE_INTERVAL);
        self.last_sample = now;
        self.in_contact = if cluster_ok {
            self.in_contact.saturating_add(elapsed)
        } else {
            Duration::ZERO
        };
    }

    pub(crate) fn next_sample(&self) -> Instant {
        self.last_sample + SAMPLE_INTERVAL
    }

    /// Returns `true` once the node has been in contact for `timeout`.
    pub(crate) fn has_expired(&self, timeout: Duration) -> bool {
        self.in_contact >= timeout
    }
}
