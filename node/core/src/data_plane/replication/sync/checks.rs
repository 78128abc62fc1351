//! Identifies the commands whose replies wait for a commit, and the errors for those that cannot.

use shoal_keyspace::command::{Attributes, CommandFlags, CommandSpec, Group, attributes};

use super::SyncReplication;
use super::role::SyncRole;
use crate::data_plane::base::MAY_WRITE;
use crate::data_plane::clients::transactions::Transaction;

const NO_SYNC_REPLICAS: &str =
    "NOSYNCREPLICAS Not enough replicas in sync. The command was not executed.";
pub(crate) const NOT_PROMOTED: &str =
    "CLUSTERDOWN This primary is waiting for a promotion by the voters";
const AWAITS_LEASE: &str =
    "CLUSTERDOWN This primary is waiting for the read lease of its predecessor to end";
const NOT_COMMITTED: &str = "MASTERDOWN The data of this replica is not known to be committed.";

pub(crate) const RUNS_SCRIPT: Attributes = Attributes::RUNS_SCRIPT
    .union(Attributes::RUNS_CACHED_SCRIPT)
    .union(Attributes::RUNS_FUNCTION);

/// Returns whether a command's reply may depend on the data. `flags` includes those of the queued
/// commands for `EXEC`, and the declared ones for a script.
pub(crate) fn accesses_data(spec: &CommandSpec, flags: CommandFlags) -> bool {
    flags.intersects(MAY_WRITE | CommandFlags::READONLY)
        || attributes(spec).intersects(RUNS_SCRIPT | Attributes::READS_FUNCTIONS)
        // The reply shows whether a watched key has changed.
        || Transaction::is_exec(spec)
}

/// Returns whether a command's result may depend on the expiry of hash fields.
#[inline]
pub(crate) fn reads_hash_fields(spec: &CommandSpec) -> bool {
    spec.group == Group::Hash || attributes(spec).contains(Attributes::READS_UNNAMED_KEYS)
}

impl SyncReplication {
    pub(crate) const fn count_refusal(&mut self) {
        self.refused_commands += 1;
    }

    /// Returns the error for commands on data, if this node cannot commit their replies.
    pub(crate) fn refusal(&self) -> Option<&'static str> {
        match self.role {
            _ if self.is_empty_shard() => None,
            SyncRole::Replica => self.is_stalled.then_some(NOT_COMMITTED),
            _ if !self.is_leading() => Some(NOT_PROMOTED),
            _ if self.is_blocked_by_lease() => Some(AWAITS_LEASE),
            _ => (!self.can_commit()).then_some(NO_SYNC_REPLICAS),
        }
    }
}
