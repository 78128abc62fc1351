//! Sets as a [`DataType`]. RDB stores a set as an intset, a listpack or individual members.

use bytes::Bytes;
use hashbrown::{HashTable, hash_table};
use shoal_rdb::listpack::{Element, ListpackRef, canonical_integer};
use shoal_rdb::{CollectionWriter, Value as RdbValue, ValueWriter};

use super::{Ints, Set, SetRef, SetTable};
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::encodings::PREFETCHED;
use crate::encodings::collection::Collection as _;
use crate::encodings::commands::{Commands, ITEMS_MAX};
use crate::encodings::context::EditContext;
use crate::encodings::data_type::DataType;
use crate::encodings::pack::Pack;
use crate::encodings::parts::{LargeValue, PartCursor, Parts, scan};
use crate::entry::{Entry, PackKind};
use crate::hashing::KeyHasher;
use crate::lazy_free::LazyFreeQueue;
use crate::options::Options;

impl DataType for Set {
    const NAME: &str = "set";
    const NUMBER: u32 = 2;
    const CHUNKED: bool = true;

    type Cursor = super::transfer::Cursor;

    fn encoding(&self, _: &Options) -> &'static str {
        "hashtable"
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Ints(ints) => ints.view().len() == 0,
            Self::Pack(pack) => pack.is_empty(),
            Self::Table(table) => table.len() == 0,
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Ints(ints) => ints.heap_bytes(),
            Self::Pack(pack) => pack.heap_bytes(),
            Self::Table(table) => table.0.bytes() + table.0.entry_bytes(),
        }
    }

    fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        match self {
            Self::Ints(ints) => ints.defragment(mover),
            Self::Pack(pack) => pack.defragment(mover),
            Self::Table(table) => return table.0.defragment_elements(&mut at.table, mover),
        }
        true
    }

    fn load(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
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
                    && !matches!(self, Self::Table(_))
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

    fn save(entry: &Entry, out: ValueWriter<'_>) {
        match Self::view(entry) {
            Some(SetRef::Ints(ints)) => out.set_intset(&ints.to_intset()),
            Some(SetRef::Pack(pack)) => out.set_listpack(&pack.to_listpack()),
            Some(SetRef::Table(table)) => table.save_all(out),
            None => {}
        }
    }

    fn write_commands(entry: &Entry, out: &mut Commands<'_>) {
        if let Some(set) = Self::view(entry) {
            out.plan(b"SADD", set.len(), ITEMS_MAX);
            set.iter().for_each(|member| out.element(member));
        }
    }

    fn digest(entry: &Entry, _: &Options, digest: &mut Digest) {
        for member in Self::view(entry).into_iter().flat_map(|set| set.iter()) {
            digest.xor(member.text(&mut itoa::Buffer::new()));
        }
    }

    fn packed(&self) -> Option<(PackKind, &[u8])> {
        match self {
            Self::Ints(ints) => Some((PackKind::Ints, ints.as_bytes())),
            Self::Pack(pack) => Some((PackKind::Set, pack.as_bytes())),
            Self::Table(_) => None,
        }
    }

    fn into_buffer(self) -> Vec<u8> {
        match self {
            Self::Ints(ints) => ints.into_bytes(),
            Self::Pack(pack) => pack.into_bytes(),
            Self::Table(_) => Vec::new(),
        }
    }

    fn in_parts(&self) -> Option<&dyn LargeValue> {
        match self {
            Self::Table(table) => Some(table),
            Self::Ints(_) | Self::Pack(_) => None,
        }
    }

    fn is_large(&self) -> bool {
        matches!(self, Self::Table(table) if table.len() > 64)
    }

    fn free_lazily(self, bytes: usize, queue: &mut LazyFreeQueue) {
        if let Self::Table(table) = self {
            queue.enqueue_if_large(table.0, bytes);
        }
    }

    fn prefetch(&self, element: u64, step: usize) -> bool {
        matches!(self, Self::Table(table) if table.0.prefetch_step(element, step))
    }
}

impl Parts for SetTable {
    const COMMAND: &[u8] = b"SADD";

    type Part<'a> = &'a [u8];

    fn part_count(&self) -> usize {
        self.len()
    }

    fn step<'a>(
        &'a self,
        at: PartCursor,
        mut emit: impl FnMut(Self::Part<'a>),
    ) -> Option<PartCursor> {
        scan(&self.0, at, |entry| emit(entry.key()))
    }

    fn header<'w>(&self, count: usize, out: ValueWriter<'w>) -> CollectionWriter<'w> {
        out.set(count)
    }

    fn save_part(&self, member: &[u8], out: &mut CollectionWriter<'_>) {
        out.member(member);
    }

    fn plan(&self, out: &mut Commands<'_>) {
        out.plan(Self::COMMAND, self.len(), ITEMS_MAX);
    }

    fn write_part(member: &[u8], out: &mut Commands<'_>) {
        out.element(Element::Str(member));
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
        let is_new = matches!(entry, hash_table::Entry::Vacant(_));
        entry.or_insert(hash);
        is_new
    })
}
