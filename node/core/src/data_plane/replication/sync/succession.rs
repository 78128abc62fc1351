//! Lets the other members of the sync set take over from a primary that has crashed.
//!
//! With `appendfsync always`, such a primary keeps its incarnation and could simply be promoted again.
//! Another member is the better choice. Its copy does not depend on a disk that may have caused the
//! crash, and it has the replication ID that spares the remaining replicas a full resync.

use core::time::Duration;

use shoal_replication::{SyncNode, SyncRequest};
use shoal_slots::Instant;

#[derive(Debug, Default)]
pub(super) struct Succession {
    /// Whether this node has restarted after a crash, and has neither led nor followed since.
    pub(super) has_crashed: bool,
    /// The time since which this primary's entry is vacant.
    vacant_since: Option<Instant>,
    /// The revision for which this primary has asked to return.
    reclaimed: Option<u64>,
}

impl Succession {
    /// Returns the next request of a primary that awaits a promotion. It asks for its own promotion
    /// only if no other member has been promoted within `wait`.
    pub(super) fn poll_request(
        &mut self,
        node: &mut SyncNode,
        now: Instant,
        wait: Duration,
    ) -> Option<(u64, SyncRequest)> {
        let request = node.poll_request();
        let shard = node.shard();
        self.vacant_since = shard.is_vacant.then(|| self.vacant_since.unwrap_or(now));
        match request {
            Some((revision, SyncRequest::Reelect(_)))
                if (self.has_crashed || shard.is_inherited) && shard.members.len() > 1 =>
            {
                Some((revision, SyncRequest::Resign))
            }
            None if node.is_member()
                && self
                    .vacant_since
                    .is_some_and(|since| now.since(since) >= wait) =>
            {
                let is_new = self.reclaimed.replace(shard.revision) != Some(shard.revision);
                is_new.then(|| (shard.revision, SyncRequest::Reelect(node.incarnation())))
            }
            other => other,
        }
    }
}
