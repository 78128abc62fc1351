//! The state of one node, apart from its side of the migration.

use std::rc::Rc;

use shoal_migration::{Journal, Message, MigrationId, SlotSet};
use shoal_slots::Slot;

use super::network::View;

/// The version of the key, or `None` if the key does not exist.
pub(super) type Value = Option<u8>;

pub(super) fn id() -> MigrationId {
    MigrationId::parse(&[b'a'; 40]).unwrap()
}

/// Returns the slot that is migrated.
pub(super) fn slots() -> SlotSet {
    let mut slots = SlotSet::new();
    slots.insert(Slot::new(0).unwrap());
    slots
}

/// An entry of a replication stream or an AOF.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Entry {
    /// A client's write.
    Write(Value),
    /// An imported value, or the deletion of a copy.
    Copy(Value),
    Journal(Rc<Message>),
    /// A full resynchronization.
    Snapshot(Dataset),
}

/// The replicated and persisted state.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Dataset {
    pub(super) value: Value,
    pub(super) journal: Rc<Journal>,
}

impl Dataset {
    pub(super) fn apply(&mut self, entry: &Entry) {
        match entry {
            Entry::Write(value) | Entry::Copy(value) => self.value = *value,
            Entry::Journal(message) => drop(Rc::make_mut(&mut self.journal).apply(message)),
            Entry::Snapshot(dataset) => *self = dataset.clone(),
        }
    }

    pub(super) fn has_record(&self) -> bool {
        !self.journal.records().is_empty()
    }

    /// Returns `true` if the journal marks the key as a copy.
    pub(super) fn is_copy(&self, owns_slot: bool) -> bool {
        let owned = || if owns_slot { slots() } else { SlotSet::new() };
        let mut records = self.journal.records().iter();
        records.any(|record| record.copies(&owned()) == slots())
    }
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Health {
    Up,
    Isolated,
    Suspended,
    Crashed,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Host {
    pub(super) health: Health,
    /// The number of ticks since the node last exchanged heartbeats with the majority.
    pub(super) silence: u8,
    pub(super) cluster_ok: bool,
    pub(super) is_primary: bool,
    /// The node's view, which is always saved.
    pub(super) view: View,
    pub(super) data: Dataset,
}

impl Host {
    pub(super) fn new(is_primary: bool) -> Self {
        Self {
            health: Health::Up,
            silence: 0,
            cluster_ok: true,
            is_primary,
            view: View::INITIAL,
            data: Dataset::default(),
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.health == Health::Up
    }

    pub(super) fn is_running(&self) -> bool {
        matches!(self.health, Health::Up | Health::Isolated)
    }
}
