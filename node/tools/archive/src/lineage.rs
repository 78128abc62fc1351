//! Detects a source that has lost its data, before a copy is made to match it.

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
}

impl Lineage {
    /// Returns the number of keys that the source needs to replace a copy of `copied` keys. A
    /// primary that has restarted empty can have some, because clients write to it at once.
    #[must_use]
    pub fn keys_min(self, copied: u64) -> u64 {
        match self {
            Self::Same => 0,
            Self::Successor => copied.min(1),
            Self::Unrelated => copied.div_ceil(2),
        }
    }
}
