//! Advances the migrations, and deletes the keys that have moved to another node.

use shoal_keyspace::command::{Handler, lookup};
use shoal_resp::Args;
use shoal_slots::SlotSet;

use super::follow_up;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{LogLevel, Request};
use crate::data_plane::execution::run_without_reply;
use crate::data_plane::resharding::slot_migration::SlotMigrator;
use crate::data_plane::services::{Propagator, guard};

/// Advances all migrations, and deletes migrated keys unless writes are paused.
pub(crate) fn advance_key_migrations(plane: &mut DataPlane) {
    if plane.gate.is_closed() {
        return;
    }
    while !plane.pause.is_active()
        && let Some(migrated) = plane.resharding.key_migrations.next_migrated()
    {
        let mut args: Vec<&[u8]> = vec![b"DEL"];
        args.extend(migrated.keys.iter().map(Vec::as_slice));
        let request = Request {
            args: Args::from_slices(&args),
            raw: None,
        };
        if let Some(spec) = lookup(b"DEL")
            && let Handler::Keyspace(run) = spec.handler
        {
            run_without_reply(plane, migrated.client, migrated.db, spec, run, request);
        }
    }
    let migrations = &mut plane.resharding.key_migrations;
    migrations.advance(&plane.keyspace, &mut plane.outbox);
    follow_up(plane);
}

/// Deletes the keys of `slots`, which other nodes have taken, as soon as the guard allows it.
pub(super) fn drop_slots(plane: &mut DataPlane, slots: &SlotSet) {
    // A deletion during the load would be missing from the stream that the loaded offset refers
    // to. The control plane repeats its request once it knows which slots have keys.
    if plane.persistence.loading.is_starting() {
        return;
    }
    plane.keyspace.place_all_keys();
    let slots = SlotMigrator::of(plane).delete_journaled(slots);
    let slots = guard::check_lost_slots(plane, slots);
    delete_slots(plane, &slots);
}

/// Deletes the keys of `slots` on this node and its replicas.
pub(super) fn delete_slots(plane: &mut DataPlane, slots: &SlotSet) {
    if Propagator::of(plane).is_recorded() {
        SlotMigrator::of(plane).announce_departure(slots);
        // Propagate one `DEL` per key, as Redis does.
        for db in 0..plane.keyspace.database_count() {
            for slot in slots.iter() {
                for key in plane.keyspace.keys_of(db, slot, usize::MAX) {
                    Propagator::of(plane).delete(db, &key, false);
                }
            }
        }
    }
    let dropped = plane.keyspace.drop_slots(slots.iter());
    plane.persistence.dirty += dropped as u64;
    if dropped > 0 {
        plane.outbox.log(
            LogLevel::Notice,
            format!("Deleted {dropped} keys in slots that this node does not own."),
        );
    }
}

/// Advances the atomic slot migrations, unless the gate is closed.
#[inline]
pub(super) fn advance_slot_migrations(plane: &mut DataPlane) {
    if !plane.resharding.slot_migrations.is_idle() && !plane.gate.is_closed() {
        SlotMigrator::of(plane).advance_all();
    }
}
