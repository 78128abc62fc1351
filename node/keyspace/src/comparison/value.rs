//! The digest of a part of a value, and the division of a large value into parts.
//!
//! A digest covers only what replication keeps equal. It omits encodings, and the times and
//! delivery counts of a stream's consumers.

use core::ops::ControlFlow;

use shoal_rdb::listpack::Element;

use super::hasher::{BYTES_PER_COST, Hasher, LOOKUP_COST};
use super::part::{NAME_LEN_MAX, Part};
use crate::encodings::collection::Collection;
use crate::encodings::hash::{Field, Hash, HashRef};
use crate::encodings::list::{Direction, List};
use crate::encodings::set::{Set, SetRef};
use crate::encodings::stream::{Stream, StreamId, id};
use crate::encodings::transfer::scan_table;
use crate::encodings::zset::{Zset, ZsetRef};
use crate::entry::Entry;
use crate::extension::ModuleBox;
use crate::hashing::KeyHasher;
use crate::hyperloglog::{Hll, REGISTERS};
use crate::table::{END, Table};
use crate::value::Kind;

/// The cost after which a part ends.
const PART_COST: usize = 200_000;
/// The memory above which a hash or a set is divided into parts, in bytes.
const WHOLE_MEMORY_MAX: usize = 64 * 1024;
/// The length above which [`Part::Start`] omits the contents of a hash or a set. Only a node whose
/// value differs gets such a part, and it must not stall.
const WHOLE_LEN_MAX: usize = 64 * 1024;
/// The cost of serializing one byte of an extension's value.
const DUMPED_BYTE_COST: usize = 4;

/// The progress of the node that produces the ranges through one value.
#[derive(Debug)]
pub(super) struct Progress {
    next: Next,
    /// The length of the value, and the last ID of a stream, before the first part. Later additions
    /// are left to the next cycle, because they could arrive faster than the parts advance.
    len: u64,
    last_id: StreamId,
}

#[derive(Debug)]
enum Next {
    Part(Part),
    /// The members of a hash or a set from this scan position on.
    Scan(u64),
}

impl Progress {
    pub(super) fn begin(entry: &Entry) -> Self {
        let next = if ModuleBox::divisible(entry).is_some() {
            // An extension can save a value in parts only if the value does not change meanwhile.
            Next::Part(Part::Nothing)
        } else if table_of(entry).is_some() && entry.memory() > WHOLE_MEMORY_MAX {
            Next::Scan(0)
        } else {
            Next::Part(Part::Start)
        };
        let len = match entry.kind() {
            Kind::List => List::view(entry).map(|list| list.len()),
            Kind::Zset => Zset::view(entry).map(|zset| zset.len()),
            _ => entry.string(&mut itoa::Buffer::new()).map(<[u8]>::len),
        };
        Self {
            next,
            len: len.unwrap_or(0) as u64,
            last_id: Stream::view(entry).map_or(id::MIN, |stream| stream.metadata().last_id),
        }
    }

    /// Returns the next part of `entry`. Call [`Self::advance`] afterward.
    pub(super) fn take_part(&mut self, entry: &Entry, hasher: &KeyHasher) -> Part {
        let position = match core::mem::replace(&mut self.next, Next::Scan(END)) {
            Next::Part(part) => return part,
            Next::Scan(position) => position,
        };
        let Some(table) = table_of(entry) else {
            return Part::Start;
        };
        let (mut names, mut estimate) = (Vec::new(), Hasher::default());
        self.next = Next::Scan(scan_table(table, position, hasher, |member| {
            if member.key().len() <= NAME_LEN_MAX {
                names.push(member.key().into());
                estimate.charge_name(member.key());
            }
            estimate.charge(2 * LOOKUP_COST + member.memory() / BYTES_PER_COST);
            estimate.cost() < PART_COST
        }));
        Part::Members(names)
    }

    /// Continues with `next`, the result of [`hash`]. Returns `None` after the last part.
    pub(super) fn advance(self, next: Option<Part>) -> Option<Self> {
        let part = match next {
            None => return matches!(self.next, Next::Scan(..END)).then_some(self),
            Some(Part::From(index)) if index >= self.len => return None,
            Some(Part::Groups(name, _)) if name.len() > NAME_LEN_MAX => return None,
            Some(Part::Entries(id)) if id > self.last_id => Part::Groups(Box::default(), id::MIN),
            Some(Part::Groups(name, id)) if id > self.last_id => {
                Part::Groups([&name[..], &[0]].concat().into(), id::MIN)
            }
            Some(part) => part,
        };
        let next = Next::Part(part);
        Some(Self { next, ..self })
    }
}

/// Returns the table of a hash or a set, unless the value is packed.
fn table_of(entry: &Entry) -> Option<&Table> {
    match (Hash::view(entry), Set::view(entry)) {
        (Some(HashRef::Table(hash)), _) => Some(hash.table()),
        (_, Some(SetRef::Table(set))) => Some(set.table()),
        _ => None,
    }
}

/// Adds `part` of the value of `entry` to `out`. Returns the part that follows, unless there is none
/// or `part` lists its members.
///
/// `part` need not suit the type of the value, because the key can have been replaced.
pub(super) fn hash(entry: &Entry, part: &Part, keys: &KeyHasher, out: &mut Hasher) -> Option<Part> {
    let index = match part {
        Part::Nothing => return None,
        Part::From(index) => usize::try_from(*index).unwrap_or(usize::MAX),
        _ => 0,
    };
    // The end of a part must not depend on the encodings of the keys before it.
    let end = out.cost() + PART_COST;
    let next_index = match entry.kind() {
        Kind::String => hash_string(entry.string(&mut itoa::Buffer::new())?, index, out),
        Kind::List => hash_list(entry, index, end, out),
        Kind::Zset => hash_zset(Zset::view(entry)?, index, end, out),
        Kind::Stream => return hash_stream(Stream::view(entry)?, part, end, out),
        Kind::Hash => {
            hash_fields(Hash::view(entry)?, part, keys, out);
            None
        }
        Kind::Set => {
            hash_members(Set::view(entry)?, part, keys, out);
            None
        }
        Kind::Module => {
            let payload = ModuleBox::payload(entry);
            out.charge(payload.len() * DUMPED_BYTE_COST);
            out.bytes(&payload);
            None
        }
    };
    next_index.map(|index| Part::From(index as u64))
}

fn hash_string(text: &[u8], from: usize, out: &mut Hasher) -> Option<usize> {
    if let Some(hll) = Hll::new(text).filter(|_| text.len() <= 2 * REGISTERS) {
        hash_registers(hll, out);
        return None;
    }
    let end = from.saturating_add(PART_COST * BYTES_PER_COST);
    out.number(text.len() as u64);
    out.bytes(text.get(from..end.min(text.len()))?);
    (end < text.len()).then_some(end)
}

/// Hashes the registers, because each node chooses the encoding by its own options.
fn hash_registers(hll: Hll<'_>, out: &mut Hasher) {
    let mut registers = Vec::new();
    match hll.runs() {
        Some(runs) => {
            for run in runs {
                registers.resize((registers.len() + run.len).min(REGISTERS + 1), run.value);
            }
        }
        None => {
            let mut dense = crate::hyperloglog::Registers::new();
            if hll.merge_into(&mut dense).is_ok() {
                registers.extend(dense.values());
            }
        }
    }
    out.charge(hll.text_len() * 2);
    out.bytes(&registers);
}

fn hash_list(entry: &Entry, from: usize, end: usize, out: &mut Hasher) -> Option<usize> {
    let list = List::view(entry)?;
    out.number(list.len() as u64);
    let mut index = from;
    if index < list.len() {
        list.try_for_each(from, Direction::Forward, |element| {
            out.element(element);
            index += 1;
            match out.cost() < end {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        });
    }
    (index < list.len()).then_some(index)
}

fn hash_zset(zset: ZsetRef<'_>, from: usize, end: usize, out: &mut Hasher) -> Option<usize> {
    out.number(zset.len() as u64);
    let ranks = from.min(zset.len())..zset.len();
    for (rank, (member, score)) in ranks.clone().zip(zset.walk(ranks, false)) {
        if out.cost() >= end {
            return Some(rank);
        }
        out.charge(LOOKUP_COST);
        out.element(member);
        // Only some encodings keep the sign of zero.
        out.number((score + 0.0).to_bits());
    }
    None
}

fn hash_fields(hash: HashRef<'_>, part: &Part, keys: &KeyHasher, out: &mut Hasher) {
    let add = |field: Field<'_>, out: &mut Hasher| {
        out.element(field.value);
        out.optional(field.expire_at);
    };
    out.number(hash.len() as u64);
    if let Part::Members(names) = part {
        for name in names {
            out.charge(2 * LOOKUP_COST);
            out.charge_name(name);
            match hash.find(name, keys) {
                Some(field) => add(field, out),
                None => out.optional(None),
            }
        }
    } else if hash.len() <= WHOLE_LEN_MAX {
        let mut sum = 0;
        hash.for_each_field(|name, field| {
            out.unordered(&mut sum, |out| {
                out.element(name);
                add(field, out);
            });
        });
        out.charge(LOOKUP_COST * hash.len() * usize::from(matches!(hash, HashRef::Table(_))));
        out.number(sum);
    }
}

fn hash_members(set: SetRef<'_>, part: &Part, keys: &KeyHasher, out: &mut Hasher) {
    out.number(set.len() as u64);
    if let Part::Members(names) = part {
        for name in names {
            out.charge(2 * LOOKUP_COST);
            out.charge_name(name);
            out.number(set.contains(Element::Str(name), keys).into());
        }
    } else if set.len() <= WHOLE_LEN_MAX {
        let mut sum = 0;
        for member in set.iter() {
            out.unordered(&mut sum, |out| out.element(member));
        }
        out.charge(LOOKUP_COST * set.len() * usize::from(matches!(set, SetRef::Table(_))));
        out.number(sum);
    }
}

fn hash_stream(stream: &Stream, part: &Part, end: usize, out: &mut Hasher) -> Option<Part> {
    out.number(stream.metadata().length);
    hash_id(stream.metadata().last_id, out);
    out.number(stream.groups().len() as u64);
    let from = match part {
        Part::Groups(name, from) => return hash_groups(stream, name, *from, end, out),
        Part::Entries(from) => *from,
        _ => id::MIN,
    };
    for entry in stream.entries().range(from, id::MAX) {
        if out.cost() >= end {
            return Some(Part::Entries(entry.id));
        }
        hash_id(entry.id, out);
        for (field, value) in entry.fields {
            out.element(field);
            out.element(value);
        }
    }
    hash_groups(stream, &[], id::MIN, end, out)
}

fn hash_groups(
    stream: &Stream,
    first: &[u8],
    from: StreamId,
    end: usize,
    out: &mut Hasher,
) -> Option<Part> {
    for (name, group) in stream.groups_from(first) {
        let from = if name == first { from } else { id::MIN };
        if out.cost() >= end {
            return Some(Part::Groups(name.into(), from));
        }
        out.bytes(name);
        hash_id(group.last_id, out);
        out.number(group.pending_len() as u64);
        for (id, pending) in group.pending_from(from) {
            if out.cost() >= end {
                return Some(Part::Groups(name.into(), id));
            }
            hash_id(id, out);
            out.bytes(group.owner(pending).map_or(&[], |owner| &owner.name));
        }
    }
    None
}

fn hash_id(id: StreamId, out: &mut Hasher) {
    out.number(id.ms);
    out.number(id.seq);
}
