//! Moves keys between shards: `MIGRATE` sends single keys, an atomic slot migration sends whole
//! slots, and `CLUSTER SETSLOT` changes the state of a slot.

pub(crate) mod key_migration;
pub(crate) mod link_login;
pub(crate) mod slot_changes;
pub(crate) mod slot_migration;

use crate::data_plane::resharding::key_migration::KeyMigrations;
use crate::data_plane::resharding::slot_changes::SlotChanges;
use crate::data_plane::resharding::slot_migration::SlotMigrations;

/// The migrations and slot changes in progress.
#[derive(Default)]
pub(crate) struct Resharding {
    /// `MIGRATE` commands in progress.
    pub(crate) key_migrations: KeyMigrations,
    pub(crate) slot_migrations: SlotMigrations,
    /// `CLUSTER SETSLOT` commands in progress.
    pub(crate) slot_changes: SlotChanges,
}
