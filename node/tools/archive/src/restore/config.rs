//! The settings of a restore.

use shoal_keyspace::Extensions;
use shoal_slots::{Address, UnixMillis};

use crate::database_map::DatabaseMap;
use crate::piece::PIECE_LEN;

/// The settings of [`Task::restore`](crate::Task::restore).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RestoreConfig {
    /// The target: a standalone server, or any node of a cluster.
    pub node: Address,
    /// The extensions whose commands the archive may have. Default: none.
    pub extensions: Extensions,
    /// The time to restore. Default: `None`, which takes the newest state of each slot.
    pub until: Option<UnixMillis>,
    /// Whether a slot that has a gap at `until` gets its newest earlier state. Default: `false`.
    pub allows_stale: bool,
    /// Whether to take the newest state even if the source has lost its data before it, instead of
    /// failing with [`Error::FollowsLoss`](crate::Error::FollowsLoss). Default: `false`.
    pub accepts_loss: bool,
    /// Whether to restore the moment just before the first flush after `until`, even in a gap. Slots
    /// can then be stale. Default: `false`.
    pub before_flush: bool,
    /// Glob patterns, of which a key must match one. Default: none, which restores all keys and the
    /// function libraries.
    pub patterns: Vec<Vec<u8>>,
    /// The databases that get other numbers in the target. Default: none.
    pub databases: DatabaseMap,
    /// Whether to overwrite keys and libraries that the target has. Default: `false`.
    pub replace: bool,
    /// Whether a key that a client creates during the restore is expected to have another value.
    /// Otherwise a restore into an empty target compares such keys too. Default: `false`.
    pub keep: bool,
    /// The number of bytes of keys and writes to execute in memory at a time. Default: 32 MiB.
    pub partition_len: usize,
    /// The size in bytes above which a value is written in pieces of that size. Default: 1 MB.
    pub piece_len: usize,
}

impl RestoreConfig {
    /// Returns the default settings.
    #[must_use]
    pub fn new(node: Address) -> Self {
        Self {
            node,
            extensions: Extensions::default(),
            until: None,
            allows_stale: false,
            accepts_loss: false,
            before_flush: false,
            patterns: Vec::new(),
            databases: DatabaseMap::default(),
            replace: false,
            keep: false,
            partition_len: 32 << 20,
            piece_len: PIECE_LEN,
        }
    }
}
