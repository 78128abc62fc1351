//! Checks that keep other commands from interfering with an atomic slot migration.

use shoal_slots::{Role, Route, Slot, SlotSet, ViewNode};

use crate::data_plane::{ClientId, DataPlane};

impl DataPlane {
    /// Corrects `route` if `keys` are in a slot that is being imported. Only the source's
    /// connection may access such a slot; other clients are redirected even after `ASKING`.
    pub(crate) fn guard_imports<'a, 'k>(
        &'a self,
        client: ClientId,
        route: Route<'a>,
        mut keys: impl Iterator<Item = &'k [u8]>,
    ) -> Route<'a> {
        let (imports, view) = (&self.migrations.imports, &*self.view);
        let is_imported = |slot: &Slot| imports.contains(*slot) && view.importing(*slot).is_some();
        let Some(slot) = keys.next().map(Slot::of_key).filter(is_imported) else {
            return route;
        };
        let is_source = imports
            .of(client)
            .is_some_and(|(_, own)| own.contains(slot));
        let is_unreachable =
            |node: &ViewNode| node.role == Role::Primary && (node.failing || node.suspected);
        match (&route, view.owner(slot)) {
            (Route::Local, Some(node)) if !is_source => Route::Moved { slot, node },
            // A node that has just joined reports CLUSTERDOWN for a few seconds, which is when a
            // rebalance sends it slots. A node that may be in a minority partition must refuse.
            (Route::Down(_), Some(_)) if is_source && !view.nodes().iter().any(is_unreachable) => {
                Route::Local
            }
            _ => route,
        }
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
