//! Checks that keep other commands from interfering with an atomic slot migration.

use shoal_slots::{Slot, SlotSet};

use crate::data_plane::DataPlane;

impl DataPlane {
    /// Fails all slot migrations before `DEBUG RELOAD` or `DEBUG LOADAOF` replaces the dataset.
    pub(crate) fn end_migrations_for_reload(&mut self) {
        self.migrations
            .fail_slots("Data was reloaded", &mut self.outbox);
        // The control plane's cleanup would come too late to keep the copies out of the file.
        let aborted = self.migrations.imports.aborted_slots();
        let is_copy = |slot: &Slot| self.view.importing(*slot).is_some();
        let copies: SlotSet = aborted.iter().filter(is_copy).collect();
        if !copies.is_empty() {
            self.drop_slots(&copies);
        }
        self.advance_migrations();
    }
}
