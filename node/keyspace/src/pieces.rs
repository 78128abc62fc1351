//! A large value on its way to another server, in pieces: the first as RESTORE takes it, the others as commands that add
//! to it.
//!
//! To pack hundreds of megabytes at once, and to unpack them over there, would keep all clients waiting. No command may change
//! the value before the last piece was taken.

use shoal_rdb::dump as payload;
use shoal_rdb::listpack::Element;
use shoal_resp::{ReplyWriter, Version, push_shortest_double, write_command};
use shoal_slots::UnixMillis;

use crate::encodings::list::{Direction, ListRef};
use crate::entry::Entry;
use crate::keyspace::{Access, Keyspace, is_expired};
use crate::parcel::Parcel;
use crate::stored::{Bookmark, PORTABLE_VERSION, Part, PartWriter, Whole};
use crate::value::Kind;

/// The memory of a value, in bytes, that is worth being divided. Less is packed in a millisecond.
const DIVIDED: usize = 512 * 1024;
/// About so much is one piece.
const PIECE: usize = 16 * 1024;

/// What of a value was not taken yet.
#[derive(Clone, Copy, Debug)]
pub struct Pieces {
    next: Option<Next>,
}

#[derive(Clone, Copy, Debug)]
enum Next {
    /// The text of a string, from this byte on.
    Text(usize),
    Part(Bookmark),
}

/// The next piece.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Piece {
    /// A whole command, as it is sent.
    Command(Vec<u8>),
    /// That was all.
    End,
    /// The key is gone.
    Gone,
}

impl Keyspace {
    /// The first piece of a large value. `None`: there is none, or it is better [packed](Self::pack) as a whole. Streams always
    /// are.
    #[must_use]
    pub fn divide(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<(Parcel, Pieces)> {
        let entry = self.present(db, key, now)?;
        if !is_divisible(entry) {
            return None;
        }
        let (payload, next) = match entry.kind() {
            Kind::String => first_text(entry),
            _ => first_parts(Whole::large(entry)?)?,
        };
        let parcel = Parcel {
            payload,
            expire_at: entry.expiry(),
        };
        Some((parcel, Pieces { next }))
    }

    /// Whether [`Self::divide`] would divide it.
    #[must_use]
    pub fn is_divisible(&self, db: usize, key: &[u8], now: UnixMillis) -> bool {
        self.present(db, key, now)
            .is_some_and(|entry| is_divisible(entry) && entry.kind() != Kind::Stream)
    }

    /// The piece after the last one.
    pub fn next_piece(&self, db: usize, key: &[u8], pieces: &mut Pieces, now: UnixMillis) -> Piece {
        let Some(next) = pieces.next else {
            return Piece::End;
        };
        let Some(entry) = self.present(db, key, now) else {
            return Piece::Gone;
        };
        let mut out = Vec::with_capacity(PIECE + PIECE / 4);
        pieces.next = match next {
            Next::Text(from) => {
                let mut digits = itoa::Buffer::new();
                let (piece, next) = cut(entry.string(&mut digits).unwrap_or_default(), from);
                write_command(&mut out, &[b"APPEND", key, piece]);
                next
            }
            Next::Part(at) => match Whole::large(entry) {
                Some(whole) => add_parts(whole, at, key, &mut out),
                None => return Piece::Gone,
            },
        };
        if out.is_empty() {
            return Piece::End;
        }
        Piece::Command(out)
    }

    fn present(&self, db: usize, key: &[u8], now: UnixMillis) -> Option<&Entry> {
        let entry = self.entry(self.locate(Access::plain(db, now), key))?;
        (!is_expired(entry, now)).then_some(entry)
    }
}

/// No command adds fields with different times to live.
fn is_divisible(entry: &Entry) -> bool {
    entry.memory() >= DIVIDED && !entry.has_timed_fields()
}

/// Some bytes of a text, and what comes after them.
fn cut(text: &[u8], from: usize) -> (&[u8], Option<Next>) {
    let end = from.saturating_add(PIECE).min(text.len());
    let piece = text.get(from..end).unwrap_or_default();
    (piece, (end < text.len()).then_some(Next::Text(end)))
}

fn first_text(entry: &Entry) -> (Vec<u8>, Option<Next>) {
    let mut digits = itoa::Buffer::new();
    let (piece, next) = cut(entry.string(&mut digits).unwrap_or_default(), 0);
    (payload::string(piece, PORTABLE_VERSION, false), next)
}

/// A value that has the first elements only.
fn first_parts(whole: Whole<'_>) -> Option<(Vec<u8>, Option<Next>)> {
    let mut parts = Vec::new();
    let mut next = Some(whole.first());
    while let Some(at) = next.filter(|_| parts.is_empty()) {
        next = whole.visit(at, &mut |part| parts.push(part));
    }
    if matches!(whole, Whole::Stream(_)) || parts.is_empty() {
        return None;
    }
    let payload = payload::write(PORTABLE_VERSION, false, |out| {
        let mut row = PartWriter::Row(match whole {
            Whole::Hash(_) => out.hash(parts.len()),
            Whole::Zset(_) => out.zset(parts.len()),
            Whole::List(_) => out.list(parts.len()),
            Whole::Set(_) | Whole::Stream(_) => out.set(parts.len()),
        });
        parts.iter().for_each(|part| row.part(*part));
    });
    Some((payload, next.map(Next::Part)))
}

/// Writes a command that adds the next parts; returns what comes after them.
fn add_parts(whole: Whole<'_>, from: Bookmark, key: &[u8], out: &mut Vec<u8>) -> Option<Next> {
    let mut arguments = Arguments::default();
    let mut next = Some(from);
    while let Some(at) = next.filter(|_| arguments.bytes.len() < PIECE) {
        next = whole.visit(at, &mut |part| arguments.add(part));
    }
    if arguments.count > 0 {
        let name: &[u8] = match whole {
            Whole::Hash(_) => b"HSET",
            Whole::Zset(_) => b"ZADD",
            Whole::List(_) => b"RPUSH",
            Whole::Set(_) | Whole::Stream(_) => b"SADD",
        };
        let mut command = ReplyWriter::new(out, Version::Resp2);
        command.array(2 + arguments.count);
        command.bulk(name);
        command.bulk(key);
        out.append(&mut arguments.bytes);
    }
    next.map(Next::Part)
}

/// The end of a command that is not begun yet: it says first how many arguments it has.
#[derive(Default)]
struct Arguments {
    bytes: Vec<u8>,
    count: usize,
}

impl Arguments {
    fn add(&mut self, part: Part<'_>) {
        match part {
            Part::Field(name, field) => {
                self.element(Element::Str(name));
                self.element(field.value);
            }
            Part::Member(member) => self.element(Element::Str(member)),
            Part::Scored(member, score) => {
                let mut text = Vec::with_capacity(24);
                push_shortest_double(&mut text, score);
                self.element(Element::Str(&text));
                self.element(Element::Str(member));
            }
            Part::ListNode(node) => {
                let list = ListRef::Listpack(node);
                list.visit_range(0, node.len(), Direction::Forth, |item| self.element(item));
            }
            Part::StreamNode(..) => {}
        }
    }

    fn element(&mut self, element: Element<'_>) {
        self.count += 1;
        let mut out = ReplyWriter::new(&mut self.bytes, Version::Resp2);
        match element {
            Element::Str(text) => out.bulk(text),
            Element::Int(number) => out.bulk_integer(number),
        }
    }
}
