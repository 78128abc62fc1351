//! Values that are stored separately from their key's hash table entry. This applies to values that
//! are too large to store inline, and to collections while they are being modified.

use crate::defrag::{Mover, ValueCursor};
use crate::encodings::hash::{Hash, TimedPack};
use crate::encodings::list::List;
use crate::encodings::pack::Pack;
use crate::encodings::set::{Ints, Set};
use crate::encodings::stream::Stream;
use crate::encodings::string::Text;
use crate::encodings::zset::Zset;
use crate::entry::PackKind;
use crate::options::Options;

/// An owned value that is stored outside of an entry.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    String(Text),
    Hash(Hash),
    List(List),
    Set(Set),
    Zset(Zset),
    Stream(Box<Stream>),
}

impl Value {
    /// Creates a collection from `bytes`, the serialized elements of a small collection as they are
    /// stored inside an entry.
    pub(crate) fn from_packed(kind: PackKind, bytes: Vec<u8>) -> Self {
        match kind {
            PackKind::Hash => Self::Hash(Hash::Pack(Pack::from_bytes(bytes))),
            PackKind::TimedHash => Self::Hash(Hash::Timed(TimedPack::from_bytes(bytes))),
            PackKind::List => Self::List(List::Pack(Pack::from_bytes(bytes))),
            PackKind::Set => Self::Set(Set::Pack(Pack::from_bytes(bytes))),
            PackKind::Ints => Self::Set(Set::Ints(Ints::from_bytes(bytes))),
            PackKind::Zset => Self::Zset(Zset::Pack(Pack::from_bytes(bytes))),
        }
    }

    /// Returns the encoding and the serialized elements of a small collection, which can be stored
    /// inside an entry. Returns `None` for all other values.
    pub(crate) fn packed(&self) -> Option<(PackKind, &[u8])> {
        match self {
            Self::Hash(Hash::Pack(pack)) => Some((PackKind::Hash, pack.as_bytes())),
            Self::Hash(Hash::Timed(timed)) => Some((PackKind::TimedHash, timed.pack().as_bytes())),
            Self::List(List::Pack(pack)) => Some((PackKind::List, pack.as_bytes())),
            Self::Set(Set::Pack(pack)) => Some((PackKind::Set, pack.as_bytes())),
            Self::Set(Set::Ints(ints)) => Some((PackKind::Ints, ints.as_bytes())),
            Self::Zset(Zset::Pack(pack)) => Some((PackKind::Zset, pack.as_bytes())),
            Self::Hash(_)
            | Self::List(_)
            | Self::Set(_)
            | Self::Zset(_)
            | Self::String(_)
            | Self::Stream(_) => None,
        }
    }

    /// Returns the element buffer of a small collection, so that its allocation can be reused.
    /// Returns an empty vector for other values.
    pub(crate) fn into_buffer(self) -> Vec<u8> {
        match self {
            Self::Hash(Hash::Pack(pack))
            | Self::List(List::Pack(pack))
            | Self::Set(Set::Pack(pack))
            | Self::Zset(Zset::Pack(pack)) => pack.into_bytes(),
            Self::Hash(Hash::Timed(timed)) => timed.into_pack().into_bytes(),
            Self::Set(Set::Ints(ints)) => ints.into_bytes(),
            Self::Hash(_)
            | Self::List(_)
            | Self::Set(_)
            | Self::Zset(_)
            | Self::String(_)
            | Self::Stream(_) => Vec::new(),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::String(text) => text.heap_bytes(),
            Self::Hash(hash) => hash.heap_bytes(),
            Self::List(list) => list.heap_bytes(),
            Self::Set(set) => set.heap_bytes(),
            Self::Zset(zset) => zset.heap_bytes(),
            Self::Stream(stream) => size_of::<Stream>() + stream.heap_bytes(),
        }
    }

    /// Moves the value's allocations from `at` onward. Returns `false` if the budget ran out first.
    pub(crate) fn defragment(&mut self, at: &mut ValueCursor, mover: &mut Mover<'_>) -> bool {
        match self {
            Self::String(text) => text.defragment(mover),
            Self::Hash(Hash::Pack(pack))
            | Self::List(List::Pack(pack))
            | Self::Set(Set::Pack(pack))
            | Self::Zset(Zset::Pack(pack)) => pack.defragment(mover),
            Self::Hash(Hash::Timed(timed)) => timed.defragment(mover),
            Self::Set(Set::Ints(ints)) => ints.defragment(mover),
            Self::List(List::Listpack(node)) => node.defragment(mover),
            Self::Hash(Hash::Table(table)) => return table.defragment(at, mover),
            Self::Set(Set::Table(table)) => return table.defragment(at, mover),
            Self::List(List::Quicklist(list)) => return list.defragment(at, mover),
            Self::Zset(Zset::Tree(tree)) => {
                mover.boxed(tree);
                return tree.defragment(at, mover);
            }
            Self::Stream(stream) => {
                mover.boxed(stream);
                return stream.defragment(at, mover);
            }
        }
        true
    }

    /// Returns `true` if the value is large enough to be freed incrementally.
    pub(crate) fn is_large(&self) -> bool {
        match self {
            Self::String(_) => false,
            Self::Hash(hash) => hash.is_large(),
            Self::List(list) => list.is_large(),
            Self::Set(set) => set.is_large(),
            Self::Zset(zset) => zset.is_large(),
            Self::Stream(stream) => stream.is_large(),
        }
    }

    /// Returns `true` if the value is a hash with field TTLs.
    pub(crate) const fn has_field_ttls(&self) -> bool {
        matches!(self, Self::Hash(hash) if hash.as_ref().has_ttls())
    }

    /// Returns the name that `OBJECT ENCODING` reports.
    pub(crate) fn encoding(&self, options: &Options) -> &'static str {
        if let Some((kind, _)) = self.packed() {
            return kind.encoding(options);
        }
        match self {
            Self::String(_) => "raw",
            Self::Hash(_) | Self::Set(_) => "hashtable",
            Self::List(list) => list.as_ref().encoding(options),
            Self::Zset(_) => "skiplist",
            Self::Stream(_) => "stream",
        }
    }

    pub(crate) const fn kind(&self) -> Kind {
        match self {
            Self::String(_) => Kind::String,
            Self::Hash(_) => Kind::Hash,
            Self::List(_) => Kind::List,
            Self::Set(_) => Kind::Set,
            Self::Zset(_) => Kind::Zset,
            Self::Stream(_) => Kind::Stream,
        }
    }
}

/// The types of values, with the names of the `TYPE` command.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Kind {
    String,
    Hash,
    List,
    Set,
    Zset,
    Stream,
}

impl Kind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Set => "set",
            Self::Zset => "zset",
            Self::Stream => "stream",
        }
    }
}

impl PackKind {
    /// Returns the type of a value with this encoding.
    pub(crate) const fn kind(self) -> Kind {
        match self {
            Self::Hash | Self::TimedHash => Kind::Hash,
            Self::List => Kind::List,
            Self::Set | Self::Ints => Kind::Set,
            Self::Zset => Kind::Zset,
        }
    }

    /// Returns the name that `OBJECT ENCODING` reports. With `encodings_of_7_0`, even a small list
    /// is reported as `quicklist`, as it was before Redis 7.2.
    pub(crate) const fn encoding(self, options: &Options) -> &'static str {
        match self {
            Self::Ints => "intset",
            Self::TimedHash => "listpackex",
            Self::List if options.encodings_of_7_0 => "quicklist",
            Self::Hash | Self::List | Self::Set | Self::Zset => "listpack",
        }
    }
}
