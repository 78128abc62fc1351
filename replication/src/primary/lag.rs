//! The interface for a caller that limits the cost of lagging replicas.
//!
//! The caller can copy the oldest part of the backlog to a *spool*, such as a file. The backlog
//! then frees that part, and the caller supplies it again when a replica reaches it. A spool begins
//! at the start of the backlog, so the two together have every byte that a replica can need.

use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::{Now, ReplOffset};

use super::Primary;
use crate::event::{CloseReason, PrimaryEvent, ReplicaKey};

/// The position of a replica for which the primary keeps the stream.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReplicaLag {
    /// The connection.
    pub key: ReplicaKey,
    /// The unsent bytes of the stream.
    pub len: u64,
    /// Whether writes may wait for the replica, and it makes progress.
    pub is_awaited: bool,
    /// Whether the replica has yet to receive or load its snapshot.
    pub is_resyncing: bool,
    /// Whether the whole snapshot has been sent.
    pub has_snapshot: bool,
    /// The bytes that were sent before the stream.
    pub snapshot_sent: u64,
    /// The length of the snapshot, if it has been announced.
    pub snapshot_len: Option<u64>,
}

#[doc(hidden)]
impl Primary {
    /// Returns the replicas for which the stream is kept, including the passive ones.
    pub fn lags(&self, now: Now) -> impl Iterator<Item = ReplicaLag> {
        let (end, patience) = (self.offset().0, self.config.writer_patience);
        let may_wait = !patience.is_zero() && !self.following;
        let readers = self.peers.iter().filter(|(_, peer)| peer.reads_stream());
        readers.map(move |(key, peer)| ReplicaLag {
            key: *key,
            len: end.saturating_sub(peer.cursor.0),
            is_awaited: may_wait && peer.paces_writers() && peer.makes_progress(now, patience),
            is_resyncing: !peer.is_online() || peer.is_loading && !peer.legacy_sync,
            has_snapshot: peer.payload_done && peer.queue.is_empty(),
            snapshot_sent: peer.payload_sent,
            snapshot_len: peer.payload_len,
        })
    }

    /// Sets whether writes may wait for a replica that is not passive. By default, they may.
    pub fn set_may_delay_writes(&mut self, key: ReplicaKey, may_delay: bool) {
        if let Some(peer) = self.peers.get_mut(&key) {
            peer.is_unpaced = !may_delay;
        }
    }

    /// Returns `false` for a passive replica, and as set by [`Self::set_may_delay_writes`].
    #[must_use]
    pub fn may_delay_writes(&self, key: ReplicaKey) -> bool {
        (self.peers.get(&key)).is_some_and(|peer| !peer.is_passive && !peer.is_unpaced)
    }

    /// Disconnects the replicas for which writes do not wait, if they keep more than `max` bytes in
    /// the backlog besides the longest command.
    pub fn close_unawaited(&mut self, now: Now, max: u64) {
        let max = max.saturating_add(self.stream.longest());
        if self.backlog().is_some_and(|it| it.len() > max) {
            self.close_lagging(now, |lag| !lag.is_awaited && lag.len > max);
        }
    }

    /// Returns the end of the spool. Returns `None` once the spool is of no more use, because the
    /// replicas have left it behind or the history has changed.
    #[must_use]
    pub const fn spooled(&self) -> Option<ReplOffset> {
        self.stream.spooled
    }

    /// Begins an empty spool, unless one exists.
    pub fn begin_spool(&mut self) {
        self.stream.spooled = self.spooled().or(self.backlog().map(|it| it.start()));
    }

    /// Records that the spool has stored `len` more bytes.
    pub fn extend_spool(&mut self, len: u64) {
        self.stream.spooled = self.spooled().map(|end| end.advance(len));
        self.trim();
    }

    /// Forgets the spool, and disconnects the replicas that still need it.
    pub fn end_spool(&mut self, now: Now) {
        self.stream.spooled = None;
        let kept = self.backlog().map_or(0, |it| it.len());
        self.close_lagging(now, |lag| lag.len > kept);
    }

    /// Returns the replicas that wait for [`Self::supply_spooled`], each with its offset.
    pub fn spool_readers(&self) -> impl Iterator<Item = (ReplicaKey, ReplOffset)> {
        let waiting = self.peers.iter().filter(|(_, peer)| {
            peer.is_online() && peer.unspooled.is_empty() && !self.stream.covers(peer.cursor)
        });
        waiting.map(|(key, peer)| (*key, peer.cursor))
    }

    /// Passes the bytes of the spool at `offset` to a replica that waits for them.
    pub fn supply_spooled(&mut self, key: ReplicaKey, offset: ReplOffset, bytes: Bytes) {
        if let Some(peer) = self.peers.get_mut(&key).filter(|it| it.cursor == offset) {
            peer.unspooled = bytes;
            self.events.push_back(PrimaryEvent::Output(key));
        }
    }

    /// Returns the unsent bytes from [`Self::supply_spooled`].
    #[must_use]
    pub fn supplied_len(&self) -> usize {
        self.peers.values().map(|peer| peer.unspooled.len()).sum()
    }

    fn close_lagging(&mut self, now: Now, is_closed: impl Fn(&ReplicaLag) -> bool) {
        for lag in Vec::from_iter(self.lags(now).filter(is_closed)) {
            self.stats.lag_cuts += 1;
            self.close(lag.key, CloseReason::LagLimit { lag: lag.len });
        }
        self.trim();
    }
}
