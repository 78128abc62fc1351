//! The syntax and flags of options.

/// The syntax of an option's value, used for parsing and formatting.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `yes` or `no`.
    Bool,
    /// A decimal integer within bounds.
    Int(i128, i128),
    /// A size in bytes with an optional unit, within bounds.
    Memory(i128, i128),
    /// A size in bytes, or `N%` up to the bound. A percentage is stored as a negative number.
    MemoryOrPercent(i128),
    /// An octal number up to the bound.
    Octal(i128),
    /// One of these keywords or, with [`Flags::MULTI`], several whose values are ORed together.
    Enum(&'static [(&'static str, u32)]),
    /// Any text.
    Text(Check),
    /// Any text. An empty string means that the option is unset.
    OptionalText(Check),
    /// The working directory. Loading the option calls
    /// [`Host::change_dir`](crate::Host::change_dir).
    Dir,
    /// Addresses to listen on.
    Bind,
    /// Addresses at which to find cluster members.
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

/// An additional constraint on a text option.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Check {
    /// No constraint.
    Any,
    /// A file name without a directory, possibly empty. The error message names `dbfilename`.
    FileName,
    /// A file name without a directory; not empty.
    FileNameNotEmpty,
    /// A directory name without a path; not empty.
    DirNameNotEmpty,
    /// A host name of at most 255 letters, digits, hyphens and dots.
    Hostname,
    /// A name that is safe to store in nodes.conf.
    NodeName,
    /// A template of the process title.
    ProcTitle,
}

/// The restrictions and attributes of an option.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Flags(pub(crate) u16);

impl Flags {
    /// CONFIG SET rejects the option.
    pub const IMMUTABLE: Self = Self(1);
    /// CONFIG GET returns the option only for its exact name, not for a pattern.
    pub const HIDDEN: Self = Self(2);
    /// CONFIG SET needs `enable-protected-configs`.
    pub const PROTECTED: Self = Self(4);
    /// The value must be kept out of logs.
    pub const SENSITIVE: Self = Self(8);
    /// The option takes several arguments.
    pub const MULTI: Self = Self(16);
    /// CONFIG SET rejects the option while the dataset is loading.
    pub const DENY_LOADING: Self = Self(32);
    /// Setting the same value counts as a change, because the file that it names may have changed.
    pub const VOLATILE: Self = Self(128);
    /// The option is accepted and stored, but has no effect yet.
    pub const LATER: Self = Self(64);
    /// The numeric option also accepts `auto`, which is stored as zero.
    pub const AUTO: Self = Self(256);

    /// Returns whether all flags in `other` are set.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}
