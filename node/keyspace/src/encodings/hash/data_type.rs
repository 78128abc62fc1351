//! Hashes as a [`DataType`]. RDB stores a hash as a listpack or as field-value pairs.

use shoal_rdb::listpack::{Element, ListpackRef};
use shoal_rdb::{CollectionWriter, Value as RdbValue, ValueWriter};

use super::{Field, Hash, HashRef, HashTable, PreviousState, TtlUpdate, field_of};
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
use crate::lazy_free::LazyFreeQueue;
use crate::options::Options;

impl DataType for Hash {
    const NAME: &str = "hash";
    const NUMBER: u32 = 4;
    const CHUNKED: bool = true;

    type Cursor = super::transfer::Cursor;

    fn encoding(&self, _: &Options) -> &'static str {
        "hashtable"
    }

    fn is_empty(&self) -> bool {
        match self {
            Self::Pack(pack) => pack.is_empty(),
            Self::Timed(timed) => timed.pack().is_empty(),
            Self::Table(table) => table.0.is_empty(),
        }
    }

    fn heap_bytes(&self) -> usize {
        match self {
            Self::Pack(pack) => pack.heap_bytes(),
            Self::Timed(timed) => timed.pack().heap_bytes(),
            Self::Table(table) => table.0.bytes() + table.0.entry_bytes(),
        }
    }

    fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        match self {
            Self::Pack(pack) => pack.defragment(mover),
            Self::Timed(timed) => timed.defragment(mover),
            Self::Table(table) => return table.0.defragment_elements(&mut at.table, mover),
        }
        true
    }

    fn load(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
        match part {
            RdbValue::HashListpack(bytes) if self.is_empty() => {
                let Ok(list) = ListpackRef::parse(&bytes) else {
                    return false;
                };
                *self = Self::from_pack(Pack::from_listpack(list), context);
                true
            }
            RdbValue::Hash(pairs) => {
                self.reserve(pairs.len(), context);
                pairs.chunks(PREFETCHED).all(|pairs| {
                    if let Self::Table(hash) = self {
                        for (field, _) in pairs {
                            hash.table().prefetch_cells(context.hasher.hash(field));
                        }
                    }
                    pairs
                        .iter()
                        .all(|(field, value)| self.set(field, value, context))
                })
            }
            RdbValue::TimedHash(fields) => {
                self.reserve(fields.len(), context);
                fields.iter().all(|timed| {
                    let ttl = timed
                        .expire_at
                        .map_or(TtlUpdate::Remove, TtlUpdate::ExpireAt);
                    let before = self.put(&timed.field, &timed.value, ttl, context);
                    before == PreviousState::Missing
                })
            }
            _ => false,
        }
    }

    fn save(entry: &Entry, out: ValueWriter<'_>) {
        match Self::view(entry) {
            Some(HashRef::Pack(pack)) => out.hash_listpack(&pack.to_listpack()),
            Some(HashRef::Timed(timed)) => {
                let mut out = out.hash_with_ttls(timed.len());
                timed
                    .fields()
                    .for_each(|(name, field)| save_with_ttl(name, field, &mut out));
            }
            Some(HashRef::Table(table)) => table.save_all(out),
            None => {}
        }
    }

    fn write_commands(entry: &Entry, out: &mut Commands<'_>) {
        if let Some(hash) = Self::view(entry) {
            plan(hash, out);
            hash.for_each_field(|name, field| write_field(name, field, out));
        }
    }

    fn digest(entry: &Entry, _: &Options, digest: &mut Digest) {
        if let Some(hash) = Self::view(entry) {
            hash.for_each_field(|name, field| {
                digest.xor_pair(name, |pair| pair.mix_element(field.value));
            });
        }
    }

    fn packed(&self) -> Option<(PackKind, &[u8])> {
        match self {
            Self::Pack(pack) => Some((PackKind::Hash, pack.as_bytes())),
            Self::Timed(timed) => Some((PackKind::TimedHash, timed.pack().as_bytes())),
            Self::Table(_) => None,
        }
    }

    fn into_buffer(self) -> Vec<u8> {
        match self {
            Self::Pack(pack) => pack.into_bytes(),
            Self::Timed(timed) => timed.into_pack().into_bytes(),
            Self::Table(_) => Vec::new(),
        }
    }

    fn in_parts(&self) -> Option<&dyn LargeValue> {
        match self {
            Self::Table(table) => Some(table),
            Self::Pack(_) | Self::Timed(_) => None,
        }
    }

    fn is_large(&self) -> bool {
        matches!(self, Self::Table(table) if table.0.len() > 64)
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

impl Parts for HashTable {
    const COMMAND: &[u8] = b"HSET";

    type Part<'a> = (Element<'a>, Field<'a>);

    fn part_count(&self) -> usize {
        self.0.len()
    }

    fn step<'a>(
        &'a self,
        at: PartCursor,
        mut emit: impl FnMut(Self::Part<'a>),
    ) -> Option<PartCursor> {
        scan(&self.0, at, |entry| {
            if let Some(field) = field_of(entry) {
                emit((Element::Str(entry.key()), field));
            }
        })
    }

    fn header<'w>(&self, count: usize, out: ValueWriter<'w>) -> CollectionWriter<'w> {
        if self.0.expiring() > 0 {
            out.hash_with_ttls(count)
        } else {
            out.hash(count)
        }
    }

    fn save_part(&self, (name, field): Self::Part<'_>, out: &mut CollectionWriter<'_>) {
        if self.0.expiring() > 0 {
            return save_with_ttl(name, field, out);
        }
        let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
        out.pair(name.text(&mut a), field.value.text(&mut b));
    }

    fn plan(&self, out: &mut Commands<'_>) {
        plan(HashRef::Table(self), out);
    }

    fn write_part((name, field): Self::Part<'_>, out: &mut Commands<'_>) {
        write_field(name, field, out);
    }
}

fn save_with_ttl(name: Element<'_>, field: Field<'_>, out: &mut CollectionWriter<'_>) {
    let (mut a, mut b) = (itoa::Buffer::new(), itoa::Buffer::new());
    out.pair_with_ttl(name.text(&mut a), field.value.text(&mut b), field.expire_at);
}

/// Plans the commands for an AOF. In a hash with field TTLs, each field has its own `HMSET` and
/// `HPEXPIREAT`, because Redis 7.4 could not replay `HSETEX`.
fn plan(hash: HashRef<'_>, out: &mut Commands<'_>) {
    let fields_max = if hash.has_ttls() { 1 } else { ITEMS_MAX };
    out.plan(b"HMSET", 2 * hash.len(), 2 * fields_max);
}

/// Adds a field to the next `HSET`. Its TTL follows that command, because `HSET` removes TTLs.
#[inline]
pub(super) fn write_field(name: Element<'_>, field: Field<'_>, out: &mut Commands<'_>) {
    out.element(name);
    out.element(field.value);
    if let Some(at) = field.expire_at {
        let (mut time, mut digits) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (time, name) = (time.format(at).as_bytes(), name.text(&mut digits));
        out.follow_with(&[b"HPEXPIREAT", out.key, time, b"FIELDS", b"1", name]);
    }
}
