//! The reports of changed keys, for blocked, watching and tracking clients.

use shoal_slots::UnixMillis;

use super::Keyspace;
use crate::blocking::Awaited;
use crate::signals::{Interest, KeyName};
use crate::tracking::{TrackingClients, TrackingStats};

impl Keyspace {
    /// Registers an interest in `key`, so that its changes are reported. Registrations are counted;
    /// each needs a matching call of [`Keyspace::unregister_interest`].
    pub fn register_interest(&mut self, db: usize, key: &[u8], interest: Interest) {
        self.signals.register_interest(db, key, interest);
    }

    /// Removes one registration made by [`Keyspace::register_interest`].
    pub fn unregister_interest(&mut self, db: usize, key: &[u8], interest: Interest) {
        self.signals.unregister_interest(db, key, interest);
    }

    /// Returns the time at which to call [`Keyspace::mark_due_keys_ready`] next. The time may be in
    /// the past, and any command can change it.
    #[inline]
    #[must_use]
    pub fn next_ready_time(&self) -> Option<UnixMillis> {
        self.signals.next_ready_time()
    }

    /// Queues the keys that have become ready through the passage of time, for
    /// [`Keyspace::next_ready`]. These are the streams in which a client that is blocked in
    /// `XREADGROUP CLAIM` may now find an idle entry.
    pub fn mark_due_keys_ready(&mut self, now: UnixMillis) {
        self.signals.mark_due_keys_ready(now);
    }

    /// Returns `true` if any key is blocked on, watched, tracked or being migrated.
    #[inline]
    #[must_use]
    pub fn has_interests(&self) -> bool {
        !self.signals.is_idle()
    }

    /// Returns `true` if [`Keyspace::next_ready`] would return a key.
    #[inline]
    #[must_use]
    pub fn has_ready(&self) -> bool {
        self.signals.has_ready()
    }

    /// Dequeues the oldest key that may have new data for the clients that are blocked on it. A
    /// later change can queue the key again.
    pub fn next_ready(&mut self) -> Option<KeyName> {
        self.signals.next_ready()
    }

    /// Returns the watched and tracked keys that were modified since the last call, possibly with
    /// duplicates.
    ///
    /// Call this after every command. Set `changed` if the command changed data. If `changed` is
    /// false, keys that the command merely accessed for writing are left out.
    pub fn take_touched(&mut self, changed: bool) -> Vec<KeyName> {
        debug_assert!(self.signals.mirrors(self.hasher(), self.tables.hidden()));
        self.signals.take_touched(changed)
    }

    /// Returns `true` if `key` holds a value of the type `awaited`. The caller uses this to decide
    /// whether to retry a blocked command.
    ///
    /// An expired key counts as present. The retried command then deletes the key and propagates
    /// the deletion.
    #[must_use]
    pub fn holds(&self, db: usize, key: &[u8], awaited: Awaited) -> bool {
        self.tables.get(db, key).and_then(Awaited::of) == Some(awaited)
    }
}

#[doc(hidden)]
impl Keyspace {
    /// Sets whether changes of all keys are reported, as `CLIENT TRACKING` with `BCAST` requires.
    pub fn set_report_all_changes(&mut self, on: bool) {
        self.signals.set_report_all_changes(on);
    }

    /// Sets whether keys are being migrated to another server. During a migration, the keyspace
    /// reports every change of a key or its metadata, so that the caller can forward the change to
    /// that server.
    pub fn set_migrating(&mut self, on: bool) {
        self.signals.set_migrating(on);
    }

    /// Returns `true` if a database was flushed since the last call.
    #[inline]
    pub fn take_flushed(&mut self) -> bool {
        self.signals.take_flushed()
    }

    /// Returns the streams whose consumer groups have changed since the last call. Such changes are
    /// recorded only while keys are being migrated.
    ///
    /// Call this after every command. Set `changed` if the command changed data. If `changed` is
    /// false, the result is empty.
    pub fn take_metadata_touched(&mut self, changed: bool) -> Vec<KeyName> {
        self.signals.take_metadata_touched(changed)
    }

    /// Moves the registrations of blocked, watching and tracking clients from `old` to this
    /// keyspace, which replaces `old`. All keys are reported as modified.
    pub fn inherit_signals(&mut self, old: &mut Self) {
        old.tables.signal_flush(&mut old.signals, None);
        self.signals.inherit(&mut old.signals);
        self.signals
            .signal_waiting(|_, _| true, |db, key| self.tables.get(db, key));
    }

    /// Records that the client with the ID `client` has cached `key`. [`Self::take_touched`] then
    /// reports changes of the key.
    ///
    /// ```
    /// use shoal_keyspace::{Keyspace, KeyspaceConfig};
    ///
    /// let mut keyspace = Keyspace::new(KeyspaceConfig::standalone(1), 0);
    /// keyspace.track_key(0, b"session:1", 42);
    /// assert_eq!(keyspace.tracking_stats().keys, 1);
    /// // When the key changes, each client that has cached it is returned once.
    /// let clients = keyspace.untrack_key(0, b"session:1");
    /// assert!(clients.iter().eq([42]));
    /// assert!(keyspace.untrack_key(0, b"session:1").is_empty());
    /// ```
    pub fn track_key(&mut self, db: usize, key: &[u8], client: u64) {
        self.signals
            .tracking
            .track(db, key, client, self.tables.hasher());
    }

    /// Stops tracking `key`, and returns the clients that had cached it.
    pub fn untrack_key(&mut self, db: usize, key: &[u8]) -> TrackingClients {
        self.signals
            .tracking
            .untrack(self.tables.hasher().hash(key), db, key)
    }

    /// Clears the tracking table. Its memory goes to the [lazy-free queue](Self::lazy_free_queue).
    pub fn clear_tracking(&mut self) {
        self.signals.tracking.clear(self.tables.for_maintenance().1);
    }

    /// Scans about `budget` buckets of the tracking table and removes the clients for which
    /// `is_connected` returns `false`. Returns `true` if the scan is incomplete.
    pub fn untrack_disconnected_clients(
        &mut self,
        budget: usize,
        is_connected: impl Fn(u64) -> bool,
    ) -> bool {
        self.signals
            .tracking
            .remove_disconnected(budget, is_connected)
    }

    /// Returns the tracked keys for whose database and name `filter` returns `true`, whether or not
    /// they exist.
    pub fn tracked_keys(&self, filter: impl Fn(usize, &[u8]) -> bool) -> Vec<KeyName> {
        self.signals.tracking.names(filter)
    }

    /// Returns a tracked key. Successive calls cycle through all tracked keys.
    pub fn next_tracked_key(&mut self) -> Option<KeyName> {
        self.signals.tracking.next()
    }

    /// Returns an estimate of the memory of the tracking table, in bytes.
    #[inline]
    #[must_use]
    pub fn tracking_memory(&self) -> usize {
        self.signals.tracking.memory()
    }

    /// Returns the bytes that the currently tracked keys can need while their table is resized.
    #[inline]
    #[must_use]
    pub fn tracking_memory_bound(&self) -> usize {
        self.signals.tracking.memory_bound()
    }

    /// Shrinks the tracking table if it exceeds [`Self::tracking_memory_bound`].
    pub fn shrink_tracking(&mut self) {
        self.signals.tracking.shrink(self.tables.hasher());
    }

    /// Returns the size of the tracking table.
    #[must_use]
    pub const fn tracking_stats(&self) -> TrackingStats {
        self.signals.tracking.stats()
    }
}
