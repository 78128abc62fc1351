//! Serializes a large collection or a long string as commands, incrementally.

use shoal_rdb::StringParts;
use shoal_rdb::listpack::Element;

use super::batcher::{BatchState, Batcher};
use super::{CommandWriter, stream};
use crate::encodings::list::{Direction, ListRef};
use crate::entry::Entry;
use crate::rdb::{LargeValue, Part};

/// The state of a collection that is partly written as commands.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenCollection {
    name: &'static [u8],
    state: BatchState,
}

impl OpenCollection {
    pub(crate) fn new(whole: LargeValue<'_>) -> Self {
        let (name, items, args_per_item): (&[u8], _, _) = match whole {
            LargeValue::Hash(table) => (b"HMSET", table.len(), 2),
            LargeValue::Set(table) => (b"SADD", table.len(), 1),
            LargeValue::Zset(tree) => (b"ZADD", tree.len(), 2),
            LargeValue::List(list) => (b"RPUSH", list.len(), 1),
            LargeValue::Stream(_) => (b"XADD", 0, 0),
        };
        Self {
            name,
            state: BatchState::new(items, args_per_item),
        }
    }
}

impl CommandWriter {
    pub(crate) fn part(
        &mut self,
        entry: &Entry,
        whole: LargeValue<'_>,
        collection: &mut OpenCollection,
        part: Part<'_>,
    ) {
        if let (LargeValue::Stream(stream), Part::StreamNode(id, _)) = (whole, part) {
            return stream::write_node(stream, id, entry.key(), &mut self.out);
        }
        if let (LargeValue::Hash(table), Part::Field(name, field)) = (whole, part)
            && table.expiring() > 0
        {
            return self.field(entry.key(), name, field);
        }
        let mut out = Batcher::new(self.args(), collection.name, entry.key(), collection.state);
        match part {
            Part::Field(name, field) => {
                out.element(Element::Str(name));
                out.element(field.value);
            }
            Part::Member(member) => out.element(Element::Str(member)),
            Part::Scored(member, score) => {
                out.score(score);
                out.element(Element::Str(member));
            }
            Part::ListNode(node) => {
                ListRef::Listpack(node).for_each_in_range(
                    0,
                    node.len(),
                    Direction::Forward,
                    |element| {
                        out.element(element);
                    },
                );
            }
            Part::StreamNode(..) => {}
        }
        collection.state = out.state();
    }

    /// Writes the commands that follow the elements of a large value: those for a stream's metadata
    /// and consumer groups, and for the key's expiry time.
    pub(crate) fn end(&mut self, entry: &Entry, whole: LargeValue<'_>) {
        if let LargeValue::Stream(stream) = whole {
            stream::write_rest(stream, entry.key(), &mut self.out);
        }
        self.expiry(entry);
    }

    /// Writes a `SET` command up to the start of its value, which is `len` bytes long.
    pub(crate) fn begin_string(&mut self, key: &[u8], len: usize) {
        let mut args = self.args();
        args.array(3);
        args.bulk(b"SET");
        args.bulk(key);
        self.out.extend_from_slice(format!("${len}\r\n").as_bytes());
    }

    /// Writes the part of `text` that starts at offset `done`, and advances `done`. After the last
    /// part, writes the key's expiry time and returns `false`.
    pub(crate) fn string_part(&mut self, entry: &Entry, text: &[u8], done: &mut usize) -> bool {
        let rest = text.get(*done..).unwrap_or_default();
        let part = rest.get(..StringParts::LEN).unwrap_or(rest);
        self.out.extend_from_slice(part);
        *done += part.len();
        if *done == text.len() {
            self.out.extend_from_slice(b"\r\n");
            self.expiry(entry);
        }
        *done < text.len()
    }
}
