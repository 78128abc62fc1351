//! Errors from reading RDB files and DUMP payloads. File errors include an offset for diagnosis.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;

use crate::intset::IntsetError;
use crate::listpack::ListpackError;
use crate::lzf::LzfError;
use crate::module::ModuleName;
use crate::stream_node::StreamNodeError;
use crate::types::ValueType;
use crate::ziplist::ZiplistError;
use crate::zipmap::ZipmapError;

/// An error from reading an RDB file, with its location.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("at offset {offset}: {kind}")]
pub struct RdbError {
    /// The kind of error.
    pub kind: RdbErrorKind,
    /// The byte offset of the invalid data from the start of the input.
    pub offset: u64,
}

impl RdbError {
    /// Returns the error in the wording of Redis' log, which operators and their tools search for.
    #[must_use]
    pub fn report(&self) -> String {
        match self.kind {
            RdbErrorKind::BadSignature => "Wrong signature trying to load DB from file".into(),
            RdbErrorKind::BadVersion(version) => {
                format!("Can't handle RDB format version {version}")
            }
            RdbErrorKind::Compressed => format!("The RDB file is {}", self.kind),
            RdbErrorKind::UnexpectedEnd => "Unexpected EOF reading RDB file".into(),
            RdbErrorKind::WrongChecksum { found, computed } => format!(
                "RDB CRC error. Wrong RDB checksum expected: ({found:x}) but got ({computed:x}). Aborting now."
            ),
            kind => {
                let (offset, damage) = (self.offset, DamagedValue { form: None, kind });
                format!("Internal error in RDB reading offset {offset} -> {damage}")
            }
        }
    }
}

/// The error returned when a [`Writer`](crate::Writer) has already emitted a header whose RDB
/// version cannot encode hash field TTLs.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("RDB version {version} cannot encode hash field TTLs; write version 12 or 80")]
#[non_exhaustive]
pub struct VersionTooOld {
    /// The version in the header.
    pub version: u16,
}

/// The kind of error in RDB input. All are fatal, because the remaining input cannot be parsed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RdbErrorKind {
    /// The input does not start with `REDIS` or `VALKEY` and a version number.
    #[error("wrong signature")]
    BadSignature,
    /// The file uses Valkey 9.2's optional whole-file compression, which this crate does not
    /// support.
    #[error(
        "compressed as a whole, which is not supported; set 'rdbcompression yes' on the server that wrote it and save again"
    )]
    Compressed,
    /// The RDB version is zero or newer than this crate supports.
    #[error("can't handle RDB format version {0}")]
    BadVersion(u16),
    /// The input is truncated.
    #[error("unexpected end")]
    UnexpectedEnd,
    /// A length field is invalid. Its first byte is either undefined, or marks an integer or LZF
    /// string where only a plain length is allowed.
    #[error("bad length encoding {0:#04x}")]
    BadLength(u8),
    /// A string uses an unknown special encoding.
    #[error("bad string encoding {0}")]
    BadStringEncoding(u8),
    /// A string is longer than the limit.
    #[error("string of {len} bytes exceeds the limit of {max}")]
    StringTooLong {
        /// The declared length in bytes.
        len: u64,
        /// The limit in bytes.
        max: u64,
    },
    /// A database number is out of range.
    #[error("bad database number {0}")]
    BadDatabase(u64),
    /// A byte that is neither an opcode nor a value type.
    #[error("unknown opcode or value type {0}")]
    UnknownOpcode(u8),
    /// A hash has a field TTL, which RDB versions before 12 cannot encode.
    #[error("hash field TTLs are not supported by this RDB version")]
    FieldExpires,
    /// A hash refers to a field-name template that the file does not define.
    #[error("hash refers to undefined field template {0}")]
    UnknownTemplate(u64),
    /// The input contains module data, which only that module can decode.
    #[error("data of module {0}, which is not loaded")]
    Module(ModuleName),
    /// The code that implements a module type cannot decode a value of that type.
    #[error("invalid value of module type {0}")]
    BadModuleValue(ModuleName),
    /// A function library uses the format of a Redis 7.0 pre-release.
    #[error("function library uses the unsupported Redis 7.0 pre-release format")]
    OldFunction,
    /// LZF-compressed data is corrupt.
    #[error("{0}")]
    Lzf(LzfError),
    /// A listpack is corrupt.
    #[error("{0}")]
    Listpack(ListpackError),
    /// A ziplist is corrupt.
    #[error("{0}")]
    Ziplist(ZiplistError),
    /// A zipmap is corrupt.
    #[error("{0}")]
    Zipmap(ZipmapError),
    /// An intset is corrupt.
    #[error("{0}")]
    Intset(IntsetError),
    /// A quicklist node is neither a plain element nor a listpack.
    #[error("unknown quicklist node type {0}")]
    BadListNode(u64),
    /// A plain quicklist node holds an empty element.
    #[error("plain quicklist node is empty")]
    EmptyListNode,
    /// A sorted set score is NaN or cannot be parsed.
    #[error("bad score")]
    BadScore,
    /// A compactly encoded sorted set has a member without a score.
    #[error("sorted set member has no score")]
    OddZset,
    /// A compactly encoded sorted set is out of order.
    #[error("sorted set members are out of order")]
    UnsortedZset,
    /// A set or sorted set has a duplicate member.
    #[error("duplicate member")]
    DuplicateMember,
    /// A stream node is corrupt.
    #[error("{0}")]
    StreamNode(StreamNodeError),
    /// A stream is internally inconsistent.
    #[error("{0}")]
    Stream(StreamError),
    /// A compactly encoded hash has a field without a value.
    #[error("hash field has no value")]
    OddHash,
    /// The expiry time of a hash field is invalid.
    #[error("hash field has an invalid expiry time")]
    BadFieldTime,
    /// A hash has a duplicate field.
    #[error("hash with a duplicate field")]
    DuplicateField,
    /// A DUMP payload holds a collection without elements. In an RDB file, the reader skips such a
    /// key instead of failing.
    #[error("empty collection")]
    EmptyAggregate,
    /// A DUMP payload has extra bytes after its value.
    #[error("trailing bytes after the value")]
    TrailingBytes,
    /// The checksum is wrong.
    #[error("checksum is {found:016x}, should be {computed:016x}")]
    WrongChecksum {
        /// The checksum stored in the input.
        found: u64,
        /// The checksum computed from the input.
        computed: u64,
    },
    /// A slot import has a range that is reversed or ends after slot 16383.
    #[error("slot import has the invalid slot range {first}-{last}")]
    BadImportRange {
        /// The first slot of the range.
        first: u64,
        /// The last slot of the range.
        last: u64,
    },
    /// The slot imports have more ranges than there are slots.
    #[error("slot imports have more than 16384 slot ranges")]
    TooManyImportRanges,
    /// A value has a type of a newer server, with this name, that this crate can only skip.
    #[error("unsupported value type: {0}")]
    UnsupportedType(&'static str),
}

impl RdbErrorKind {
    /// Returns whether the error indicates an unsupported feature instead of corruption.
    #[must_use]
    pub const fn is_unsupported(&self) -> bool {
        matches!(
            self,
            Self::UnknownOpcode(_)
                | Self::UnsupportedType(_)
                | Self::FieldExpires
                | Self::Module(_)
        )
    }
}

/// A description of a corrupt value. `Display` uses the wording that operators search for in logs.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DamagedValue {
    /// The type and encoding of the value, if known.
    pub form: Option<ValueType>,
    /// The kind of corruption.
    pub kind: RdbErrorKind,
}

impl fmt::Display for DamagedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        use RdbErrorKind as Kind;
        let form = self.form.map(|form| form.to_string());
        let form = form.as_deref().unwrap_or("Value");
        match self.kind {
            Kind::DuplicateMember | Kind::DuplicateField => {
                write!(f, "{form} integrity check failed: {form} with dup elements")
            }
            Kind::Stream(error) => write!(f, "{error}"),
            Kind::Listpack(_)
            | Kind::Ziplist(_)
            | Kind::Zipmap(_)
            | Kind::Intset(_)
            | Kind::StreamNode(_)
            | Kind::EmptyAggregate
            | Kind::OddHash
            | Kind::BadFieldTime
            | Kind::OddZset
            | Kind::UnsortedZset => write!(f, "{form} integrity check failed: {}", self.kind),
            _ => write!(f, "{form}: {}", self.kind),
        }
    }
}

/// An inconsistency in a stream value.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The ID of a node is not 16 bytes long.
    #[error("stream node ID is not 16 bytes long")]
    BadNodeId,
    /// The stream's nodes are out of order: a node's ID is not greater than the ID of the last
    /// entry in the previous node.
    #[error("stream nodes out of order")]
    NodesUnordered,
    /// The stored length of the stream is wrong.
    ///
    /// The reader never returns this error, because it corrects the length by counting the entries.
    #[error("stream length does not match its number of entries")]
    WrongLength,
    /// An entry's ID exceeds the stream's last ID.
    ///
    /// The reader never returns this error, because it raises the last ID to the highest entry ID.
    #[error("stream entry ID exceeds the stream's last ID")]
    BeyondLastId,
    /// A stream counter is out of range.
    ///
    /// The reader never returns this error, because it treats such a counter as unknown.
    #[error("stream counter out of range")]
    BadCounter,
    /// Two consumer groups have the same name.
    #[error("duplicate consumer group")]
    DuplicateGroup,
    /// Two consumers in a group have the same name.
    #[error("Duplicate stream consumer detected")]
    DuplicateConsumer,
    /// The IDs in a pending entries list are not strictly increasing.
    #[error("pending entries out of order")]
    PendingUnordered,
    /// A consumer has a pending entry that its group does not have.
    #[error("consumer has a pending entry that is not in its group's PEL")]
    PendingUnknown,
    /// Two consumers have the same pending entry.
    #[error("pending entry belongs to two consumers")]
    PendingShared,
    /// A pending entry of the group belongs to no consumer.
    #[error("pending entry belongs to no consumer")]
    PendingUnowned,
}
