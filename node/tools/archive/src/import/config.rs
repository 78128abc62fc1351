//! The settings of an import.

use core::fmt;
use std::collections::BTreeSet;

use shoal_keyspace::Extensions;
use shoal_slots::{Address, NodeId};

use super::database_mode::DatabaseMode;
use super::source::Files;
use crate::database_map::DatabaseMap;
use crate::writer::{WriteConfig, Writer};

/// The settings of [`Task::import`](crate::Task::import).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ImportConfig {
    /// The target, and the way to write to it.
    pub target: WriteConfig,
    /// A line that names the source and the target. A list of copied keys applies only to its name.
    pub name: String,
    /// Default: the mode of the state file, or else [`DatabaseMode::Same`] if the data fits.
    pub databases: Option<DatabaseMode>,
    /// The databases that receive the keys.
    pub map: DatabaseMap,
    /// Whether existing keys and libraries are overwritten.
    pub replace: bool,
    /// Whether existing keys and libraries are kept.
    pub keep: bool,
    /// The extensions with which the values of modules are compared.
    pub extensions: Extensions,
    /// The nodes of the target that the import knows before its first connection, and their IDs.
    pub(super) members: (Vec<Address>, BTreeSet<NodeId>),
}

impl ImportConfig {
    /// Returns the default settings for the target that has the node `target`.
    #[must_use]
    pub fn new(target: Address) -> Self {
        let mut target = WriteConfig::new(target);
        target.relative_ttls = true;
        Self {
            target,
            name: String::new(),
            databases: None,
            map: DatabaseMap::default(),
            replace: false,
            keep: false,
            extensions: Extensions::default(),
            members: Default::default(),
        }
    }

    /// Writes to the target that `writer` has reached, through any of its nodes.
    pub fn adopt_target(&mut self, writer: &Writer) {
        self.target.node = writer.node().clone();
        self.members = (writer.members().into(), writer.member_ids().collect());
    }
}

/// The place from which an import reads.
#[non_exhaustive]
pub enum Input {
    /// A standalone server, or any node of a cluster.
    Node(Address),
    /// The primary of Sentinels, which the driver names before each pass.
    Sentinels,
    /// RDB files.
    Files(Box<dyn Files>),
}

impl fmt::Debug for Input {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Input").finish_non_exhaustive()
    }
}
