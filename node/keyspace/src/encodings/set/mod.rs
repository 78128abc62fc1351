//! The in-memory encodings of sets.
//!
//! A small set is an intset if all members are integers, and otherwise a [`Pack`] (a compact form
//! of listpack). A large set is a hash table with the members as keys and no values.
//!
//! A set changes its encoding exactly when it would in Redis 7.2, because `OBJECT ENCODING` shows
//! the encoding to clients. Removing members never converts a set back. With the `encodings_of_7_0`
//! option, any set with a non-integer member is a hash table, because Redis 7.0 has no listpack
//! sets.

mod algebra;
mod data_type;
mod ints;
mod iter;
mod random;
mod table;
#[cfg(test)]
mod tests;
mod transfer;

pub(crate) use algebra::{
    Combined, difference, difference_copies_first, intersect, intersection, smallest_first, union,
};
pub(crate) use ints::{Ints, IntsRef};
pub(crate) use iter::SetIter;
pub(crate) use table::SetTable;

use shoal_rdb::listpack::{Element, canonical_integer};

use super::collection::Collection;
use super::context::EditContext;
use super::lookups::Lookups;
use super::pack::{Pack, PackRef};
use crate::entry::{Entry, PackKind, View};
use crate::hashing::KeyHasher;
use crate::options::Options;
use crate::value::Value;

#[derive(Clone, Debug)]
pub(crate) enum Set {
    Ints(Ints),
    /// The listpack encoding, for a set with few, short members.
    Pack(Pack),
    /// The hash table encoding, for a set that has exceeded the intset or listpack limits.
    Table(SetTable),
}

/// A read-only view of a set in any encoding.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SetRef<'a> {
    Ints(IntsRef<'a>),
    Pack(PackRef<'a>),
    Table(&'a SetTable),
}

impl<'a> SetRef<'a> {
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Ints(ints) => ints.len(),
            Self::Pack(pack) => pack.len(),
            Self::Table(table) => table.len(),
        }
    }

    #[inline(always)]
    pub(crate) fn contains(self, member: Element<'_>, hasher: &KeyHasher) -> bool {
        let mut digits = itoa::Buffer::new();
        match self {
            Self::Ints(ints) => number_of(member).is_some_and(|number| ints.contains(number)),
            Self::Pack(pack) => pack.find(member.text(&mut digits)).is_some(),
            Self::Table(table) => table.contains(member.text(&mut digits), hasher),
        }
    }

    /// Like [`Self::contains`], for one of many lookups in input number `input` of a command.
    #[inline(always)]
    pub(crate) fn contains_as_input(
        self,
        input: usize,
        member: Element<'_>,
        lookups: &mut Lookups<'_>,
    ) -> bool {
        let mut digits = itoa::Buffer::new();
        match self {
            Self::Pack(pack) => lookups
                .find(input, pack, false, member.text(&mut digits))
                .is_some(),
            Self::Ints(_) | Self::Table(_) => self.contains(member, lookups.hasher),
        }
    }

    /// Iterates over the members. An intset yields them in ascending order, and a listpack-encoded
    /// set in insertion order.
    pub(crate) fn iter(self) -> SetIter<'a> {
        SetIter::new(self)
    }
}

impl Default for Set {
    fn default() -> Self {
        Self::Ints(Ints::default())
    }
}

impl Set {
    /// Creates an empty set for a command that will add `count` members, the first of which is
    /// `first`. Chooses the encoding from these two hints, as Redis does.
    pub(crate) fn for_members(first: Element<'_>, count: usize, options: &Options) -> Self {
        if number_of(first).is_some()
            && (options.encodings_of_7_0 || count <= options.set_max_intset_entries)
        {
            Self::Ints(Ints::default())
        } else if !options.encodings_of_7_0 && count <= options.set_max_listpack_entries {
            Self::Pack(Pack::default())
        } else {
            Self::Table(SetTable::default())
        }
    }

    #[inline]
    pub(crate) fn as_ref(&self) -> SetRef<'_> {
        match self {
            Self::Ints(ints) => SetRef::Ints(ints.view()),
            Self::Pack(pack) => SetRef::Pack(pack.as_ref()),
            Self::Table(table) => SetRef::Table(table),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.as_ref().len()
    }

    /// Prepares for a command that adds `count` members, including duplicates. As in Redis, the set
    /// is converted to a hash table up front if `count` exceeds the entry limit of its intset or
    /// listpack encoding. Does nothing when emulating Redis 7.0.
    pub(crate) fn prepare_for_insert(&mut self, count: usize, context: EditContext<'_>) {
        let options = context.options;
        let max = match self {
            Self::Ints(_) => options.set_max_intset_entries,
            Self::Pack(_) => options.set_max_listpack_entries,
            Self::Table(_) => return,
        };
        if count > max && !options.encodings_of_7_0 {
            self.convert_to_table(context.hasher);
        }
    }

    /// Adds a member. Returns `true` if it is new.
    pub(crate) fn add(&mut self, member: Element<'_>, context: EditContext<'_>) -> bool {
        let mut digits = itoa::Buffer::new();
        if let Self::Ints(ints) = self {
            if let Some(number) = number_of(member) {
                let new = ints.insert(number);
                let max = context.options.set_max_intset_entries.min(Ints::LEN_MAX);
                if new && ints.view().len() > max {
                    self.convert_to_table(context.hasher);
                }
                return new;
            }
            self.make_room_for_text(member.text(&mut digits), context);
        }
        let text = member.text(&mut digits);
        if let Self::Pack(pack) = self {
            if pack.as_ref().find(text).is_some() {
                return false;
            }
            if fits_pack(pack.len(), text.len(), context.options) && pack.has_room_for(text.len()) {
                pack.push(text);
                return true;
            }
            self.convert_to_table(context.hasher);
        }
        match self {
            Self::Table(table) => table.insert(text, context.hasher),
            Self::Ints(_) | Self::Pack(_) => false,
        }
    }

    /// Adds a member that the set does not contain. Unlike [`Self::add`], this does not search a
    /// listpack, which would take quadratic time for a whole set.
    pub(crate) fn add_absent(&mut self, member: Element<'_>, context: EditContext<'_>) {
        let mut digits = itoa::Buffer::new();
        if let Self::Pack(pack) = self
            && let text = member.text(&mut digits)
            && fits_pack(pack.len(), text.len(), context.options)
            && pack.has_room_for(text.len())
        {
            pack.push(text);
        } else {
            self.add(member, context);
        }
    }

    /// Removes a member. Returns `true` if it was present.
    pub(crate) fn remove(&mut self, member: Element<'_>, hasher: &KeyHasher) -> bool {
        let mut digits = itoa::Buffer::new();
        match self {
            Self::Ints(ints) => number_of(member).is_some_and(|number| ints.remove(number)),
            Self::Pack(pack) => {
                let found = pack.as_ref().find(member.text(&mut digits));
                if let Some(at) = found {
                    pack.remove(at, 1);
                }
                found.is_some()
            }
            Self::Table(table) => table.remove(member.text(&mut digits), hasher),
        }
    }

    /// Converts an intset to the listpack or hash table encoding, so that the non-integer member
    /// `text` can be added.
    fn make_room_for_text(&mut self, text: &[u8], context: EditContext<'_>) {
        let Self::Ints(ints) = self else {
            return;
        };
        let (ints, options) = (ints.view(), context.options);
        let digits = |number: i64| itoa::Buffer::new().format(number).len();
        let longest = ints
            .bounds()
            .map_or(0, |(min, max)| digits(min).max(digits(max)));
        if !options.encodings_of_7_0 && fits_pack(ints.len(), text.len().max(longest), options) {
            let mut pack = Pack::default();
            for number in ints.iter() {
                pack.push(itoa::Buffer::new().format(number).as_bytes());
            }
            *self = Self::Pack(pack);
        } else {
            self.convert_to_table(context.hasher);
        }
    }

    fn convert_to_table(&mut self, hasher: &KeyHasher) {
        let mut table = SetTable::with_capacity(self.len());
        for member in self.as_ref().iter() {
            table.insert(member.text(&mut itoa::Buffer::new()), hasher);
        }
        *self = Self::Table(table);
    }

    /// Converts the set to an intset, unless it is too large or has a non-integer member.
    pub(crate) fn into_ints(self, options: &Options) -> Self {
        if matches!(self, Self::Ints(_)) || self.len() > options.set_max_intset_entries {
            return self;
        }
        let mut ints = Ints::default();
        for member in self.as_ref().iter() {
            let Some(number) = number_of(member) else {
                return self;
            };
            ints.insert(number);
        }
        Self::Ints(ints)
    }
}

/// Returns `true` if the `set-max-listpack-*` limits allow adding a member of `text_len` bytes to a
/// listpack-encoded set of `len` members.
pub(crate) const fn fits_pack(len: usize, text_len: usize, options: &Options) -> bool {
    len < options.set_max_listpack_entries && text_len <= options.set_max_listpack_value
}

/// Returns the member as an integer if it is one in canonical decimal form, with no leading zeros
/// or plus sign.
#[inline]
pub(crate) fn number_of(member: Element<'_>) -> Option<i64> {
    match member {
        Element::Int(number) => Some(number),
        Element::Str(text) => canonical_integer(text),
    }
}

impl Collection for Set {
    type View<'a> = SetRef<'a>;

    #[inline]
    fn view(entry: &Entry) -> Option<SetRef<'_>> {
        match entry.view() {
            View::Packed(PackKind::Ints, bytes) => Some(SetRef::Ints(IntsRef::new(bytes))),
            View::Packed(PackKind::Set, bytes) => Some(SetRef::Pack(PackRef::new(bytes))),
            View::Boxed(Value::Set(set)) => Some(set.as_ref()),
            _ => None,
        }
    }

    fn of(value: &mut Value) -> Option<&mut Self> {
        match value {
            Value::Set(set) => Some(set),
            _ => None,
        }
    }

    fn into_value(self) -> Value {
        Value::Set(self)
    }
}
