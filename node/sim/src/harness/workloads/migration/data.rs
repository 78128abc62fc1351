//! The keys of a migration run, and a model of the contents that each key may have.
//!
//! Every value is a collection of numbered elements, whatever its type. Each number is added only
//! once, so the model can track each element separately.

use std::collections::{BTreeMap, BTreeSet};

use shoal_resp::Frame;
use shoal_slots::Slot;

/// The hash tags of the migrating slots, which belong to the first shard.
const MIGRATING: [&str; 2] = ["{b}", "{f}"];
/// The hash tags of one slot that stays on the source, and of one that the target already owns.
const STAYING: [&str; 2] = ["{j}", "{c}"];
pub(super) const DATABASES: usize = 3;
/// The expiry time of keys and hash fields, in Unix milliseconds. No run reaches it.
pub(super) const EXPIRY: &str = "1800000000000";
/// The number of initial elements of a large value, which is sent in several pieces.
pub(super) const LARGE_ELEMENTS: u64 = 150;
/// The length of each element of a large value, in bytes.
const LARGE_WIDTH: usize = 160;
/// The element that is never removed on its own. A key keeps its TTL while it has this element.
pub(super) const ANCHOR: u64 = 1;

pub(super) fn migrating_slots() -> [Slot; 2] {
    MIGRATING.map(|tag| Slot::of_key(tag.as_bytes()))
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Type {
    String,
    List,
    Set,
    SortedSet,
    Hash,
    Stream,
}

const TYPES: [Type; 6] = {
    use Type::*;
    [String, List, Set, SortedSet, Hash, Stream]
};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Write {
    Add(u64),
    Remove(u64),
    Delete,
}

/// A key, and the elements that it must and may have.
#[derive(Debug)]
pub(super) struct Key {
    pub(super) name: String,
    pub(super) db: usize,
    pub(super) slot: Slot,
    pub(super) kind: Type,
    pub(super) is_large: bool,
    /// Whether the key is created with a TTL. If it is a hash, so is the field [`ANCHOR`].
    pub(super) has_ttl: bool,
    /// The elements that may exist. The value is `true` if the element must exist.
    pub(super) elements: BTreeMap<u64, bool>,
}

impl Key {
    /// Returns small keys of every type in every slot, and large keys in a migrating slot.
    /// `variant` selects the types of the large keys, the databases and the keys with a TTL.
    pub(super) fn all(variant: usize) -> Vec<Self> {
        let tags = MIGRATING.iter().chain(&MIGRATING).chain(&STAYING);
        let small = tags.flat_map(|tag| TYPES.map(|kind| (*tag, kind, false)));
        let kinds = TYPES.into_iter().cycle().skip(variant % 6).take(2);
        let large = kinds.map(|kind| (MIGRATING[0], kind, true));
        let key = |(index, (tag, kind, is_large)): (usize, (&str, Type, bool))| Self {
            name: format!("{tag}:{kind:?}:{index}"),
            db: (index + variant / 6) % DATABASES,
            slot: Slot::of_key(tag.as_bytes()),
            kind,
            is_large,
            has_ttl: (index + variant / 18) % 5 < 2,
            elements: BTreeMap::new(),
        };
        large.chain(small).enumerate().map(key).collect()
    }

    fn text(&self, element: u64) -> String {
        let width = if self.is_large { LARGE_WIDTH } else { 0 };
        let mut text = element.to_string();
        text.push_str(&"x".repeat(width.saturating_sub(text.len()) + 1));
        text
    }

    /// Returns the command that performs `write`. A string does not support [`Write::Remove`].
    pub(super) fn command(&self, write: Write) -> String {
        let name = &self.name;
        let (Write::Add(n) | Write::Remove(n)) = write else {
            return format!("DEL {name}");
        };
        let text = self.text(n);
        match (self.kind, write == Write::Add(n)) {
            (Type::String, _) => format!("APPEND {name} {text},"),
            (Type::List, true) if n % 2 == 0 => format!("LPUSH {name} {text}"),
            (Type::List, true) => format!("RPUSH {name} {text}"),
            (Type::List, false) => format!("LREM {name} 1 {text}"),
            (Type::Set, true) => format!("SADD {name} {text}"),
            (Type::Set, false) => format!("SREM {name} {text}"),
            (Type::SortedSet, true) => format!("ZADD {name} {} {text}", n % 97),
            (Type::SortedSet, false) => format!("ZREM {name} {text}"),
            (Type::Hash, true) => format!("HSET {name} {n} {text}"),
            (Type::Hash, false) => format!("HDEL {name} {n}"),
            (Type::Stream, true) => format!("XADD {name} {n}-0 field {text}"),
            (Type::Stream, false) => format!("XDEL {name} {n}-0"),
        }
    }

    /// Returns the command that reads all elements.
    pub(super) fn read(&self) -> String {
        let name = &self.name;
        match self.kind {
            Type::String => format!("GET {name}"),
            Type::List => format!("LRANGE {name} 0 -1"),
            Type::Set => format!("SMEMBERS {name}"),
            Type::SortedSet => format!("ZRANGE {name} 0 -1"),
            Type::Hash => format!("HVALS {name}"),
            Type::Stream => format!("XRANGE {name} - +"),
        }
    }

    /// Records a write. Unless `is_durable` is set, the write may or may not have taken effect.
    pub(super) fn apply(&mut self, write: Write, is_durable: bool) {
        match write {
            Write::Add(n) => drop(self.elements.insert(n, is_durable)),
            Write::Remove(n) if is_durable => drop(self.elements.remove(&n)),
            Write::Remove(n) => drop(self.elements.entry(n).and_modify(|must| *must = false)),
            Write::Delete if is_durable => self.elements.clear(),
            Write::Delete => self.elements.values_mut().for_each(|must| *must = false),
        }
    }

    /// Compares the reply to [`Self::read`] with the model. Returns the elements found.
    pub(super) fn compare(&self, reply: &Frame) -> Result<BTreeSet<u64>, String> {
        if let Some(error) = reply.as_error() {
            return Err(format!("cannot be read: {}", error.escape_ascii()));
        }
        let mut found = BTreeSet::new();
        for text in texts(reply) {
            let text = String::from_utf8_lossy(text);
            let number = text.trim_end_matches('x').parse().ok();
            let Some(n) = number.filter(|n| self.text(*n) == text) else {
                return Err(format!("has the damaged element {text}"));
            };
            if !self.elements.contains_key(&n) {
                return Err(format!("has element {n}, which was deleted or refused"));
            }
            if !found.insert(n) {
                return Err(format!("has element {n} twice"));
            }
        }
        let mut elements = self.elements.iter();
        match elements.find(|(n, must)| **must && !found.contains(n)) {
            Some((n, _)) => Err(format!("has lost element {n}")),
            None => Ok(found),
        }
    }
}

/// Returns the elements in the reply to [`Key::read`].
fn texts(reply: &Frame) -> Vec<&[u8]> {
    let Some(items) = reply.as_items() else {
        let parts = reply.as_bytes().unwrap_or_default().split(|it| *it == b',');
        return parts.filter(|part| !part.is_empty()).collect();
    };
    // The element of a stream entry is the value of its last field.
    fn last(frame: &Frame) -> &[u8] {
        match frame.as_items().and_then(<[Frame]>::last) {
            Some(inner) => last(inner),
            None => frame.as_bytes().unwrap_or_default(),
        }
    }
    items.iter().map(last).collect()
}
