//! Ties a planned failover to a version of the cluster record.

use shoal_slots::ReplOffset;

/// A replica's evidence that its primary has paused writes, in a cluster with voters.
///
/// A primary that gives up the failover changes its entry in the record. The evidence therefore holds
/// until that entry is newer than the record which the primary had while it was paused. No clock is
/// involved, so a delayed packet or a different timeout cannot promote a replica that lacks writes.
#[derive(Clone, Debug, Default)]
pub(crate) struct PauseNotice {
    /// The offset in the current packet, if that has the PAUSED flag. The primary's record version
    /// follows in the same packet if it is a heartbeat.
    pub(crate) in_packet: Option<ReplOffset>,
    /// The first offset of this failover, and the latest record version that came with it.
    paused: Option<(ReplOffset, u64)>,
}

impl PauseNotice {
    pub(crate) fn record(&mut self, offset: ReplOffset, version: u64) {
        let (first, latest) = self.paused.get_or_insert((offset, version));
        if *first == offset {
            *latest = version.max(*latest);
        }
    }

    /// Returns the latest version of the record in which the primary is known to be paused.
    pub(crate) fn version(&self) -> Option<u64> {
        self.paused.map(|(_, version)| version)
    }
}
