//! Operations common to all collection types: lookup, and the creation and deletion of their keys.

use shoal_slots::UnixMillis;

use super::context::{BEFORE_ANY_EXPIRY, EditContext};
use crate::access::{Access, Location};
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::keyspace::Keyspace;
use crate::signals::Signals;
use crate::value::Value;

/// A value type that contains elements: a hash, list, set, sorted set or stream.
pub(crate) trait Collection: Default {
    /// A read-only view of the collection. It covers both a large collection in its own allocation
    /// and a small one that is stored inline with its key.
    type View<'a>;

    /// Returns a view of the entry's value, or `None` if the value has another type.
    fn view(entry: &Entry) -> Option<Self::View<'_>>;

    /// Downcasts a value, or returns `None` if it has another type.
    fn of(value: &mut Value) -> Option<&mut Self>;

    fn into_value(self) -> Value;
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
    /// Calls `change` to modify the collection stored at `key`. `location` must be the result of
    /// looking up `key`, which must not hold a value of another type.
    ///
    /// If the key does not exist, `change` receives an empty collection, and the key is created
    /// only if `change` adds elements. If an existing collection becomes empty, its key is deleted.
    /// `location` must not be used after this call.
    pub(crate) fn update<C: Collection, R: Default>(
        &mut self,
        access: Access,
        key: &[u8],
        location: Location,
        change: impl FnOnce(&mut C, EditContext<'_>) -> R,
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
    ///
    /// Unlike a normal write, this neither aborts transactions that `WATCH` the key nor invalidates
    /// client-side caches. The key is recorded as modified only for a key migration in progress.
    pub(crate) fn update_metadata<C: Collection, R: Default>(
        &mut self,
        location: Location,
        change: impl FnOnce(&mut C) -> R,
    ) -> R {
        let change = |collection: &mut C, _: EditContext<'_>| change(collection);
        self.edit_collection(
            location,
            BEFORE_ANY_EXPIRY,
            Signals::metadata_touched,
            change,
        )
        .0
    }

    /// Calls `change` to modify an existing collection. Returns `(result of change, whether the
    /// collection is now empty)`.
    ///
    /// `record_change` is called first, to record the key as modified, unless nothing is observing
    /// key changes.
    fn edit_collection<C: Collection, R: Default>(
        &mut self,
        location: Location,
        now: UnixMillis,
        record_change: impl FnOnce(&mut Signals, u64, usize, &[u8]),
        change: impl FnOnce(&mut C, EditContext<'_>) -> R,
    ) -> (R, bool) {
        let context = EditContext {
            hasher: &self.hasher,
            options: &self.options,
            now,
        };
        let signals = &mut self.signals;
        let changed = self.databases.edit(location, |entry| {
            if !signals.is_idle() {
                record_change(signals, location.hash, location.db, entry.key());
            }
            entry.update_value(&mut self.scratch, |value| {
                let result = change(C::of(value)?, context);
                Some((result, value.is_empty()))
            })
        });
        // `changed` holds no result if the key is missing or has another type. Callers check both
        // first, so the default should never be returned.
        changed.flatten().flatten().unwrap_or_default()
    }

    /// Lets `change` edit the bytes of a small collection that is stored inline with its key.
    ///
    /// Returns `true` if `change` made the edit. Otherwise, the caller must fall back to the
    /// general [`Keyspace::update`]. Either way, `location` remains valid.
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
        change: impl FnOnce(&mut C, EditContext<'_>) -> R,
    ) -> Updated<R> {
        let context = EditContext {
            hasher: &self.hasher,
            options: &self.options,
            now: access.now_for_fields(),
        };
        let mut collection = C::default();
        let result = change(&mut collection, context);
        let value = collection.into_value();
        let created = !value.is_empty();
        if created {
            let entry = Entry::of_value(key, value, None);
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
    /// Looks up a collection for a read command. Counts a keyspace hit or miss and updates the
    /// key's LRU or LFU data. Fails with `WRONGTYPE` if the key holds another type.
    #[inline]
    pub(crate) fn read_as<C: Collection>(
        &mut self,
        key: &[u8],
    ) -> Result<Option<C::View<'_>>, ErrorReply> {
        let access = self.access();
        match self.keyspace.read(access, key, self.effects) {
            Some(entry) => C::view(entry).map(Some).ok_or(ErrorReply::WrongType),
            None => Ok(None),
        }
    }

    /// Looks up `key` for a write command and returns its location, even if the key does not exist
    /// yet. Fails with `WRONGTYPE` if the key holds a type other than `C`.
    #[inline]
    pub(crate) fn locate_for_write<C: Collection>(
        &mut self,
        key: &[u8],
    ) -> Result<Location, ErrorReply> {
        let access = self.access();
        let location = self.keyspace.find_for_write(access, key, self.effects);
        if let Some(entry) = self.keyspace.entry(location) {
            C::view(entry).ok_or(ErrorReply::WrongType)?;
            self.keyspace.record_access(location, access.now);
        }
        Ok(location)
    }

    /// Returns a view of the collection at `location`, without updating statistics or LRU data.
    #[inline]
    pub(crate) fn view_at<C: Collection>(&self, location: Location) -> Option<C::View<'_>> {
        self.keyspace.entry(location).and_then(C::view)
    }

    /// Modifies the collection at `key` with [`Keyspace::update`]. If that creates the key, also
    /// emits the `new` keyspace notification.
    #[inline]
    pub(crate) fn update<C: Collection, R: Default>(
        &mut self,
        key: &[u8],
        location: Location,
        change: impl FnOnce(&mut C, EditContext<'_>) -> R,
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
        let value = collection.into_value();
        if !value.is_empty() {
            let location = self.keyspace.locate(access, key);
            let entry = Entry::of_value(key, value, None);
            self.keyspace.insert(location, access, entry);
            if !existed {
                self.notify(EventClass::NEW, "new", key);
            }
        }
        existed
    }
}
