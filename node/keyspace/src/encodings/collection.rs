//! Operations common to all collection types: lookup, and the creation and deletion of their keys.

use shoal_slots::UnixMillis;

use super::tools::{BEFORE_ANY_EXPIRY, Tools};
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::events::EventClass;
use crate::keyspace::{Access, Keyspace, Location};
use crate::refusal::Refusal;
use crate::signals::Signals;
use crate::value::Value;

/// A value type that contains elements: a hash, list, set, sorted set or stream.
pub(crate) trait Collection: Default {
    /// A read-only view of the collection, whether it is boxed or packed inside its entry.
    type View<'a>;

    /// Returns a view of the entry's value, or `None` if the value has another type.
    fn view(entry: &Entry) -> Option<Self::View<'_>>;

    /// Downcasts a value, or returns `None` if it has another type.
    fn of(value: &mut Value) -> Option<&mut Self>;

    fn into_value(self) -> Value;

    /// Returns `true` if the collection is empty, so that its key must be deleted.
    fn is_empty(&self) -> bool;
}

/// The result of [`Keyspace::update`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct Updated<R> {
    pub(crate) result: R,
    pub(crate) created: bool,
    /// Whether the key was deleted because the collection became empty.
    pub(crate) emptied: bool,
}

impl Keyspace {
    /// Modifies the collection of `key`. `location` must be the key's location, and must not hold a
    /// value of another type.
    ///
    /// Creates a missing key unless the collection stays empty, and deletes the key if the
    /// collection becomes empty. Invalidates `location`.
    pub(crate) fn update<C: Collection, R: Default>(
        &mut self,
        access: Access,
        key: &[u8],
        location: Location,
        change: impl FnOnce(&mut C, Tools<'_>) -> R,
    ) -> Updated<R> {
        if !location.exists() {
            return self.create(access, key, location, change);
        }
        let now = access.now_for_fields();
        let (result, emptied) = self.edit_collection(location, now, Signals::maybe_touched, change);
        if emptied {
            self.delete(location);
        }
        Updated {
            result,
            created: false,
            emptied,
        }
    }

    /// Modifies the metadata of an existing collection, such as the consumer groups of a stream.
    /// The change is reported to migrations, but not to `WATCH` or tracking.
    pub(crate) fn update_metadata<C: Collection, R: Default>(
        &mut self,
        location: Location,
        change: impl FnOnce(&mut C) -> R,
    ) -> R {
        let change = |collection: &mut C, _: Tools<'_>| change(collection);
        self.edit_collection(
            location,
            BEFORE_ANY_EXPIRY,
            Signals::metadata_touched,
            change,
        )
        .0
    }

    /// Modifies an existing collection and records the change with `note`. Also returns whether the
    /// collection is now empty.
    fn edit_collection<C: Collection, R: Default>(
        &mut self,
        location: Location,
        now: UnixMillis,
        note: impl FnOnce(&mut Signals, u64, usize, &[u8]),
        change: impl FnOnce(&mut C, Tools<'_>) -> R,
    ) -> (R, bool) {
        let tools = Tools {
            hasher: &self.hasher,
            options: &self.options,
            now,
        };
        let signals = &mut self.signals;
        let changed = self.databases.edit(location, |entry| {
            if !signals.is_idle() {
                note(signals, location.hash, location.db, entry.key());
            }
            entry.update_value(&mut self.scratch, |value| {
                let collection = C::of(value)?;
                let result = change(collection, tools);
                Some((result, collection.is_empty()))
            })
        });
        // A value of another type is left unchanged. The caller has already checked the type.
        changed.flatten().flatten().unwrap_or_default()
    }

    /// Tries to modify a small collection in place. Returns the result of `change`; if it is
    /// `false`, fall back to [`Keyspace::update`]. `location` stays valid.
    pub(crate) fn edit_inline(
        &mut self,
        location: Location,
        change: impl FnOnce(&mut Entry) -> bool,
    ) -> bool {
        let signals = &mut self.signals;
        let changed = self.databases.edit(location, |entry| {
            let done = change(entry);
            if done && !signals.is_idle() {
                signals.maybe_touched(location.hash, location.db, entry.key());
            }
            done
        });
        changed.unwrap_or(false)
    }

    fn create<C: Collection, R>(
        &mut self,
        access: Access,
        key: &[u8],
        location: Location,
        change: impl FnOnce(&mut C, Tools<'_>) -> R,
    ) -> Updated<R> {
        let tools = Tools {
            hasher: &self.hasher,
            options: &self.options,
            now: access.now_for_fields(),
        };
        let mut collection = C::default();
        let result = change(&mut collection, tools);
        let created = !collection.is_empty();
        if created {
            let entry = Entry::of_value(key, collection.into_value(), None);
            self.insert(location, access, entry);
        }
        Updated {
            result,
            created,
            emptied: false,
        }
    }
}

impl Ctx<'_> {
    /// Looks up a collection for reading. Counts a hit or a miss and updates the LRU or LFU clock.
    #[inline]
    pub(crate) fn read_as<C: Collection>(
        &mut self,
        key: &[u8],
    ) -> Result<Option<C::View<'_>>, Refusal> {
        let access = self.access();
        match self.keyspace.read(access, key, self.effects) {
            Some(entry) => C::view(entry).map(Some).ok_or(Refusal::WrongType),
            None => Ok(None),
        }
    }

    /// Looks up a collection for writing and checks its type. The key need not exist.
    #[inline]
    pub(crate) fn locate_for_write<C: Collection>(
        &mut self,
        key: &[u8],
    ) -> Result<Location, Refusal> {
        let access = self.access();
        let location = self.keyspace.find_for_write(access, key, self.effects);
        if let Some(entry) = self.keyspace.entry(location) {
            C::view(entry).ok_or(Refusal::WrongType)?;
            self.keyspace.record_access(location, access.now);
        }
        Ok(location)
    }

    /// Returns a view of the collection at a location, without side effects.
    #[inline]
    pub(crate) fn view_at<C: Collection>(&self, location: Location) -> Option<C::View<'_>> {
        self.keyspace.entry(location).and_then(C::view)
    }

    /// Calls [`Keyspace::update`], and emits the `new` event if that created the key.
    #[inline]
    pub(crate) fn update<C: Collection, R: Default>(
        &mut self,
        key: &[u8],
        location: Location,
        change: impl FnOnce(&mut C, Tools<'_>) -> R,
    ) -> Updated<R> {
        let access = self.access();
        let updated = self.keyspace.update(access, key, location, change);
        if updated.created {
            self.notify(EventClass::NEW, "new", key);
        }
        updated
    }

    /// Overwrites `key` with a collection, or deletes it if the collection is empty. Returns `true`
    /// if the key existed.
    pub(crate) fn store<C: Collection>(&mut self, key: &[u8], collection: C) -> bool {
        let access = self.access();
        let old = self.keyspace.find_for_write(access, key, self.effects);
        let existed = self.keyspace.delete(old);
        if !collection.is_empty() {
            let location = self.keyspace.locate(access, key);
            let entry = Entry::of_value(key, collection.into_value(), None);
            self.keyspace.insert(location, access, entry);
            if !existed {
                self.notify(EventClass::NEW, "new", key);
            }
        }
        existed
    }
}
