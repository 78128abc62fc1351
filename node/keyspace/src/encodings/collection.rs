//! Operations common to all collection types: lookup, and the creation and deletion of their keys.

use shoal_resp::Args;

use super::context::EditContext;
use crate::access::Location;
use crate::ctx::Ctx;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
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

/// The result of `Keyspace::update`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Updated<R> {
    pub(crate) result: R,
    pub(crate) created: bool,
    /// Whether the key was deleted because the collection became empty.
    pub(crate) emptied: bool,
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

    /// Like [`Self::read_as`], but returns the key's location, even if the key does not exist.
    #[inline]
    pub(crate) fn locate_for_read<C: Collection>(
        &mut self,
        key: &[u8],
    ) -> Result<Location, ErrorReply> {
        let location = self
            .keyspace
            .read_location(self.access(), key, self.effects);
        match self.keyspace.entry(location).map(C::view) {
            Some(None) => Err(ErrorReply::WrongType),
            _ => Ok(location),
        }
    }

    /// Looks up `keys` for a read command. Fails with `WRONGTYPE` if `accepts` rejects a value.
    pub(crate) fn locate_all(
        &mut self,
        keys: Args<'_>,
        accepts: impl Fn(&Entry) -> bool,
    ) -> Result<Vec<Location>, ErrorReply> {
        let (access, expired) = (self.access(), self.keyspace.stats.expired);
        let mut locations = Vec::with_capacity(keys.len());
        for key in keys.iter() {
            let location = self.keyspace.read_location(access, key, self.effects);
            if !self.keyspace.entry(location).is_none_or(&accepts) {
                return Err(ErrorReply::WrongType);
            }
            locations.push(location);
        }
        if self.keyspace.stats.expired != expired {
            // One of the lookups deleted an expired key, which can move other entries in the hash
            // table. The locations found earlier may be stale, so look them all up again.
            let locate = |key| self.keyspace.locate(access, key);
            locations = keys.iter().map(locate).collect();
        }
        Ok(locations)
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

    /// Modifies the collection at `key` with `Keyspace::update`. If that creates the key, also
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
