//! The settings of an import.

use core::fmt;
use core::time::Duration;

use shoal_keyspace::Extensions;
use shoal_slots::Address;

use super::database_mode::DatabaseMode;
use super::source::Files;
use crate::database_map::DatabaseMap;
use crate::writer::WriteConfig;

/// The settings of [`Task::import`](crate::Task::import).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ImportConfig {
    /// The target, and the way to write to it.
    pub target: WriteConfig,
    /// Default: the mode of the state file, or else [`DatabaseMode::Same`] if the data fits.
    pub databases: Option<DatabaseMode>,
    /// The databases that receive the keys.
    pub map: DatabaseMap,
    /// Whether existing keys and libraries are overwritten.
    pub replace: bool,
    /// Whether existing keys and libraries are kept.
    pub keep: bool,
    /// Whether to delete the copies of data that the source has lost, instead of failing.
    pub accept_loss: bool,
    /// The extensions with which the values of modules are compared.
    pub extensions: Extensions,
    /// Whether to list what would not be copied, and change nothing.
    pub is_check: bool,
    /// Present if the import replicates the source until a cut-over.
    pub follow: Option<FollowConfig>,
}

impl ImportConfig {
    /// Returns the default settings for the target that has the node `target`.
    #[must_use]
    pub fn new(target: Address) -> Self {
        let mut target = WriteConfig::new(target);
        target.relative_ttls = true;
        Self {
            target,
            databases: None,
            map: DatabaseMap::default(),
            replace: false,
            keep: false,
            accept_loss: false,
            extensions: Extensions::default(),
            is_check: false,
            follow: None,
        }
    }
}

/// The settings of an import that replicates its source.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct FollowConfig {
    /// Whether to cut over without [`Answer::CutOver`](super::Answer::CutOver).
    pub auto_cut_over: bool,
    /// The time without writes to the source that the cut-over waits for.
    pub quiet_period: Duration,
    /// Whether the cut-over leaves the source's writes running, instead of pausing them for good.
    pub keep_source_writable: bool,
    /// Whether the target may have data, which is then deleted.
    pub flush: bool,
}

/// The place from which an import reads.
#[non_exhaustive]
pub enum Input {
    /// A standalone server, or any node of a cluster.
    Node(Address),
    /// The primary of Sentinels, which the driver names on request.
    Sentinels,
    /// RDB files.
    Files(Box<dyn Files>),
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Input").finish_non_exhaustive()
    }
}
