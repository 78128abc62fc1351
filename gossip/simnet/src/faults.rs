//! Latency, loss and reordering settings.

use core::time::Duration;

use rand_core::Rng;

/// The network's faults other than partitions. They can be changed during a run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Faults {
    /// Minimum one-way latency.
    pub delay_min: Duration,
    /// Maximum one-way latency.
    pub delay_max: Duration,
    /// Percentage of messages that are lost or, on streams, delayed by a retransmission.
    pub loss_percent: u8,
    /// Percentage of messages that may overtake earlier ones. Does not apply to streams.
    pub reorder_percent: u8,
    /// The delay that a retransmission adds.
    pub retransmit: Duration,
    /// Timeout for connecting to an unreachable host.
    pub dial_timeout: Duration,
}

impl Default for Faults {
    /// Returns a healthy local network: 100 to 500 microseconds of latency and no loss.
    fn default() -> Self {
        Self {
            delay_min: Duration::from_micros(100),
            delay_max: Duration::from_micros(500),
            loss_percent: 0,
            reorder_percent: 0,
            retransmit: Duration::from_millis(200),
            dial_timeout: Duration::from_secs(5),
        }
    }
}

impl Faults {
    pub(crate) fn draw_delay(&self, rng: &mut impl Rng) -> Duration {
        let spread = self.delay_max.saturating_sub(self.delay_min).as_micros();
        let spread = u64::try_from(spread).unwrap_or(u64::MAX).saturating_add(1);
        self.delay_min + Duration::from_micros(rng.next_u64() % spread)
    }

    pub(crate) fn draw(percent: u8, rng: &mut impl Rng) -> bool {
        // Consume a random number even if the probability is 0%, so that changing a fault's
        // probability does not change the random numbers used for everything else.
        rng.next_u32() % 100 < u32::from(percent)
    }
}
