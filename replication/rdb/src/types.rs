//! RDB version numbers, value types and opcodes.

use core::fmt;

use crate::header::{Family, Header};

pub(crate) const VERSION_WITH_CHECKSUM: u16 = 5;
/// The newest RDB version that Redis and Valkey share (Redis 7.2, Valkey 8). It encodes everything
/// but hash field TTLs. Newer versions can also be read; see [`Header`](crate::Header).
pub const VERSION_MAX: u16 = 11;
/// The RDB version that introduced hash field TTLs (Redis 7.4), written when a hash has any.
pub const VERSION_WITH_FIELD_TTLS: u16 = 12;
/// The RDB version that introduced the stream encoding with `XNACK` state (Redis 8.8).
pub(crate) const VERSION_WITH_EXTENDED_STREAMS: u16 = 14;

pub(crate) mod opcode {
    //! Opcodes, which appear in the position of a value type byte.
    pub(crate) const EOF: u8 = 0xff;
    pub(crate) const SELECT_DB: u8 = 0xfe;
    pub(crate) const EXPIRE_SECS: u8 = 0xfd;
    pub(crate) const EXPIRE_MS: u8 = 0xfc;
    pub(crate) const RESIZE_DB: u8 = 0xfb;
    pub(crate) const AUX: u8 = 0xfa;
    pub(crate) const FREQ: u8 = 0xf9;
    pub(crate) const IDLE: u8 = 0xf8;
    pub(crate) const MODULE_AUX: u8 = 0xf7;
    pub(crate) const FUNCTION_PRE_RELEASE: u8 = 0xf6;
    pub(crate) const FUNCTION: u8 = 0xf5;
    /// A hint of the number of keys in a slot.
    pub(crate) const SLOT_INFO: u8 = 0xf4;
    /// In a Redis file, introduces module metadata for the next key. In a Valkey file, the same
    /// opcode introduces the state of a slot import that is in progress.
    pub(crate) const KEY_METADATA: u8 = 0xf3;
    /// In a Redis file, introduces a list of field names that several hashes share. In a Valkey
    /// file, the same opcode introduces a command to replay.
    pub(crate) const TEMPLATE: u8 = 0xf2;
    /// Exempts the next key from eviction (Redis).
    pub(crate) const PROTECTED: u8 = 0xf1;
}

macro_rules! value_types {
    ($($name:ident = $id:literal, $text:literal;)*) => {
        /// The RDB type of a value, which identifies both its data type and its encoding.
        #[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
        #[allow(missing_docs)] // The display strings below describe the variants.
        #[non_exhaustive]
        pub enum ValueType {
            $($name,)*
        }

        impl ValueType {
            /// Returns the type with this ID, if it exists in any supported RDB version.
            #[must_use]
            pub const fn from_id(id: u8) -> Option<Self> {
                match id {
                    $($id => Some(Self::$name),)*
                    _ => None,
                }
            }

            /// Returns the type byte that is stored in the file.
            #[must_use]
            pub const fn id(self) -> u8 {
                match self {
                    $(Self::$name => $id,)*
                }
            }
        }

        impl fmt::Display for ValueType {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self {
                    $(Self::$name => $text,)*
                })
            }
        }
    };
}

value_types! {
    String = 0, "String";
    List = 1, "List";
    Set = 2, "Set";
    ZsetText = 3, "Zset with text scores";
    Hash = 4, "Hash";
    Zset = 5, "Zset";
    ModuleOld = 6, "Module value without opcodes";
    Module = 7, "Module value";
    HashZipmap = 9, "Zipmap";
    ListZiplist = 10, "List ziplist";
    SetIntset = 11, "Intset";
    ZsetZiplist = 12, "Zset ziplist";
    HashZiplist = 13, "Hash ziplist";
    ListQuicklist = 14, "Quicklist ziplist";
    Stream = 15, "Stream listpack";
    HashListpack = 16, "Hash listpack";
    ZsetListpack = 17, "Zset listpack";
    ListQuicklist2 = 18, "Quicklist listpack";
    Stream2 = 19, "Stream listpack";
    SetListpack = 20, "Set listpack";
    Stream3 = 21, "Stream listpack";
    HashTimedValkey = 22, "Hash with field TTLs";
    HashTimed = 24, "Hash with field TTLs";
    HashTimedListpack = 25, "Hash listpack with field TTLs";
    Stream4 = 26, "Stream listpack";
    Stream5 = 27, "Stream listpack";
    HashNamedListpack = 29, "Hash listpack with inline template";
    HashTemplateListpack = 30, "Hash listpack with shared template";
    HashNamed = 31, "Hash with inline template";
    HashTemplate = 32, "Hash with shared template";
}

impl ValueType {
    /// Returns the value type that the type byte `id` denotes in a file with this `header`. The
    /// header matters because Redis and Valkey assign different type bytes after RDB version 11.
    pub(crate) fn for_header(header: Header, id: u8) -> Option<Self> {
        let is_newer_redis = header.family == Family::Redis && header.version > VERSION_MAX;
        let kind = match id {
            // The release candidates of Redis 7.4 wrote these types without their leading time.
            22 if is_newer_redis => Self::HashTimed,
            23 if is_newer_redis => Self::HashTimedListpack,
            _ => Self::from_id(id)?,
        };
        let known = match kind {
            Self::HashTimedValkey => header.family == Family::Valkey,
            _ if id > Self::Stream3.id() => is_newer_redis,
            _ => true,
        };
        known.then_some(kind)
    }

    /// Returns whether a value with the type byte `id` starts with an 8-byte timestamp.
    ///
    /// In a `HashTimed`, the timestamp is the base for the relative expiry times of the fields. In
    /// a `HashTimedListpack`, the timestamp is only a hint, which the reader ignores.
    pub(crate) const fn begins_with_time(id: u8) -> bool {
        id == Self::HashTimed.id() || id == Self::HashTimedListpack.id()
    }
}
