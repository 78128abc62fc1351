//! Collects the elements of one value into pieces.

use std::collections::VecDeque;

use shoal_rdb::dump::{DumpError, Parts};
use shoal_rdb::listpack::ListpackRef;
use shoal_rdb::stream_node::StreamNodeRef;
use shoal_rdb::{ExtendedStream, Limits, ListNode, StreamNode, Value};

use super::Piece;
use super::element::{Element, Kind};
use super::stream::History;
use crate::error::{Error, Result};
use crate::format::{Codec, write_bytes};

#[derive(Debug)]
pub(crate) struct Cutter {
    pub(super) piece_len: usize,
    /// The number, the type, the elements and the count of elements of the unfinished piece.
    number: u64,
    kind: Kind,
    body: Vec<u8>,
    count: usize,
    history: History,
    ready: VecDeque<Vec<u8>>,
}

impl Cutter {
    pub(crate) fn new(piece_len: usize) -> Self {
        Self {
            piece_len: piece_len.max(1),
            number: 0,
            kind: Kind::Text,
            body: Vec::new(),
            count: 0,
            history: History::default(),
            ready: VecDeque::new(),
        }
    }

    pub(crate) fn add(&mut self, kind: Kind, name: &[u8], data: &[u8]) {
        let len = self.body.len() + self.count * Element::OVERHEAD + name.len() + data.len();
        if kind != self.kind || len > self.piece_len {
            self.cut();
        }
        let element = Element { name, data };
        if kind == Kind::Entries {
            self.history.add(element.id(), self.count == 0);
        }
        element.write(&mut self.body);
        (self.kind, self.count) = (kind, self.count + 1);
    }

    pub(crate) fn add_text(&mut self, text: &[u8]) {
        if text.is_empty() {
            self.add(Kind::Text, b"", b"");
        }
        for chunk in text.chunks(self.piece_len) {
            self.add(Kind::Text, chunk, b"");
        }
    }

    /// Adds the elements of a `DUMP` payload, which must not be that of a module.
    pub(crate) fn add_payload(&mut self, payload: &[u8]) -> Result<()> {
        let mut parts = parts_of(payload)?;
        while let Some(part) = parts.next().map_err(unreadable)? {
            self.add_part(part);
        }
        Ok(())
    }

    /// Adds a part that an RDB reader has validated.
    pub(super) fn add_part(&mut self, part: Value) {
        match part {
            Value::String(text) => self.add_text(&text),
            Value::List(nodes) => nodes.iter().for_each(|it| self.add_list_node(it)),
            Value::StreamNodes(nodes) => self.add_stream_nodes(&nodes),
            Value::Stream(stream) => {
                let mut whole = ExtendedStream::default();
                whole.stream = *stream;
                self.add_stream(&whole);
            }
            Value::ExtendedStream(whole) => self.add_stream(&whole),
            _ => {
                for member in part.set_members().unwrap_or_default() {
                    self.add(Kind::Set, &member, b"");
                }
                for (member, score) in part.zset_members().unwrap_or_default() {
                    self.add(Kind::Zset, &member, &score.to_le_bytes());
                }
                let mut data = Vec::new();
                for field in part.fields_with_ttls().unwrap_or_default() {
                    data.clear();
                    (field.expire_at.map_or(0, |it| it.max(1) as u64)).write(&mut data);
                    data.extend_from_slice(&field.value);
                    self.add(Kind::Hash, &field.field, &data);
                }
            }
        }
    }

    fn add_list_node(&mut self, node: &ListNode) {
        match node {
            ListNode::Plain(element) => self.add(Kind::List, element, b""),
            ListNode::Listpack(bytes) => {
                for element in ListpackRef::parse(bytes).iter().flat_map(|it| it.iter()) {
                    self.add(Kind::List, element.text(&mut itoa::Buffer::new()), b"");
                }
            }
        }
    }

    fn add_stream_nodes(&mut self, nodes: &[StreamNode]) {
        let nodes = nodes
            .iter()
            .flat_map(|it| StreamNodeRef::parse(it.0, &it.1));
        let mut data = Vec::new();
        for entry in nodes.flat_map(|it| it.entries()) {
            let id = entry.id.to_bytes();
            data.clear();
            for string in entry.flat_map(<[_; 2]>::from) {
                write_bytes(string.text(&mut itoa::Buffer::new()), &mut data);
            }
            self.add(Kind::Entries, &id, &data);
        }
    }

    /// Adds the last entries of a stream, and all its other state.
    pub(super) fn add_stream(&mut self, whole: &ExtendedStream) {
        self.add_stream_nodes(&whole.stream.nodes);
        core::mem::take(&mut self.history).write_state(whole, &mut |command, is_costly| {
            self.add(Kind::StreamState, command.name, command.data);
            if is_costly {
                self.cut();
            }
        });
    }

    /// Returns whether the current value has any element.
    pub(super) const fn has_begun(&self) -> bool {
        self.number > 0 || self.count > 0
    }

    /// Completes the value. The next element starts another one.
    pub(crate) fn end(&mut self) {
        if self.has_begun() {
            self.cut();
            let number = core::mem::take(&mut self.number);
            self.ready.push_back(Piece::encode(number, self.kind, b""));
            self.body = Vec::new();
        }
    }

    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        self.ready.pop_front()
    }

    fn cut(&mut self) {
        if self.count > 0 {
            let piece = Piece::encode(self.number, self.kind, &self.body);
            self.ready.push_back(piece);
            self.body.clear();
            (self.number, self.count) = (self.number + 1, 0);
        }
    }
}

pub(super) fn parts_of(payload: &[u8]) -> Result<Parts> {
    let mut parts = Parts::new(payload, &Limits::default()).map_err(unreadable)?;
    parts.keep_extended_streams();
    Ok(parts)
}

pub(super) fn unreadable(error: DumpError) -> Error {
    Error::Unsuitable(format!("Cannot split a large value: {error}"))
}
