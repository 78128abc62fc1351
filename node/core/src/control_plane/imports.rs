//! The target side of an atomic slot migration, called an *import*.
//!
//! The source node sends `CLUSTER SLOTIMPORT BEGIN` and then the keys, with `SLOTIMPORT ALIVE` as a
//! keepalive. Once it has paused writes and every key is acknowledged, it sends
//! `SLOTIMPORT COMMIT`. This node then takes all the slots in one step, and saves that change to
//! disk before any other node learns of it.
//!
//! An uncommitted import is undone if the data plane aborts it, the source times out, the slots
//! change owner, or this node becomes a replica.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_coordinator::Command;
use shoal_slots::{Instant, NodeId, Slot, SlotSet};

use super::ControlPlane;
use crate::data_plane::LogLevel;
use crate::messages::ToData;
use crate::slot_migration::{SlotMigration, ended_max};

/// A slot import fails if its source node sends no keepalive (`CLUSTER SLOTIMPORT ALIVE`) for this
/// long. The source sends one every second.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// `SLOTIMPORT COMMIT` is never refused as late within this time of the last `SLOTIMPORT ALIVE`
/// keepalive. A healthy source node can take this long between the two.
const COMMIT_DELAY_MAX: Duration = Duration::from_secs(2);

/// The reason why a `CLUSTER SLOTIMPORT` command is rejected.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(super) enum ImportError {
    /// The coordinator rejected the import.
    #[error("{0}")]
    Slots(#[from] shoal_coordinator::CommandError),
    /// Some of the slots are part of an import from another source.
    #[error("Slots are already being imported by a different migration")]
    Busy,
    /// A slot is already in the importing state (`CLUSTER SETSLOT IMPORTING`).
    #[error("Slots are being manually imported: slot {0} is in the importing state on the target")]
    Open(Slot),
    /// `SLOTIMPORT COMMIT` arrived so late that the source node may have timed out and resumed
    /// writes.
    #[error("The commit arrived too late: the source node may have resumed writes")]
    Late,
    /// The import does not exist or has ended.
    #[error("No such slot migration")]
    Unknown,
}

#[derive(Debug)]
struct Import {
    status: SlotMigration,
    last_alive: Instant,
}

/// The running imports and the history of finished ones.
#[derive(Debug, Default)]
pub(super) struct Imports {
    running: BTreeMap<String, Import>,
    ended: VecDeque<SlotMigration>,
}

impl Imports {
    pub(super) fn statuses(&self) -> impl Iterator<Item = &SlotMigration> {
        let running = self.running.values().map(|import| &import.status);
        running.chain(&self.ended)
    }

    /// Drops all but the newest `max` finished imports.
    pub(super) fn limit_ended(&mut self, max: usize) {
        self.ended.truncate(max);
    }

    /// Returns `true` if a running import covers `slot`.
    pub(super) fn contains(&self, slot: Slot) -> bool {
        let mut running = self.running.values();
        running.any(|import| import.status.slots.contains(slot))
    }

    /// Returns the time at which the next import times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let last_alive = self.running.values().map(|import| import.last_alive).min();
        last_alive.map(|last_alive| last_alive + IMPORT_TIMEOUT)
    }
}

impl ControlPlane {
    /// Handles `CLUSTER SLOTIMPORT BEGIN`. A rejection is also reported to the data plane, which
    /// has already recorded the import as running.
    pub(super) fn begin_import(
        &mut self,
        name: String,
        source: NodeId,
        slots: SlotSet,
    ) -> Result<(), ImportError> {
        self.prepare_import(name.clone(), source, slots)
            .inspect_err(|_| {
                let failure = None;
                self.send_to_data(ToData::ImportEnded { name, failure });
            })
    }

    fn prepare_import(
        &mut self,
        name: String,
        source: NodeId,
        slots: SlotSet,
    ) -> Result<(), ImportError> {
        let is_requested = |(slot, _): &(Slot, NodeId)| slots.contains(*slot);
        if let Some((slot, _)) = self.gossip().importing().find(is_requested) {
            return Err(ImportError::Open(slot));
        }
        let earlier = self.imports.running.iter();
        let earlier: Vec<(String, bool)> = earlier
            .filter(|(_, import)| import.status.slots.intersects(&slots))
            .map(|(name, import)| (name.clone(), import.status.source == source))
            .collect();
        if earlier.iter().any(|(_, same)| !same) {
            return Err(ImportError::Busy);
        }
        for (name, _) in earlier {
            self.undo_import(
                &name,
                "The source node started a new migration of these slots",
            );
        }
        let command = Command::BeginImport {
            slots: &slots,
            source,
        };
        self.coordinator.execute(self.now, command)?;
        self.finish_call();
        self.barrier
            .send_to_data(ToData::DropSlots(Box::new(slots.clone())));
        let now = self.now.unix();
        let status = SlotMigration {
            name: name.clone(),
            exports: false,
            slots,
            source,
            target: self.gossip().my_id(),
            created: now,
            updated: now,
            heard: now,
            state: "receiving-snapshot",
            message: String::new(),
        };
        self.notice(format!("Slot import {name} from {source} started"));
        let last_alive = self.now.instant;
        self.imports
            .running
            .insert(name, Import { status, last_alive });
        Ok(())
    }

    /// Handles the keepalive `CLUSTER SLOTIMPORT ALIVE`, which resets the import's timeout.
    pub(super) fn keep_import_alive(&mut self, name: &str) -> Result<(), ImportError> {
        let import = self.imports.running.get_mut(name);
        let import = import.ok_or(ImportError::Unknown)?;
        import.last_alive = self.now.instant;
        import.status.heard = self.now.unix();
        Ok(())
    }

    /// Handles `CLUSTER SLOTIMPORT COMMIT` by taking ownership of the slots. The source node sends
    /// it once it has paused writes and sent all keys.
    pub(super) fn commit_import(&mut self, name: &str) -> Result<(), ImportError> {
        let import = self.imports.running.get(name);
        let import = import.ok_or(ImportError::Unknown)?;
        let (slots, source) = (import.status.slots.clone(), import.status.source);
        // Refuse a late `COMMIT`. The source node waits two node timeouts for the reply and then
        // resumes writes. Those writes would be lost if this node took the slots afterward.
        //
        // This node does not know when `COMMIT` was sent, so measure from the last `ALIVE`
        // keepalive. That can only overestimate the delay, because the source sent `COMMIT` after
        // the keepalive was answered.
        let limit = COMMIT_DELAY_MAX.max(2 * self.config.cluster_node_timeout());
        if self.now.instant.since(import.last_alive) >= limit {
            self.undo_import(name, &ImportError::Late.to_string());
            return Err(ImportError::Late);
        }
        let command = Command::TakeImport {
            slots: &slots,
            source,
        };
        match self.coordinator.execute(self.now, command) {
            Ok(_) => {
                let epoch = self.gossip().config_epoch();
                self.notice(format!(
                    "Slot import {name} from {source} is complete. configEpoch set to {epoch}"
                ));
                self.finish_call();
                self.close_import(name, None);
                Ok(())
            }
            Err(error) => {
                self.undo_import(name, &error.to_string());
                Err(error.into())
            }
        }
    }

    /// Undoes imports whose source has timed out, or whose slots can no longer be imported.
    pub(super) fn tick_imports(&mut self) {
        let now = self.now.instant;
        let failure_of = |import: &Import| {
            let status = &import.status;
            if now.since(import.last_alive) >= IMPORT_TIMEOUT {
                Some("Timed out waiting for the source node")
            } else if !self.gossip().can_import(&status.slots, &status.source) {
                Some("The source no longer owns the slots, or this node is no longer a primary")
            } else {
                None
            }
        };
        let dead: Vec<(String, &str)> = self
            .imports
            .running
            .iter()
            .filter_map(|(name, import)| Some((name.clone(), failure_of(import)?)))
            .collect();
        for (name, why) in dead {
            self.undo_import(&name, why);
        }
    }

    /// Aborts the slot import `name`, if it is still running, and deletes the keys received so far.
    pub(super) fn undo_import(&mut self, name: &str, why: &str) {
        let Some(import) = self.imports.running.get(name) else {
            return;
        };
        let slots = import.status.slots.clone();
        self.log(
            LogLevel::Warning,
            format!("Slot import {name} aborted: {why}"),
        );
        // `EndImport` cannot fail.
        let _ = self
            .coordinator
            .execute(self.now, Command::EndImport(&slots));
        self.finish_call();
        // Delete the imported keys, except in slots that this node has come to own in some other
        // way. A replica deletes nothing, because its data comes from its primary.
        let foreign = slots.difference(&self.gossip().slots_of(&self.gossip().my_id()));
        if self.gossip().myself().is_primary() {
            self.send_to_data(ToData::DropSlots(Box::new(foreign)));
        }
        self.close_import(name, Some(why));
    }

    fn close_import(&mut self, name: &str, failure: Option<&str>) {
        if let Some(Import { mut status, .. }) = self.imports.running.remove(name) {
            status.state = failure.map_or("success", |_| "failed");
            status.message = failure.unwrap_or_default().into();
            status.updated = self.now.unix();
            self.imports.ended.push_front(status);
            self.imports.limit_ended(ended_max(&self.config));
            self.send_to_data(ToData::ImportEnded {
                name: name.to_owned(),
                failure: failure.map(str::to_owned),
            });
        }
    }
}
