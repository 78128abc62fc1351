//! The values that the crates exchange for synchronous replication.

use core::fmt;

/// Identifies one unbroken copy of a node's data. A node that may have lost data takes a new
/// incarnation, and so no longer counts as the member of a sync set that it was.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Incarnation(pub u64);

impl Incarnation {
    /// Parses the hexadecimal text that [`Display`](fmt::Display) writes.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = str::from_utf8(text).ok()?;
        u64::from_str_radix(text, 16).ok().map(Self)
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The value of the cluster-wide option `sync-replication`.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum SyncMode {
    /// Replication is asynchronous.
    #[default]
    No,
    /// Replies wait for the sync set, unless the connection opts out.
    Yes,
    /// Replies wait for the sync set only if the connection opts in.
    OptIn,
}

impl SyncMode {
    /// Returns the option's keyword.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::No => "no",
            Self::Yes => "yes",
            Self::OptIn => "optin",
        }
    }

    /// Parses the option's keyword, ignoring case.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let mut modes = [Self::No, Self::Yes, Self::OptIn].into_iter();
        modes.find(|mode| text.eq_ignore_ascii_case(mode.as_str().as_bytes()))
    }

    /// Returns whether the shards keep sync sets.
    #[must_use]
    pub const fn is_on(self) -> bool {
        !matches!(self, Self::No)
    }
}

/// The cluster-wide options of synchronous replication.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct SyncOptions {
    /// `sync-replication`
    pub mode: SyncMode,
    /// `min-sync-replicas`: the minimum size of a sync set, excluding the primary.
    pub min_replicas: u8,
    /// `sync-read-lease`: the length of a read lease in milliseconds, or 0 for no leases.
    pub read_lease_ms: u16,
}

impl SyncOptions {
    /// The greatest value of `min-sync-replicas`.
    pub const MIN_REPLICAS_MAX: u8 = 15;
    /// The greatest value of `sync-read-lease`.
    pub const READ_LEASE_MS_MAX: u16 = 60_000;

    /// Creates the options, without read leases.
    #[must_use]
    pub const fn new(mode: SyncMode, min_replicas: u8) -> Self {
        Self {
            mode,
            min_replicas,
            read_lease_ms: 0,
        }
    }
}

impl Default for SyncOptions {
    fn default() -> Self {
        Self::new(SyncMode::No, 1)
    }
}
