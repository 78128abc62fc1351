//! Large values in parts, so that writing one need not be done in one go.
//!
//! A bookmark says where to go on. It is only good for as long as no command changes the value.

use shoal_rdb::{RowWriter, StreamId, StreamWriter, ValueWriter, Writer};

use super::stream;
use crate::encodings::hash::{Field, Hash, field_of};
use crate::encodings::list::{ListRef, Node, Quicklist};
use crate::encodings::set::Set;
use crate::encodings::stream::{Stream, id};
use crate::encodings::zset::{Zset, ZsetTree};
use crate::entry::{Entry, View};
use crate::table::{END, Table};
use crate::value::Value;

/// Values that take more memory than this are large.
const LARGE: usize = 32 * 1024;
/// How many members of a sorted set are one part.
const MEMBERS: usize = 16;

/// A value that has parts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Whole<'a> {
    Hash(&'a Table),
    Set(&'a Table),
    Zset(&'a ZsetTree),
    List(&'a Quicklist),
    Stream(&'a Stream),
}

/// One of the parts of a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part<'a> {
    Field(&'a [u8], Field<'a>),
    Member(&'a [u8]),
    Scored(&'a [u8], f64),
    ListNode(&'a Node),
    StreamNode(StreamId, &'a [u8]),
}

/// What of a value comes next.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bookmark {
    /// From this position of a table on.
    Position(u64),
    /// So many members of a sorted set, the lowest ones: those of RDB stand in descending order.
    Lowest(usize),
    /// From this node of a list on.
    Node(usize),
    /// From this id of a stream on.
    Id(StreamId),
}

impl<'a> Whole<'a> {
    /// The value of an entry, if it is worth being divided.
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

    /// Where it begins.
    pub(crate) fn first(self) -> Bookmark {
        match self {
            Self::Hash(_) | Self::Set(_) => Bookmark::Position(0),
            Self::Zset(tree) => Bookmark::Lowest(tree.len()),
            Self::List(_) => Bookmark::Node(0),
            Self::Stream(_) => Bookmark::Id(id::MIN),
        }
    }

    /// Shows a few parts, and says where to go on; `None` behind the last.
    pub(crate) fn visit(self, at: Bookmark, visit: &mut dyn FnMut(Part<'a>)) -> Option<Bookmark> {
        match (self, at) {
            (Self::Hash(table), Bookmark::Position(at)) => scan(table, at, &mut |entry| {
                if let Some(field) = field_of(entry) {
                    visit(Part::Field(entry.key(), field));
                }
            }),
            (Self::Set(table), Bookmark::Position(at)) => {
                scan(table, at, &mut |entry| visit(Part::Member(entry.key())))
            }
            (Self::Zset(tree), Bookmark::Lowest(left)) => {
                let members = tree.walk(left.wrapping_sub(1), true);
                for (member, score) in members.take(MEMBERS.min(left)) {
                    visit(Part::Scored(member, score));
                }
                let left = left.saturating_sub(MEMBERS);
                (left > 0).then_some(Bookmark::Lowest(left))
            }
            (Self::List(list), Bookmark::Node(at)) => {
                visit(Part::ListNode(list.nodes().nth(at)?));
                Some(Bookmark::Node(at + 1))
            }
            (Self::Stream(stream), Bookmark::Id(at)) => {
                let (id, node) = stream.nodes_from(at).next()?;
                visit(Part::StreamNode(id, node));
                id::next(id).map(Bookmark::Id)
            }
            _ => None,
        }
    }

    /// Writes all of it.
    pub(super) fn save(self, out: ValueWriter<'_>) {
        let mut out = PartWriter::begin(self, out);
        let mut next = Some(self.first());
        while let Some(at) = next {
            next = self.visit(at, &mut |part| out.part(part));
        }
        out.end(self);
    }
}

fn scan<'t>(table: &'t Table, at: u64, visit: &mut dyn FnMut(&'t Entry)) -> Option<Bookmark> {
    let next = table.scan(at, visit);
    (next != END).then_some(Bookmark::Position(next))
}

/// Writes a value in RDB, part by part.
pub(crate) enum PartWriter<'w> {
    Row(RowWriter<'w>),
    /// Fields of a hash with their times to live.
    TimedRow(RowWriter<'w>),
    Stream(StreamWriter<'w>),
}

impl<'w> PartWriter<'w> {
    /// Writes what stands in front of the parts.
    pub(crate) fn begin(whole: Whole<'_>, out: ValueWriter<'w>) -> Self {
        match whole {
            Whole::Hash(table) if table.expiring() > 0 => {
                Self::TimedRow(out.timed_hash(table.len()))
            }
            Whole::Hash(table) => Self::Row(out.hash(table.len())),
            Whole::Set(table) => Self::Row(out.set(table.len())),
            Whole::Zset(tree) => Self::Row(out.zset(tree.len())),
            Whole::List(list) => Self::Row(out.list(list.nodes().len())),
            Whole::Stream(stream) => Self::Stream(out.stream(stream.node_count())),
        }
    }

    /// Goes on with a value that was begun, and behind which nothing was written since.
    pub(crate) fn resume(whole: Whole<'_>, out: &'w mut Writer) -> Self {
        match whole {
            Whole::Stream(_) => Self::Stream(out.resume_stream()),
            Whole::Hash(table) if table.expiring() > 0 => Self::TimedRow(out.resume_row()),
            _ => Self::Row(out.resume_row()),
        }
    }

    pub(crate) fn part(&mut self, part: Part<'_>) {
        match (self, part) {
            (Self::Row(row), Part::Field(name, field)) => {
                row.pair(name, field.value.text(&mut itoa::Buffer::new()));
            }
            (Self::TimedRow(row), Part::Field(name, field)) => {
                let mut digits = itoa::Buffer::new();
                row.timed(name, field.value.text(&mut digits), field.expire_at);
            }
            (Self::Row(row), Part::Member(member)) => row.member(member),
            (Self::Row(row), Part::Scored(member, score)) => row.scored(member, score),
            (Self::Row(row), Part::ListNode(node)) => super::list::write_node(node, row),
            (Self::Stream(stream), Part::StreamNode(id, node)) => stream.node(id, node),
            (Self::Row(_), Part::StreamNode(..)) | (Self::TimedRow(_) | Self::Stream(_), _) => {
                debug_assert!(false, "a part of another value");
            }
        }
    }

    /// Writes what stands behind the parts.
    pub(crate) fn end(self, whole: Whole<'_>) {
        if let (Self::Stream(out), Whole::Stream(stream)) = (self, whole) {
            stream::save_rest(stream, out);
        }
    }
}
