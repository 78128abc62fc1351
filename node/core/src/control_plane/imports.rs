//! The target side of an atomic slot migration.
//!
//! The source sends `BEGIN`, then the keys, and then `COMMIT` once it has paused writes and every
//! key is acknowledged. Before the commit, the import is undone if the data plane aborts it, the
//! source times out, the slots change owner, or this node becomes a replica. The commit assigns all
//! slots in one step, and reaches the disk before the source or another node learns of it.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_coordinator::Order;
use shoal_slots::{Instant, NodeId, Slot, SlotSet};

use super::ControlPlane;
use crate::data_plane::LogLevel;
use crate::messages::ToData;
use crate::slot_migration::{ENDED_MAX, SlotMigration};

/// Time without an `ALIVE` after which an import fails. A source sends one every second.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(10);
/// A healthy source sends `COMMIT` within this time after its last `ALIVE`.
const COMMIT_DELAY_MAX: Duration = Duration::from_secs(2);

/// The reason why an import step is rejected.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub(super) enum ImportRefusal {
    /// The coordinator rejected the import.
    #[error("{0}")]
    Slots(#[from] shoal_coordinator::Refusal),
    /// Some of the slots are part of an import from another source.
    #[error("Slots are already being imported by a different migration")]
    Busy,
    /// A slot is in the importing state of a key-by-key move.
    #[error("Slots are being manually imported: slot {0} is open on the target")]
    Open(Slot),
    /// The source may have stopped waiting for the commit and resumed writes.
    #[error("The commit arrived too late")]
    Late,
    /// The import does not exist or has ended.
    #[error("No such slot migration")]
    Unknown,
}

#[derive(Debug)]
struct Import {
    row: SlotMigration,
    heard: Instant,
}

/// The running imports and the history of finished ones.
#[derive(Debug, Default)]
pub(super) struct Imports {
    running: BTreeMap<String, Import>,
    ended: VecDeque<SlotMigration>,
}

impl Imports {
    pub(super) fn rows(&self) -> impl Iterator<Item = &SlotMigration> {
        let running = self.running.values().map(|import| &import.row);
        running.chain(&self.ended)
    }

    /// Returns `true` if a running import covers `slot`.
    pub(super) fn contains(&self, slot: Slot) -> bool {
        let mut running = self.running.values();
        running.any(|import| import.row.slots.contains(slot))
    }

    /// Returns the time at which the next import times out.
    pub(super) fn deadline(&self) -> Option<Instant> {
        let heard = self.running.values().map(|import| import.heard).min();
        heard.map(|heard| heard + IMPORT_TIMEOUT)
    }
}

impl ControlPlane {
    /// Handles `BEGIN`, and reports a refusal to the data plane, which has registered the import.
    pub(super) fn begin_import(
        &mut self,
        name: String,
        source: NodeId,
        slots: SlotSet,
    ) -> Result<(), ImportRefusal> {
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
    ) -> Result<(), ImportRefusal> {
        let is_requested = |(slot, _): &(Slot, NodeId)| slots.contains(*slot);
        if let Some((slot, _)) = self.gossip().importing().find(is_requested) {
            return Err(ImportRefusal::Open(slot));
        }
        let earlier = self.imports.running.iter();
        let earlier: Vec<(String, bool)> = earlier
            .filter(|(_, import)| import.row.slots.intersects(&slots))
            .map(|(name, import)| (name.clone(), import.row.source == source))
            .collect();
        if earlier.iter().any(|(_, same)| !same) {
            return Err(ImportRefusal::Busy);
        }
        for (name, _) in earlier {
            self.undo_import(&name, "The source began again");
        }
        let order = Order::BeginImport {
            slots: &slots,
            source,
        };
        self.coordinator.execute(self.now, order)?;
        self.finish_call();
        self.barrier
            .send_to_data(ToData::DropSlots(Box::new(slots.clone())));
        let now = self.now.unix();
        let row = SlotMigration {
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
        self.notice(format!("Slot import {name} from {source} begins"));
        let heard = self.now.instant;
        self.imports.running.insert(name, Import { row, heard });
        Ok(())
    }

    /// Handles `ALIVE`, which resets the import's timeout.
    pub(super) fn keep_import_alive(&mut self, name: &str) -> Result<(), ImportRefusal> {
        let import = self.imports.running.get_mut(name);
        let import = import.ok_or(ImportRefusal::Unknown)?;
        import.heard = self.now.instant;
        import.row.heard = self.now.unix();
        Ok(())
    }

    /// Handles `COMMIT`, which the source sends once it has paused writes and sent all keys.
    pub(super) fn commit_import(&mut self, name: &str) -> Result<(), ImportRefusal> {
        let import = self.imports.running.get(name);
        let import = import.ok_or(ImportRefusal::Unknown)?;
        let (slots, source) = (import.row.slots.clone(), import.row.source);
        // The source resumes writes two node timeouts after it sent `COMMIT`, which it did after
        // the last `ALIVE` was answered. Taking the slots later would lose those writes.
        let limit = COMMIT_DELAY_MAX.max(2 * self.config.cluster_node_timeout());
        if self.now.instant.since(import.heard) >= limit {
            self.undo_import(name, &ImportRefusal::Late.to_string());
            return Err(ImportRefusal::Late);
        }
        let order = Order::TakeImport {
            slots: &slots,
            source,
        };
        match self.coordinator.execute(self.now, order) {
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
        let verdict = |import: &Import| {
            let row = &import.row;
            if now.since(import.heard) >= IMPORT_TIMEOUT {
                Some("The source fell silent")
            } else if !self.gossip().can_import(&row.slots, &row.source) {
                Some("The slots or this node changed their role")
            } else {
                None
            }
        };
        let dead: Vec<(String, &str)> = self
            .imports
            .running
            .iter()
            .filter_map(|(name, import)| Some((name.clone(), verdict(import)?)))
            .collect();
        for (name, why) in dead {
            self.undo_import(&name, why);
        }
    }

    /// Fails an import, if it is still running, and deletes its keys.
    pub(super) fn undo_import(&mut self, name: &str, why: &str) {
        let Some(import) = self.imports.running.get(name) else {
            return;
        };
        let slots = import.row.slots.clone();
        self.log(
            LogLevel::Warning,
            format!("Slot import {name} is given up: {why}"),
        );
        // `EndImport` cannot fail.
        let _ = self.coordinator.execute(self.now, Order::EndImport(&slots));
        self.finish_call();
        // Keep slots that this node acquired by other means. A replica follows its primary's data.
        let foreign = slots.difference(&self.gossip().slots_of(&self.gossip().my_id()));
        if self.gossip().myself().is_primary() {
            self.send_to_data(ToData::DropSlots(Box::new(foreign)));
        }
        self.close_import(name, Some(why));
    }

    fn close_import(&mut self, name: &str, failure: Option<&str>) {
        if let Some(Import { mut row, .. }) = self.imports.running.remove(name) {
            row.state = failure.map_or("success", |_| "failed");
            row.message = failure.unwrap_or_default().into();
            row.updated = self.now.unix();
            self.imports.ended.push_front(row);
            self.imports.ended.truncate(ENDED_MAX);
            self.send_to_data(ToData::ImportEnded {
                name: name.to_owned(),
                failure: failure.map(str::to_owned),
            });
        }
    }
}
