//! Latency between the data plane and the control plane of a node.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{SimError, World};
use shoal_slots::Instant;

/// Holds the messages between a node's planes, and delivers them periodically.
///
/// A script that calls `CLUSTER INFO` is suspended until the next delivery. That makes the script
/// long in virtual time without the CPU cost of a loop.
#[derive(Clone, Debug, Default)]
pub(super) struct Lag {
    /// The next delivery, while the node lags.
    due: Option<Instant>,
    deliveries_left: u32,
}

impl Lag {
    /// Makes the node lag for at least `deliveries` more periods.
    pub(super) fn extend(&mut self, world: &mut World, host: HostId, deliveries: u32) {
        self.deliveries_left = self.deliveries_left.max(deliveries);
        self.due.get_or_insert(world.now());
        world.suspend_control_inbox(host);
        world.suspend_data_inbox(host);
    }

    pub(super) const fn is_active(&self) -> bool {
        self.due.is_some()
    }

    /// Makes the next delivery the last one.
    pub(super) const fn end(&mut self) {
        self.deliveries_left = 0;
    }

    /// Delivers one round trip of messages, if that is due.
    pub(super) fn poll(
        &mut self,
        world: &mut World,
        host: HostId,
        period: Duration,
    ) -> Result<(), SimError> {
        if self.due.take_if(|due| *due <= world.now()).is_none() {
            return Ok(());
        }
        world.resume_control_inbox(host)?;
        if self.deliveries_left == 0 {
            return world.resume_data_inbox(host);
        }
        world.suspend_control_inbox(host);
        world.resume_data_inbox(host)?;
        world.suspend_data_inbox(host);
        self.deliveries_left -= 1;
        self.due = Some(world.now() + period);
        Ok(())
    }
}
