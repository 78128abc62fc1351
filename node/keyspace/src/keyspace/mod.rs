//! The keyspace: a facade over the types that own its state.
//!
//! Each submodule has the methods for one area, and only combines the inner types.

mod audit;
mod call;
mod hidden;
pub(crate) mod inspect;
pub(crate) mod loading;
mod lookup;
mod maintenance;
pub(crate) mod migrate;
pub(crate) mod migrate_chunks;
pub(crate) mod prefetch;
pub(crate) mod reload;
mod signals;
mod snapshot;
mod strict_expiry;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_slots::{DatabaseSet, SLOT_COUNT, Slot, UnixMillis};

use self::strict_expiry::StrictExpiry;
use crate::access::is_expired;
use crate::call_state::{CallState, Payloads};
use crate::database::Database;
use crate::databases::Databases;
use crate::defrag::DefragStats;
use crate::entry::Entry;
use crate::eviction::Evictor;
use crate::expiry::Expirer;
use crate::extension::Extensions;
use crate::hashing::KeyHasher;
use crate::hidden::ExcludedSlots;
use crate::options::Options;
use crate::room::Room;
use crate::signals::Signals;
use crate::table::{END, Table, reverse_cursor_bits};
use crate::tables::Tables;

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
    /// The extensions, which add commands and value types.
    pub extensions: Extensions,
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
            extensions: Extensions::default(),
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
            extensions: Extensions::default(),
        }
    }

    /// Sets the extensions.
    #[must_use]
    pub fn with_extensions(self, extensions: Extensions) -> Self {
        Self { extensions, ..self }
    }

    /// Returns the bytes that empty tables take once all databases are in use.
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
    pub(crate) tables: Tables,
    pub(crate) signals: Signals,
    pub(crate) call: CallState,
    pub(crate) payloads: Payloads,
    pub(crate) room: Room,
    /// The bytes that a command from a primary may allocate.
    pub(crate) replicated_room: usize,
    expirer: Expirer,
    strict_expiry: StrictExpiry,
    /// Whether the cursors of `SCAN` in an unsharded database identify the hash seed.
    pub(crate) checks_scans: bool,
    /// The patterns of the keys that a command without `Ctx::all_keys` lists.
    pub(crate) listed_keys: Vec<Vec<u8>>,
    /// The number from which a command may not name an empty database.
    database_limit: Option<usize>,
    evictor: Evictor,
    pub(crate) options: Options,
    pub(crate) stats: KeyspaceStats,
    defrag_stats: DefragStats,
    pub(crate) rng: Pcg64Mcg,
    extensions: Extensions,
}

impl Keyspace {
    /// Creates an empty keyspace. `seed` determines the iteration order and all random choices.
    #[must_use]
    pub fn new(config: KeyspaceConfig, seed: u64) -> Self {
        let databases = Databases::new(config.databases.max(1), config.tables());
        let hasher = KeyHasher::new(config.hash_seed.unwrap_or(seed));
        Self {
            tables: Tables::new(databases, config.cluster, hasher.clone()),
            signals: Signals::new(hasher, ExcludedSlots::default()),
            call: CallState::default(),
            payloads: Payloads::default(),
            room: Room::UNLIMITED,
            replicated_room: usize::MAX,
            expirer: Expirer::default(),
            strict_expiry: StrictExpiry::default(),
            checks_scans: false,
            listed_keys: Vec::new(),
            database_limit: None,
            evictor: Evictor::default(),
            options: config.options,
            stats: KeyspaceStats::default(),
            defrag_stats: DefragStats::default(),
            rng: Pcg64Mcg::seed_from_u64(seed),
            extensions: config.extensions,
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

    /// Returns the extensions.
    #[inline]
    #[must_use]
    pub const fn extensions(&self) -> &Extensions {
        &self.extensions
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
        self.lazy_free_queue().reset_freed();
    }

    /// Returns `true` in cluster mode, in which each slot has its own table.
    #[inline]
    #[must_use]
    pub const fn is_cluster(&self) -> bool {
        self.tables.is_cluster()
    }

    /// Returns the databases whose keys all belong to [one slot](DatabaseSet::slot_of).
    #[inline]
    #[must_use]
    pub const fn unsharded_databases(&self) -> &DatabaseSet {
        self.tables.unsharded()
    }

    /// Replaces the [unsharded databases](Self::unsharded_databases). Has no effect outside of
    /// cluster mode. The keys of the changed databases move to their new slots, which takes time
    /// proportional to their number.
    pub fn set_unsharded_databases(&mut self, unsharded: DatabaseSet) {
        self.begin_placing_keys(unsharded);
        self.place_all_keys();
    }

    /// Like [`Self::set_unsharded_databases`], but leaves the keys to [`Self::place_keys`].
    ///
    /// Commands work meanwhile. Methods that count, list or export the keys of a slot see only the
    /// keys that have moved, and methods that delete or hide a slot first move all keys.
    #[doc(hidden)]
    pub fn begin_placing_keys(&mut self, unsharded: DatabaseSet) {
        self.tables.set_unsharded(&mut self.signals, unsharded);
    }

    /// Returns whether some keys may still be in their former slots.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub fn is_placing_keys(&self) -> bool {
        !self.tables.unplaced().is_empty()
    }

    /// Moves about `budget` keys to their new slots.
    #[doc(hidden)]
    pub fn place_keys(&mut self, budget: usize) {
        self.tables.place_keys(budget);
    }

    /// Moves all remaining keys to their new slots.
    #[doc(hidden)]
    pub fn place_all_keys(&mut self) {
        self.tables.place_all_keys();
    }

    /// Returns the number of databases.
    #[must_use]
    pub fn database_count(&self) -> usize {
        self.tables.databases().len()
    }

    /// Returns the number of keys in a database, including expired keys that are not yet deleted.
    #[must_use]
    pub fn db_size(&self, db: usize) -> usize {
        self.tables.databases().get(db).map_or(0, Database::len)
    }

    /// Returns the number of keys with a TTL in a database.
    #[must_use]
    pub fn expiring(&self, db: usize) -> usize {
        self.tables
            .databases()
            .get(db)
            .map_or(0, Database::expiring)
    }

    /// Returns the number of keys in all databases.
    #[must_use]
    pub fn total_keys(&self) -> usize {
        self.tables.databases().iter().map(Database::len).sum()
    }

    /// Returns the memory usage of all databases, in bytes as requested from the allocator.
    #[must_use]
    pub fn memory_used(&self) -> usize {
        self.tables.databases().iter().map(Database::memory).sum()
    }

    /// Returns the part of [`Self::memory_used`] that a `volatile-*` policy can evict, or `None`
    /// under another policy.
    #[must_use]
    #[inline]
    #[doc(hidden)]
    pub fn volatile_memory(&self) -> Option<usize> {
        let databases = self.tables.databases().iter();
        (self.options.policy.is_volatile()).then(|| databases.map(Database::expiring_memory).sum())
    }

    /// Returns one database's part of [`Self::memory_used`].
    #[must_use]
    #[inline]
    #[doc(hidden)]
    pub fn database_memory(&self, db: usize) -> usize {
        self.tables.databases().get(db).map_or(0, Database::memory)
    }

    /// Returns the memory usage of a database's tables in bytes, excluding keys and values.
    #[must_use]
    pub fn table_memory(&self, db: usize) -> usize {
        self.tables
            .databases()
            .get(db)
            .map_or(0, Database::overhead)
    }

    /// Returns `true` if `key` exists and has not expired. Has no side effects, even on statistics.
    #[must_use]
    pub fn contains(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        self.unexpired_entry(db, key, now).is_some()
    }

    fn unexpired_entry(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<&Entry> {
        self.tables
            .get(db, key)
            .filter(|entry| !is_expired(entry, now))
    }

    /// Returns the number of keys of a slot in all databases (cluster mode).
    #[must_use]
    pub fn count_keys_in_slot(&self, slot: Slot) -> usize {
        let databases = 0..self.tables.databases().len();
        databases.map(|db| self.count_keys_of(db, slot)).sum()
    }

    /// Returns the number of keys of a slot in one database (cluster mode).
    #[must_use]
    pub fn count_keys_of(&self, db: usize, slot: Slot) -> usize {
        self.tables.table_of_slot(db, slot).map_or(0, Table::len)
    }

    /// Returns up to `max` keys of a slot in one database (cluster mode).
    #[must_use]
    pub fn keys_of(&self, db: usize, slot: Slot, max: usize) -> Vec<Vec<u8>> {
        let names = self.key_names(db, slot);
        names.take(max).map(<[u8]>::to_vec).collect()
    }

    /// Returns all names of which [`Self::keys_of`] copies the first.
    pub fn key_names(&self, db: usize, slot: Slot) -> impl Iterator<Item = &[u8]> {
        let table = self.tables.table_of_slot(db, slot);
        let entries = table.into_iter().flat_map(Table::iter);
        entries.map(|entry| entry.key())
    }

    /// Sets the glob patterns of the keys that `KEYS`, `SCAN` and `RANDOMKEY` return to a client
    /// without [`Ctx::all_keys`](crate::Ctx::all_keys). There are none by default.
    pub fn set_listed_keys(&mut self, patterns: Vec<Vec<u8>>) {
        self.listed_keys = patterns;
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
        let database = self.tables.visible(db).filter(|_| self.is_cluster())?;
        let table = database.table(slot.index())?;
        let next = table.scan(reverse_cursor_bits(position), &mut |entry| {
            // This scan cannot delete a key, so strict expiry forbids it to skip one.
            if self.strict_expiry.is_on || !is_expired(entry, now) {
                f(entry.key(), entry.type_name());
            }
        });
        (next < END).then(|| reverse_cursor_bits(next))
    }

    /// Removes all keys of `slots` (cluster mode) in constant time per slot, and returns the number
    /// of keys. [`Keyspace::free_some`] frees their memory.
    pub fn drop_slots(&mut self, slots: impl IntoIterator<Item = Slot>) -> usize {
        self.tables
            .drop_slots(&mut self.signals, &slots.into_iter().collect())
    }

    /// Deletes up to `max` keys of a slot in one database (cluster mode), and calls `deleted` with
    /// each key. Returns the number of deleted keys, which is 0 only if the slot is empty. A `max`
    /// of 0 is treated as 1.
    ///
    /// Expired and hidden keys are deleted too. Large values are freed lazily, and no keyspace
    /// event is emitted. The cost of a call is proportional to `max`, whatever the slot's size.
    ///
    /// During a snapshot, a call ends early once it has added 1 MiB to the snapshot's buffer.
    pub fn delete_from_slot(
        &mut self,
        db: usize,
        slot: Slot,
        max: usize,
        deleted: &mut dyn FnMut(&[u8]),
    ) -> usize {
        self.tables
            .delete_from_slot(&mut self.signals, db, slot, max, deleted)
    }

    /// Removes all keys of a database, or of all databases if `db` is `None`, and returns the
    /// number of keys. [`Keyspace::free_some`] frees their memory.
    pub fn flush(&mut self, db: Option<usize>) -> usize {
        self.tables.flush(&mut self.signals, db)
    }

    /// Makes this keyspace the replacement of `old`, as after a full resync. Takes over the
    /// statistics and any snapshot in progress from `old`, and frees the old data lazily.
    pub fn take_over_from(&mut self, mut old: Self) {
        old.flush(None);
        let (databases, _) = self.tables.for_maintenance();
        databases.take_over_from(old.tables.for_maintenance().0);
        self.stats = old.stats;
        self.defrag_stats = old.defrag_stats;
        self.lazy_free_queue_mut()
            .adopt(old.lazy_free_queue_mut().take());
    }

    /// Moves all data of `other` to this keyspace's lazy-free queue.
    pub fn free_lazily(&mut self, mut other: Self) {
        other.flush(None);
        self.lazy_free_queue_mut()
            .adopt(other.lazy_free_queue_mut().take());
    }
}
