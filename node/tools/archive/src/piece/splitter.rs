//! Decides which values travel whole, and cuts the others.

use shoal_rdb::{ListNode, Stream, StreamNode, Value};

use super::Piece;
use super::cutter::{Cutter, parts_of, unreadable};
use crate::error::Error;

/// An upper bound of the bytes that a payload needs for an element besides its strings.
const FRAMING: usize = 20;
/// The same for a pending entry, a consumer or a group.
const RECORD_LEN: usize = 50;

/// Turns the parts that an RDB reader returns into small whole values and pieces.
#[derive(Debug)]
pub struct Splitter {
    cutter: Cutter,
    /// The parts so far, and their size, while the value is small.
    held: Option<(Value, usize)>,
}

impl Splitter {
    /// Returns a splitter for pieces of about `piece_len` bytes. An element is never divided.
    #[must_use]
    pub fn new(piece_len: usize) -> Self {
        let cutter = Cutter::new(piece_len);
        Self { cutter, held: None }
    }

    /// Adds the next part of a value. Returns the value if it is complete and travels whole.
    /// Otherwise, drain [`Self::pop`].
    pub fn push(&mut self, part: Value, is_last: bool) -> Option<Value> {
        let len = len_of(&part);
        let (value, len) = match (self.held.take(), part) {
            (Some((Value::String(start), before)), Value::String(rest)) => {
                (Value::String([start, rest].concat().into()), before + len)
            }
            (Some((start, before)), rest) => (start.joined(rest), before + len),
            (None, part) => (part, len),
        };
        if self.cutter.has_begun() || len > self.cutter.piece_len {
            self.cutter.add_part(value);
            if is_last {
                self.cutter.end();
            }
        } else if is_last {
            return Some(value);
        } else {
            self.held = Some((value, len));
        }
        None
    }

    /// Returns the next piece.
    pub fn pop(&mut self) -> Option<Vec<u8>> {
        self.cutter.pop()
    }
}

/// Returns the pieces of a `DUMP` payload of more than `piece_len` bytes. Returns `None` for a
/// smaller one, a piece, and a type that cannot be split, such as that of a module.
#[must_use]
pub fn split(
    payload: &[u8],
    piece_len: usize,
) -> Option<impl Iterator<Item = Result<Vec<u8>, Error>> + use<>> {
    if payload.len() <= piece_len || Piece::parse(payload).is_some() {
        return None;
    }
    pieces_of(payload, piece_len)
}

/// Like [`split`], for a payload of any size.
#[must_use]
pub fn pieces_of(
    payload: &[u8],
    piece_len: usize,
) -> Option<impl Iterator<Item = Result<Vec<u8>, Error>> + use<>> {
    let (mut parts, mut cutter) = (parts_of(payload).ok()?, Cutter::new(piece_len));
    cutter.add_part(parts.next().ok()??);
    Some(core::iter::from_fn(move || {
        loop {
            if let Some(piece) = cutter.pop() {
                return Some(Ok(piece));
            }
            match parts.next() {
                Ok(Some(part)) => cutter.add_part(part),
                Ok(None) if cutter.has_begun() => cutter.end(),
                Ok(None) => return None,
                Err(error) => {
                    cutter = Cutter::new(piece_len);
                    return Some(Err(unreadable(error)));
                }
            }
        }
    }))
}

/// Returns about the size of a part in a payload, or 0 for a type that cannot be split.
fn len_of(part: &Value) -> usize {
    fn sum<T>(items: &[T], len: impl Fn(&T) -> usize) -> usize {
        items.iter().map(|it| len(it) + FRAMING).sum()
    }
    let of_nodes = |nodes: &[StreamNode]| sum(nodes, |it| it.1.len() + FRAMING);
    let of_stream = |stream: &Stream| {
        let groups = sum(&stream.groups, |group| {
            let consumers = sum(&group.consumers, |it| it.name.len() + RECORD_LEN);
            group.name.len() + consumers + RECORD_LEN * (1 + group.pending.len())
        });
        of_nodes(&stream.nodes) + groups
    };
    match part {
        Value::String(bytes)
        | Value::SetIntset(bytes)
        | Value::SetListpack(bytes)
        | Value::ZsetListpack(bytes)
        | Value::HashListpack(bytes) => bytes.len(),
        Value::List(nodes) => sum(nodes, |(ListNode::Plain(it) | ListNode::Listpack(it))| {
            it.len()
        }),
        Value::Set(members) => sum(members, |it| it.len()),
        Value::Zset(members) => sum(members, |it| it.0.len()),
        Value::Hash(pairs) => sum(pairs, |it| it.0.len() + it.1.len()),
        Value::TimedHash(fields) => sum(fields, |it| it.field.len() + it.value.len()),
        Value::StreamNodes(nodes) => of_nodes(nodes),
        Value::Stream(stream) => of_stream(stream),
        Value::ExtendedStream(whole) => {
            let producers = &whole.idempotency.producers;
            of_stream(&whole.stream)
                + sum(&whole.unowned, |it| it.len() * RECORD_LEN)
                + sum(producers, |it| it.0.len() + sum(&it.1, |it| it.0.len()))
        }
        _ => 0,
    }
}
