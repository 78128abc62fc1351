//! Reading the primary's stream in batches, which is optional for a driver.

use core::time::Duration;

use shoal_slots::Now;

use crate::data_plane::DataPlane;
use crate::data_plane::clients::pubsub::Topic;
use crate::data_plane::replication::batching::INTERVAL;

impl DataPlane {
    /// Returns the time for which the driver may leave further input from the primary in the
    /// socket, to save wake-ups, or `None` if it should read that input as it arrives. A driver that
    /// uses this calls it after each read, even an empty one.
    ///
    /// Before any other input or timeout, such a driver must pass in what the socket holds, and
    /// call [`Self::end_link_batching`]. Otherwise a promotion could discard received writes.
    #[doc(hidden)]
    pub fn update_link_batching(&mut self, now: Now) -> Option<Duration> {
        let is_observed = self.is_stream_observed();
        let upstream = self.replication.upstream.as_mut()?;
        upstream
            .update_batching(now.instant, is_observed)
            .then_some(INTERVAL)
    }

    /// Reports that the driver reads from the primary without delay, because it has other work. See
    /// [`Self::update_link_batching`].
    #[inline]
    #[doc(hidden)]
    pub fn end_link_batching(&mut self) {
        if let Some(upstream) = &mut self.replication.upstream {
            upstream.batching.end();
        }
    }

    /// Returns whether a commit, a client, another replica or a sync of the AOF may be waiting for
    /// the primary's next command.
    fn is_stream_observed(&self) -> bool {
        let has_subscribers = |topic| !self.registry.pubsub.listeners(topic).is_empty();
        self.replication.sync.is_some()
            || self.replication.primary.count_attached() > 0
            || self.persistence.aof.holds_output()
            || self.gate.is_closed()
            || self.keyspace.has_interests()
            || !self.registry.monitors.is_empty()
            || [Topic::Channel, Topic::Pattern, Topic::Shard]
                .into_iter()
                .any(has_subscribers)
    }
}
