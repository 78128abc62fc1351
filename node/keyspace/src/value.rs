//! The list of data types, and the dispatch to their implementations of [`DataType`].

use shoal_rdb::{Value as RdbValue, ValueWriter};

use crate::blocking::Awaited;
use crate::defrag::{Mover, ValueCursor};
use crate::digest::Digest;
use crate::encodings::commands::Commands;
use crate::encodings::context::EditContext;
use crate::encodings::data_type::DataType;
use crate::encodings::hash::{Hash, TimedPack};
use crate::encodings::list::List;
use crate::encodings::pack::Pack;
use crate::encodings::parts::LargeValue;
use crate::encodings::set::{Ints, Set};
use crate::encodings::stream::Stream;
use crate::encodings::string::Text;
use crate::encodings::transfer::TransferCursor;
use crate::encodings::zset::Zset;
use crate::entry::{Entry, PackKind};
use crate::extension::{Extensions, ModuleBox};
use crate::lazy_free::LazyFreeQueue;
use crate::options::Options;

/// Defines three enums with a variant per data type. Their methods forward to the items of
/// [`DataType`] that have the same names, without dynamic dispatch.
macro_rules! data_types {
    ($($name:ident($type:ty),)*) => {
        /// A value that is stored outside of its entry, because it is too large to be stored inline
        /// or is being modified.
        #[derive(Clone, Debug)]
        pub(crate) enum Value { $($name($type),)* }

        /// The type of a value.
        #[derive(Clone, Copy, Debug, Eq, PartialEq)]
        pub(crate) enum Kind { $($name,)* }

        /// The cursor of a value that a slot export is sending.
        #[derive(Debug)]
        pub(crate) enum Transfer { $($name(<$type as DataType>::Cursor),)* }

        impl Value {
            pub(crate) const fn kind(&self) -> Kind {
                match self { $(Self::$name(_) => Kind::$name,)* }
            }

            pub(crate) fn encoding(&self, options: &Options) -> &'static str {
                match self.packed() {
                    Some((kind, _)) => kind.encoding(options),
                    None => match self { $(Self::$name(it) => it.encoding(options),)* },
                }
            }

            #[inline]
            pub(crate) fn is_empty(&self) -> bool {
                match self { $(Self::$name(it) => it.is_empty(),)* }
            }

            pub(crate) fn heap_bytes(&self) -> usize {
                match self { $(Self::$name(it) => it.heap_bytes(),)* }
            }

            pub(crate) fn defragment(&mut self, at: &mut ValueCursor, to: &mut Mover<'_>) -> bool {
                match self { $(Self::$name(it) => it.defragment(at, to),)* }
            }

            pub(crate) fn load(&mut self, part: RdbValue, context: EditContext<'_>) -> bool {
                match self { $(Self::$name(it) => it.load(part, context),)* }
            }

            pub(crate) fn packed(&self) -> Option<(PackKind, &[u8])> {
                match self { $(Self::$name(it) => it.packed(),)* }
            }

            pub(crate) fn into_buffer(self) -> Vec<u8> {
                match self { $(Self::$name(it) => it.into_buffer(),)* }
            }

            pub(crate) fn in_parts(&self) -> Option<&dyn LargeValue> {
                match self { $(Self::$name(it) => it.in_parts(),)* }
            }

            pub(crate) fn is_large(&self) -> bool {
                match self { $(Self::$name(it) => it.is_large(),)* }
            }

            pub(crate) fn free_lazily(self, queue: &mut LazyFreeQueue) {
                let bytes = self.heap_bytes();
                match self { $(Self::$name(it) => it.free_lazily(bytes, queue),)* }
            }

            pub(crate) fn prefetch(&self, element: u64, step: usize) -> bool {
                if let Some((_, elements)) = self.packed() {
                    shoal_prefetch::prefetch_all(elements);
                    return false;
                }
                match self { $(Self::$name(it) => it.prefetch(element, step),)* }
            }
        }

        impl Kind {
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$name => <$type>::NAME,)* }
            }

            pub(crate) const fn number(self) -> u32 {
                match self { $(Self::$name => <$type>::NUMBER,)* }
            }

            pub(crate) const fn awaited(self) -> Option<Awaited> {
                match self { $(Self::$name => <$type>::AWAITED,)* }
            }

            pub(crate) const fn is_chunked(self) -> bool {
                match self { $(Self::$name => <$type>::CHUNKED,)* }
            }
        }

        impl Entry {
            pub(crate) fn save(&self, out: ValueWriter<'_>) {
                match self.kind() { $(Kind::$name => <$type>::save(self, out),)* }
            }

            pub(crate) fn write_commands(&self, out: &mut Commands<'_>) {
                match self.kind() { $(Kind::$name => <$type>::write_commands(self, out),)* }
            }

            pub(crate) fn digest(&self, options: &Options, digest: &mut Digest) {
                match self.kind() { $(Kind::$name => <$type>::digest(self, options, digest),)* }
            }
        }

        impl Transfer {
            pub(crate) fn new(entry: &Entry) -> Self {
                match entry.kind() { $(Kind::$name => Self::$name(Default::default()),)* }
            }

            pub(crate) fn cursor(&mut self) -> &mut dyn TransferCursor {
                match self { $(Self::$name(cursor) => cursor,)* }
            }
        }
    };
}

data_types! {
    String(Text),
    Hash(Hash),
    List(List),
    Set(Set),
    Zset(Zset),
    Stream(Box<Stream>),
    Module(ModuleBox),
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

    /// Creates a value from an RDB value, or from the first part of a large one. Returns `None` if
    /// the value is invalid, has a duplicate element, or has an unknown type.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(crate) fn from_rdb(
        part: RdbValue,
        context: EditContext<'_>,
        extensions: &Extensions,
    ) -> Option<Self> {
        use RdbValue as Rdb;
        let mut value = match part {
            Rdb::Module(value) => return extensions.load(value).ok().map(Self::Module),
            Rdb::String(text) => return Some(Self::String(Text::copy_of(&text))),
            Rdb::Hash(_) | Rdb::HashListpack(_) | Rdb::TimedHash(_) => Self::Hash(Hash::default()),
            Rdb::List(_) => Self::List(List::default()),
            Rdb::Set(_) | Rdb::SetIntset(_) | Rdb::SetListpack(_) => Self::Set(Set::default()),
            Rdb::Zset(_) | Rdb::ZsetListpack(_) => Self::Zset(Zset::default()),
            Rdb::Stream(_) | Rdb::StreamNodes(_) | Rdb::ExtendedStream(_) => {
                Self::Stream(Box::default())
            }
            _ => return None,
        };
        value.load(part, context).then_some(value)
    }

    /// Returns `true` if the value is a hash with field TTLs.
    pub(crate) const fn has_field_ttls(&self) -> bool {
        matches!(self, Self::Hash(hash) if hash.as_ref().has_ttls())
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
