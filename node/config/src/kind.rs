//! The syntax and flags of options.

/// The syntax of an option's value, used for parsing and formatting.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// `yes` or `no`.
    Bool,
    /// A decimal integer between the given minimum and maximum, inclusive.
    Int(i128, i128),
    /// A size in bytes with an optional unit such as `mb`, between the given minimum and maximum.
    /// If the minimum is -1, `-1` is also accepted.
    Memory(i128, i128),
    /// A size in bytes, or a percentage such as `10%` up to the given maximum. A percentage is
    /// stored as a negative number.
    MemoryOrPercent(i128),
    /// An octal number up to the given maximum, such as a file mode.
    Octal(i128),
    /// One of the listed keywords, each paired with the number that is stored for it. An option
    /// with [`Flags::MULTI`] accepts several keywords, and stores the bitwise OR of their numbers.
    Enum(&'static [(&'static str, u32)]),
    /// Text that must satisfy the given [`Check`].
    Text(Check),
    /// Text that must satisfy the given [`Check`]. An empty string means that the option is unset.
    OptionalText(Check),
    /// The working directory. Loading the option calls
    /// [`Host::change_dir`](crate::Host::change_dir).
    Dir,
    /// The addresses to listen on, as in `bind 127.0.0.1 -::1`.
    Bind,
    /// Addresses at which to find cluster members.
    Seeds,
    /// The conditions of the `save` option: pairs of elapsed seconds and a number of changes.
    Save,
    /// Output buffer limits per class of client.
    BufferLimits,
    /// The three OOM score adjustments of `oom-score-adj-values`, each from -2000 to 2000.
    OomValues,
    /// The letters that select classes of keyspace notifications in `notify-keyspace-events`.
    Events,
    /// The host and port of the primary to replicate, as in `replicaof 10.0.0.1 6379`.
    ReplicaOf,
    /// A list of percentiles, each from 0 to 100.
    Percentiles,
}

/// An additional constraint on a text option.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Check {
    /// No constraint.
    Any,
    /// A file name without a directory, as for `dbfilename`. The name may be empty.
    FileName,
    /// A file name without a directory; not empty.
    FileNameNotEmpty,
    /// A directory name without a path; not empty.
    DirNameNotEmpty,
    /// A host name of at most 255 letters, digits, hyphens and dots.
    Hostname,
    /// A human-readable node name, without characters that would corrupt nodes.conf.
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
    /// CONFIG SET reports the option as changed even if the new value equals the old one. This lets
    /// an operator reload a file, such as a TLS certificate, by setting the same path again.
    pub const VOLATILE: Self = Self(128);
    /// The option is accepted and stored, but Shoal does not implement it, so it has no effect.
    pub const UNIMPLEMENTED: Self = Self(64);
    /// The numeric option also accepts `auto`, which is stored as zero.
    pub const AUTO: Self = Self(256);
    /// The option is [`Self::UNIMPLEMENTED`], but causes no warning, because it has no visible
    /// effect.
    pub(crate) const SILENT: Self = Self(512 | Self::UNIMPLEMENTED.0);
    /// An invalid value in a configuration file is skipped with a warning. Earlier releases ignored
    /// the option with any value, and their files must keep loading.
    pub(crate) const LENIENT: Self = Self(1024);

    /// Returns whether all flags in `other` are set.
    #[must_use]
    pub const fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}
