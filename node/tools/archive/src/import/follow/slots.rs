//! The slots for which the target follows one shard of the source.
//!
//! The streams of two shards have no common order, so a slot follows at most one shard. The old
//! owner *releases* a moving slot, which leaves its keys in the target as they are. The new owner
//! then *adopts* the slot, and all its keys are copied again.

use std::collections::BTreeMap;

use shoal_capture::MigrationEvent;
use shoal_slots::{DatabaseSet, Slot, SlotSet};

#[derive(Debug, Default)]
pub(super) struct Slots {
    /// The unsharded databases of the source.
    unsharded: DatabaseSet,
    followed: SlotSet,
    /// The followed slots whose keys have not been copied from this shard yet.
    adopted: SlotSet,
    /// The adopted slots that the current [`Adoption`](super::adoption::Adoption) copies.
    copying: SlotSet,
    /// The slots whose content the stream accounts for, usually by a migration to this shard. Any
    /// other adopted slot may have been assigned to the shard without its data.
    explained: SlotSet,
    /// The unfinished atomic migrations to this shard, by name.
    imports: BTreeMap<String, SlotSet>,
}

impl Slots {
    pub(super) fn new(followed: SlotSet, unsharded: DatabaseSet) -> Self {
        Self {
            unsharded,
            followed,
            ..Self::default()
        }
    }

    /// Returns the slot that a key has in the source.
    pub(super) fn of(&self, db: u32, name: &[u8]) -> Slot {
        self.unsharded.slot_of_key(db as usize, name)
    }

    pub(super) fn follows(&self, db: u32, name: &[u8]) -> bool {
        self.followed.contains(self.of(db, name))
    }

    pub(super) const fn followed(&self) -> &SlotSet {
        &self.followed
    }

    pub(super) const fn adopted(&self) -> &SlotSet {
        &self.adopted
    }

    pub(super) const fn copying(&self) -> &SlotSet {
        &self.copying
    }

    /// Returns the slots that are being copied, and may have arrived without their data.
    pub(super) fn unexplained(&self) -> SlotSet {
        self.copying.difference(&self.explained)
    }

    pub(super) fn is_importing(&self) -> bool {
        !self.imports.is_empty()
    }

    pub(super) fn release(&mut self, slots: &SlotSet) {
        for set in [&mut self.followed, &mut self.adopted, &mut self.copying] {
            set.subtract(slots);
        }
    }

    pub(super) fn adopt(&mut self, slots: &SlotSet) {
        self.followed.union_with(slots);
        self.adopted.union_with(slots);
    }

    pub(super) fn explain(&mut self, slots: impl IntoIterator<Item = Slot>) {
        self.explained.extend(slots);
    }

    pub(super) fn start_copy(&mut self) {
        self.copying.clone_from(&self.adopted);
    }

    pub(super) fn finish_copy(&mut self) {
        let copied = core::mem::take(&mut self.copying);
        self.adopted.subtract(&copied);
        self.explained.subtract(&copied);
    }

    pub(super) fn handle_migration(&mut self, event: MigrationEvent) {
        match event {
            MigrationEvent::ImportStarted { id, slots } => {
                self.imports
                    .retain(|_, earlier| !earlier.intersects(&slots));
                self.explained.union_with(&slots);
                self.imports.insert(id, *slots);
            }
            MigrationEvent::ImportSucceeded { id } => drop(self.imports.remove(&id)),
            MigrationEvent::ImportFailed { id } => {
                (self.explained).subtract(&self.imports.remove(&id).unwrap_or_default());
            }
            _ => {}
        }
    }
}
