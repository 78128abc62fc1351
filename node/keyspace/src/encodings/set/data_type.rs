//! RDB loading and saving of sets, as an intset, a listpack or individual members.

use bytes::Bytes;
use hashbrown::HashTable;
use hashbrown::hash_table::Entry;
use shoal_rdb::listpack::{Element, ListpackRef, canonical_integer};
use shoal_rdb::{Value as RdbValue, ValueWriter};

use crate::encodings::collection::Collection as _;
use crate::encodings::context::EditContext;
use crate::encodings::pack::Pack;
use crate::encodings::set::{Ints, Set, SetRef, SetTable};
use crate::hashing::KeyHasher;
use crate::rdb::{LargeValue, PREFETCHED, RdbCollection};

impl RdbCollection for Set {
    fn add(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
        match part {
            RdbValue::SetIntset(bytes) if self.is_empty() => {
                let Some(ints) = Ints::from_intset(&bytes) else {
                    return false;
                };
                if ints.view().len() <= context.options.set_max_intset_entries {
                    *self = Self::Ints(ints);
                    return true;
                }
                add_all(self, ints.view().iter().map(Element::Int), context)
            }
            RdbValue::SetListpack(bytes) if self.is_empty() => {
                let Ok(list) = ListpackRef::parse(&bytes) else {
                    return false;
                };
                let options = context.options;
                if list.len() <= options.set_max_listpack_entries && !options.encodings_of_7_0 {
                    *self = Self::Pack(Pack::from_listpack(list));
                    return true;
                }
                self.prepare_for_insert(list.len(), context);
                add_all(self, list.iter(), context)
            }
            RdbValue::Set(members) => {
                let (options, len) = (context.options, members.len());
                let has_text = || members.iter().any(|it| canonical_integer(it).is_none());
                if self.is_empty()
                    && (len > options.set_max_intset_entries
                        || (len > options.set_max_listpack_entries && has_text()))
                {
                    *self = Self::Table(SetTable::with_capacity(len));
                }
                if self.is_empty()
                    && len <= options.set_max_listpack_entries
                    && has_distinct_hashes(&members, context.hasher)
                {
                    for member in &members {
                        self.add_absent(Element::Str(member), context);
                    }
                    return true;
                }
                members.chunks(PREFETCHED).all(|members| {
                    if let Self::Table(set) = self {
                        for member in members {
                            set.table().prefetch_cells(context.hasher.hash(member));
                        }
                    }
                    add_all(self, members.iter().map(|it| Element::Str(it)), context)
                })
            }
            _ => false,
        }
    }

    fn save(view: SetRef<'_>, out: ValueWriter<'_>) {
        match view {
            SetRef::Ints(ints) => out.set_intset(&ints.to_intset()),
            SetRef::Pack(pack) => out.set_listpack(&pack.to_listpack()),
            SetRef::Table(table) => LargeValue::Set(table.table()).save(out),
        }
    }
}

/// Adds members. Returns `false` at the first duplicate.
fn add_all<'m>(
    set: &mut Set,
    mut members: impl Iterator<Item = Element<'m>>,
    context: EditContext<'_>,
) -> bool {
    members.all(|member| set.add(member, context))
}

/// Returns `true` only if `members` has no duplicate.
fn has_distinct_hashes(members: &[Bytes], hasher: &KeyHasher) -> bool {
    let mut seen = HashTable::with_capacity(members.len());
    members.iter().all(|member| {
        let hash = hasher.hash(member);
        let entry = seen.entry(hash, |it| *it == hash, |it| *it);
        let is_new = matches!(entry, Entry::Vacant(_));
        entry.or_insert(hash);
        is_new
    })
}
