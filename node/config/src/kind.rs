//! The syntax and flags of options.

/// How the text of an option is read and shown.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `yes` or `no`.
    Bool,
    /// A decimal integer within bounds.
    Int(i128, i128),
    /// Bytes with an optional unit, within bounds.
    Memory(i128, i128),
    /// Bytes, or `N%` up to the bound; kept as a negative number then.
    MemoryOrPercent(i128),
    /// An octal number up to the bound.
    Octal(i128),
    /// One of these words; with [`Flags::MULTI`] several of them, OR-ed together.
    Enum(&'static [(&'static str, u32)]),
    /// Any text.
    Text(Check),
    /// Any text, where the empty one means that it is not set.
    OptionalText(Check),
    /// The working directory: the shell changes into it as it is read.
    Dir,
    /// Addresses to listen on.
    Bind,
    /// Where members of the cluster may be found.
    Seeds,
    /// Snapshot points: pairs of seconds and changes.
    Save,
    /// Output buffer limits per class of client.
    BufferLimits,
    /// Three numbers from -2000 to 2000.
    OomValues,
    /// Classes of keyspace events.
    Events,
    /// The primary's host and port.
    ReplicaOf,
    /// Percentiles, 0 to 100.
    Percentiles,
}

/// What a text must look like beyond being text.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Check {
    /// Nothing more.
    Any,
    /// A file name without a directory; may be empty. Names the option in its error.
    FileName,
    /// A file name without a directory; not empty.
    FileNameNotEmpty,
    /// A directory name without a path; not empty.
    DirNameNotEmpty,
    /// A host name of at most 255 letters, digits, hyphens and dots.
    Hostname,
    /// A name that can stand in nodes.conf.
    NodeName,
    /// A template of the process title.
    ProcTitle,
}

/// How an option may be used.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Flags(pub(crate) u16);

impl Flags {
    /// CONFIG SET refuses it.
    pub const IMMUTABLE: Self = Self(1);
    /// CONFIG GET shows it only by its exact name.
    pub const HIDDEN: Self = Self(2);
    /// CONFIG SET needs `enable-protected-configs`.
    pub const PROTECTED: Self = Self(4);
    /// Its value must not reach a log.
    pub const SENSITIVE: Self = Self(8);
    /// It takes several words.
    pub const MULTI: Self = Self(16);
    /// CONFIG SET refuses it while a dataset is being loaded.
    pub const DENY_LOADING: Self = Self(32);
    /// CONFIG SET to the value that it has is a change too: what the value names may have changed.
    pub const VOLATILE: Self = Self(128);
    /// Known and kept, but nothing in this node acts on it yet.
    pub const LATER: Self = Self(64);
    /// A number that may be `auto` instead, which is kept as zero.
    pub const AUTO: Self = Self(256);

    /// Whether all of `other`'s flags are set.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}
