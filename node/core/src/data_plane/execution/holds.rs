//! Conditions under which a command is postponed.

use shoal_keyspace::Keyspace;
use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_resp::Args;
use shoal_slots::{ClusterView, Slot};

use crate::data_plane::clients::session::Flags;
use crate::data_plane::dataset::large_payloads::LargePayloads;
use crate::data_plane::outbox::Followup;
use crate::data_plane::replication::migration::Migrations;
use crate::data_plane::replication::slot_changes::SlotChanges;
use crate::data_plane::{ClientId, Clients, DataPlane, Outbox};

context! {
    /// Decides whether a command must wait, and starts the work that it waits for.
    pub(super) struct Holds from DataPlane {
        mut {
            slot_changes: SlotChanges, large_payloads: LargePayloads, keyspace: Keyspace,
            outbox: Outbox,
        }
        ref { view: ClusterView, clients: Clients, migrations: Migrations }
    }
}

impl Holds<'_> {
    /// Returns whether a command must wait until the migrating state of its slot is on disk. The
    /// command could delete a key, or redirect the client to the target.
    #[inline(always)]
    pub(super) fn awaits_slot_state(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if self.slot_changes.are_saved() {
            return false;
        }
        let leaves = |key: &[u8]| self.view.migrating(Slot::of_key(key)).is_some();
        let waits = match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction.keys().any(leaves),
            None => spec.keys(args).any(|position| leaves(position.key)),
        };
        if waits {
            self.slot_changes.save(self.outbox);
        }
        waits
    }

    /// Returns whether a command must wait until the migration of its keys has succeeded or failed.
    #[inline(always)]
    pub(super) fn awaits_migration(
        &self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if !self.migrations.holds_keys() {
            return false;
        }
        let moves = |spec, args| self.migrations.holds_back(spec, args);
        match self.clients.transaction_to_execute(client, spec) {
            Some(transaction) => transaction
                .commands()
                .any(|kept| moves(kept.spec, kept.args())),
            // The command will only be queued, so it need not wait.
            None if self.clients.flags_of(client).contains(Flags::MULTI) => false,
            None => moves(spec, args),
        }
    }

    /// Returns whether `RESTORE` or `DUMP` must wait for its own or another client's large payload.
    #[inline(always)]
    pub(super) fn awaits_payload(
        &mut self,
        client: ClientId,
        spec: &CommandSpec,
        args: Args<'_>,
    ) -> bool {
        if !attributes(spec).intersects(Attributes::TAKES_PAYLOAD | Attributes::RETURNS_PAYLOAD)
            || self.clients.flags_of(client).contains(Flags::MULTI)
        {
            return false;
        }
        let (db, now) = (self.clients.db_of(client), self.outbox.now);
        let payloads = &mut *self.large_payloads;
        let was_busy = payloads.due().is_some();
        let waits = payloads.holds_back(client, db, spec, args, self.keyspace, now);
        if was_busy && payloads.due().is_none() {
            // Let the next waiting client start its payload.
            self.outbox.then(Followup::ReleaseHeld);
        }
        waits
    }
}
