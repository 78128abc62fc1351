//! The replica's side of synchronous replication: its identity, and prompt acknowledgments.

use shoal_slots::{Epoch, Now, ReplOffset, ShardId};

use super::{Phase, Replica};
use crate::event::DisconnectReason;
use crate::sync::SyncIdentity;

#[derive(Debug, Default)]
pub(super) struct SyncLink {
    pub(super) identity: Option<SyncIdentity>,
    /// The greatest offset that may be acknowledged.
    pub(super) ack_limit: Option<ReplOffset>,
    /// The last offset that was acknowledged on this connection.
    pub(super) acked: Option<ReplOffset>,
}

impl SyncLink {
    /// Returns the offset to acknowledge after `applied` was applied.
    pub(super) fn limit(&self, applied: ReplOffset) -> ReplOffset {
        self.ack_limit.map_or(applied, |limit| limit.min(applied))
    }
}

impl Replica {
    /// Returns the identity that the handshake announces.
    #[must_use]
    pub const fn sync_identity(&self) -> Option<SyncIdentity> {
        self.sync.identity
    }

    /// Sets the identity that the handshake announces, or `None` for asynchronous replication. A
    /// change replaces the connection at once, and aborts a full resync.
    pub fn set_sync_identity(&mut self, now: Now, identity: Option<SyncIdentity>) {
        if core::mem::replace(&mut self.sync.identity, identity) == identity {
            return;
        }
        match &mut self.phase {
            Phase::Stopped | Phase::Connecting => return,
            Phase::Waiting(_) => {}
            // The driver must abort the load, which it does only for a `Disconnect` event.
            Phase::Loading { connected, .. } => {
                *connected = true;
                self.disconnect(now, Some(DisconnectReason::Stopped));
            }
            _ => self.disconnect(now, Some(DisconnectReason::Stopped)),
        }
        if matches!(self.phase, Phase::Waiting(_)) {
            self.phase = Phase::Waiting(now.instant);
        }
    }

    /// Sets the greatest offset that `REPLCONF ACK` may report, for example the offset up to which the
    /// AOF is synced. `None` removes the limit. A full resync lowers a limit to zero.
    pub const fn set_ack_limit(&mut self, limit: Option<ReplOffset>) {
        self.sync.ack_limit = limit;
    }

    /// Sends `REPLCONF ACK` unless the primary already knows the offset. With synchronous replication,
    /// call this after each batch of commands and after raising the limit.
    pub fn acknowledge_progress(&mut self) {
        let offset = self.sync.limit(self.offset());
        if matches!(self.phase, Phase::Streaming) && self.sync.acked != Some(offset) {
            self.acknowledge();
        }
    }

    /// Returns the commit offset that the primary has announced since the last full resync, if any.
    #[must_use]
    pub const fn committed(&self) -> Option<ReplOffset> {
        self.stream.committed
    }

    /// Returns the shard and the primary epoch whose start this replica has last applied, since the
    /// last full resync.
    #[doc(hidden)]
    #[must_use]
    pub const fn applied_epoch(&self) -> Option<(ShardId, Epoch)> {
        self.stream.epoch
    }

    /// Returns whether the primary's last marker has released its read lease.
    #[must_use]
    pub const fn is_lease_released(&self) -> bool {
        self.stream.is_lease_released
    }

    /// Returns the offset that must be committed before a client may see the current data.
    #[must_use]
    pub const fn last_write(&self) -> ReplOffset {
        self.stream.write_end
    }
}
