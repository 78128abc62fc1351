//! The target's side of `CLUSTER MIGRATESLOTS`. Associates each slot import with the client
//! connection on which the source node sends the keys.
//!
//! The control plane decides whether an import begins, commits or fails. The data plane ensures
//! that a commit finds exactly the keys that the source sent:
//!
//! - An import begins only in slots without keys, so cleaning up after a failure deletes nothing
//!   but imported keys.
//! - Only the source's connection can access the imported keys, and eviction skips them.
//! - Any other event that removes imported keys fails the import, as does a disconnection.
//! - After a failure the connection's commands are rejected with the reason, so that data still in
//!   transit cannot overwrite keys that arrive later by other means.

use std::collections::BTreeMap;

use shoal_keyspace::Keyspace;
use shoal_slots::{ClusterView, Role, Slot, SlotSet};

use crate::data_plane::ClientId;
use crate::data_plane::outbox::Outbox;
use crate::messages::ToControl;

const CONNECTION_LOST: &str = "Connection lost to source. Check CLUSTER GETSLOTMIGRATIONS on the \
                               source node for more information.";

#[derive(Debug)]
struct Import {
    /// The source's connection, or `None` once it has closed.
    client: Option<ClientId>,
    slots: SlotSet,
    /// Whether the control plane was asked to abort the import.
    aborted: bool,
    /// Whether the source's `CLUSTER SLOTIMPORT COMMIT` has been passed to the control plane. An
    /// import that is already aborted never sets this flag.
    ///
    /// Once the flag is set, this node may own the slots, so an abort must not delete their keys.
    committing: bool,
}

/// The atomic slot migrations for which this node is the target.
#[derive(Debug, Default)]
pub(crate) struct Imports {
    /// The imports by migration name, from `CLUSTER SLOTIMPORT BEGIN` until the control plane
    /// reports that they have ended.
    running: BTreeMap<String, Import>,
    /// Open connections whose import has failed, with the reason.
    failed: BTreeMap<ClientId, String>,
}

impl Imports {
    /// Registers the import that `client` requests with `SLOTIMPORT BEGIN`.
    ///
    /// # Errors
    /// Returns the error reply if the import conflicts with another one, or with existing keys.
    pub(crate) fn begin(
        &mut self,
        client: ClientId,
        name: &str,
        slots: &SlotSet,
        view: &ClusterView,
        keyspace: &mut Keyspace,
    ) -> Result<(), String> {
        if self.running.contains_key(name) || self.of(client).is_some() {
            return Err("ERR Slot import in progress.".into());
        }
        // Refuse to import a slot that already has keys. Skip this check if this node is a replica
        // or owns the slot, because the control plane refuses those cases with a more precise
        // error.
        let is_foreign = |slot| view.my_role() == Role::Primary && !view.is_mine(slot);
        let has_keys = |slot: &Slot| is_foreign(*slot) && keyspace.count_keys_in_slot(*slot) > 0;
        if let Some(slot) = slots.difference(&self.slots()).iter().find(has_keys) {
            return Err(format!(
                "ERR Slots are being manually imported: the target has keys in slot {slot}. Finish \
                 moving the slot key by key or, if these keys are stale copies, delete them with \
                 CLUSTER FLUSHSLOT"
            ));
        }
        let import = Import {
            client: Some(client),
            slots: slots.clone(),
            aborted: false,
            committing: false,
        };
        self.running.insert(name.to_owned(), import);
        keyspace.exempt_from_eviction(self.slots());
        Ok(())
    }

    /// Records that the source has sent `SLOTIMPORT COMMIT`.
    pub(crate) fn commit(&mut self, name: &str) {
        if let Some(import) = self.running.get_mut(name) {
            import.committing = !import.aborted;
        }
    }

    /// Removes a slot import that the control plane has refused, committed or rolled back. If
    /// `failure` is given, all further commands from the source node's connection are rejected with
    /// that text.
    pub(crate) fn end(&mut self, name: &str, failure: Option<String>, keyspace: &mut Keyspace) {
        let client = self.running.remove(name).and_then(|import| import.client);
        if let (Some(client), Some(reason)) = (client, failure) {
            self.failed.insert(client, reason);
        }
        keyspace.exempt_from_eviction(self.slots());
    }

    /// Returns the slots of all imports.
    fn slots(&self) -> SlotSet {
        let imports = self.running.values();
        imports.fold(SlotSet::new(), |all, import| all.union(&import.slots))
    }

    /// Returns the slots of the imports that were aborted before the source sent `COMMIT`.
    pub(super) fn aborted_slots(&self) -> SlotSet {
        let imports = self.running.values();
        let aborted = imports.filter(|import| import.aborted && !import.committing);
        aborted.fold(SlotSet::new(), |all, import| all.union(&import.slots))
    }

    /// Returns `true` if any slot import is running and has not been aborted.
    pub(super) fn is_active(&self) -> bool {
        self.running.values().any(|import| !import.aborted)
    }

    /// Returns `true` if an import covers `slot`.
    pub(crate) fn contains(&self, slot: Slot) -> bool {
        let mut imports = self.running.values();
        imports.any(|import| import.slots.contains(slot))
    }

    /// Returns the name and the slots of the import that `client` began.
    pub(crate) fn of(&self, client: ClientId) -> Option<(&str, &SlotSet)> {
        let mut imports = self.running.iter();
        let (name, import) = imports.find(|(_, import)| import.client == Some(client))?;
        Some((name, &import.slots))
    }

    /// Returns the error reply to every command of a connection whose import has failed.
    pub(crate) fn rejection(&self, client: ClientId) -> Option<String> {
        let reason = self.failed.get(&client)?;
        Some(format!("ERR Slot import failed: {reason}"))
    }

    /// Fails all imports.
    pub(super) fn abort_all(&mut self, reason: &str, outbox: &mut Outbox) {
        self.abort(|_| true, reason, outbox);
    }

    /// Fails the import that covers `slot`.
    pub(crate) fn abort_slot(&mut self, slot: Slot, reason: &str, outbox: &mut Outbox) {
        self.abort(|import| import.slots.contains(slot), reason, outbox);
    }

    /// Fails the import of `client` if `reply`, the reply to one of its commands, is an error.
    pub(crate) fn check_reply(&mut self, client: ClientId, reply: &[u8], outbox: &mut Outbox) {
        if let Some(error) = reply.strip_prefix(b"-")
            && !self.running.is_empty()
        {
            let reason = String::from_utf8_lossy(error.trim_ascii_end());
            self.abort(|import| import.client == Some(client), &reason, outbox);
        }
    }

    /// Fails the import of a connection that has closed.
    pub(crate) fn disconnect(&mut self, client: ClientId, outbox: &mut Outbox) {
        let is_of_client = |import: &Import| import.client == Some(client);
        self.abort(is_of_client, CONNECTION_LOST, outbox);
        for import in self.running.values_mut() {
            import.client.take_if(|own| *own == client);
        }
        self.failed.remove(&client);
    }

    /// Asks the control plane to roll back the imports for which `select` returns `true`.
    ///
    /// The control plane handles messages in order. If it receives an import's `COMMIT` before this
    /// request, the import still commits. A `COMMIT` after this request is refused.
    fn abort(&mut self, select: impl Fn(&Import) -> bool, reason: &str, outbox: &mut Outbox) {
        for (name, import) in &mut self.running {
            if !import.aborted && select(import) {
                import.aborted = true;
                outbox.send_to_control(ToControl::AbortImport {
                    name: name.clone(),
                    reason: reason.to_owned(),
                });
            }
        }
    }
}
