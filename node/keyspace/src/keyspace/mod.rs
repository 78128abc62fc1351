//! The keyspace, and the single-key operations from which all commands are built.

mod audit;
pub(crate) mod inspect;
pub(crate) mod migrate;
pub(crate) mod migrate_chunks;
pub(crate) mod prefetch;
pub(crate) mod reload;

use bytes::Bytes;
use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_slots::{SLOT_COUNT, Slot, SlotSet, UnixMillis};

use crate::access::{Access, Location, is_expired};
use crate::database::Database;
use crate::databases::Databases;
use crate::defrag::DefragStats;
use crate::effects::Effects;
use crate::encodings::string::{SharedInput, SharedReply};
use crate::entry::Entry;
use crate::events::EventClass;
use crate::expiry::ExpiredKeys;
use crate::hashing::KeyHasher;
use crate::hidden::ExcludedSlots;
use crate::key_counts::KeyFilter;
use crate::lazy_free::LazyFreeQueue;
use crate::options::Options;
use crate::rdb::{IncrementalDump, IncrementalRestore};
use crate::signals::Signals;
use crate::table::{END, Table, reverse_cursor_bits};

/// The configuration of a [`Keyspace`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeyspaceConfig {
    /// Whether each database has one table per slot instead of a single table.
    pub cluster: bool,
    /// Number of databases.
    pub databases: u16,
    /// The options that can also be changed at run time.
    pub options: Options,
    /// The seed of the hash function, which determines the iteration order. With `None`, the seed
    /// that is passed to [`Keyspace::new`] is used.
    pub hash_seed: Option<u64>,
}

impl KeyspaceConfig {
    /// Returns the configuration for a cluster node.
    #[must_use]
    pub fn cluster() -> Self {
        Self {
            cluster: true,
            databases: 1,
            options: Options::default(),
            hash_seed: None,
        }
    }

    /// Returns the configuration for a standalone server.
    #[must_use]
    pub fn standalone(databases: u16) -> Self {
        Self {
            cluster: false,
            databases,
            options: Options::default(),
            hash_seed: None,
        }
    }

    /// Returns the bytes that [`Keyspace::new`] allocates for empty tables.
    #[must_use]
    pub fn table_memory(&self) -> u64 {
        (self.tables() * size_of::<Table>()) as u64 * u64::from(self.databases.max(1))
    }

    /// Returns the number of hash tables in each database: one per slot in cluster mode, and
    /// otherwise one.
    fn tables(&self) -> usize {
        if self.cluster {
            usize::from(SLOT_COUNT)
        } else {
            1
        }
    }
}

/// Counters for `INFO`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct KeyspaceStats {
    /// Reads that found their key.
    pub hits: u64,
    /// Reads that did not find their key.
    pub misses: u64,
    /// Keys deleted because they had expired.
    pub expired: u64,
    /// Keys evicted because of the memory limit.
    pub evicted: u64,
    /// Hash fields deleted because they had expired.
    pub expired_fields: u64,
}

/// All keys of a node.
///
/// ```
/// use shoal_keyspace::{Keyspace, KeyspaceConfig, Slot, Store, UnixMillis};
///
/// let (mut store, now) = (Store::with_config(KeyspaceConfig::cluster(), 42), UnixMillis(0));
/// store.call(now, &["SET", "foo", "1"]).unwrap();
///
/// let keyspace: &Keyspace = store.keyspace();
/// assert!(keyspace.contains(0, b"foo", now));
/// assert_eq!(keyspace.count_keys_in_slot(Slot::of_key(b"foo")), 1);
/// ```
#[derive(Debug)]
pub struct Keyspace {
    pub(crate) databases: Databases,
    pub(crate) cluster: bool,
    pub(crate) hasher: KeyHasher,
    pub(crate) rng: Pcg64Mcg,
    pub(crate) options: Options,
    pub(crate) stats: KeyspaceStats,
    pub(crate) lazy_free_queue: LazyFreeQueue,
    pub(crate) replica: bool,
    pub(crate) expired_keys: ExpiredKeys,
    /// Whether accesses leave the LRU or LFU clock unchanged (`CLIENT NO-TOUCH`).
    pub(crate) no_touch: bool,
    /// Reusable buffer for modifying collections that are stored inside their entries.
    pub(crate) scratch: Vec<u8>,
    /// Large input buffers of the current command. A string value can keep a reference to one of
    /// them instead of copying its bytes.
    pub(crate) shared_input: SharedInput,
    pub(crate) shared_reply: SharedReply,
    /// The value for the next `RESTORE`, if it was deserialized incrementally before the command
    /// runs.
    pub(crate) prepared_restore: Option<IncrementalRestore>,
    /// The payload for the next `DUMP`, if it was serialized incrementally before the command runs.
    pub(crate) prepared_dump: Option<Box<IncrementalDump>>,
    pub(crate) cycle: crate::expiry::CyclePosition,
    pub(crate) field_cycle: crate::field_expiry::FieldCycle,
    /// The keys that clients are blocked on, `WATCH` or cache (`CLIENT TRACKING`). Also queues
    /// changes to those keys until they are reported.
    pub(crate) signals: Signals,
    pub(crate) evictor: crate::eviction::Evictor,
    /// The slots that [`Keyspace::set_hidden_slots`] has hidden.
    pub(crate) hidden: ExcludedSlots,
    pub(crate) defrag_stats: DefragStats,
}

impl Keyspace {
    /// Creates an empty keyspace. `seed` determines the iteration order and all random choices.
    #[must_use]
    pub fn new(config: KeyspaceConfig, seed: u64) -> Self {
        let tables = config.tables();
        Self {
            databases: Databases::new(config.databases.max(1), tables),
            cluster: config.cluster,
            hasher: KeyHasher::new(config.hash_seed.unwrap_or(seed)),
            rng: Pcg64Mcg::seed_from_u64(seed),
            options: config.options,
            stats: KeyspaceStats::default(),
            lazy_free_queue: LazyFreeQueue::default(),
            replica: false,
            expired_keys: ExpiredKeys::ByRole,
            no_touch: false,
            scratch: Vec::new(),
            shared_input: SharedInput::default(),
            shared_reply: SharedReply::default(),
            prepared_restore: None,
            prepared_dump: None,
            cycle: crate::expiry::CyclePosition::default(),
            field_cycle: crate::field_expiry::FieldCycle::default(),
            signals: Signals::default(),
            evictor: crate::eviction::Evictor::default(),
            hidden: ExcludedSlots::default(),
            defrag_stats: DefragStats::default(),
        }
    }

    /// Returns the options that `CONFIG SET` may change.
    #[must_use]
    pub const fn options(&self) -> &Options {
        &self.options
    }

    /// Returns a mutable reference to the options.
    pub const fn options_mut(&mut self) -> &mut Options {
        &mut self.options
    }

    /// Sets whether this node is a replica. A replica does not expire keys on its own; it receives
    /// the deletions from its primary.
    pub const fn set_replica(&mut self, replica: bool) {
        self.replica = replica;
    }

    /// Lets the next commands store a large string by referencing `input` instead of copying from
    /// it. `input` is the buffer that holds the commands' arguments. Pass `None` to release the
    /// buffer.
    ///
    /// A stored string keeps the whole buffer alive, so the copy is avoided only if the string
    /// makes up nearly all of the buffer. Sharing is worthwhile only for buffers of several
    /// megabytes.
    pub fn share_input(&mut self, input: Option<Bytes>) {
        self.shared_input.set(input);
    }

    /// Lets the next commands store large `arguments` without copying them. Use this in addition to
    /// [`Self::share_input`] for arguments that have their own allocations.
    pub fn share_arguments(&mut self, arguments: impl Iterator<Item = Bytes>) {
        self.shared_input.add(arguments);
    }

    /// Returns `true` if this node is a replica.
    #[must_use]
    pub const fn is_replica(&self) -> bool {
        self.replica
    }

    /// Returns the counters for `INFO`.
    #[must_use]
    pub const fn stats(&self) -> KeyspaceStats {
        self.stats
    }

    /// Resets the counters (`CONFIG RESETSTAT`).
    pub fn reset_stats(&mut self) {
        self.stats = KeyspaceStats::default();
        self.defrag_stats = DefragStats::default();
        self.lazy_free_queue.reset_freed();
    }

    /// Returns `true` in cluster mode, in which each slot has its own table.
    #[must_use]
    pub const fn is_cluster(&self) -> bool {
        self.cluster
    }

    /// Returns the number of databases.
    #[must_use]
    pub fn database_count(&self) -> usize {
        self.databases.len()
    }

    /// Returns the number of keys in a database, including expired keys that are not yet deleted.
    #[must_use]
    pub fn db_size(&self, db: usize) -> usize {
        self.databases.get(db).map_or(0, Database::len)
    }

    /// Returns the number of keys with a TTL in a database.
    #[must_use]
    pub fn expiring(&self, db: usize) -> usize {
        self.databases.get(db).map_or(0, Database::expiring)
    }

    /// Returns the number of keys in all databases.
    #[must_use]
    pub fn total_keys(&self) -> usize {
        self.databases.iter().map(Database::len).sum()
    }

    /// Returns the memory usage of all databases, in bytes as requested from the allocator.
    #[must_use]
    pub fn memory_used(&self) -> usize {
        self.databases.iter().map(Database::memory).sum()
    }

    /// Returns the memory usage of a database's tables in bytes, excluding keys and values.
    #[must_use]
    pub fn table_memory(&self, db: usize) -> usize {
        self.databases.get(db).map_or(0, Database::overhead)
    }

    /// Returns the memory usage of a key in bytes, including its value and its share of the table.
    pub(crate) fn memory_of(&self, access: Access, key: &[u8]) -> Option<usize> {
        let location = self.locate(access, key);
        let table = self.databases.get(location.db)?.table(location.table)?;
        Some(self.entry(location)?.memory() + table.bytes() / table.len().max(1))
    }

    /// Returns `true` if `key` exists and has not expired. Has no side effects, even on statistics.
    #[must_use]
    pub fn contains(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        let location = self.locate(Access::plain(db, now), key);
        self.entry(location)
            .is_some_and(|entry| !is_expired(entry, now))
    }

    /// Returns the number of keys of a slot in all databases (cluster mode).
    #[must_use]
    pub fn count_keys_in_slot(&self, slot: Slot) -> usize {
        let databases = 0..self.databases.len();
        databases.map(|db| self.count_keys_of(db, slot)).sum()
    }

    /// Returns the number of keys of a slot in one database (cluster mode).
    #[must_use]
    pub fn count_keys_of(&self, db: usize, slot: Slot) -> usize {
        let database = self.databases.get(db).filter(|_| self.cluster);
        let table = database.and_then(|db| db.table(slot.index()));
        table.map_or(0, crate::table::Table::len)
    }

    /// Returns up to `max` keys of a slot in one database (cluster mode).
    #[must_use]
    pub fn keys_of(&self, db: usize, slot: Slot, max: usize) -> Vec<Vec<u8>> {
        match self.databases.get(db) {
            Some(db) if self.cluster => db.keys_in(slot, max),
            _ => Vec::new(),
        }
    }

    /// Scans a slot of one database (cluster mode), and calls `f` with a few keys and their
    /// type names. Start with `position` 0. Returns the next position, or `None` at the end.
    /// A [hidden](Self::set_hidden_slots) slot appears empty.
    pub fn scan_slot(
        &self,
        db: usize,
        slot: Slot,
        position: u64,
        now: UnixMillis,
        f: &mut dyn FnMut(&[u8], &'static str),
    ) -> Option<u64> {
        let database = self.visible(db).filter(|_| self.cluster)?;
        let table = database.table(slot.index())?;
        let next = table.scan(reverse_cursor_bits(position), &mut |entry| {
            if !is_expired(entry, now) {
                f(entry.key(), entry.kind().name());
            }
        });
        (next < END).then(|| reverse_cursor_bits(next))
    }

    /// Removes all keys of `slots` (cluster mode) in constant time per slot, and returns the number
    /// of keys. [`Keyspace::free_some`] frees their memory.
    pub fn drop_slots(&mut self, slots: impl IntoIterator<Item = Slot>) -> usize {
        let slots: SlotSet = slots.into_iter().collect();
        self.signal_all(|_, key| slots.contains(Slot::of_key(key)));
        if !self.cluster {
            return 0;
        }
        let mut dropped = 0;
        for db in 0..self.databases.len() {
            for slot in slots.iter() {
                let (databases, lazy_free_queue) = (&mut self.databases, &mut self.lazy_free_queue);
                dropped += databases.detach(db, slot.index(), lazy_free_queue);
            }
        }
        dropped
    }

    /// Deletes up to `max` keys of a slot in one database (cluster mode), and calls `deleted` with
    /// each key. Returns the number of deleted keys, which is 0 only if the slot is empty. A `max`
    /// of 0 is treated as 1.
    ///
    /// Expired and hidden keys are deleted too. Large values are freed lazily, and no keyspace
    /// event is emitted. The cost of a call is proportional to `max`, whatever the slot's size.
    ///
    /// During a snapshot, a call ends early once it exceeds [`Self::snapshot_batch_limit`].
    pub fn delete_from_slot(
        &mut self,
        db: usize,
        slot: Slot,
        max: usize,
        deleted: &mut dyn FnMut(&[u8]),
    ) -> usize {
        let access = Access {
            slot: Some(slot),
            ..Access::plain(db, UnixMillis(0))
        };
        let snapshot_limit = self.snapshot_batch_limit();
        // Every call can scan from the start, because the table merges the segments that earlier
        // calls have emptied. At most one empty segment per bit of the directory's depth remains.
        let (mut position, mut count, mut keys) = (0, 0, Vec::new());
        while position < END
            && let Some(database) = self.databases.get(db).filter(|_| self.cluster)
            && let Some(table) = database.table(slot.index())
        {
            position = table.scan_filtered(position, KeyFilter::All, &mut |entry| {
                keys.push(entry.key().to_vec());
            });
            for key in keys.drain(..) {
                let location = self.locate(access, &key);
                self.delete(location);
                if !self.signals.is_idle() {
                    self.signals.touched(location.hash, db, &key);
                }
                deleted(&key);
                count += 1;
                if count >= max || self.snapshot_memory() > snapshot_limit {
                    return count;
                }
            }
        }
        count
    }

    /// Removes all keys of a database, or of all databases if `db` is `None`, and returns the
    /// number of keys. [`Keyspace::free_some`] frees their memory.
    pub fn flush(&mut self, db: Option<usize>) -> usize {
        self.signal_waiting(|index, _| db.is_none_or(|db| db == index));
        self.signals.note_flush();
        let cleared = match db {
            Some(db) => db..db.saturating_add(1),
            None => 0..self.databases.len(),
        };
        let mut clear = |db| self.databases.clear(db, &mut self.lazy_free_queue);
        cleared.map(&mut clear).sum()
    }

    /// Defragments about `budget` bytes of hash table memory, if the tables have grown or shrunk.
    /// Call this periodically. The old memory goes to the [lazy-free queue](Self::lazy_free_queue).
    pub fn compact(&mut self, budget: usize) {
        self.databases.compact(budget, &mut self.lazy_free_queue);
    }

    /// Frees about `budget` removed keys or elements. Returns `true` if more remain. Call this once
    /// per event-loop iteration until it returns `false`.
    pub fn free_some(&mut self, budget: usize) -> bool {
        self.lazy_free_queue.free_some(budget)
    }

    /// Makes this keyspace the replacement of `old`, as after a full resync. Takes over the
    /// statistics and any snapshot in progress from `old`, and frees the old data lazily.
    pub fn take_over_from(&mut self, mut old: Self) {
        old.flush(None);
        self.databases.take_over_from(&mut old.databases);
        self.stats = old.stats;
        self.defrag_stats = old.defrag_stats;
        self.lazy_free_queue.adopt(old.lazy_free_queue.take());
    }

    /// Moves all data of `other` to this keyspace's lazy-free queue.
    pub fn free_lazily(&mut self, mut other: Self) {
        other.flush(None);
        self.lazy_free_queue.adopt(other.lazy_free_queue.take());
    }

    /// Returns the lazy-free queue.
    #[must_use]
    pub const fn lazy_free_queue(&self) -> &LazyFreeQueue {
        &self.lazy_free_queue
    }

    /// Returns the lazy-free queue, whose contents can be [taken](LazyFreeQueue::take) and dropped
    /// on another thread.
    pub const fn lazy_free_queue_mut(&mut self) -> &mut LazyFreeQueue {
        &mut self.lazy_free_queue
    }

    /// Swaps two databases. Returns `false` if either index is out of range.
    pub(crate) fn swap_databases(&mut self, a: usize, b: usize) -> bool {
        let exist = a < self.databases.len() && b < self.databases.len();
        if exist && a != b {
            self.signal_all(|db, _| db == a || db == b);
            self.databases.swap(a, b);
            self.signal_all(|db, _| db == a || db == b);
        }
        exist
    }

    /// Looks up a key without checking whether it has expired.
    #[inline]
    pub(crate) fn locate(&self, access: Access, key: &[u8]) -> Location {
        #[cfg(test)]
        crate::command::used_keys::note(key);
        debug_assert!(
            access
                .hash
                .is_none_or(|known| known == self.hasher.hash(key))
        );
        let hash = access.hash.unwrap_or_else(|| self.hasher.hash(key));
        let table = if self.cluster {
            access.slot.unwrap_or_else(|| Slot::of_key(key)).index()
        } else {
            0
        };
        let database = self.databases.get(access.db);
        let position = database
            .and_then(|db| db.table(table))
            .and_then(|table| table.find(hash, key));
        Location {
            db: access.db,
            table,
            hash,
            position,
        }
    }

    #[inline]
    pub(crate) fn entry(&self, location: Location) -> Option<&Entry> {
        self.databases.entry(location)
    }

    /// Looks up a key. Treats an expired key as missing, and deletes it except on a replica or in a
    /// hidden slot.
    #[inline]
    pub(crate) fn find(&mut self, access: Access, key: &[u8], effects: &mut Effects) -> Location {
        let mut location = self.locate(access, key);
        if self
            .entry(location)
            .is_some_and(|entry| entry.has_expiry() && self.is_logically_expired(entry, access))
        {
            let deletes = !self.replica || self.expired_keys == ExpiredKeys::Deleted;
            if deletes && !self.is_hidden(key) {
                self.delete_expired(location, key, effects);
            }
            location.position = None;
        }
        location
    }

    /// Looks up a key for a write command. Unlike [`Self::find`], deletes an expired key even on a
    /// writable replica, because the new value must replace it.
    #[inline]
    pub(crate) fn find_for_write(
        &mut self,
        access: Access,
        key: &[u8],
        effects: &mut Effects,
    ) -> Location {
        let mut location = self.locate(access, key);
        if self
            .entry(location)
            .is_some_and(|entry| entry.has_expiry() && self.is_logically_expired(entry, access))
        {
            self.delete_expired(location, key, effects);
            location.position = None;
        }
        location
    }

    /// Looks up a key for a read command. Expires the key lazily as [`Self::find`] does, counts a
    /// hit or a miss, and updates the LRU or LFU clock.
    #[inline]
    pub(crate) fn read(
        &mut self,
        access: Access,
        key: &[u8],
        effects: &mut Effects,
    ) -> Option<&Entry> {
        let location = self.read_location(access, key, effects);
        self.entry(location)
    }

    /// Like [`Self::read`], but returns the location for repeated access.
    #[inline]
    pub(crate) fn read_location(
        &mut self,
        access: Access,
        key: &[u8],
        effects: &mut Effects,
    ) -> Location {
        let location = self.find(access, key, effects);
        self.count_lookup(location, key, effects);
        if location.exists() {
            self.record_access(location, access.now);
        }
        location
    }

    /// Like [`Self::read`], but does not update the LRU or LFU clock.
    pub(crate) fn peek(
        &mut self,
        access: Access,
        key: &[u8],
        effects: &mut Effects,
    ) -> Option<&Entry> {
        let location = self.peek_location(access, key, effects);
        self.entry(location)
    }

    /// Like [`Self::peek`], but returns the location for repeated access.
    pub(crate) fn peek_location(
        &mut self,
        access: Access,
        key: &[u8],
        effects: &mut Effects,
    ) -> Location {
        let location = self.find(access, key, effects);
        self.count_lookup(location, key, effects);
        location
    }

    /// Looks up a key for `OBJECT`. Counts a hit or a miss, but does not update the LRU or LFU
    /// clock or emit a `keymiss` event.
    pub(crate) fn inspect(
        &mut self,
        access: Access,
        key: &[u8],
        effects: &mut Effects,
    ) -> Option<&Entry> {
        let location = self.inspect_location(access, key, effects);
        self.entry(location)
    }

    /// Looks up a key as [`Self::inspect`] does, but returns the key's location instead of its
    /// entry. The caller can then access the entry repeatedly without another lookup.
    pub(crate) fn inspect_location(
        &mut self,
        access: Access,
        key: &[u8],
        effects: &mut Effects,
    ) -> Location {
        let location = self.find(access, key, effects);
        if location.exists() {
            self.stats.hits += 1;
        } else {
            self.stats.misses += 1;
        }
        location
    }

    #[inline]
    fn count_lookup(&mut self, location: Location, key: &[u8], effects: &mut Effects) {
        if location.exists() {
            self.stats.hits += 1;
        } else {
            self.stats.misses += 1;
            effects.event(EventClass::KEY_MISS, "keymiss", location.db, key);
        }
    }

    /// Returns `true` if the entry has expired and the lookup must treat it as missing.
    fn is_logically_expired(&self, entry: &Entry, access: Access) -> bool {
        !access.from_primary && is_expired(entry, access.now)
    }

    pub(crate) fn delete_expired(&mut self, location: Location, key: &[u8], effects: &mut Effects) {
        self.delete(location);
        if !self.signals.is_idle() {
            self.signals.touched(location.hash, location.db, key);
        }
        self.stats.expired += 1;
        effects.event(EventClass::EXPIRED, "expired", location.db, key);
        effects.expired(location.db, key);
    }

    /// Inserts a new key and initializes its LRU or LFU clock. `location` must come from a lookup
    /// that did not find the key.
    #[inline(always)]
    pub(crate) fn insert(&mut self, location: Location, access: Access, entry: Entry) {
        self.init_clock(&entry, access.now);
        self.insert_with_clock(location, entry);
    }

    /// Like [`Self::insert`], but keeps the entry's LRU or LFU clock.
    #[inline(always)]
    pub(crate) fn insert_with_clock(&mut self, location: Location, entry: Entry) {
        if !self.signals.is_idle() {
            self.signals.inserted(location, &entry);
        }
        self.databases.insert(location, entry, &self.hasher);
    }

    /// Modifies an entry and signals the change to blocked, watching and tracking clients.
    #[inline]
    pub(crate) fn edit<R>(
        &mut self,
        location: Location,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        if self.signals.is_idle() {
            return self.databases.edit(location, change);
        }
        let signals = &mut self.signals;
        self.databases.edit(location, |entry| {
            signals.during_edit(location, entry, change)
        })
    }

    /// Removes and returns an entry, and signals the change to blocked, watching and tracking
    /// clients.
    pub(crate) fn remove(&mut self, location: Location) -> Option<Entry> {
        let entry = self.databases.remove(location)?;
        if !self.signals.is_idle() {
            self.signals.removed(location, &entry);
        }
        Some(entry)
    }

    /// Deletes an entry, freeing a large value lazily. Returns `true` if the entry existed.
    pub(crate) fn delete(&mut self, location: Location) -> bool {
        let signals = &mut self.signals;
        let signal = |entry: &Entry| {
            if !signals.is_idle() {
                signals.removed(location, entry);
            }
        };
        let deleted = self
            .databases
            .delete(location, &mut self.lazy_free_queue, signal);
        deleted.is_some()
    }
}
