//! The source's wait for the outcome, after it has permitted the takeover.
//!
//! The target may own the slots from that moment, so a timeout alone must not resume writes. They
//! resume only if the target promises not to take over, or after the source has *fenced* the
//! target by taking a config epoch that outranks any claim that the target can have made.

use core::time::Duration;

use shoal_slots::Instant;

use crate::config::MigrationConfig;

/// The interval at which the state of the cluster is sampled.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// Measures the time for which the source has seen no takeover while it was in contact with the
/// majority of the cluster.
///
/// Other time does not count. The target may already serve the slots while the source is
/// partitioned or suspended, and fencing would then discard the target's writes.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct GrantTimer {
    in_contact: Duration,
    last_sample: Instant,
}

impl GrantTimer {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            in_contact: Duration::ZERO,
            last_sample: now,
        }
    }

    pub(super) fn sample(&mut self, now: Instant, cluster_ok: bool) {
        // A long gap between two samples means that the process was suspended.
        let elapsed = now.since(self.last_sample).min(2 * SAMPLE_INTERVAL);
        self.last_sample = now;
        self.in_contact = if cluster_ok {
            self.in_contact.saturating_add(elapsed)
        } else {
            Duration::ZERO
        };
    }

    pub(super) fn next_sample(&self) -> Instant {
        self.last_sample + SAMPLE_INTERVAL
    }

    /// Returns `true` if a takeover that the majority knows of would have reached this node by now.
    pub(super) fn may_fence(&self, config: &MigrationConfig) -> bool {
        self.in_contact >= config.propagation_time()
    }
}
