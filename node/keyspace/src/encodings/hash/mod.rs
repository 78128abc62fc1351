//! The in-memory encodings of hashes.
//!
//! A small hash is a [`Pack`] (a compact form of listpack) of fields and values, which also holds
//! expiry times if any field has a TTL. A large hash is a hash table of the same type as the
//! keyspace, so each field is stored like a key, with its own optional expiry time.

mod data_type;
mod random;
mod timed;
mod transfer;

pub(crate) use random::Pair;
pub(crate) use timed::{Field, TimedPack, TimedRef};

use bytes::Bytes;
use shoal_rdb::listpack::Element;
use shoal_slots::UnixMillis;

use super::collection::Collection;
use super::context::{BEFORE_ANY_EXPIRY, EditContext};
use super::data_type::DataType as _;
use super::pack::{Pack, PackRef};
use crate::entry::{Entry, PackKind, Payload, View};
use crate::hashing::KeyHasher;
use crate::table::Table;
use crate::value::Value;

#[derive(Clone, Debug, Default)]
pub(crate) struct HashTable(Table);

impl HashTable {
    pub(crate) const fn table(&self) -> &Table {
        &self.0
    }

    /// Sets a field, and returns the state that it was in at the time `now`.
    fn put(
        &mut self,
        name: &[u8],
        value: &[u8],
        ttl: TtlUpdate,
        hasher: &KeyHasher,
        now: UnixMillis,
    ) -> PreviousState {
        let hash = hasher.hash(name);
        let position = self.0.find(hash, name);
        let old = position.and_then(|position| field_of(self.0.at(position)?));
        let (before, expire_at) = ttl.apply(old, now);
        match position {
            Some(position) => {
                let change =
                    |entry: &mut Entry| drop(entry.replace(Payload::Bytes(value), expire_at));
                self.0.edit(position, change);
            }
            None => self.0.insert(
                hash,
                Entry::new(name, Payload::Bytes(value), expire_at),
                hasher,
            ),
        }
        before
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Hash {
    /// The listpack encoding, for a hash with few, short fields and no field TTLs.
    Pack(Pack),
    /// The listpack encoding with expiry times, for a small hash in which some field has a TTL.
    Timed(TimedPack),
    /// The hash table encoding, for a hash that has exceeded the listpack limits.
    Table(HashTable),
}

/// A read-only view of a hash in any encoding.
///
/// Methods that take `now` hide expired fields, but [`Self::len`] counts them until they are
/// removed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum HashRef<'a> {
    Pack(PackRef<'a>),
    Timed(TimedRef<'a>),
    Table(&'a HashTable),
}

/// Specifies how a write to a hash field changes the field's TTL.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum TtlUpdate {
    /// Removes the TTL.
    Remove,
    /// Sets the expiry time, in milliseconds since the Unix epoch.
    ExpireAt(i64),
    /// Keeps the TTL, unless the field has already expired.
    Keep,
}

impl TtlUpdate {
    /// Returns the state of the field `old` at the time `now`, and its expiry time after the write.
    fn apply(self, old: Option<Field<'_>>, now: UnixMillis) -> (PreviousState, Option<i64>) {
        let (before, kept) = match old {
            None => (PreviousState::Missing, None),
            Some(field) if field.is_alive(now) => (PreviousState::Present, field.expire_at),
            Some(_) => (PreviousState::Expired, None),
        };
        match self {
            Self::Remove => (before, None),
            Self::ExpireAt(time) => (before, Some(time)),
            Self::Keep => (before, kept),
        }
    }
}

/// The state that a hash field was in before a write to it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum PreviousState {
    Missing,
    /// The field had expired, but was not yet removed.
    Expired,
    Present,
}

impl PreviousState {
    /// Returns `true` if the write counts as adding a field, because the field was missing or had
    /// expired.
    pub(crate) const fn is_new(self) -> bool {
        !matches!(self, Self::Present)
    }
}

impl Default for Hash {
    fn default() -> Self {
        Self::Pack(Pack::default())
    }
}

impl Collection for Hash {
    type View<'a> = HashRef<'a>;

    #[inline]
    fn view(entry: &Entry) -> Option<HashRef<'_>> {
        match entry.view() {
            View::Packed(PackKind::Hash, bytes) => Some(HashRef::Pack(PackRef::new(bytes))),
            View::Packed(PackKind::TimedHash, bytes) => Some(HashRef::Timed(TimedRef::new(bytes))),
            View::Boxed(Value::Hash(hash)) => Some(hash.as_ref()),
            _ => None,
        }
    }

    fn of(value: &mut Value) -> Option<&mut Self> {
        match value {
            Value::Hash(hash) => Some(hash),
            _ => None,
        }
    }

    fn into_value(self) -> Value {
        Value::Hash(self)
    }
}

impl Hash {
    pub(crate) const fn as_ref(&self) -> HashRef<'_> {
        match self {
            Self::Pack(pack) => HashRef::Pack(pack.as_ref()),
            Self::Timed(timed) => HashRef::Timed(timed.as_ref()),
            Self::Table(table) => HashRef::Table(table),
        }
    }

    /// Prepares for a command that sets `count` fields: converts the hash to a hash table up front
    /// if `count` exceeds `hash-max-listpack-entries`. Duplicate fields count too.
    ///
    /// Does nothing when emulating Redis 7.0, which converts only once the hash exceeds the limit.
    pub(crate) fn prepare_for_insert(&mut self, count: usize, context: EditContext<'_>) {
        let options = context.options;
        if count > options.hash_max_listpack_entries && !options.encodings_of_7_0 {
            self.convert_to_table(context.hasher);
        }
    }

    /// Prepares an empty hash for `count` distinct fields, in the encoding that they will need.
    pub(crate) fn reserve(&mut self, count: usize, context: EditContext<'_>) {
        if self.is_empty()
            && !matches!(self, Self::Table(_))
            && count > context.options.hash_max_listpack_entries
        {
            *self = Self::Table(HashTable(Table::with_capacity(count)));
        }
    }

    /// Starts loading the bucket of the field `name` into the CPU cache.
    #[inline]
    pub(crate) fn prefetch_field(&self, name: &[u8], context: EditContext<'_>) {
        if let Self::Table(table) = self {
            table.0.prefetch_cells(context.hasher.hash(name));
        }
    }

    /// Sets a field and removes its TTL. Returns `true` if the field is new.
    pub(crate) fn set(&mut self, name: &[u8], value: &[u8], context: EditContext<'_>) -> bool {
        self.put(name, value, TtlUpdate::Remove, context).is_new()
    }

    pub(crate) fn put(
        &mut self,
        name: &[u8],
        value: &[u8],
        ttl: TtlUpdate,
        context: EditContext<'_>,
    ) -> PreviousState {
        self.make_room_for(name, value, context);
        let max = context.options.hash_max_listpack_entries;
        if let Self::Pack(pack) = self {
            if !matches!(ttl, TtlUpdate::ExpireAt(_)) {
                let new = set_in_pack(pack, name, value);
                if pack.has_more_than(max.saturating_mul(2)) {
                    self.convert_to_table(context.hasher);
                }
                return if new {
                    PreviousState::Missing
                } else {
                    PreviousState::Present
                };
            }
            *self = Self::Timed(TimedPack::of_pairs(pack.as_ref()));
        }
        if let Self::Table(table) = self {
            return table.put(name, value, ttl, context.hasher, context.now);
        }
        let (before, expire_at) = ttl.apply(self.as_ref().find(name, context.hasher), context.now);
        if let Self::Timed(timed) = self {
            timed.put(name, value, expire_at);
            if timed.pack().has_more_than(max.saturating_mul(3)) {
                self.convert_to_table(context.hasher);
            } else if expire_at.is_none() {
                self.drop_unused_ttls();
            }
        }
        before
    }

    /// Sets or removes the expiry time of a field. Does nothing if the field does not exist.
    pub(crate) fn set_expiry(
        &mut self,
        name: &[u8],
        expire_at: Option<i64>,
        context: EditContext<'_>,
    ) {
        let value = match (&*self, expire_at) {
            (Self::Table(_), _) | (Self::Pack(_), None) => None,
            _ => self
                .as_ref()
                .find(name, context.hasher)
                .map(|field| field.value.to_vec()),
        };
        match self {
            Self::Table(table) => {
                if let Some(position) = table.0.find(context.hasher.hash(name), name) {
                    table.0.edit(position, |entry| entry.set_expiry(expire_at));
                }
            }
            _ => {
                if let Some(value) = value {
                    let ttl = expire_at.map_or(TtlUpdate::Remove, TtlUpdate::ExpireAt);
                    self.put(name, &value, ttl, context);
                }
            }
        }
    }

    /// Prepares for setting `field` to `value`, by converting a listpack-encoded hash to a hash
    /// table in these cases:
    ///
    /// - `field` or `value` is longer than `hash-max-listpack-value`.
    /// - The listpack buffer would exceed its hard size limit.
    pub(crate) fn make_room_for(&mut self, field: &[u8], value: &[u8], context: EditContext<'_>) {
        let max = context.options.hash_max_listpack_value;
        let pack = match self {
            Self::Pack(pack) => &*pack,
            Self::Timed(timed) => timed.pack(),
            Self::Table(_) => return,
        };
        if field.len() > max || value.len() > max || !pack.has_room_for(field.len() + value.len()) {
            self.convert_to_table(context.hasher);
        }
    }

    fn convert_to_table(&mut self, hasher: &KeyHasher) {
        if matches!(self, Self::Table(_)) {
            return;
        }
        let mut table = HashTable(Table::with_capacity(self.as_ref().len()));
        let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
        self.as_ref().for_each_field(|name, field| {
            let (name, value) = (name.text(&mut a), field.value.text(&mut b));
            let ttl = field
                .expire_at
                .map_or(TtlUpdate::Remove, TtlUpdate::ExpireAt);
            table.put(name, value, ttl, hasher, BEFORE_ANY_EXPIRY);
        });
        *self = Self::Table(table);
    }

    /// Converts a small hash back to the encoding without expiry times once no field has a TTL.
    fn drop_unused_ttls(&mut self) {
        if let Self::Timed(timed) = self
            && !timed.has_ttls()
        {
            *self = Self::Pack(timed.to_pairs());
        }
    }

    /// Removes a field and returns `true` if it existed.
    ///
    /// An expired field counts as missing and is left in place, because only the primary's active
    /// expiry cycle may delete expired fields.
    pub(crate) fn remove(&mut self, name: &[u8], context: EditContext<'_>) -> bool {
        if let Self::Pack(pack) = self {
            let found = pack.as_ref().find_pair(name).map(|pair| pair.key_at);
            if let Some(at) = found {
                pack.remove(at, 2);
            }
            return found.is_some();
        }
        let found = self
            .as_ref()
            .get(name, context.hasher, context.now)
            .is_some();
        if found {
            match self {
                Self::Timed(timed) => {
                    timed.remove(name);
                    self.drop_unused_ttls();
                }
                Self::Table(table) => drop(table.0.remove(context.hasher.hash(name), name)),
                Self::Pack(_) => {}
            }
        }
        found
    }

    /// Removes fields and returns the number that existed.
    pub(crate) fn remove_all<'n>(
        &mut self,
        names: impl Iterator<Item = &'n [u8]>,
        context: EditContext<'_>,
    ) -> usize {
        names.filter(|name| self.remove(name, context)).count()
    }

    /// Creates a hash from the listpack elements loaded from RDB. Converts it to a hash table if it
    /// exceeds the `hash-max-listpack-*` limits.
    pub(crate) fn from_pack(pack: Pack, context: EditContext<'_>) -> Self {
        let options = context.options;
        let max = options.hash_max_listpack_value;
        let long = |element: Element<'_>| matches!(element, Element::Str(text) if text.len() > max);
        let fits =
            pack.len() / 2 <= options.hash_max_listpack_entries && !pack.as_ref().iter().any(long);
        let mut hash = Self::Pack(pack);
        if !fits {
            hash.convert_to_table(context.hasher);
        }
        hash
    }
}

fn set_in_pack(pack: &mut Pack, field: &[u8], value: &[u8]) -> bool {
    let found = pack.as_ref().find_pair(field).map(|pair| pair.value_at);
    match found {
        Some(at) => pack.replace(at, value),
        None => {
            pack.push(field);
            pack.push(value);
        }
    }
    found.is_none()
}

impl<'a> HashRef<'a> {
    /// Returns the number of fields, including expired fields that are not yet removed.
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Pack(pack) => pack.len() / 2,
            Self::Timed(timed) => timed.len(),
            Self::Table(table) => table.0.len(),
        }
    }

    /// Returns `true` if any field has a TTL.
    #[inline]
    pub(crate) const fn has_ttls(self) -> bool {
        match self {
            Self::Pack(_) => false,
            Self::Timed(_) => true,
            Self::Table(table) => table.0.expiring() > 0,
        }
    }

    /// Returns the number of unexpired fields.
    pub(crate) fn count_unexpired(self, now: UnixMillis) -> usize {
        if !self.has_ttls() {
            return self.len();
        }
        let mut alive = 0;
        self.for_each(now, |_, _| alive += 1);
        alive
    }

    /// Returns the value of a field, unless the field has expired.
    #[inline]
    pub(crate) fn get(
        self,
        name: &[u8],
        hasher: &KeyHasher,
        now: UnixMillis,
    ) -> Option<Element<'a>> {
        match self {
            Self::Pack(pack) => pack.find_pair(name).map(|pair| pair.value),
            Self::Timed(_) | Self::Table(_) => {
                let field = self.find(name, hasher)?;
                field.is_alive(now).then_some(field.value)
            }
        }
    }

    /// Returns the value of a field, even an expired one, if it is in a reference-counted buffer.
    pub(crate) fn shared_value(self, name: &[u8], hasher: &KeyHasher) -> Option<Bytes> {
        match self {
            Self::Table(table) => table.0.get(hasher.hash(name), name)?.shared_string(),
            Self::Pack(_) | Self::Timed(_) => None,
        }
    }

    /// Returns a field, even if it has expired.
    #[inline]
    pub(crate) fn find(self, name: &[u8], hasher: &KeyHasher) -> Option<Field<'a>> {
        match self {
            Self::Pack(pack) => pack.find_pair(name).map(|pair| without_ttl(pair.value)),
            Self::Timed(timed) => timed.get(name),
            Self::Table(table) => table.0.get(hasher.hash(name), name).and_then(field_of),
        }
    }

    /// Calls `f` with the name and the value of each unexpired field.
    pub(crate) fn for_each(self, now: UnixMillis, mut f: impl FnMut(Element<'a>, Element<'a>)) {
        self.for_each_field(|name, field| {
            if field.is_alive(now) {
                f(name, field.value);
            }
        });
    }

    /// Calls `f` for each field, including expired ones.
    pub(crate) fn for_each_field(self, mut f: impl FnMut(Element<'a>, Field<'a>)) {
        match self {
            Self::Pack(pack) => {
                let mut pairs = pack.pairs();
                pairs
                    .by_ref()
                    .for_each(|(name, value)| f(name, without_ttl(value)));
            }
            Self::Timed(timed) => timed.fields().for_each(|(name, field)| f(name, field)),
            Self::Table(table) => {
                for entry in table.0.iter() {
                    if let Some(field) = field_of(entry) {
                        f(Element::Str(entry.key()), field);
                    }
                }
            }
        }
    }
}

const fn without_ttl(value: Element<'_>) -> Field<'_> {
    Field {
        value,
        expire_at: None,
    }
}

/// Returns the value and the expiry time of a field of a large hash, given the field's entry in the
/// hash table.
#[inline]
pub(crate) fn field_of(entry: &Entry) -> Option<Field<'_>> {
    let value = match entry.view() {
        View::Bytes(bytes) => Element::Str(bytes),
        View::Int(value) => Element::Int(value),
        View::Boxed(Value::String(text)) => Element::Str(text),
        View::Packed(..) | View::Boxed(_) => return None,
    };
    Some(Field {
        value,
        expire_at: entry.expiry(),
    })
}
