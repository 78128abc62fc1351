//! Prefetches keys into the CPU cache before their commands run.
//!
//! In a large dataset, a lookup is dominated by three dependent cache misses: the hash table of the
//! slot, the table cells that the hash selects, and the entry. The keys of a pipeline are known in
//! advance, so they are prefetched in three rounds, one for each of these misses. Within a round,
//! the cache misses of all keys overlap. Further rounds prefetch the values. Prefetching changes no
//! state and is not needed for correctness.

use shoal_prefetch::{prefetch, prefetch_all};
use shoal_resp::Args;
use shoal_slots::Slot;

use crate::access::Access;
use crate::command::{CommandSpec, Group};
use crate::ctx::Ctx;
use crate::entry::{Entry, View};
use crate::hashing::KeyHasher;
use crate::keyspace::Keyspace;
use crate::table::Table;
use crate::value::Value;

/// Number of keys of a pipeline that are prefetched together.
const PIPELINE_BATCH: usize = 64;

/// Number of keys of one command that are prefetched together: enough to hide the memory latency,
/// and few enough to stay in the cache.
const COMMAND_BATCH: usize = 16;

/// Number of bytes of a string that are prefetched. The CPU's own prefetcher follows a longer copy.
const STRING_LEN_MAX: usize = 512;

/// The precomputed slot and hash of a key.
#[derive(Clone, Copy, Debug, Default)]
pub struct HashedKey {
    slot: Option<Slot>,
    hash: u64,
}

impl HashedKey {
    /// Returns the key's slot, or `None` outside of cluster mode.
    #[inline]
    #[must_use]
    pub const fn slot(&self) -> Option<Slot> {
        self.slot
    }

    /// Returns the key's hash, for use as [`Ctx::hash`](crate::Ctx::hash) with the same keyspace.
    #[inline]
    #[must_use]
    pub const fn hash(&self) -> u64 {
        self.hash
    }
}

/// The parameters with which a keyspace hashes keys. A copy lets another thread hash keys without
/// access to the keyspace.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct KeyHashing {
    hasher: KeyHasher,
    cluster: bool,
}

impl KeyHashing {
    /// Returns a copy that computes no slots, for the keys of an unsharded database.
    #[doc(hidden)]
    #[inline]
    #[must_use]
    pub const fn without_slots(mut self) -> Self {
        self.cluster = false;
        self
    }

    /// Computes the slot and the hash of `key`.
    #[inline(always)]
    #[must_use]
    pub fn hash_key(&self, key: &[u8]) -> HashedKey {
        HashedKey {
            slot: self.cluster.then(|| Slot::of_key(key)),
            hash: self.hasher.hash(key),
        }
    }
}

/// Memory that a key lookup is about to read.
///
/// Prefetching stalls while the CPU translates the address. The address does not borrow the
/// keyspace, so a caller can release its lock first. A stale address only wastes the prefetch.
#[derive(Clone, Copy, Debug, Default)]
pub struct PrefetchAddress(usize);

impl PrefetchAddress {
    /// The number of bytes that [`Self::prefetch`] covers at least.
    pub(crate) const LEN: usize = 48;

    #[inline]
    pub(crate) fn of<T>(start: *const T) -> Self {
        Self(start.addr())
    }

    /// Prefetches the memory into the CPU cache.
    #[inline]
    pub fn prefetch(self) {
        let start = core::ptr::without_provenance::<u8>(self.0);
        prefetch(start);
        // An entry is aligned to 4, and its start can span two cache lines.
        prefetch(start.wrapping_add(Self::LEN - 4));
    }
}

/// The key of an upcoming command, as input for [`Keyspace::prefetch`].
#[derive(Clone, Copy, Debug)]
pub struct PrefetchHint {
    db: usize,
    key: HashedKey,
    /// For a command on a collection, the hash of the element that the command accesses.
    element: Option<u64>,
}

impl Keyspace {
    /// Computes the slot and the hash of `key`.
    #[inline(always)]
    #[must_use]
    pub fn hash_key(&self, key: &[u8]) -> HashedKey {
        self.key_hashing().hash_key(key)
    }
}

#[doc(hidden)]
impl Keyspace {
    /// Returns the parameters of [`Self::hash_key`].
    #[inline(always)]
    #[must_use]
    pub fn key_hashing(&self) -> KeyHashing {
        KeyHashing {
            hasher: self.hasher().clone(),
            cluster: self.is_cluster(),
        }
    }

    /// Returns the address of the first memory that a lookup of `key` is likely to miss in the CPU
    /// cache: the header of the slot's table in cluster mode, and otherwise that of a segment.
    #[inline]
    #[must_use]
    pub fn table_address(&self, db: usize, key: HashedKey) -> Option<PrefetchAddress> {
        let table = self.table_of(db, key)?;
        if self.is_cluster() {
            Some(PrefetchAddress::of(table))
        } else {
            table.segment_address(key.hash)
        }
    }

    /// Returns the address of the hash table cells (buckets) that may point to `key`. Reads the
    /// memory at [`Self::table_address`], so prefetch that first.
    #[inline]
    #[must_use]
    pub fn cells_address(&self, db: usize, key: HashedKey) -> Option<PrefetchAddress> {
        self.table_of(db, key)?.cells_address(key.hash)
    }

    /// Returns the address of the entry that probably holds `key`. Reads the memory at
    /// [`Self::cells_address`], so prefetch that first.
    #[inline]
    #[must_use]
    pub fn entry_address(&self, db: usize, key: HashedKey) -> Option<PrefetchAddress> {
        let entry = self.table_of(db, key)?.likely_entry(key.hash)?;
        Some(entry.prefetch_address())
    }

    #[inline]
    fn slot_of(&self, key: &[u8]) -> Option<Slot> {
        self.is_cluster().then(|| Slot::of_key(key))
    }

    /// Prefetches the header of the hash table that `key` belongs to. This is the first round of
    /// prefetching; [`Self::prefetch_cells`] is the second.
    #[inline]
    pub fn prefetch_table(&self, db: usize, key: HashedKey) {
        if let Some(address) = self.table_address(db, key) {
            address.prefetch();
        }
    }

    /// Prefetches the hash table cells (buckets) that may point to `key`. This is the second round
    /// of prefetching, after [`Self::prefetch_table`].
    #[inline]
    pub fn prefetch_cells(&self, db: usize, key: HashedKey) {
        if let Some(table) = self.table_of(db, key) {
            table.prefetch_cells(key.hash);
        }
    }

    /// Creates a hint that describes the data that a single-key command will access. Pass the hint
    /// to [`Self::prefetch`].
    ///
    /// For a command on a collection, the hint also identifies the element, such as the field of
    /// `HGET`.
    #[inline(always)]
    #[must_use]
    pub fn prefetch_hint(
        &self,
        db: usize,
        key: HashedKey,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> PrefetchHint {
        let element = match spec.group {
            Group::Hash | Group::Set => args.get(2),
            Group::SortedSet => args.last(),
            Group::List | Group::Stream => Some(&[][..]),
            _ => None,
        };
        let element = element.map(|element| self.hasher().hash(element));
        PrefetchHint { db, key, element }
    }

    /// Creates a hint for a lookup of `key` that needs no particular element.
    pub(crate) fn lookup_hint(&self, db: usize, key: &[u8]) -> PrefetchHint {
        PrefetchHint {
            db,
            key: self.hash_key(key),
            element: None,
        }
    }

    /// Prefetches the tables, entries and values that upcoming commands will access.
    pub fn prefetch(&self, keys: &[PrefetchHint]) {
        for keys in keys.chunks(PIPELINE_BATCH) {
            for hint in keys {
                self.prefetch_table(hint.db, hint.key);
            }
            // Each round computes all addresses before it prefetches them. A prefetch stalls until
            // its address is translated, and the CPU overlaps many translations only in a loop that
            // has few instructions and no unpredictable branches.
            let mut cells = [PrefetchAddress::default(); PIPELINE_BATCH];
            for (address, hint) in cells.iter_mut().zip(keys) {
                *address = self.cells_address(hint.db, hint.key).unwrap_or_default();
            }
            for address in cells.iter().take(keys.len()) {
                address.prefetch();
            }
            let mut entries = [None; PIPELINE_BATCH];
            for (entry, hint) in entries.iter_mut().zip(keys) {
                let table = self.table_of(hint.db, hint.key);
                *entry = table.and_then(|table| table.likely_entry(hint.key.hash));
            }
            for entry in entries.iter().take(keys.len()).flatten() {
                entry.prefetch();
            }
            let mut collections = [None; PIPELINE_BATCH];
            let mut count = 0;
            for (entry, hint) in entries.iter().zip(keys) {
                let Some(entry) = *entry else { continue };
                if let Some(element) = hint.element
                    && let Some(target) = collections.get_mut(count)
                {
                    *target = Some((entry, element));
                    count += 1;
                } else {
                    prefetch_string(entry);
                }
            }
            prefetch_collections(collections.get(..count).unwrap_or_default());
        }
    }

    /// Prefetches the entry that probably holds `key`. Call this after `prefetch_table` and
    /// `prefetch_cells`, because finding the entry reads the memory that they prefetch.
    #[inline]
    fn prefetch_entry(&self, db: usize, key: HashedKey) -> Option<&Entry> {
        self.table_of(db, key)?.prefetch_entry(key.hash)
    }

    #[inline]
    fn table_of(&self, db: usize, key: HashedKey) -> Option<&Table> {
        let slot = self.unsharded_databases().slot_of(db).or(key.slot);
        let index = slot.map_or(0, Slot::index);
        self.tables.databases().get(db)?.table(index)
    }
}

/// Prefetches the collection elements that upcoming commands will access. Each item of
/// `collections` is the entry of a collection and the hash of the wanted element.
fn prefetch_collections(collections: &[Option<(&Entry, u64)>]) {
    let mut values = [None; PIPELINE_BATCH];
    let values = values.get_mut(..collections.len()).unwrap_or_default();
    for (target, &(entry, element)) in values.iter_mut().zip(collections.iter().flatten()) {
        *target = prefetch_value(entry).map(|value| (value, element));
    }
    let mut step = 0;
    while values.iter().any(Option::is_some) {
        for target in &mut *values {
            *target = target.filter(|&(value, element)| value.prefetch(element, step));
        }
        step += 1;
    }
}

impl Ctx<'_> {
    /// Calls `each` for every key of a multi-key command, and prefetches the keys in batches.
    ///
    /// The keys are the arguments `first`, `first + step`, and so on. `each` receives the `Access`
    /// with which to look up the key, and the key's argument index.
    #[inline]
    pub(crate) fn for_keys(
        &mut self,
        first: usize,
        step: usize,
        mut each: impl FnMut(&mut Self, Access, usize),
    ) {
        let end = self.args.len();
        if end <= first + step {
            let access = self.access();
            return each(self, access, first);
        }
        let mut group = [self.access(); COMMAND_BATCH];
        let mut next = first;
        while next < end {
            let indexes = (next..end).step_by(step).take(COMMAND_BATCH);
            let hashed = self.prefetch_keys(indexes.clone(), &mut group);
            for (index, access) in indexes.zip(hashed) {
                each(self, *access, index);
            }
            next += step * COMMAND_BATCH;
        }
    }

    /// Hashes and prefetches the keys at the given argument indexes.
    fn prefetch_keys<'g>(
        &self,
        indexes: impl Iterator<Item = usize>,
        group: &'g mut [Access; COMMAND_BATCH],
    ) -> &'g [Access] {
        let mut hashed = [HashedKey::default(); COMMAND_BATCH];
        let mut count = 0;
        for ((hashed, access), index) in hashed.iter_mut().zip(&mut *group).zip(indexes) {
            let key = self.arg(index);
            // In cluster mode, all keys of a command are in the same slot. Reuse the slot that was
            // computed when the command was routed.
            hashed.slot = self.slot.or_else(|| self.keyspace.slot_of(key));
            hashed.hash = self.keyspace.hasher().hash(key);
            (access.slot, access.hash) = (hashed.slot, Some(hashed.hash));
            count += 1;
        }
        let hashed = &hashed[..count];
        hashed
            .iter()
            .for_each(|&key| self.keyspace.prefetch_cells(self.db, key));
        for &key in hashed {
            self.keyspace.prefetch_entry(self.db, key);
        }
        &group[..count]
    }
}

/// Prefetches the start of a string value, unless it shares the cache lines of the entry's start.
#[inline]
fn prefetch_string(entry: &Entry) {
    if !entry.is_short()
        && let View::Bytes(bytes) = entry.view()
    {
        prefetch_all(bytes.get(..STRING_LEN_MAX).unwrap_or(bytes));
    }
}

/// Prefetches the value of `entry`. The entry itself should already be in the CPU cache.
///
/// Returns the value if it is boxed, so that the caller can prefetch its elements with
/// [`Value::prefetch`].
#[inline]
fn prefetch_value(entry: &Entry) -> Option<&Value> {
    match entry.view() {
        View::Packed(_, elements) => {
            prefetch_all(elements);
            None
        }
        View::Boxed(value) => {
            prefetch(core::ptr::from_ref(value));
            Some(value)
        }
        View::Bytes(_) | View::Int(_) => None,
    }
}
