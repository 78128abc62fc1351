//! The background work: expiry, eviction, defragmentation and lazy freeing.

use shoal_slots::{SlotSet, UnixMillis};

use super::Keyspace;
use crate::access::{Access, Location, is_expired};
use crate::database::Database;
use crate::defrag::{DefragCursor, DefragHint, DefragStats, Mover};
use crate::effects::Effects;
use crate::entry::Entry;
use crate::events::EventClass;
use crate::eviction::{Eviction, EvictionPolicy};
use crate::expiry::{CycleReport, ExpiredKeys};
use crate::field_expiry::FieldCycleReport;
use crate::key_counts::KeyFilter;
use crate::lazy_free::LazyFreeQueue;
use crate::usage;

impl Keyspace {
    /// Sets whether this node is a replica. A replica does not expire keys on its own; it receives
    /// the deletions from its primary.
    pub const fn set_replica(&mut self, replica: bool) {
        self.expirer.set_replica(replica);
    }

    /// Returns `true` if this node is a replica.
    #[inline]
    #[must_use]
    pub const fn is_replica(&self) -> bool {
        self.expirer.is_replica()
    }

    /// Sets how the following commands treat expired keys.
    #[inline]
    pub const fn set_expired_keys(&mut self, expired_keys: ExpiredKeys) {
        self.expirer.set_expired_keys(expired_keys);
    }

    #[inline]
    pub(crate) const fn expired_keys(&self) -> ExpiredKeys {
        self.expirer.expired_keys()
    }

    /// Deletes expired keys, resuming a scan over all databases. Does nothing on a replica, and
    /// skips hidden slots.
    ///
    /// One unit of `budget` pays for checking one key with a TTL or for one step of the scan. Keys
    /// without a TTL are skipped, so the cost of a full pass does not depend on their number.
    ///
    /// If `effects` is enabled, the deleted keys are added to `effects.expired`.
    pub fn expire_cycle(
        &mut self,
        now: UnixMillis,
        budget: usize,
        effects: &mut Effects,
    ) -> CycleReport {
        let report =
            self.expirer
                .expire_keys(&mut self.tables, &mut self.signals, now, budget, effects);
        self.stats.expired += report.expired as u64;
        report
    }

    /// Returns `true` if `key` has an expiry time, even one in the past.
    #[must_use]
    pub fn has_expiry(&self, db: usize, key: &[u8]) -> bool {
        self.tables.get(db, key).is_some_and(Entry::has_expiry)
    }

    /// Deletes `key` if it has expired, even on a replica.
    ///
    /// Returns `Some(true)` if the key was deleted, and `Some(false)` if it has not expired yet or
    /// is hidden. Returns `None` if the key does not exist or has no TTL.
    pub fn expire_key(
        &mut self,
        db: usize,
        key: &[u8],
        now: UnixMillis,
        effects: &mut Effects,
    ) -> Option<bool> {
        let location = self.locate(Access::plain(db, now), key);
        let entry = self.entry(location).filter(|entry| entry.has_expiry())?;
        let expired = is_expired(entry, now) && !self.is_hidden_in(db, key);
        if expired {
            self.delete_expired(location, key, effects);
        }
        Some(expired)
    }

    /// Returns the average TTL in a database, in milliseconds, as estimated by the expiry cycle.
    #[must_use]
    pub fn average_ttl(&self, db: usize) -> i64 {
        self.tables
            .databases()
            .get(db)
            .filter(|_| self.visible_expiring(db) > 0)
            .map_or(0, Database::average_ttl)
    }

    /// Returns the number of hashes with field TTLs in a database.
    #[must_use]
    pub fn hashes_with_field_ttls(&self, db: usize) -> usize {
        self.tables
            .databases()
            .get(db)
            .map_or(0, |db| db.count(KeyFilter::FieldTtls))
    }

    /// Returns `true` if any hash in any database has a field with a TTL.
    #[must_use]
    pub fn has_field_ttls(&self) -> bool {
        (0..self.tables.databases().len()).any(|db| self.hashes_with_field_ttls(db) > 0)
    }

    /// Removes expired hash fields. Each call continues an incremental scan over all hashes with
    /// field TTLs, and does about `budget` units of work.
    ///
    /// The caller must propagate the deletions in `effects` to replicas and the AOF, in the
    /// database given by [`FieldCycleReport::db`].
    ///
    /// Does nothing on a replica, which receives the deletions from its primary. Skips hidden
    /// slots.
    pub fn expire_fields(
        &mut self,
        now: UnixMillis,
        budget: usize,
        effects: &mut Effects,
    ) -> FieldCycleReport {
        let (tables, signals) = (&mut self.tables, &mut self.signals);
        let report =
            self.expirer
                .expire_fields(tables, signals, &self.options, now, budget, effects);
        self.stats.expired_fields += report.expired as u64;
        report
    }

    /// Evicts one key according to `maxmemory-policy`. The caller must propagate the deletion.
    pub fn evict(&mut self, now: UnixMillis, effects: &mut Effects) -> Eviction {
        self.evict_except(now, effects, |_| false)
    }

    /// Returns a function that hashes any bytes with the seed of the keys.
    #[doc(hidden)]
    #[inline]
    pub fn hash_function(&self) -> impl Fn(&[u8]) -> u64 + use<> {
        let hasher = self.hasher().clone();
        move |bytes| hasher.hash(bytes)
    }

    /// Like [`Self::evict`], but passes over the keys for which `is_spared` returns `true`.
    #[doc(hidden)]
    pub fn evict_except(
        &mut self,
        now: UnixMillis,
        effects: &mut Effects,
        is_spared: impl Fn(&[u8]) -> bool,
    ) -> Eviction {
        let (tables, options) = (&self.tables, &self.options);
        match self
            .evictor
            .choose(tables, options, &mut self.rng, now, &is_spared)
        {
            Ok(location) => self.evict_at(location, effects),
            Err(outcome) => outcome,
        }
    }

    /// Evicts `key` if it takes more than `bytes` bytes and `maxmemory-policy` covers it. Ignores
    /// exempt and hidden slots, which a [`Store`](crate::Store) does not have.
    pub(crate) fn evict_if_larger(
        &mut self,
        db: usize,
        key: &[u8],
        bytes: usize,
        now: UnixMillis,
        effects: &mut Effects,
    ) {
        let location = self.locate(Access::plain(db, now), key);
        let entry = self.entry(location);
        if entry.is_some_and(|entry| entry.memory() > bytes && self.options.policy.covers(entry)) {
            self.evict_at(location, effects);
        }
    }

    fn evict_at(&mut self, location: Location, effects: &mut Effects) -> Eviction {
        let Some(key) = self.entry(location).map(|entry| entry.key().to_vec()) else {
            return Eviction::Searching;
        };
        let db = location.db;
        self.tables.expel(&mut self.signals, location, &key);
        self.stats.evicted += 1;
        effects.event(EventClass::EVICTED, "evicted", db, &key);
        Eviction::Evicted { db, key }
    }

    /// Sets `maxmemory-policy`. A change to or from LFU visits every key to reset its clock,
    /// because an access time would be misread as a frequency, and vice versa.
    pub(crate) fn set_policy(&mut self, policy: EvictionPolicy, now: UnixMillis) {
        let old = core::mem::replace(&mut self.options.policy, policy);
        if old.is_lfu() != policy.is_lfu() {
            for entry in self.tables.databases().iter().flat_map(Database::entries) {
                usage::init_clock(entry, &self.options, now);
            }
        }
    }

    /// Continues the defragmentation pass at `cursor`, and moves the allocations that `hint`
    /// selects. Returns `true` if the pass is unfinished.
    ///
    /// One unit of `budget` pays for visiting one key or element, checking one allocation, or
    /// copying 1 KiB. A call may exceed the budget by the cost of 256 allocations. No command can
    /// observe a move, and the memory usage does not change. [`Self::defrag_stats`] counts the
    /// work.
    pub fn defragment(
        &mut self,
        cursor: &mut DefragCursor,
        budget: usize,
        hint: &mut dyn DefragHint,
    ) -> bool {
        let mut mover = Mover::new(hint, budget, &mut self.defrag_stats);
        let (databases, _) = self.tables.for_maintenance();
        cursor.advance(databases, &mut mover)
    }

    /// Returns the counters of [`Self::defragment`].
    #[must_use]
    pub const fn defrag_stats(&self) -> DefragStats {
        self.defrag_stats
    }

    /// Defragments about `budget` bytes of hash table memory, if the tables have grown or shrunk.
    /// Call this periodically. The old memory goes to the [lazy-free queue](Self::lazy_free_queue).
    pub fn compact(&mut self, budget: usize) {
        let (databases, queue) = self.tables.for_maintenance();
        databases.compact(budget, queue);
    }

    /// Frees about `budget` removed keys or elements. Returns `true` if more remain. Call this once
    /// per event-loop iteration until it returns `false`.
    pub fn free_some(&mut self, budget: usize) -> bool {
        self.lazy_free_queue_mut().free_some(budget)
    }

    /// Returns the lazy-free queue.
    #[inline]
    #[must_use]
    pub const fn lazy_free_queue(&self) -> &LazyFreeQueue {
        self.tables.lazy_free_queue()
    }

    /// Returns the lazy-free queue, whose contents can be [taken](LazyFreeQueue::take) and dropped
    /// on another thread.
    pub const fn lazy_free_queue_mut(&mut self) -> &mut LazyFreeQueue {
        self.tables.for_maintenance().1
    }

    /// Excludes the keys of `slots` from [`Keyspace::evict`], replacing the previous set. Has no
    /// effect outside of cluster mode. [Hidden](Self::set_hidden_slots) slots are always excluded.
    pub fn exempt_from_eviction(&mut self, slots: SlotSet) {
        if self.is_cluster() {
            self.evictor.set_exempt(slots, self.tables.hidden());
        }
    }
}
