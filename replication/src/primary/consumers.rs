//! Withholds uncommitted data from consumers.
//!
//! A *consumer* is a replica without a [`SyncIdentity`](crate::SyncIdentity), such as a change
//! capture or a backup. No commit waits for it, and it need not understand markers. Its withheld
//! stream stays in the backlog, under the output buffer limits for replicas.

use alloc::vec::Vec;

use shoal_slots::{Now, ReplOffset};

use super::{Peer, Primary, ReplicaStage, TICK};
use crate::event::{CloseReason, PrimaryEvent, ReplicaKey};

impl Primary {
    /// Sets the offset up to which replicas without a [`SyncIdentity`](crate::SyncIdentity) receive
    /// the stream. A snapshot at a later offset is withheld entirely. `None` removes the limit.
    ///
    /// Returns whether this has released output, which [`PrimaryEvent::Output`] announces.
    pub fn set_consumer_limit(&mut self, limit: Option<ReplOffset>) -> bool {
        if core::mem::replace(&mut self.consumer_limit, limit) == limit {
            return false;
        }
        let before = self.events.len();
        for (key, peer) in &self.peers {
            if peer.sync_identity().is_none() && !self.output(*key).is_empty() {
                self.events.push_back(PrimaryEvent::Output(*key));
            }
        }
        self.events.len() > before
    }

    /// Returns the contiguous part of the stream from `offset` that `peer` may receive.
    pub(super) fn released_stream<'a>(&'a self, peer: &'a Peer, offset: ReplOffset) -> &'a [u8] {
        let skipped = usize::try_from(offset.0 - peer.cursor.0).unwrap_or(usize::MAX);
        let unspooled = peer.unspooled.get(skipped..).filter(|it| !it.is_empty());
        let bytes = unspooled.unwrap_or_else(|| self.stream.read(offset));
        let limits = [self.limit_for(peer), peer.next_insertion()];
        let Some(limit) = limits.into_iter().flatten().min() else {
            return bytes;
        };
        let len = usize::try_from(limit.0.saturating_sub(offset.0)).unwrap_or(usize::MAX);
        bytes.get(..len).unwrap_or(bytes)
    }

    pub(super) fn is_snapshot_withheld(&self, peer: &Peer) -> bool {
        peer.stage == Some(ReplicaStage::Receiving)
            && self
                .limit_for(peer)
                .is_some_and(|limit| limit < peer.cursor)
    }

    /// Disconnects the consumers whose snapshot is still withheld, if a replica of the shard needs
    /// a snapshot too. Only one snapshot runs at a time, at the pace of its slowest receiver, and
    /// the commit may be waiting for that replica.
    pub(super) fn close_blocking_consumers(&mut self, now: Now) {
        let is_resyncing = |peer: &Peer| peer.sync_identity().is_some() && !peer.is_online();
        if !self.attached().any(is_resyncing) {
            return;
        }
        let blocking = self.peers.iter().filter(|(_, peer)| {
            self.is_snapshot_withheld(peer) && now.instant - peer.waiting_since >= TICK
        });
        let keys: Vec<ReplicaKey> = blocking.map(|(key, _)| *key).collect();
        for key in keys {
            self.close(key, CloseReason::SnapshotFailed);
        }
    }

    fn limit_for(&self, peer: &Peer) -> Option<ReplOffset> {
        self.consumer_limit
            .filter(|_| peer.sync_identity().is_none())
    }
}
