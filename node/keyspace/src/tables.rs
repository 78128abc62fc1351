//! The storage of all keys: lookup, insertion, modification and removal.

use shoal_slots::{DatabaseSet, Slot, SlotSet, UnixMillis};

use crate::access::{Access, Location};
use crate::databases::Databases;
use crate::encodings::context::EditContext;
use crate::entry::Entry;
use crate::hashing::KeyHasher;
use crate::hidden::{DatabaseView, ExcludedSlots};
use crate::key_counts::KeyFilter;
use crate::lazy_free::LazyFreeQueue;
use crate::options::Options;
use crate::placement::{KeyMover, Placement, former_table};
use crate::signals::Signals;
use crate::table::{END, Table};
use crate::value::Value;

/// The hash tables of all databases. Lookups ignore expiry, statistics and access times.
///
/// Each method that changes keys takes the [`Signals`], and reports the change to blocked, watching
/// and tracking clients.
#[derive(Debug)]
pub(crate) struct Tables {
    databases: Databases,
    /// Whether each database has one table per slot.
    cluster: bool,
    /// The databases that use only one of those tables.
    unsharded: DatabaseSet,
    placement: Placement,
    hasher: KeyHasher,
    hidden: ExcludedSlots,
    lazy_free_queue: LazyFreeQueue,
    /// Reusable buffer for modifying collections that are stored inside their entries.
    scratch: Vec<u8>,
}

impl Tables {
    pub(crate) fn new(databases: Databases, cluster: bool, hasher: KeyHasher) -> Self {
        Self {
            databases,
            cluster,
            unsharded: DatabaseSet::default(),
            placement: Placement::default(),
            hasher,
            hidden: ExcludedSlots::default(),
            lazy_free_queue: LazyFreeQueue::default(),
            scratch: Vec::new(),
        }
    }

    #[inline]
    pub(crate) const fn databases(&self) -> &Databases {
        &self.databases
    }

    #[inline]
    pub(crate) const fn is_cluster(&self) -> bool {
        self.cluster
    }

    #[inline]
    pub(crate) const fn unsharded(&self) -> &DatabaseSet {
        &self.unsharded
    }

    #[inline]
    pub(crate) const fn hasher(&self) -> &KeyHasher {
        &self.hasher
    }

    #[inline]
    pub(crate) const fn hidden(&self) -> &ExcludedSlots {
        &self.hidden
    }

    #[inline]
    pub(crate) const fn lazy_free_queue(&self) -> &LazyFreeQueue {
        &self.lazy_free_queue
    }

    /// Returns the databases and the lazy-free queue for work that clients need not learn of, such
    /// as a snapshot or defragmentation.
    pub(crate) const fn for_maintenance(&mut self) -> (&mut Databases, &mut LazyFreeQueue) {
        (&mut self.databases, &mut self.lazy_free_queue)
    }

    /// Returns a database without its hidden slots.
    pub(crate) fn visible(&self, db: usize) -> Option<DatabaseView<'_>> {
        Some(self.hidden.view(self.databases.get(db)?))
    }

    pub(crate) fn count_visible(&self, db: usize, filter: KeyFilter) -> usize {
        self.visible(db).map_or(0, |view| view.count(filter))
    }

    /// Returns the table of a slot, or `None` outside of cluster mode.
    pub(crate) fn table_of_slot(&self, db: usize, slot: Slot) -> Option<&Table> {
        let database = self.databases.get(db).filter(|_| self.cluster)?;
        database.table(slot.index())
    }

    /// Returns the entry of `key`, even if it has expired.
    #[inline]
    pub(crate) fn get(&self, db: usize, key: &[u8]) -> Option<&Entry> {
        self.databases
            .entry(self.locate(Access::plain(db, UnixMillis(0)), key))
    }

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
            // A slot that was computed in advance may be that of the name alone.
            let slot = self.unsharded.slot_of(access.db).or(access.slot);
            slot.unwrap_or_else(|| Slot::of_key(key)).index()
        } else {
            0
        };
        let location = self.locate_in(access.db, table, hash, key);
        if !location.exists() && self.unplaced().contains(access.db) {
            return self
                .locate_unplaced(access.db, hash, key)
                .unwrap_or(location);
        }
        location
    }

    #[cold]
    #[inline(never)]
    fn locate_unplaced(&self, db: usize, hash: u64, key: &[u8]) -> Option<Location> {
        let table = former_table(&self.unsharded, db, key);
        Some(self.locate_in(db, table, hash, key)).filter(Location::exists)
    }

    /// Looks up a key whose table and hash are known.
    #[inline]
    pub(crate) fn locate_in(&self, db: usize, table: usize, hash: u64, key: &[u8]) -> Location {
        self.databases.locate(db, table, hash, key)
    }

    #[inline(always)]
    pub(crate) fn insert(&mut self, signals: &mut Signals, location: Location, entry: Entry) {
        if !signals.is_idle() {
            signals.inserted(location, &entry);
        }
        self.databases.insert(location, entry, &self.hasher);
    }

    #[inline]
    pub(crate) fn edit<R>(
        &mut self,
        signals: &mut Signals,
        location: Location,
        change: impl FnOnce(&mut Entry) -> R,
    ) -> Option<R> {
        if signals.is_idle() {
            return self.databases.edit(location, change);
        }
        self.databases.edit(location, |entry| {
            signals.during_edit(location, entry, change)
        })
    }

    pub(crate) fn edit_inline(
        &mut self,
        signals: &mut Signals,
        location: Location,
        change: impl FnOnce(&mut Entry) -> bool,
    ) -> bool {
        let changed = self.databases.edit(location, |entry| {
            let done = change(entry);
            if done && !signals.is_idle() {
                signals.maybe_touched(location.hash, location.db, entry.key());
            }
            done
        });
        changed.unwrap_or(false)
    }

    /// Calls `change` to modify a collection or a long string, and deletes the key if that leaves
    /// the collection empty. Returns `(result of change, whether the key was deleted)`, or `None`
    /// if the key is missing or holds a short string.
    ///
    /// `record_change` is called first, to record the key as modified, unless nothing is observing
    /// key changes.
    #[inline]
    pub(crate) fn edit_value<R>(
        &mut self,
        signals: &mut Signals,
        location: Location,
        record_change: impl FnOnce(&mut Signals, u64, usize, &[u8]),
        (options, now): (&Options, UnixMillis),
        change: impl FnOnce(&mut Value, EditContext<'_>) -> R,
    ) -> Option<(R, bool)> {
        let context = EditContext {
            hasher: &self.hasher,
            options,
            now,
        };
        let (result, emptied) = self.databases.edit(location, |entry| {
            if !signals.is_idle() {
                record_change(signals, location.hash, location.db, entry.key());
            }
            entry.update_value(&mut self.scratch, |value| {
                (change(value, context), value.is_empty())
            })
        })??;
        if emptied {
            self.delete(signals, location);
        }
        Some((result, emptied))
    }

    pub(crate) fn remove(&mut self, signals: &mut Signals, location: Location) -> Option<Entry> {
        let entry = self.databases.remove(location)?;
        if !signals.is_idle() {
            signals.removed(location, &entry);
        }
        Some(entry)
    }

    /// Deletes an entry, freeing a large value lazily. Returns `true` if the entry existed.
    pub(crate) fn delete(&mut self, signals: &mut Signals, location: Location) -> bool {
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

    /// Deletes a key that no command has asked to delete. The key is reported as modified even if
    /// the current command changes no data.
    pub(crate) fn expel(&mut self, signals: &mut Signals, location: Location, key: &[u8]) {
        self.delete(signals, location);
        if !signals.is_idle() {
            signals.touched(location.hash, location.db, key);
        }
    }

    pub(crate) fn delete_from_slot(
        &mut self,
        signals: &mut Signals,
        db: usize,
        slot: Slot,
        max: usize,
        deleted: &mut dyn FnMut(&[u8]),
    ) -> usize {
        self.place_all_keys();
        let snapshot_limit = self.databases.snapshot_batch_limit();
        // Every call can scan from the start, because the table merges the segments that earlier
        // calls have emptied. At most one empty segment per bit of the directory's depth remains.
        let (mut position, mut count, mut keys) = (0, 0, Vec::new());
        while position < END
            && let Some(table) = self.table_of_slot(db, slot)
        {
            position = table.scan_filtered(position, KeyFilter::All, &mut |entry| {
                keys.push(entry.key().to_vec());
            });
            for key in keys.drain(..) {
                let location = self.locate_in(db, slot.index(), self.hasher.hash(&key), &key);
                self.expel(signals, location, &key);
                deleted(&key);
                count += 1;
                if count >= max || self.databases.snapshot_memory() > snapshot_limit {
                    return count;
                }
            }
        }
        count
    }

    pub(crate) fn drop_slots(&mut self, signals: &mut Signals, slots: &SlotSet) -> usize {
        self.signal_slots(signals, slots);
        if !self.cluster {
            return 0;
        }
        self.place_all_keys();
        let mut dropped = 0;
        for db in 0..self.databases.len() {
            for slot in slots.iter() {
                dropped += self
                    .databases
                    .detach(db, slot.index(), &mut self.lazy_free_queue);
            }
        }
        dropped
    }

    pub(crate) fn flush(&mut self, signals: &mut Signals, db: Option<usize>) -> usize {
        self.signal_flush(signals, db);
        let cleared = match db {
            Some(db) => db..db.saturating_add(1),
            None => 0..self.databases.len(),
        };
        let mut clear = |db| self.databases.clear(db, &mut self.lazy_free_queue);
        cleared.map(&mut clear).sum()
    }

    /// Swaps two databases. Returns `false` if either index is out of range.
    pub(crate) fn swap_databases(&mut self, signals: &mut Signals, a: usize, b: usize) -> bool {
        let exist = a < self.databases.len() && b < self.databases.len();
        if exist && a != b {
            self.signal_all(signals, |db, _| db == a || db == b);
            self.place_all_keys();
            self.databases.swap(a, b);
            let [of_a, of_b] = [a, b].map(|db| self.unsharded.slot_of(db));
            if of_a != of_b {
                let (_, mut mover) = self.for_placement();
                mover.move_all(a);
                mover.move_all(b);
            }
            self.signal_all(signals, |db, _| db == a || db == b);
        }
        exist
    }

    /// Replaces the hidden slots. Returns `true` if they have changed.
    pub(crate) fn set_hidden(&mut self, signals: &mut Signals, slots: SlotSet) -> bool {
        if !self.cluster || slots == *self.hidden.slots() {
            return false;
        }
        self.place_all_keys();
        let revealed = self.hidden.slots().difference(&slots);
        // Clients must not keep cached values of keys that disappear.
        let concealed = slots.difference(self.hidden.slots());
        if !concealed.is_empty() {
            self.signal_slots(signals, &concealed);
        }
        self.hidden = ExcludedSlots::new(slots).with_unsharded(self.unsharded);
        signals.mute(self.hidden.clone());
        if !revealed.is_empty() {
            self.signal_slots(signals, &revealed);
        }
        true
    }

    /// Replaces the unsharded databases. The keys of the changed ones remain to be placed.
    pub(crate) fn set_unsharded(&mut self, signals: &mut Signals, unsharded: DatabaseSet) {
        if !self.cluster || unsharded == self.unsharded {
            return;
        }
        let old = core::mem::replace(&mut self.unsharded, unsharded);
        self.hidden = core::mem::take(&mut self.hidden).with_unsharded(unsharded);
        signals.mute(self.hidden.clone());
        let has_keys = |db: &usize| self.databases.get(*db).is_some_and(|it| it.len() > 0);
        let changed = old.symmetric_difference(&unsharded);
        self.placement.add(changed.iter().filter(has_keys));
        if !self.hidden.slots().is_empty() {
            self.place_all_keys();
        }
    }

    /// Returns the databases whose keys may still be in their former slots.
    #[inline]
    pub(crate) const fn unplaced(&self) -> &DatabaseSet {
        self.placement.pending()
    }

    pub(crate) fn place_keys(&mut self, budget: usize) {
        let (placement, mover) = self.for_placement();
        placement.advance(mover, budget);
    }

    /// Must precede any change that relies on a table having exactly the keys of its slot.
    pub(crate) fn place_all_keys(&mut self) {
        while !self.unplaced().is_empty() {
            self.place_keys(usize::MAX);
        }
    }

    const fn for_placement(&mut self) -> (&mut Placement, KeyMover<'_>) {
        let mover = KeyMover {
            databases: &mut self.databases,
            hasher: &self.hasher,
            unsharded: &self.unsharded,
        };
        (&mut self.placement, mover)
    }

    /// Replaces all keys with those of `other`, which must have the same hasher. A snapshot in
    /// progress continues to write the old keys.
    pub(crate) fn replace_keys(&mut self, signals: &mut Signals, mut other: Self) {
        self.flush(signals, None);
        other.databases.take_over_from(&mut self.databases);
        self.databases = other.databases;
    }

    /// Reports that a database, or all databases if `db` is `None`, are about to be flushed.
    pub(crate) fn signal_flush(&self, signals: &mut Signals, db: Option<usize>) {
        let is_flushed = |index, _: &[u8]| db.is_none_or(|db| db == index);
        signals.signal_waiting(is_flushed, |db, key| self.get(db, key));
        signals.note_flush();
    }

    fn signal_slots(&self, signals: &mut Signals, slots: &SlotSet) {
        self.signal_all(signals, |db, key| {
            slots.contains(self.unsharded.slot_of_key(db, key))
        });
    }

    fn signal_all(&self, signals: &mut Signals, filter: impl Fn(usize, &[u8]) -> bool) {
        signals.signal_all(filter, |db, key| self.get(db, key));
    }
}
