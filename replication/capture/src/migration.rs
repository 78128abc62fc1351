//! The steps of slot migrations that a capture reports.

use alloc::boxed::Box;
use alloc::string::String;

use shoal_slots::{NodeId, Slot, SlotSet};

/// A step of a slot migration, as seen by the captured shard.
///
/// An event changes no data. The [crate documentation](crate#slot-migrations) lists the events that
/// each server sends.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum MigrationEvent {
    /// The shard is the target of an atomic migration. Until the import ends, the keys of `slots`
    /// in snapshots and transactions are incomplete copies, and another shard owns the slots.
    ImportStarted {
        /// The name of the migration, which is the same on both shards. Redis reuses the name when
        /// it retries a failed migration.
        id: String,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// The shard has all keys of the imported slots, and owns the slots.
    ImportSucceeded {
        /// The name from [`Self::ImportStarted`].
        id: String,
    },
    /// The import has failed or was canceled. Transactions delete the copies, before or after this
    /// event.
    ImportFailed {
        /// The name from [`Self::ImportStarted`].
        id: String,
    },
    /// The shard is the source of an atomic migration. It still owns the slots.
    ExportStarted {
        /// The name of the migration, which is the same on both shards.
        id: String,
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// The export has ended, with any outcome.
    ExportEnded {
        /// The name from [`Self::ExportStarted`].
        id: String,
    },
    /// The shard is about to delete its keys in `slots`, in all databases, because it does not own
    /// the slots.
    ///
    /// The deletions follow in transactions: one `TRIMSLOTS` from Redis, and `UNLINK` or `DEL` from
    /// Shoal, which can repeat this event between them.
    SlotsRemoved {
        /// The slots.
        slots: Box<SlotSet>,
    },
    /// A step of a key-by-key migration (`CLUSTER SETSLOT`). The server sends the step before
    /// applying it, and abandons it if a replica times out. Shoal repeats the state of each open slot
    /// to all its replicas and captures whenever one of them connects.
    SlotStateChanged {
        /// The slot.
        slot: Slot,
        /// The requested state.
        state: SlotState,
    },
}

/// The state that `CLUSTER SETSLOT` gives a slot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SlotState {
    /// The slot's keys move to this shard from the given node.
    Importing(NodeId),
    /// The slot's keys move from this shard to the given node.
    Migrating(NodeId),
    /// The given node owns the slot.
    Assigned(NodeId),
    /// The slot's keys no longer move, and its owner is unchanged.
    Stable,
}
