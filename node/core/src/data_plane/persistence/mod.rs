//! Persistence: the AOF, snapshots, loading, and the final save before a shutdown.

pub(crate) mod aof;
pub(crate) mod files;
pub(crate) mod loading;
pub(crate) mod lost_data;
pub(crate) mod position;
pub(crate) mod shutdown;
pub(crate) mod snapshots;

use super::DataPlane;
use super::clients::blocking::Unblocker;
use aof::AofContext;

impl DataPlane {
    /// Writes the AOF buffer and updates the clients that wait for an fsync. Runs at the end of
    /// every call that the I/O driver makes into the data plane.
    #[inline]
    pub(crate) fn flush_aof(&mut self) {
        self.record_position(false);
        if self.aof.wants_flush() {
            let context = AofContext::new(&self.snapshots, self.is_replica());
            self.aof.flush(context, &mut self.outbox);
            if self.outbox.has_followups() {
                self.follow_up();
            }
        }
        if let Some(upstream) = &mut self.upstream {
            let synced = self.aof.synced_offset(upstream.offset());
            upstream.link.set_fsynced(synced);
        } else if self.sync.is_some() {
            // Record the offset that the next fsync will cover, because the commit waits for it.
            self.aof.synced_offset(self.primary.offset());
        }
        if self.aof.take_sync_progress() {
            Unblocker::of(self).poll_waits();
        }
    }
}
