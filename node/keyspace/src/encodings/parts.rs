//! Splits large collections into parts, so that they can be serialized incrementally.
//!
//! A *part* is one element of a hash, set or sorted set, or one node of a list or stream. A cursor
//! records where to resume. It is valid only while the collection is unchanged.

use shoal_rdb::{CollectionWriter, StreamId, StreamWriter, ValueWriter, Writer};

use super::stream::data_type as stream;
use crate::encodings::hash::{Field, Hash, field_of};
use crate::encodings::list::{ListRef, Node, Quicklist};
use crate::encodings::set::Set;
use crate::encodings::stream::{Stream, id};
use crate::encodings::zset::{Zset, ZsetTree};
use crate::entry::{Entry, View};
use crate::table::{END, Table};
use crate::value::Value;

/// Memory usage in bytes above which a value is written in parts.
const LARGE: usize = 32 * 1024;
/// Number of sorted set members that are serialized per step.
const MEMBERS: usize = 16;

/// A collection that can be serialized incrementally, a few elements or nodes at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LargeValue<'a> {
    Hash(&'a Table),
    Set(&'a Table),
    Zset(&'a ZsetTree),
    List(&'a Quicklist),
    Stream(&'a Stream),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Part<'a> {
    Field(&'a [u8], Field<'a>),
    Member(&'a [u8]),
    Scored(&'a [u8], f64),
    ListNode(&'a Node),
    StreamNode(StreamId, &'a [u8]),
}

/// The position of the next part of a large value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum PartCursor {
    /// A scan position in a hash table.
    Position(u64),
    /// The number of sorted set members that remain to be written. Members are written in
    /// descending order, so the remaining ones have the lowest ranks.
    Remaining(usize),
    /// The index of a list node.
    Node(usize),
    /// A stream ID. Writing resumes at the first node whose ID is at least this one.
    Id(StreamId),
}

impl<'a> LargeValue<'a> {
    /// Returns the value of `entry` if it is large enough to be serialized incrementally.
    pub(crate) fn large(entry: &'a Entry) -> Option<Self> {
        let View::Boxed(value) = entry.view() else {
            return None;
        };
        let whole = match value {
            Value::Hash(Hash::Table(hash)) => Self::Hash(hash.table()),
            Value::Set(Set::Table(set)) => Self::Set(set.table()),
            Value::Zset(Zset::Tree(tree)) => Self::Zset(tree),
            Value::List(list) => match list.as_ref() {
                ListRef::Quicklist(list) => Self::List(list),
                ListRef::Pack(_) | ListRef::Listpack(_) => return None,
            },
            Value::Stream(stream) => Self::Stream(stream),
            Value::String(_) | Value::Hash(_) | Value::Set(_) | Value::Zset(_) => return None,
        };
        (value.heap_bytes() > LARGE).then_some(whole)
    }

    /// Returns the cursor of the first part.
    pub(crate) fn first(self) -> PartCursor {
        match self {
            Self::Hash(_) | Self::Set(_) => PartCursor::Position(0),
            Self::Zset(tree) => PartCursor::Remaining(tree.len()),
            Self::List(_) => PartCursor::Node(0),
            Self::Stream(_) => PartCursor::Id(id::MIN),
        }
    }

    /// Calls `emit` for the next few elements or nodes, starting at the cursor `at`. Returns the
    /// next cursor, or `None` at the end.
    pub(crate) fn next_parts(
        self,
        at: PartCursor,
        emit: &mut dyn FnMut(Part<'a>),
    ) -> Option<PartCursor> {
        match (self, at) {
            (Self::Hash(table), PartCursor::Position(at)) => scan(table, at, &mut |entry| {
                if let Some(field) = field_of(entry) {
                    emit(Part::Field(entry.key(), field));
                }
            }),
            (Self::Set(table), PartCursor::Position(at)) => {
                scan(table, at, &mut |entry| emit(Part::Member(entry.key())))
            }
            (Self::Zset(tree), PartCursor::Remaining(left)) => {
                let members = tree.walk(left.wrapping_sub(1), true);
                for (member, score) in members.take(MEMBERS.min(left)) {
                    emit(Part::Scored(member, score));
                }
                let left = left.saturating_sub(MEMBERS);
                (left > 0).then_some(PartCursor::Remaining(left))
            }
            (Self::List(list), PartCursor::Node(at)) => {
                emit(Part::ListNode(list.nodes().nth(at)?));
                Some(PartCursor::Node(at + 1))
            }
            (Self::Stream(stream), PartCursor::Id(at)) => {
                let (id, node) = stream.nodes_from(at).next()?;
                emit(Part::StreamNode(id, node));
                id::next(id).map(PartCursor::Id)
            }
            _ => None,
        }
    }

    /// Writes the whole value in one step.
    pub(crate) fn save(self, out: ValueWriter<'_>) {
        let mut out = PartWriter::begin(self, out);
        let mut next = Some(self.first());
        while let Some(at) = next {
            next = self.next_parts(at, &mut |part| out.part(part));
        }
        out.end(self);
    }
}

fn scan<'t>(table: &'t Table, at: u64, emit: &mut dyn FnMut(&'t Entry)) -> Option<PartCursor> {
    let next = table.scan(at, emit);
    (next != END).then_some(PartCursor::Position(next))
}

/// Writes a value in RDB, part by part.
pub(crate) enum PartWriter<'w> {
    Elements(CollectionWriter<'w>),
    /// The fields of a hash, with their expiry times.
    TimedFields(CollectionWriter<'w>),
    Stream(StreamWriter<'w>),
}

impl<'w> PartWriter<'w> {
    /// Writes the header of a value.
    pub(crate) fn begin(whole: LargeValue<'_>, out: ValueWriter<'w>) -> Self {
        match whole {
            LargeValue::Hash(table) if table.expiring() > 0 => {
                Self::TimedFields(out.hash_with_ttls(table.len()))
            }
            LargeValue::Hash(table) => Self::Elements(out.hash(table.len())),
            LargeValue::Set(table) => Self::Elements(out.set(table.len())),
            LargeValue::Zset(tree) => Self::Elements(out.zset(tree.len())),
            LargeValue::List(list) => Self::Elements(out.list(list.nodes().len())),
            LargeValue::Stream(stream) if stream.is_extended() => {
                Self::Stream(out.extended_stream(stream.node_count()))
            }
            LargeValue::Stream(stream) => Self::Stream(out.stream(stream.node_count())),
        }
    }

    /// Resumes a partly written value. Nothing else may have been written to `out` in between.
    pub(crate) fn resume(whole: LargeValue<'_>, out: &'w mut Writer) -> Self {
        match whole {
            LargeValue::Stream(stream) if stream.is_extended() => {
                Self::Stream(out.resume_extended_stream())
            }
            LargeValue::Stream(_) => Self::Stream(out.resume_stream()),
            LargeValue::Hash(table) if table.expiring() > 0 => {
                Self::TimedFields(out.resume_collection())
            }
            _ => Self::Elements(out.resume_collection()),
        }
    }

    pub(crate) fn part(&mut self, part: Part<'_>) {
        match (self, part) {
            (Self::Elements(writer), Part::Field(name, field)) => {
                writer.pair(name, field.value.text(&mut itoa::Buffer::new()));
            }
            (Self::TimedFields(writer), Part::Field(name, field)) => {
                let mut digits = itoa::Buffer::new();
                writer.pair_with_ttl(name, field.value.text(&mut digits), field.expire_at);
            }
            (Self::Elements(writer), Part::Member(member)) => writer.member(member),
            (Self::Elements(writer), Part::Scored(member, score)) => writer.scored(member, score),
            (Self::Elements(writer), Part::ListNode(node)) => {
                super::list::data_type::write_node(node, writer)
            }
            (Self::Stream(stream), Part::StreamNode(id, node)) => stream.node(id, node),
            (Self::Elements(_), Part::StreamNode(..))
            | (Self::TimedFields(_) | Self::Stream(_), _) => {
                debug_assert!(false, "the part does not match the type of the value");
            }
        }
    }

    /// Writes the metadata and the consumer groups of a stream, which follow its last node. Does
    /// nothing for other types.
    pub(crate) fn end(self, whole: LargeValue<'_>) {
        if let (Self::Stream(out), LargeValue::Stream(stream)) = (self, whole) {
            stream::save_rest(stream, out);
        }
    }
}
