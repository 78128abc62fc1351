//! Advances the migrations, and deletes the keys that have moved to another node.

use shoal_keyspace::command::{Handler, lookup};
use shoal_resp::Args;
use shoal_slots::SlotSet;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{LogLevel, Request};
use crate::data_plane::replication::Propagator;
use crate::data_plane::replication::slot_migration::SlotMigrator;

impl DataPlane {
    /// Advances all migrations, and deletes migrated keys unless writes are paused.
    pub(crate) fn advance_migrations(&mut self) {
        if self.gate.is_closed() {
            return;
        }
        while !self.pause.is_active()
            && let Some(migrated) = self.migrations.next_migrated()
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
                self.run_without_reply(migrated.client, migrated.db, spec, run, request);
            }
        }
        self.migrations.advance(&self.keyspace, &mut self.outbox);
        self.follow_up();
    }

    /// Deletes the keys of `slots` on this node and its replicas.
    pub(crate) fn drop_slots(&mut self, slots: &SlotSet) {
        // A deletion during the load would be missing from the stream that the loaded offset refers
        // to. The control plane repeats its request once it knows which slots have keys.
        if self.loading.is_starting() {
            return;
        }
        let slots = SlotMigrator::of(self).delete_journaled(slots);
        if Propagator::of(self).is_recorded() {
            SlotMigrator::of(self).announce_departure(&slots);
            // Propagate one `DEL` per key, as Redis does.
            for db in 0..self.keyspace.database_count() {
                for slot in slots.iter() {
                    for key in self.keyspace.keys_of(db, slot, usize::MAX) {
                        Propagator::of(self).delete(db, &key, false);
                    }
                }
            }
        }
        let dropped = self.keyspace.drop_slots(slots.iter());
        self.dirty += dropped as u64;
        if dropped > 0 {
            self.outbox.log(
                LogLevel::Notice,
                format!("Deleted {dropped} keys in slots that this node does not own."),
            );
        }
    }
}
