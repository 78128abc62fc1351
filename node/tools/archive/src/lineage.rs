//! The thresholds with which [`Origin`](crate::Origin) detects that a source has lost its data.

/// The field of `INFO` with the latest empty start of the shards from which slots have migrated.
pub(crate) const IMPORTED_EMPTY_START_FIELD: &str = "imported_empty_start_ms";

/// The relation of a source's replication history to the one from which a copy was made.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Lineage {
    /// The source still has that history.
    Same,
    /// The source has continued that history under a new ID.
    Successor,
    /// No relation is known, as after a restart.
    Unrelated,
    /// The source has recorded a start without its data since.
    Lost,
}

impl Lineage {
    /// The field of `INFO` with the time of a shard's *empty start*, at which it last began without
    /// its data. The value is 0 if there was none. Only Shoal records that.
    pub const EMPTY_START_FIELD: &str = "empty_start_ms";

    /// Returns the lineage of a primary that does not continue the history of a copy. `known` has the
    /// empty start of each primary that was copied, and `None` stands for a server that records none.
    #[must_use]
    pub fn of_new_history(known: &[Option<u64>], empty_start: Option<u64>) -> Self {
        let is_new = |known: &Option<u64>| known.is_some() && *known != empty_start;
        match empty_start {
            Some(1..) if known.iter().all(is_new) => Self::Lost,
            _ => Self::Unrelated,
        }
    }

    /// Returns the number of keys that the source needs to replace a copy of `copied` keys. A
    /// primary that has restarted empty can have some, because clients write to it at once.
    #[must_use]
    pub fn keys_min(self, copied: u64) -> u64 {
        match self {
            Self::Same => 0,
            Self::Successor => copied.min(1),
            Self::Unrelated => copied.div_ceil(2),
            Self::Lost => copied.saturating_mul(u64::MAX),
        }
    }
}
