//! Checks that keep other commands from interfering with an atomic slot migration.

use shoal_slots::{Route, Slot, SlotSet};

use crate::data_plane::{ClientId, DataPlane};

impl DataPlane {
    /// Replaces a local `route` with a redirection to the owner if `keys` are in a slot that is
    /// being imported. Only the source's connection may access such a slot, even with `ASKING`.
    pub(crate) fn guard_imports<'a, 'k>(
        &'a self,
        client: ClientId,
        route: Route<'a>,
        mut keys: impl Iterator<Item = &'k [u8]>,
    ) -> Route<'a> {
        let imports = &self.migrations.imports;
        let is_off_limits = |slot: &Slot| {
            imports.contains(*slot)
                && self.view.importing(*slot).is_some()
                && !imports
                    .of(client)
                    .is_some_and(|(_, own)| own.contains(*slot))
        };
        if route == Route::Local
            && let Some(slot) = keys.next().map(Slot::of_key).filter(is_off_limits)
            && let Some(node) = self.view.owner(slot)
        {
            return Route::Moved { slot, node };
        }
        route
    }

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
