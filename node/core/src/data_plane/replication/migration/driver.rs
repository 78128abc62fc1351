//! Advances the migrations, and deletes the keys that have moved to another node.

use shoal_keyspace::command::{Handler, lookup};
use shoal_resp::Args;
use shoal_slots::{Slot, SlotSet};

use crate::data_plane::execution::Request;
use crate::data_plane::replication::Propagator;
use crate::data_plane::{DataPlane, LogLevel};

impl DataPlane {
    /// Advances all migrations, and deletes migrated keys unless writes are paused.
    pub(crate) fn advance_migrations(&mut self) {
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
        let may_pause = !self.scripts.is_suspended();
        self.migrations
            .advance(&self.keyspace, may_pause, &mut self.outbox);
        self.follow_up();
    }

    /// Deletes the keys of `slots` on this node and its replicas.
    pub(crate) fn drop_slots(&mut self, slots: &SlotSet) {
        if Propagator::of(self).is_recorded() {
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

    /// Fails all slot migrations before `DEBUG RELOAD` or `DEBUG LOADAOF` replaces the dataset.
    pub(crate) fn end_migrations_for_reload(&mut self) {
        self.migrations
            .fail_slots("Data was reloaded", &mut self.outbox);
        // Delete the keys of the aborted slot imports now, so that they do not survive the reload.
        // The control plane will also request their deletion, but that request would arrive too
        // late.
        let aborted = self.migrations.imports.aborted_slots();
        let is_copy = |slot: &Slot| self.view.importing(*slot).is_some();
        let copies: SlotSet = aborted.iter().filter(is_copy).collect();
        if !copies.is_empty() {
            self.drop_slots(&copies);
        }
        self.advance_migrations();
    }
}
