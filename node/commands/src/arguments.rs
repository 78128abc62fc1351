//! Command groups and argument descriptions, as reported by `COMMAND DOCS`.

use bitflags::bitflags;

/// The functional group of a command in `COMMAND DOCS`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Group {
    /// Commands for keys of any type.
    Generic,
    /// Commands for strings.
    String,
    /// Commands for hashes.
    Hash,
    /// Commands for lists.
    List,
    /// Bit operations on strings.
    Bitmap,
    /// HyperLogLog cardinality estimation.
    HyperLogLog,
    /// Commands for sets.
    Set,
    /// Commands for streams.
    Stream,
    /// Commands for sorted sets.
    SortedSet,
    /// Geospatial indexes.
    Geo,
    /// Connection management.
    Connection,
    /// Server management.
    Server,
    /// Cluster management.
    Cluster,
    /// Transactions.
    Transactions,
    /// Publish and subscribe.
    PubSub,
    /// Scripts and functions.
    Scripting,
    /// The commands of an extension. See [`CommandSet`](crate::CommandSet).
    Module,
}

impl Group {
    /// Returns the name used in `COMMAND DOCS`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Generic => "generic",
            Self::String => "string",
            Self::Hash => "hash",
            Self::List => "list",
            Self::Bitmap => "bitmap",
            Self::HyperLogLog => "hyperloglog",
            Self::Set => "set",
            Self::Stream => "stream",
            Self::SortedSet => "sorted-set",
            Self::Geo => "geo",
            Self::Connection => "connection",
            Self::Server => "server",
            Self::Cluster => "cluster",
            Self::Transactions => "transactions",
            Self::PubSub => "pubsub",
            Self::Scripting => "scripting",
            Self::Module => "module",
        }
    }
}

/// The description of a command argument, which clients use for hints and completion.
#[derive(Clone, Copy, Debug)]
pub struct ArgSpec {
    /// The name of the argument.
    pub name: &'static str,
    /// The name to display, if it differs from `name`.
    pub display: Option<&'static str>,
    /// The type of the argument.
    pub kind: ArgKind,
    /// For a key or key pattern, the index into [`Command::key_specs`](crate::Command::key_specs)
    /// of the specification that locates the argument.
    pub key_spec: Option<u8>,
    /// The literal keyword that precedes the argument's value, such as `EX` in `EX seconds`. An
    /// [`ArgKind::PureToken`] consists of this keyword alone.
    pub token: Option<&'static str>,
    /// The version that added the argument, if it is newer than the command.
    pub since: Option<&'static str>,
    /// The version that deprecated the argument.
    pub deprecated_since: Option<&'static str>,
    /// Whether the argument is optional or repeatable.
    pub flags: ArgFlags,
    /// The nested arguments of a block, or the alternatives of a choice.
    pub arguments: &'static [Self],
}

/// The type of a command argument.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ArgKind {
    /// A binary-safe string.
    String,
    /// An integer.
    Integer,
    /// A floating-point number.
    Double,
    /// The name of a key.
    Key,
    /// A glob pattern.
    Pattern,
    /// A Unix timestamp in seconds or milliseconds.
    UnixTime,
    /// A literal keyword without a value, such as `NX`.
    PureToken,
    /// A choice of exactly one of the nested arguments.
    OneOf,
    /// A sequence of all the nested arguments.
    Block,
}

impl ArgKind {
    /// Returns the name used in `COMMAND DOCS`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::String => "string",
            Self::Integer => "integer",
            Self::Double => "double",
            Self::Key => "key",
            Self::Pattern => "pattern",
            Self::UnixTime => "unix-time",
            Self::PureToken => "pure-token",
            Self::OneOf => "oneof",
            Self::Block => "block",
        }
    }
}

bitflags! {
    /// Flags that make an argument optional or repeatable.
    #[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
    pub struct ArgFlags: u8 {
        /// The argument may be omitted.
        const OPTIONAL = 1;
        /// The argument may be repeated.
        const MULTIPLE = 2;
        /// Each repetition of the argument also repeats its keyword, as in `GET a GET b`.
        const MULTIPLE_TOKEN = 4;
    }
}

impl ArgFlags {
    /// Returns the names of the set flags, in the order of `COMMAND DOCS`.
    pub fn names(self) -> impl Iterator<Item = &'static str> + Clone {
        let names = [
            (Self::OPTIONAL, "optional"),
            (Self::MULTIPLE, "multiple"),
            (Self::MULTIPLE_TOKEN, "multiple_token"),
        ];
        names
            .into_iter()
            .filter(move |(flag, _)| self.contains(*flag))
            .map(|(_, name)| name)
    }
}

impl ArgSpec {
    /// Creates a required argument that occurs once.
    #[must_use]
    pub const fn new(name: &'static str, kind: ArgKind) -> Self {
        Self {
            name,
            display: None,
            kind,
            key_spec: None,
            token: None,
            since: None,
            deprecated_since: None,
            flags: ArgFlags::empty(),
            arguments: &[],
        }
    }

    /// Creates a key argument located by the key specification at index `key_spec`.
    #[must_use]
    pub const fn key(name: &'static str, key_spec: u8) -> Self {
        Self {
            key_spec: Some(key_spec),
            ..Self::new(name, ArgKind::Key)
        }
    }

    /// Creates a pure token: a literal keyword without a value.
    #[must_use]
    pub const fn word(name: &'static str, token: &'static str) -> Self {
        Self {
            token: Some(token),
            ..Self::new(name, ArgKind::PureToken)
        }
    }

    /// Creates a choice between `arguments`.
    #[must_use]
    pub const fn one_of(name: &'static str, arguments: &'static [Self]) -> Self {
        Self {
            arguments,
            ..Self::new(name, ArgKind::OneOf)
        }
    }

    /// Creates a block that consists of all `arguments`, in order.
    #[must_use]
    pub const fn block(name: &'static str, arguments: &'static [Self]) -> Self {
        Self {
            arguments,
            ..Self::new(name, ArgKind::Block)
        }
    }

    /// Sets the name to display.
    #[must_use]
    pub const fn shown_as(self, display: &'static str) -> Self {
        Self {
            display: Some(display),
            ..self
        }
    }

    /// Sets the index of the key specification that locates this key or key pattern.
    #[must_use]
    pub const fn with_key_spec(self, key_spec: u8) -> Self {
        Self {
            key_spec: Some(key_spec),
            ..self
        }
    }

    /// Sets the keyword that precedes the argument.
    #[must_use]
    pub const fn token(self, token: &'static str) -> Self {
        Self {
            token: Some(token),
            ..self
        }
    }

    /// Sets the version that added the argument.
    #[must_use]
    pub const fn since(self, version: &'static str) -> Self {
        Self {
            since: Some(version),
            ..self
        }
    }

    /// Sets the version that deprecated the argument.
    #[must_use]
    pub const fn deprecated(self, version: &'static str) -> Self {
        Self {
            deprecated_since: Some(version),
            ..self
        }
    }

    /// Marks the argument as optional.
    #[must_use]
    pub const fn optional(self) -> Self {
        Self {
            flags: self.flags.union(ArgFlags::OPTIONAL),
            ..self
        }
    }

    /// Marks the argument as repeatable.
    #[must_use]
    pub const fn multiple(self) -> Self {
        Self {
            flags: self.flags.union(ArgFlags::MULTIPLE),
            ..self
        }
    }

    /// Marks the argument as repeatable, with its token before each repetition.
    #[must_use]
    pub const fn multiple_token(self) -> Self {
        Self {
            flags: self
                .flags
                .union(ArgFlags::MULTIPLE)
                .union(ArgFlags::MULTIPLE_TOKEN),
            ..self
        }
    }
}
