//! Keeps slot migrations apart from a *conversion*, which shards or unshards a database with keys.
//!
//! A conversion gives keys other slots without sending them anywhere. It is therefore safe only if
//! one shard owns all slots, from the manager's survey until that shard has placed its keys.

use shoal_keyspace::Keyspace;
use shoal_slots::{ClusterView, Slot, SlotSet};

use crate::data_plane::DataPlane;

use crate::data_plane::base::Sizes;

const CONVERTING: &str = "TRYAGAIN A database is being sharded or unsharded";

/// Fails while a conversion forbids slots to move.
pub(crate) fn check_none(view: &ClusterView, keyspace: &Keyspace) -> Result<(), &'static str> {
    let layout = view.databases();
    match layout.version > 0 && !layout.closed.is_empty() {
        true => Err(CONVERTING),
        false => check_placed(keyspace),
    }
}

/// Fails while the keys of a slot cannot be counted or listed.
pub(crate) fn check_placed(keyspace: &Keyspace) -> Result<(), &'static str> {
    match keyspace.is_placing_keys() {
        true => Err(CONVERTING),
        false => Ok(()),
    }
}

/// Fails unless this node's `keys` keys stay in their shard, whichever slots they get.
pub(crate) fn check_possible(plane: &DataPlane, keys: usize) -> Result<(), &'static str> {
    let table = plane.env.view.table();
    if keys > 0 && !plane.env.view.my_slots().is_full() {
        return Err("ERR It has keys, and its shard does not own all slots. Shrink to one shard");
    }
    if !plane.resharding.slot_migrations.is_idle()
        || plane.resharding.slot_changes.is_changing(&SlotSet::full())
        || table.migrations().chain(table.imports()).next().is_some()
    {
        return Err("ERR A slot is migrating. Finish or cancel that first");
    }
    Ok(())
}

/// Refuses to begin a key-by-key migration of an unsharded database, during which neither node
/// could run its scripts. A migration that has begun may continue.
pub(crate) fn check_may_open(plane: &DataPlane, slot: Slot) -> Result<(), String> {
    let view = &plane.env.view;
    let has_begun = view.migrating(slot).is_some()
        || view.importing(slot).is_some()
        || !view.is_mine(slot) && plane.keyspace.count_keys_in_slot(slot) > 0;
    let unsharded = view.databases().unsharded;
    let mut databases = unsharded.iter();
    match databases.find(|db| unsharded.slot_of(*db) == Some(slot)) {
        Some(db) if !has_begun => Err(format!(
            "ERR Slot {slot} holds the unsharded database {db}, which cannot move key by key. Use \
             shoal rebalance or CLUSTER MIGRATESLOTS"
        )),
        _ => Ok(()),
    }
}

/// Returns whether [`advance`] has work. A snapshot would have to buffer every key that moves.
pub(crate) fn is_due(keyspace: &Keyspace) -> bool {
    keyspace.is_placing_keys() && keyspace.snapshot_progress().is_none()
}

/// Places the next keys.
pub(crate) fn advance(keyspace: &mut Keyspace, sizes: &Sizes) {
    if is_due(keyspace) {
        keyspace.place_keys(sizes.conversion_step_keys);
    }
}
